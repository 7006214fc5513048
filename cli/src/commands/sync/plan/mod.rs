//! # The plan: steps after which two folders are the same again
//!
//! Pure: three states go in, steps come out, and [`hands`](super::hands) carries them out.
//!
//! ```text
//!   last   both sides when last in step  --+
//!   here   the local folder now            +--> renames, then steps --> carried out --> again, until none are left
//!   there  the folder in the tree now    --+
//! ```
//!
//! A side changed a thing if the thing differs from `last`. If one side changed it, the other side follows. If both
//! did, the newer thing keeps the name, and the other one gets a name beside it.
//!
//! Invariants, which the tests check with random changes on both sides:
//! * new data on either side is on both sides in the end, under some name;
//! * nothing is removed that somebody changed since both sides were last in step;
//! * the steps come to an end, and then both sides are the same.
//!
//! Renames are found by inode, and come first. Otherwise a renamed folder would look like a thousand removed files and
//! a thousand new ones. So the steps are planned in passes, each from the states that the last pass left.

mod disks;
mod renames;
mod steps;

pub(super) use steps::Planner;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// A path relative to the folder, without a leading slash.
pub(super) type Below = Vec<u8>;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub(super) enum Side {
    Here,
    There,
}

impl Side {
    pub(super) const BOTH: [Side; 2] = [Side::Here, Side::There];

    pub(super) fn other(self) -> Side {
        match self {
            Side::Here => Side::There,
            Side::There => Side::Here,
        }
    }
}

/// The sides that may be changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    Both,
    /// Only the tree.
    Up,
    /// Only the local folder.
    Down,
}

impl Way {
    fn may_change(self, side: Side) -> bool {
        match self {
            Way::Both => true,
            Way::Up => side == Side::There,
            Way::Down => side == Side::Here,
        }
    }
}

/// A file, folder or link on one side.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Thing {
    /// The object's identity, which a rename does not change. No other object ever has the same.
    pub(super) id: u64,
    pub(super) mode: u16,
    /// The time of the last change, in nanoseconds since 1970.
    pub(super) time: i64,
    pub(super) body: Body,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Body {
    Folder,
    /// `mark` changes whenever the bytes do. A local file has it from [`marks`](super::marks), and a file in the tree has
    /// its version.
    File {
        size: u64,
        mark: i64,
    },
    Link(Vec<u8>),
    /// A local folder on which a disk is mounted.
    MountPoint,
}

impl Thing {
    pub(super) fn is_folder(&self) -> bool {
        matches!(self.body, Body::Folder | Body::MountPoint)
    }

    /// Whether the thing or its content is another one than in `last`. The mode does not count.
    pub(super) fn differs(&self, last: &Thing) -> bool {
        match self.body {
            Body::Folder | Body::MountPoint => !last.is_folder(),
            Body::File { .. } => self.body != last.body || self.id != last.id,
            Body::Link(_) => self.body != last.body,
        }
    }
}

/// The two things under one name when both sides were in step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pair {
    pub(super) here: Thing,
    pub(super) there: Thing,
}

