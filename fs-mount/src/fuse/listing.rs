//! Lists a directory: fills one reply.
//!
//! The position in a listing is the cookie of an entry, and nothing else. So `seekdir` to any earlier position works,
//! whatever was created or removed since. `.` and `..` are not stored; their cookies are 1 and 2 here.

use super::answer::{Refuse, left, unexpected};
use super::convert::{KEPT, file_attr, file_type};
use super::generations::{FIRST, Generations};
use super::inode::Inodes;
use super::{Kept, OnDone, Root};
use baton_core::limits::LISTING_MAX;
use baton_core::meta::ops::ReadDir;
use baton_core::meta::{Answer, DirEntry, Query};
use baton_core::mount::{Call, Done};
use baton_core::types::{Attr, Cookie, Errno, Ino, Kind, Stamp, Version};
use fuser::{INodeNo, ReplyDirectory, ReplyDirectoryPlus};
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

/// The inode number shown for `..`. Finding the real number would cost another call, and no program uses it. libfuse
/// shows this "unknown" number, too.
const UNKNOWN: Ino = Ino(0xffff_ffff);

/// A reply that takes entries until it is full.
pub(super) trait Page: Refuse {
    /// Whether the reply shows attributes.
    const ATTRS: bool;
    /// The most entries that fit, roughly: the C library reads 32 KiB at once.
    const ROOM: u32;
    /// Adds an entry, which the kernel may keep for this long. Returns true if the reply was full.
    fn is_full_for(&mut self, entry: &DirEntry, kept: Duration, generations: &Generations) -> Result<bool, Errno>;
    fn send(self);
}

impl Page for ReplyDirectory {
    const ATTRS: bool = false;
    const ROOM: u32 = LISTING_MAX as u32;

    fn is_full_for(&mut self, entry: &DirEntry, _kept: Duration, _generations: &Generations) -> Result<bool, Errno> {
        let name = OsStr::from_bytes(entry.name.as_bytes());
        Ok(self.add(INodeNo(entry.ino.0), entry.cookie.0, file_type(entry.kind), name))
    }

    fn send(self) {
        self.ok();
    }
}

impl Page for ReplyDirectoryPlus {
    const ATTRS: bool = true;
    const ROOM: u32 = 192;

    fn is_full_for(&mut self, entry: &DirEntry, kept: Duration, generations: &Generations) -> Result<bool, Errno> {
        let attr = entry.attr.as_ref().ok_or(Errno::EIO)?;
        let name = OsStr::from_bytes(entry.name.as_bytes());
        Ok(self.add(entry.cookie.0, name, &kept, &file_attr(attr), generations.to_show(attr)))
    }

    fn send(self) {
        self.ok();
    }
}

/// A reply that can show `.` and `..`, which are not stored in a directory.
trait Dots {
    fn add_dots(&mut self, dir: Ino, after: u64);
}

const DOTS: [(u64, &str); 2] = [(1, "."), (2, "..")];

fn dots(dir: Ino, after: u64) -> impl Iterator<Item = (u64, &'static str, Ino)> {
    let parent = if dir == Ino::ROOT { dir } else { UNKNOWN };
    let inos = [dir, parent];
    DOTS.into_iter().zip(inos).filter(move |((cookie, _), _)| *cookie > after).map(|((c, name), ino)| (c, name, ino))
}

impl Dots for ReplyDirectory {
    fn add_dots(&mut self, dir: Ino, after: u64) {
        for (cookie, name, ino) in dots(dir, after) {
            let _has_room = self.add(INodeNo(ino.0), cookie, file_type(Kind::Directory), name);
        }
    }
}

impl Dots for ReplyDirectoryPlus {
    fn add_dots(&mut self, dir: Ino, after: u64) {
        for (cookie, name, ino) in dots(dir, after) {
            self.add(cookie, name, &KEPT, &file_attr(&some_directory(ino)), FIRST);
        }
    }
}

