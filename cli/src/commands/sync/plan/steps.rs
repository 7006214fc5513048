use super::{Below, Body, Pair, Side, States, Step, Thing, Way, folders_above, parent};
use std::collections::{BTreeMap, BTreeSet, HashSet};

/// Plans the steps that follow when all renames are carried out.
pub(in super::super) struct Planner<'s> {
    pub(in super::super) states: &'s States,
    pub(in super::super) way: Way,
    /// Whether a file that both sides changed has the same bytes on both. If that is unknown, the file is left alone.
    pub(in super::super) is_same: &'s mut dyn FnMut(&[u8]) -> Option<bool>,
    /// Returns the new name for a side's thing that loses its path.
    pub(in super::super) aside: &'s mut dyn FnMut(&[u8], Side, &Thing) -> Below,
}

/// The decision about a name.
enum Fate {
    Agree,
    Nothing,
    Copy(Side),
    Mode(Side, u16),
    Remove(Side),
    Conflict { loser: Side },
}

/// Folders in which something remains, on each side.
#[derive(Default)]
struct Kept<'s>(HashSet<(Side, &'s [u8])>);

impl<'s> Kept<'s> {
    fn keep(&mut self, side: Side, path: &'s [u8]) {
        self.0.insert((side, parent(path)));
    }

    fn has(&self, side: Side, path: &[u8]) -> bool {
        self.0.contains(&(side, path))
    }
}

