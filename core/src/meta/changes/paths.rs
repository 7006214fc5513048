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
    known: BTreeMap<Ino, Path>,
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
            if let Some(known) = self.known.get(&at) {
                if names.is_empty() {
                    return Ok(Some(known.clone()));
                }
                break known.to_vec();
            }
            self.keys += 2;
            let Some(Value::Inode(inode)) = state.get(&Key::Inode(at))? else { return Ok(None) };
            let place = Key::Listing(inode.parent, Reverse(inode.place));
            let Some(Value::Listing(name)) = state.get(&place)? else { return Ok(None) };
            names.push(name);
            if names.len() > DEPTH_MAX {
                return Ok(None);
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
        Ok(self.remembered(ino, path))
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

    fn remembered(&mut self, ino: Ino, path: Vec<u8>) -> Option<Path> {
        if path.len() > PATH_MAX {
            return None;
        }
        let path: Path = path.into();
        self.remember(ino, &path);
        Some(path)
    }

    /// Remembers the path of the object's newest name.
    pub(super) fn remember(&mut self, ino: Ino, path: &Path) {
        const BESIDE: usize = 64;
        self.bytes += path.len() + BESIDE;
        if self.bytes > PATHS_BYTES_MAX {
            self.known.clear();
            self.bytes = path.len() + BESIDE;
        }
        self.known.insert(ino, path.clone());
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
