//! # Entries of listings in the kernel
//!
//! A program that lists a directory often looks at each entry next. The kernel answers that by itself if it may keep
//! the names and attributes that came with the listing. It keeps them under the same copies as after a lookup of each
//! name, and forgets them in the same way. There are three limits:
//!
//! * The time is short, unless the directory is long or has not changed for a while. A recall has to wait for its end
//!   if the kernel had no room for the entry.
//! * The subdirectories of a page are left out unless the mount has copies of them all. If the kernel has one in an old
//!   place and cannot move it, the kernel skips that entry and looks it up later ([`locations`](super::locations)).
//! * A directory whose names other mounts change is left out. Each change would wait for a notice to the kernel.

use super::Context;
use super::owners::let_kernel_keep_entry;
use crate::meta::DirEntry;
use crate::mount::told::Valid;
use crate::types::{Ino, Kind, Object};
use std::collections::BTreeMap;

/// The shortest and the longest time for which the kernel may keep the entries.
const KEPT_MIN_US: u64 = 100_000;
const KEPT_MAX_US: u64 = 700_000;
/// The time that a program takes to read one entry and to look at it.
const ENTRY_US: u64 = 10;
/// The kernel counts from when the program gets a processor again, which may be late on a busy computer. So a recall
/// sends notices for this much longer.
const LATE_US: u64 = 200_000;
/// The time after the recall of a name in which its directory is left out.
const CONTESTED_US: u64 = 5_000_000;
/// A recall of more names is taken for a delegation, whose holder makes its changes without further recalls.
const CHANGED_NAMES_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Listings {
    /// The time of the last recall of a name in each directory.
    contested: BTreeMap<Ino, u64>,
}

impl Listings {
    pub(super) fn recalled(&mut self, objects: &[Object], now: u64) {
        let names = objects.iter().filter(|object| matches!(object, Object::Entry(..)));
        if names.clone().count() <= CHANGED_NAMES_MAX {
            self.contested.extend(names.map(|name| (name.ino(), now)));
        }
    }

    pub(super) fn are_any_contested(&self) -> bool {
        !self.contested.is_empty()
    }

    pub(super) fn sweep(&mut self, now: u64) {
        self.contested.retain(|_, at| *at + CONTESTED_US > now);
    }

    /// Returns until when the kernel may keep these entries. It may not unless the mount has copies of all the files.
    pub(super) fn let_kernel_keep(
        &self,
        dir: Ino,
        entries: &[DirEntry],
        is_old_kernel: bool,
        mount: &mut Context<'_>,
    ) -> Valid {
        let name = |entry: &DirEntry| Object::Entry(dir, entry.name.clone());
        let is_file = |entry: &&DirEntry| entry.kind != Kind::Directory;
        let is_held = |entry: &DirEntry| mount.copies.cache.holds_all_of(&name(entry), entry.ino);
        if self.contested.contains_key(&dir) || !entries.iter().filter(is_file).all(is_held) {
            return Valid::default();
        }
        let subdirectories = !is_old_kernel && entries.iter().filter(|entry| !is_file(entry)).all(is_held);
        let times = (time_to_keep(dir, mount), LATE_US);
        let keep = |entry: &DirEntry| let_kernel_keep_entry(mount.copies, &name(entry), entry.ino, times, mount.now);
        let kept = entries.iter().filter(|entry| subdirectories || is_file(entry)).map(keep);
        let until = kept.map(|valid| valid.entry.min(valid.attr)).min().unwrap_or(0);
        Valid { entry: until, attr: until, subdirectories: subdirectories && until > 0, ..Valid::default() }
    }
}

/// Returns for how long the kernel may keep the entries of a directory: until a program has read them all and looked at
/// each, or for half as long as the directory has not changed. No sweep can free the copies meanwhile, so a quiet
/// directory gets no more of it than a walk needs to fill the cache, and none while walks go round a full one.
fn time_to_keep(dir: Ino, Context { copies, delegated, now, .. }: &Context<'_>) -> u64 {
    let (names, unchanged) = match (delegated.inode(dir), copies.cache.inode(dir)) {
        (Some(own), _) => (own.size, 0),
        (_, Some(dir)) => (dir.size, u64::try_from(copies.lease.date.age(dir.ctime, *now)).unwrap_or(0)),
        _ => (0, 0),
    };
    let until_full = if copies.are_in_cycle() { 0 } else { copies.room_in_files() as u64 * ENTRY_US };
    names.saturating_mul(ENTRY_US).max(until_full.min(unchanged / 2)).clamp(KEPT_MIN_US, KEPT_MAX_US)
}