impl Planner<'_> {
    /// Returns the steps, in an order in which each can be carried out.
    pub(in super::super) fn steps(&mut self) -> Vec<Step> {
        let states = self.states;
        let paths: BTreeSet<&Below> = states.last.keys().chain(states.here.keys()).chain(states.there.keys()).collect();
        let (mut kept, mut fates) = (Kept::default(), BTreeMap::new());
        let missing = states.missing_disks();
        // The content of a folder comes before the folder.
        for path in paths.into_iter().rev() {
            let fate = if missing.have(path) { Fate::Nothing } else { self.fate(path, &kept) };
            for side in Side::BOTH {
                let has = states.on(side).contains_key(path);
                let stays = match &fate {
                    Fate::Remove(on) => has && *on != side,
                    Fate::Copy(on) => has || *on == side,
                    _ => has,
                };
                if stays {
                    kept.keep(side, path);
                }
            }
            if !matches!(fate, Fate::Nothing) {
                fates.insert(path, fate);
            }
        }
        self.in_order(fates)
    }

    fn fate(&mut self, path: &Below, kept: &Kept<'_>) -> Fate {
        let (last, way) = (self.states.last.get(path), self.way);
        let (here, there) = match (self.states.here.get(path), self.states.there.get(path)) {
            (None, None) => return Fate::Agree,
            (Some(here), Some(there)) => (here, there),
            (Some(here), None) => return one(way, Side::Here, here, last, kept.has(Side::Here, path)),
            (None, Some(there)) => return one(way, Side::There, there, last, kept.has(Side::There, path)),
        };
        let changed = |side: Side, now: &Thing| last.is_none_or(|last| now.differs(last.on(side)));
        let fate = match (changed(Side::Here, here), changed(Side::There, there)) {
            (false, false) => self.modes(last, here, there),
            (true, false) => self.follow(Side::There, path, kept, (here, there)),
            (false, true) => self.follow(Side::Here, path, kept, (here, there)),
            (true, true) => match self.are_same(path, here, there) {
                Some(true) => self.modes(None, here, there),
                Some(false) => Fate::Conflict { loser: self.loser(here, there) },
                None => Fate::Nothing,
            },
        };
        match fate {
            Fate::Copy(on) | Fate::Mode(on, _) if !way.may_change(on) => Fate::Nothing,
            fate => fate,
        }
    }

    /// Decides about a path that only the other side changed.
    fn follow(&self, on: Side, path: &[u8], kept: &Kept<'_>, (here, there): (&Thing, &Thing)) -> Fate {
        match on {
            _ if here.is_folder() && there.is_folder() => self.modes(None, here, there),
            // This side has a folder there, with content that has to stay.
            on if kept.has(on, path) => Fate::Conflict { loser: self.loser(here, there) },
            on => Fate::Copy(on),
        }
    }

    fn are_same(&mut self, path: &[u8], here: &Thing, there: &Thing) -> Option<bool> {
        match (&here.body, &there.body) {
            (Body::File { size, .. }, Body::File { size: other, .. }) => {
                // Different files can have the same size and time.
                if size == other { (self.is_same)(path) } else { Some(false) }
            }
            _ => Some(!here.differs(there)),
        }
    }

    fn loser(&self, here: &Thing, there: &Thing) -> Side {
        let is_newer = (here.is_folder(), here.time) >= (there.is_folder(), there.time);
        match self.way {
            Way::Up => Side::There,
            Way::Down => Side::Here,
            Way::Both if is_newer => Side::There,
            Way::Both => Side::Here,
        }
    }

    /// Decides about a thing that is the same on both sides, except perhaps for its permissions.
    fn modes(&self, last: Option<&Pair>, here: &Thing, there: &Thing) -> Fate {
        let changed = |side, now: &Thing| last.is_some_and(|last| last.on(side).mode != now.mode);
        let is_agreed = last.is_some_and(|last| last.here == *here && last.there == *there);
        if is_agreed {
            return Fate::Nothing;
        }
        match (changed(Side::Here, here), changed(Side::There, there)) {
            _ if here.mode == there.mode || matches!(here.body, Body::Link(_)) => Fate::Agree,
            // The mount point has to be recorded before its content, even if nobody may change the other mode.
            _ if here.body == Body::MountPoint && last.is_none_or(|last| last.here.body != here.body) => Fate::Agree,
            (false, false) if last.is_some() => Fate::Agree,
            (false, true) => Fate::Mode(Side::Here, there.mode),
            (true, false) => Fate::Mode(Side::There, here.mode),
            _ if self.way == Way::Down => Fate::Mode(Side::Here, there.mode),
            _ => Fate::Mode(Side::There, here.mode),
        }
    }

    fn in_order(&mut self, fates: BTreeMap<&Below, Fate>) -> Vec<Step> {
        let is_replaced = |path: &Below, on: Side| {
            let has = |side: Side| self.states.on(side).get(path).is_some_and(Thing::is_folder);
            has(on) && !has(on.other())
        };
        let (mut asides, mut cleared, mut others, mut removed) = (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        let mut replaced: HashSet<(Side, &[u8])> = HashSet::new();
        let mut conflicts: HashSet<&[u8]> = HashSet::new();
        for (path, fate) in fates {
            match fate {
                // The side that gives up a name gets the other side's thing in the next pass.
                _ if folders_above(path).any(|folder| conflicts.contains(folder)) => {}
                Fate::Nothing => {}
                Fate::Agree => others.push(Step::Agree { path: path.clone() }),
                Fate::Mode(on, mode) => others.push(Step::Mode { on, path: path.clone(), mode }),
                Fate::Copy(on) => {
                    if is_replaced(path, on) {
                        replaced.insert((on, path));
                        cleared.push(Step::Remove { on, path: path.clone() });
                    }
                    others.push(Step::Copy { on, path: path.clone() });
                }
                Fate::Remove(on) => {
                    let step = Step::Remove { on, path: path.clone() };
                    let makes_room = folders_above(path).any(|folder| replaced.contains(&(on, folder)));
                    if makes_room { cleared.push(step) } else { removed.push(step) }
                }
                Fate::Conflict { loser } => {
                    let Some(thing) = self.states.on(loser).get(path) else { continue };
                    conflicts.insert(path);
                    asides.push(Step::Aside { on: loser, from: path.clone(), to: (self.aside)(path, loser, thing) });
                }
            }
        }
        let (cleared, removed) = (cleared.into_iter().rev(), removed.into_iter().rev());
        asides.into_iter().chain(cleared).chain(others).chain(removed).collect()
    }
}

/// Decides about a thing that only one side has. The other one removed it, or never had it.
fn one(way: Way, side: Side, now: &Thing, last: Option<&Pair>, is_needed: bool) -> Fate {
    let is_new = last.is_none_or(|last| now.differs(last.on(side)));
    match if is_new || is_needed { Fate::Copy(side.other()) } else { Fate::Remove(side) } {
        Fate::Copy(on) | Fate::Remove(on) if !way.may_change(on) => Fate::Nothing,
        fate => fate,
    }
}
