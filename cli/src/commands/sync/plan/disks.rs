//! Disks that are mounted below the local folder. Files that an unmount takes away, or that a mount covers, were not
//! removed.
//!
//! * While a disk is missing, no step touches its mount point or anything below it, on either side.
//! * If another disk appears in the place of a folder, the pairs below it are forgotten. Both sides are compared anew
//!   there, so nothing is removed.

use super::{Below, Body, States, Thing, folders_above, is_in};

/// The mount points whose disks are missing.
pub(in super::super) struct MissingDisks(pub(in super::super) Vec<Below>);

impl MissingDisks {
    pub(super) fn have(&self, path: &[u8]) -> bool {
        self.0.iter().any(|disk| is_in(path, disk))
    }
}

impl States {
    /// Returns the paths that were mount points when they were last in step.
    pub(in super::super) fn last_mount_points(&self) -> impl Iterator<Item = &Below> {
        self.last.iter().filter(|(_, pair)| pair.here.body == Body::MountPoint).map(|(path, _)| path)
    }

    /// Returns the mount point of the disk on which a local path lies, unless that is the disk of the whole folder.
    pub(in super::super) fn mount_point_above(&self, path: &[u8]) -> Option<(&Below, &Thing)> {
        let mut folders = folders_above(path).filter_map(|folder| self.here.get_key_value(folder));
        folders.find(|(_, folder)| folder.body == Body::MountPoint)
    }

    /// Returns the disks that are missing. A disk is not missed any more once its folder in the tree is gone.
    pub(in super::super) fn missing_disks(&self) -> MissingDisks {
        let is_mounted = |path: &Below| self.here.get(path).is_some_and(|now| now.body == Body::MountPoint);
        let is_missing = |path: &&Below| !is_mounted(path) && self.there.contains_key(*path);
        MissingDisks(self.last_mount_points().filter(is_missing).cloned().collect())
    }

    /// Returns the paths whose pairs are obsolete, because another disk is mounted there. A folder comes after its
    /// content, so that the rest is found again if only some of them are forgotten.
    pub(in super::super) fn covered_pairs(&self) -> Vec<Below> {
        let mount_points = self.here.iter().filter(|(_, now)| now.body == Body::MountPoint);
        let others = mount_points.filter(|(path, now)| self.last.get(*path).is_some_and(|last| last.here.id != now.id));
        others.flat_map(|(disk, _)| self.last.keys().rev().filter(|path| is_in(path, disk))).cloned().collect()
    }
}
