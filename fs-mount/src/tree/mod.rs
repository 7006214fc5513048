//! # The tree without a mount
//!
//! [`Tree`] reads and changes files by path, as programs do through a mount. [`Tree`] uses the same [`Client`], so the
//! same rules, permissions and guarantees hold, without a kernel in between.
//!
//! ```text
//!   path --resolve--> inode --Call--> Client -- Link -- a node
//! ```
//!
//! Every method may be called from many threads at once. Many threads make many small files fast: each call waits for
//! the cluster, but the cluster carries out all calls that arrive together in one step. All transfers of file data
//! share a bounded amount of memory ([`room`]).

mod changes;
mod lock;
mod path;
mod room;
mod transfer;
mod why;

pub use path::{Part, TreePath};
pub use transfer::{Rivals, Sent, is_part, part_name, unique_part_name};
pub use why::Why;

use crate::client::Client;
use crate::fuse::Who;
use baton_core::limits::LISTING_MAX;
use baton_core::meta::ops::{GetAttr, ListRules, Lookup, LookupName, ReadDir, ReadLayout, ReadLink};
use baton_core::meta::{Answer, DirEntry, Layout, Op, Query};
use baton_core::mount::{Caching, Call, Done, Handle};
use baton_core::types::{Attr, Cookie, Errno, Files, Ino, Kind, Name, Rule, Rules};
use bytes::Bytes;
use room::Room;
use std::sync::Arc;

/// The most symbolic links that are followed in one path: Linux's own limit.
const LINKS_MAX: usize = 40;

/// The cluster's tree, as one user may see and change it.
pub struct Tree {
    client: Arc<Client>,
    who: Who,
    room: Room,
}

/// An open file; dropping it closes the file. The file can be read to its end even if somebody removes it.
pub struct OpenFile<'t> {
    tree: &'t Tree,
    handle: Handle,
    pub attr: Attr,
}

/// A file that stays open without an [`OpenFile`].
pub struct LeftOpen {
    handle: Handle,
    attr: Attr,
}

impl OpenFile<'_> {
    /// Keeps the file open without this value. [`Tree::take_up`] turns the result into an [`OpenFile`] again.
    pub fn leave_open(self) -> LeftOpen {
        let left = LeftOpen { handle: self.handle, attr: self.attr.clone() };
        std::mem::forget(self);
        left
    }
}

impl Drop for OpenFile<'_> {
    fn drop(&mut self) {
        let _closed = self.tree.call(Call::Release(self.handle));
    }
}

impl Tree {
    /// The cache that suits a client without a kernel.
    pub const CACHING: Caching = Caching { bytes: 16 << 20, guesses: false };

    /// Returns the tree for the user who runs this process. The client must have a link.
    pub fn new(client: Arc<Client>) -> Tree {
        let (uid, gid) = (rustix::process::geteuid().as_raw(), rustix::process::getegid().as_raw());
        Tree::as_user(client, uid, gid)
    }

    /// Returns the tree for another user. The client must know this user's groups ([`Client::set_groups`]).
    pub fn as_user(client: Arc<Client>, uid: u32, gid: u32) -> Tree {
        Tree { client, who: Who { uid, gid, pid: std::process::id(), request: 0 }, room: Room::default() }
    }

    fn call(&self, call: Call) -> Result<Done, Errno> {
        self.client.call(self.who, call)
    }

    fn answer(&self, call: Call) -> Result<Answer, Errno> {
        match self.call(call)? {
            Done::Answer(answer) => Ok(answer),
            _ => Err(Errno::EIO),
        }
    }

    fn ask(&self, query: impl Into<Query>) -> Result<Answer, Errno> {
        self.answer(Call::Ask(query.into()))
    }

    fn change(&self, op: impl Into<Op>) -> Result<Answer, Errno> {
        self.answer(Call::Do(op.into()))
    }

    /// Returns the object at a path. A symbolic link at the path's end is followed.
    pub fn look(&self, path: &TreePath) -> Result<Attr, Why> {
        self.resolve(path, true)
    }

    /// Returns the object at a path. A symbolic link at the path's end is followed only if a slash comes after it.
    pub fn look_at_link(&self, path: &TreePath) -> Result<Attr, Why> {
        self.resolve(path, path.is_dir())
    }

    fn resolve(&self, path: &TreePath, follows_last: bool) -> Result<Attr, Why> {
        let root = self.client.rights().root;
        let mut at = self.attr_of(root)?;
        let mut rest: Vec<Part> = path.parts().iter().rev().cloned().collect();
        let mut links = 0;
        while let Some(part) = rest.pop() {
            let name = match part {
                Part::Up if at.ino == root => continue,
                Part::Up => LookupName::DotDot,
                Part::Name(name) => LookupName::Name(name),
            };
            let found = attr(self.ask(Lookup { dir: at.ino, name })?)?;
            if found.kind != Kind::Symlink || (rest.is_empty() && !follows_last) {
                at = found;
                continue;
            }
            links += 1;
            if links > LINKS_MAX {
                return Err(Errno::ELOOP.into());
            }
            let target = self.read_link(found.ino)?;
            if target.starts_with(b"/") {
                return Err(Why::LeadsOut(String::from_utf8_lossy(&target).into_owned()));
            }
            let target = TreePath::parse(&target).map_err(Errno::from)?;
            rest.extend(target.parts().iter().rev().cloned());
        }
        if path.is_dir() && at.kind != Kind::Directory {
            return Err(Errno::ENOTDIR.into());
        }
        Ok(at)
    }

