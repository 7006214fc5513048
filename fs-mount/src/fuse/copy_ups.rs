//! Keeps the privileges of a program that overlayfs copies into an upper folder on this mount.
//!
//! overlayfs makes an empty file with a temporary name, and fills it. It sets the capabilities and the mode, and only
//! then the owner. A local file system is told that this change of the owner removes no privileges, but FUSE makes it
//! look like any `chown`. So the mount recognizes such a file by the way it was made, and sets its capabilities and its
//! mode again before it replies.
//!
//! Invariants:
//! * the mount restores only privileges that root gave to a file that root has just made in this way;
//! * others could write the file between these steps, so it gets no privilege that one of its writers lacks.

use super::Who;
use super::calls::change;
use crate::poison::unpoisoned;
use baton_core::meta::ops::{Mknod, SetAttr, SetXattr};
use baton_core::meta::{CAPABILITY, S_ISGID, S_ISUID};
use baton_core::mount::Call;
use baton_core::types::{Ino, Kind, Name};
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

/// The most copies that are remembered. A copy that fails stays here until newer ones take its place.
const COPIES_MAX: usize = 1024;
const OTHERS_WRITE: u16 = 0o022;

/// The copies that have not got their owner yet.
#[derive(Default)]
pub(super) struct CopyUps(Mutex<BTreeMap<Ino, CopyUp>>);

struct CopyUp {
    made_as: (Ino, Name),
    capability: Option<SetXattr>,
    mode: u16,
}

impl CopyUp {
    /// Returns the calls that bring the privileges back after this change of the owner.
    fn restore(mut self, chown: &SetAttr) -> Vec<Call> {
        if chown.uid.is_some_and(|owner| owner != 0) {
            (self.capability, self.mode) = (None, self.mode & !S_ISGID);
        }
        let is_privileged = self.capability.is_some() || self.mode & (S_ISUID | S_ISGID) != 0;
        if !is_privileged || self.mode & OTHERS_WRITE != 0 {
            return Vec::new();
        }
        let chmod = SetAttr { mode: Some(self.mode), uid: None, gid: None, size: None, ..chown.clone() };
        self.capability.map(change).into_iter().chain([change(chmod)]).collect()
    }
}

/// Whether a request looks like the first one of a copy: root makes a file such as `#1f`, without any permissions.
pub(super) fn begins_copy(who: Who, mknod: &Mknod) -> bool {
    let is_number =
        |digits: &[u8]| !digits.is_empty() && digits.iter().all(|digit| b"0123456789abcdef".contains(digit));
    let is_temporary = mknod.name.as_bytes().strip_prefix(b"#").is_some_and(is_number);
    is_temporary && (who.uid, mknod.kind, mknod.mode) == (0, Kind::File, 0)
}

impl CopyUps {
    pub(super) fn made(&self, ino: Ino, Mknod { dir, name, .. }: Mknod) {
        let mut copies = self.lock();
        if copies.len() == COPIES_MAX {
            copies.pop_first();
        }
        copies.insert(ino, CopyUp { made_as: (dir, name), capability: None, mode: 0 });
    }

    /// Forgets a file that gets its final name. overlayfs also makes new files in this way, and gives them no owner.
    pub(super) fn renamed(&self, dir: Ino, name: &[u8]) {
        if name.starts_with(b"#") {
            self.lock().retain(|_, copy| (copy.made_as.0, copy.made_as.1.as_bytes()) != (dir, name));
        }
    }

    pub(super) fn note_xattr(&self, who: Who, set: &SetXattr) {
        if (who.uid, set.name.as_bytes()) == (0, CAPABILITY)
            && let Some(copy) = self.lock().get_mut(&set.ino)
        {
            copy.capability = Some(set.clone());
        }
    }

    /// Notes a change of attributes, and returns the calls that have to follow it. The last one answers with attributes.
    pub(super) fn calls_after(&self, who: Who, set: &SetAttr) -> Vec<Call> {
        if who.uid != 0 {
            return Vec::new();
        }
        let mut copies = self.lock();
        if let (Some(mode), Some(copy)) = (set.mode, copies.get_mut(&set.ino)) {
            copy.mode = mode;
        }
        set.uid.or(set.gid).and_then(|_| copies.remove(&set.ino)).map(|copy| copy.restore(set)).unwrap_or_default()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Ino, CopyUp>> {
        unpoisoned(self.0.lock())
    }
}
