use super::Path;
use crate::limits::{DEPTH_MAX, PATH_MAX, PATHS_BYTES_MAX};
use crate::meta::{Fault, Key, Store, Value};
use crate::types::{Ino, Kind, Name};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Returns an object's path by its newest name, or `None` if it has none.
pub fn path_of<S: Store + ?Sized>(state: &S, ino: Ino) -> Result<Option<Path>, Fault> {
    Paths::default().of(state, ino)
}

/// A cache of objects' paths. An entry stays until a name on its path changes.
#[derive(Default)]
pub(super) struct Paths {
    /// `None` stands for a path that is too long. Finding that out again would take thousands of keys.
    known: BTreeMap<Ino, Option<Path>>,
    bytes: usize,
    /// The number of keys read from the state.
    pub(super) keys: usize,
}

impl Paths {
    /// Returns an object's path, by its newest name.
    pub(super) fn of<S: Store + ?Sized>(&mut self, state: &S, ino: Ino) -> Result<Option<Path>, Fault> {
        let (mut names, mut at) = (Vec::new(), ino);
        let mut path = loop {
            if at == Ino::ROOT {
                break Vec::new();
            }
            match self.known.get(&at) {
                Some(known) if names.is_empty() => return Ok(known.clone()),
                Some(Some(known)) => break known.to_vec(),
                Some(None) => return Ok(self.remember(ino, None)),
                None => {}
            }
            self.keys += 2;
            let Some(Value::Inode(inode)) = state.get(&Key::Inode(at))? else { return Ok(None) };
            let place = Key::Listing(inode.parent, Reverse(inode.place));
            let Some(Value::Listing(name)) = state.get(&place)? else { return Ok(None) };
            names.push(name);
            if names.len() > DEPTH_MAX {
                return Ok(self.remember(ino, None));
            }
            at = inode.parent;
        };
        for name in names.iter().rev() {
            path.push(b'/');
            path.extend(name.as_bytes());
        }
        if path.is_empty() {
            path.push(b'/');
        }
        Ok(self.remember(ino, (path.len() <= PATH_MAX).then(|| path.into())))
    }

    /// Returns the path of a name in a directory.
    pub(super) fn in_dir<S: Store + ?Sized>(
        &mut self,
        state: &S,
        dir: Ino,
        name: &Name,
    ) -> Result<Option<Path>, Fault> {
        let Some(above) = self.of(state, dir)? else { return Ok(None) };
        let above = above.strip_suffix(b"/").unwrap_or(&above);
        let path = [above, b"/", name.as_bytes()].concat();
        Ok((path.len() <= PATH_MAX).then(|| path.into()))
    }

    /// Remembers the path of the object's newest name, or that it is too long. Returns the same.
    pub(super) fn remember(&mut self, ino: Ino, path: Option<Path>) -> Option<Path> {
        const BESIDE: usize = 64;
        let bytes = path.as_ref().map_or(0, |path| path.len()) + BESIDE;
        self.bytes += bytes;
        if self.bytes > PATHS_BYTES_MAX {
            self.known.clear();
            self.bytes = bytes;
        }
        self.known.insert(ino, path.clone());
        path
    }

    /// Forgets an object's path because its names changed. After a change of a directory, all paths are forgotten.
    pub(super) fn forget(&mut self, ino: Ino, kind: Kind) {
        if kind == Kind::Directory {
            self.known.clear();
            self.bytes = 0;
        } else {
            self.known.remove(&ino);
        }
    }
}