    /// Returns an object's current attributes.
    pub fn attr_of(&self, ino: Ino) -> Result<Attr, Errno> {
        attr(self.ask(GetAttr { ino })?)
    }

    /// Returns the object that a name in a directory stands for.
    pub fn look_in(&self, dir: Ino, name: &Name) -> Result<Attr, Errno> {
        attr(self.ask(Lookup { dir, name: LookupName::Name(name.clone()) })?)
    }

    /// Returns the directory of a path's last name, and that name. An object with that name need not exist.
    pub fn place<'p>(&self, path: &'p TreePath) -> Result<(Ino, &'p Name), Why> {
        let (above, name) = path.split().ok_or(Errno::EBUSY)?;
        match self.look(&above) {
            Ok(dir) if dir.kind == Kind::Directory => Ok((dir.ino, name)),
            Ok(_) => Err(Errno::ENOTDIR.into()),
            Err(why) if why.is(Errno::ENOENT) => Err(Why::NoFolder(above.plain().to_string())),
            Err(why) => Err(why),
        }
    }

    /// Returns the [`place`](Self::place) for a new file. Fails if the path is typed like a directory.
    pub fn place_for_file<'p>(&self, path: &'p TreePath) -> Result<(Ino, &'p Name), Why> {
        if path.is_dir() { Err(Errno::EISDIR.into()) } else { self.place(path) }
    }

    pub fn read_link(&self, ino: Ino) -> Result<Bytes, Errno> {
        match self.ask(ReadLink { ino })? {
            Answer::Target(target) => Ok(target),
            _ => Err(Errno::EIO),
        }
    }

    /// Returns a directory's entries with their attributes, sorted by name.
    pub fn list(&self, dir: Ino) -> Result<Vec<DirEntry>, Errno> {
        let _open = self.open_for(dir, true, false)?;
        let (mut all, mut after) = (Vec::new(), Cookie(0));
        loop {
            let list = ReadDir { ino: dir, after, max: LISTING_MAX as u32, attrs: true };
            let Answer::Listing { entries, end } = self.ask(list)? else { return Err(Errno::EIO) };
            after = entries.last().map_or(after, |entry| entry.cookie);
            all.extend(entries);
            if end {
                all.sort_by(|a, b| a.name.cmp(&b.name));
                return Ok(all);
            }
        }
    }

    /// Opens a file for reading.
    pub fn open_file(&self, path: &TreePath) -> Result<OpenFile<'_>, Why> {
        let found = self.look(path)?;
        self.open(found.ino)
    }

    /// Opens a file for reading by its inode number.
    pub fn open(&self, ino: Ino) -> Result<OpenFile<'_>, Why> {
        let file = self.open_for(ino, true, false)?;
        match file.attr.kind {
            Kind::File => Ok(file),
            Kind::Directory => Err(Errno::EISDIR.into()),
            _ => Err(Errno::ENXIO.into()),
        }
    }

    pub fn take_up(&self, LeftOpen { handle, attr }: LeftOpen) -> OpenFile<'_> {
        OpenFile { tree: self, handle, attr }
    }

    fn open_for(&self, ino: Ino, read: bool, write: bool) -> Result<OpenFile<'_>, Errno> {
        self.opened(Call::Open { ino, read, write, exec: false })
    }

    fn opened(&self, call: Call) -> Result<OpenFile<'_>, Errno> {
        match self.call(call)? {
            Done::Opened { handle, attr } => Ok(OpenFile { tree: self, handle, attr }),
            _ => Err(Errno::EIO),
        }
    }

    /// Returns all rules on where files lie.
    pub fn rules(&self) -> Result<Rules, Errno> {
        self.rules_of(None)
    }

    /// Returns the rule that counts for a file, if there is one.
    pub fn rule_for(&self, ino: Ino) -> Result<Option<(Files, Rule)>, Errno> {
        Ok(self.rules_of(Some(ino))?.0.into_iter().next())
    }

    fn rules_of(&self, only: Option<Ino>) -> Result<Rules, Errno> {
        match self.ask(ListRules { only })? {
            Answer::Rules(rules) => Ok(rules),
            _ => Err(Errno::EIO),
        }
    }

    /// Returns the slices in which a part of a file lies, and their nodes.
    pub fn layout(&self, ino: Ino, offset: u64, len: u32) -> Result<Layout, Errno> {
        match self.ask(ReadLayout { ino, offset, len })? {
            Answer::Layout(layout) => Ok(layout),
            _ => Err(Errno::EIO),
        }
    }
}

fn attr(answer: Answer) -> Result<Attr, Errno> {
    match answer {
        Answer::Attr(attr) => Ok(attr),
        _ => Err(Errno::EIO),
    }
}
