use super::disks::MissingDisks;
use super::{Below, Side, States, Step, Thing, Way, is_below, parent};
use std::collections::{HashMap, HashSet};

impl States {
    /// Returns the renames of one side that the other one can repeat, folders before their content. After these steps
    /// there may be more.
    pub(in super::super) fn renames(&self, way: Way) -> Vec<Step> {
        let sides = Side::BOTH.into_iter().filter(|side| way.may_change(side.other()));
        // One side at a time: the next pass has to know the result of this one.
        sides.map(|side| Renames::of(self, side)).find(|steps| !steps.is_empty()).unwrap_or_default()
    }
}

struct Renames<'s> {
    states: &'s States,
    /// The side that renamed, and the one that is to follow.
    side: Side,
    on: Side,
    /// The current path of each inode, or none if the inode has several names.
    at: HashMap<u64, Option<&'s Below>>,
    /// The inodes that are not at their last path any more.
    gone: HashSet<u64>,
    missing: MissingDisks,
}

impl<'s> Renames<'s> {
    fn of(states: &'s States, side: Side) -> Vec<Step> {
        let is_elsewhere = |path: &Below, last: &Thing| states.on(side).get(path).is_none_or(|now| now.id != last.id);
        let gone = states.last.iter().map(|(path, last)| (path, last.on(side)));
        let gone: Vec<(&Below, u64)> =
            gone.filter(|(path, last)| is_elsewhere(path, last)).map(|(path, last)| (path, last.id)).collect();
        if gone.is_empty() {
            return Vec::new();
        }
        let mut at = HashMap::with_capacity(states.on(side).len());
        for (path, thing) in states.on(side) {
            at.entry(thing.id).and_modify(|location| *location = None).or_insert(Some(path));
        }
        let ids = gone.iter().map(|(_, id)| *id).collect();
        Renames { states, side, on: side.other(), at, gone: ids, missing: states.missing_disks() }.steps(gone)
    }

    fn steps(&self, gone: Vec<(&Below, u64)>) -> Vec<Step> {
        let (mut steps, mut moved): (Vec<Step>, Vec<&Below>) = (Vec::new(), Vec::new());
        for (from, id) in gone {
            let Some(Some(to)) = self.at.get(&id) else { continue };
            let touches = |path: &Below| {
                moved.iter().any(|other| *other == path || is_below(path, other) || is_below(other, path))
            };
            if !touches(from) && !touches(to) && self.can_follow(from, to) {
                self.make_folders(parent(to), &mut steps);
                steps.push(Step::Rename { on: self.on, from: from.clone(), to: (*to).clone() });
                moved.extend([from, *to]);
            }
        }
        steps
    }

    /// Whether the other side can repeat a rename: it still has the thing, and has room at the new path.
    fn can_follow(&self, from: &Below, to: &Below) -> bool {
        let there = self.states.on(self.on);
        let (Some(last), Some(now)) = (self.states.last.get(from), there.get(from)) else { return false };
        let is_it = now.id == last.on(self.on).id && now.is_folder() == last.on(self.on).is_folder();
        let same_kind = self.states.on(self.side).get(to).is_some_and(|thing| thing.is_folder() == now.is_folder());
        let is_free = match (there.get(to), self.states.last.get(to)) {
            (None, _) => true,
            // The rename replaced a thing that the other side still has unchanged.
            (Some(replaced), Some(last)) => {
                let is_old = !replaced.differs(last.on(self.on)) && !replaced.is_folder() && !now.is_folder();
                is_old && !self.at.contains_key(&last.on(self.side).id)
            }
            (Some(_), None) => false,
        };
        let disks_are_there = !self.missing.have(from) && !self.missing.have(to);
        is_it && same_kind && is_free && self.has_room(parent(to)) && !is_below(to, from) && disks_are_there
    }

    /// Whether the other side has the folder, or can make it because the folder is new, and not a renamed one.
    fn has_room(&self, folder: &[u8]) -> bool {
        let is_new = || {
            let made = self.states.on(self.side).get(folder);
            !self.states.last.contains_key(folder) && made.is_some_and(|made| !self.gone.contains(&made.id))
        };
        match self.states.on(self.on).get(folder) {
            _ if folder.is_empty() => true,
            Some(there) => there.is_folder(),
            None => is_new() && self.has_room(parent(folder)),
        }
    }

    fn make_folders(&self, folder: &[u8], steps: &mut Vec<Step>) {
        if folder.is_empty() || self.states.on(self.on).contains_key(folder) {
            return;
        }
        self.make_folders(parent(folder), steps);
        let make = Step::Copy { on: self.on, path: folder.to_vec() };
        if !steps.contains(&make) {
            steps.push(make);
        }
    }
}