/// Returns attributes for `.` and `..`. The kernel uses only the number and the kind.
pub(super) fn some_directory(ino: Ino) -> Attr {
    let never = Stamp::default();
    Attr {
        ino,
        kind: Kind::Directory,
        mode: 0,
        nlink: 2,
        uid: 0,
        gid: 0,
        rdev: 0,
        size: 0,
        allocated: 0,
        atime: never,
        mtime: never,
        ctime: never,
        btime: never,
        version: Version(0),
        content: Version(0),
    }
}

/// The number of entries that are asked for with the next page. It depends on their names and on the kernel's buffer, which
/// has only 4 KiB in Linux 6.12. An entry that does not fit costs work, and its recall has to wait for its time.
#[derive(Clone)]
pub(super) struct Capacity(Arc<AtomicU32>);

impl Default for Capacity {
    fn default() -> Capacity {
        Capacity(Arc::new(AtomicU32::new(u32::MAX)))
    }
}

impl Capacity {
    fn get(&self) -> u32 {
        self.0.load(Ordering::Relaxed)
    }

    /// Notes how many of the offered entries a page has taken. One entry too many shows when the pages become larger.
    fn note(&self, taken: u32, offered: u32) {
        if taken < offered {
            self.0.store(taken + 1, Ordering::Relaxed);
        } else if taken >= self.get() {
            self.0.store(2 * taken, Ordering::Relaxed);
        }
    }
}

/// Returns the call for the entries after `offset`, and the function that puts its answer into the page and sends it.
/// The page gets one answer, however short. If it waited for more, it would outlast the times of its first entries.
#[expect(private_bounds)]
pub(super) fn fill<P: Page + Dots>(
    root: Root,
    number: INodeNo,
    offset: u64,
    capacity: Capacity,
    inodes: Arc<Inodes>,
    mut page: P,
) -> (Call, OnDone) {
    let dir = root.ino(number);
    page.add_dots(dir, offset);
    let after = if offset < Cookie::FIRST.0 { Cookie(0) } else { Cookie(offset) };
    let query = Query::ReadDir(ReadDir { ino: dir, after, max: P::ROOM.min(capacity.get()), attrs: P::ATTRS });
    let done = move |result, kept| match result {
        Ok(Done::Answer(Answer::Listing { entries, .. })) => {
            match add_all(&mut page, &entries, kept, root, &inodes.generations) {
                Ok(taken) => {
                    capacity.note(taken as u32, entries.len() as u32);
                    page.send();
                }
                Err(errno) => page.refuse(errno),
            }
        }
        Ok(other) => unexpected(page, &other),
        Err(errno) => page.refuse(errno),
    };
    (Call::Ask(query), Box::new(done))
}

/// Adds entries until the page is full, and returns their number.
fn add_all(
    page: &mut impl Page,
    entries: &[DirEntry],
    kept: Kept,
    root: Root,
    generations: &Generations,
) -> Result<usize, Errno> {
    let time = left(kept.entry);
    for (taken, entry) in entries.iter().enumerate() {
        // Only a lookup translates the number of the mount's top folder.
        let is_kept = entry.kind != Kind::Directory || kept.subdirectories && entry.ino != root.0;
        if page.is_full_for(entry, if is_kept { time } else { KEPT }, generations)? {
            return Ok(taken);
        }
    }
    Ok(entries.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_capacity_follows_the_kernels_buffer_and_not_short_directories() {
        let capacity = Capacity::default();
        let offer = |(entries, fit): (u32, u32)| {
            let offered = entries.min(capacity.get());
            capacity.note(offered.min(fit), offered);
            offered
        };
        assert_eq!([(3, 24), (192, 24), (192, 24), (0, 24), (192, 24)].map(offer), [3, 192, 25, 0, 25]);
        assert_eq!([(192, 200); 5].map(offer), [25, 50, 100, 192, 192]);
    }
}