impl Pair {
    pub(super) fn on(&self, side: Side) -> &Thing {
        match side {
            Side::Here => &self.here,
            Side::There => &self.there,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Repeats a rename of the other side. If this side has a thing under the new name, the other side replaced it.
    Rename {
        on: Side,
        from: Below,
        to: Below,
    },
    /// Gives this side's thing another name, because both sides changed it.
    Aside {
        on: Side,
        from: Below,
        to: Below,
    },
    /// Copies the other side's thing to this side, in the place of this side's own.
    Copy {
        on: Side,
        path: Below,
    },
    Mode {
        on: Side,
        path: Below,
        mode: u16,
    },
    Remove {
        on: Side,
        path: Below,
    },
    /// Notes that both sides have the same, or both have nothing: that is the last state now.
    Agree {
        path: Below,
    },
}

impl Step {
    /// Returns the path that the step is about, as it is before the step.
    pub(super) fn path(&self) -> &Below {
        match self {
            Step::Rename { from, .. } | Step::Aside { from, .. } => from,
            Step::Copy { path, .. } | Step::Mode { path, .. } | Step::Remove { path, .. } | Step::Agree { path } => {
                path
            }
        }
    }

    /// Returns the new path, if the step is a rename.
    pub(super) fn to(&self) -> Option<&Below> {
        match self {
            Step::Rename { to, .. } | Step::Aside { to, .. } => Some(to),
            Step::Copy { .. } | Step::Mode { .. } | Step::Remove { .. } | Step::Agree { .. } => None,
        }
    }

    /// Returns the side that the step changes.
    pub(super) fn on(&self) -> Option<Side> {
        match self {
            Step::Rename { on, .. } | Step::Aside { on, .. } | Step::Copy { on, .. } => Some(*on),
            Step::Mode { on, .. } | Step::Remove { on, .. } => Some(*on),
            Step::Agree { .. } => None,
        }
    }
}

/// The three states from which the steps follow.
#[derive(Clone, Debug, Default)]
pub(super) struct States {
    pub(super) last: BTreeMap<Below, Pair>,
    pub(super) here: BTreeMap<Below, Thing>,
    pub(super) there: BTreeMap<Below, Thing>,
}

impl States {
    pub(super) fn on(&self, side: Side) -> &BTreeMap<Below, Thing> {
        match side {
            Side::Here => &self.here,
            Side::There => &self.there,
        }
    }

    pub(super) fn on_mut(&mut self, side: Side) -> &mut BTreeMap<Below, Thing> {
        match side {
            Side::Here => &mut self.here,
            Side::There => &mut self.there,
        }
    }

    /// Whether both sides are as they were when they were last in step. Then there is nothing to plan.
    pub(super) fn are_unchanged(&self) -> bool {
        let mut all = self.last.iter().zip(&self.here).zip(&self.there);
        let same_number = self.last.len() == self.here.len() && self.last.len() == self.there.len();
        same_number
            && all.all(|(((path, last), here), there)| here == (path, &last.here) && there == (path, &last.there))
    }

    /// Leaves out the steps that remove or replace the twin of a thing that an earlier step removes or replaces. A pair
    /// that has moved may be known under two names, and seem gone from another side under each.
    pub(super) fn spare_twins(&self, mut steps: Vec<Step>) -> Vec<Step> {
        let mut doomed = HashSet::new();
        steps.retain(|step| {
            let (Step::Remove { on, path } | Step::Copy { on, path } | Step::Rename { on, to: path, .. }) = step else {
                return true;
            };
            let (Some(old), Some(last)) = (self.on(*on).get(path), self.last.get(path)) else { return true };
            let has_twin = !doomed.contains(&(on.other(), last.on(on.other()).id));
            doomed.insert((*on, old.id));
            has_twin
        });
        steps
    }

    /// Returns the names under which any of the three states has one of these ids.
    pub(super) fn names_of(&self, ids: &HashSet<(Side, u64)>) -> BTreeSet<(Side, Below, u64)> {
        let things = Side::BOTH.into_iter().flat_map(|side| {
            let last = self.last.iter().map(move |(path, pair)| (path, pair.on(side)));
            last.chain(self.on(side)).map(move |(path, thing)| (side, path, thing.id))
        });
        things
            .filter(|(side, _, id)| ids.contains(&(*side, *id)))
            .map(|(side, path, id)| (side, path.clone(), id))
            .collect()
    }

    /// Returns the folders of one side that were in step, at a path and below it.
    pub(super) fn paired_folders(&self, on: Side, path: &[u8]) -> Vec<Below> {
        let folders = all_in(self.on(on), path).filter(|(_, thing)| thing.is_folder()).map(|(folder, _)| folder);
        folders.filter(|folder| self.last.contains_key(*folder)).cloned().collect()
    }

    /// Updates the states after this side repeated a rename of the other one. The renamed thing was in step, and still
    /// is.
    pub(super) fn renamed(&mut self, on: Side, from: &[u8], to: &[u8]) {
        move_all(self.on_mut(on), from, to);
        move_all(&mut self.last, from, to);
    }

    /// Replaces the state of a path on one side, and of everything below it, with the result of a look.
    pub(super) fn found(&mut self, on: Side, path: &[u8], found: BTreeMap<Below, Thing>) {
        drop(take_all(self.on_mut(on), path));
        self.on_mut(on).extend(found);
    }
}

/// Returns the folder that a path is in. The empty path is the folder that is kept in step.
pub(super) fn parent(path: &[u8]) -> &[u8] {
    path.iter().rposition(|byte| *byte == b'/').map_or(b"", |slash| &path[..slash])
}

/// Whether one path is below another one.
pub(super) fn is_below(path: &[u8], folder: &[u8]) -> bool {
    folder.is_empty() || path.strip_prefix(folder).is_some_and(|rest| rest.starts_with(b"/"))
}

/// Whether a path is this folder, or below it.
pub(super) fn is_in(path: &[u8], folder: &[u8]) -> bool {
    path == folder || is_below(path, folder)
}

/// Returns the paths that are not below another one of them.
pub(super) fn topmost(paths: impl Iterator<Item = Below>) -> Vec<Below> {
    let paths: BTreeSet<Below> = paths.collect();
    paths.iter().filter(|path| !folders_above(path).any(|folder| paths.contains(folder))).cloned().collect()
}

fn folders_above(path: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::successors(Some(path), |at| (!at.is_empty()).then(|| parent(at))).skip(1)
}

/// Returns everything at a path and below it.
fn all_in<'m, T>(map: &'m BTreeMap<Below, T>, path: &[u8]) -> impl Iterator<Item = (&'m Below, &'m T)> {
    let below = match path {
        [] => (Excluded(Below::new()), Unbounded),
        // `0` follows the slash.
        _ => (Included([path, b"/"].concat()), Excluded([path, b"0"].concat())),
    };
    map.get_key_value(path).into_iter().chain(map.range(below))
}

/// Removes everything at a path and below it from the map, and returns it.
pub(super) fn take_all<T>(map: &mut BTreeMap<Below, T>, path: &[u8]) -> Vec<(Below, T)> {
    let paths = Vec::from_iter(all_in(map, path).map(|(path, _)| path.clone()));
    paths.iter().filter_map(|path| map.remove_entry(path)).collect()
}

pub(super) fn move_all<T>(map: &mut BTreeMap<Below, T>, from: &[u8], to: &[u8]) {
    let moved = take_all(map, from);
    drop(take_all(map, to));
    map.extend(moved.into_iter().map(|(path, thing)| ([to, &path[from.len()..]].concat(), thing)));
}

#[cfg(test)]
mod tests;
