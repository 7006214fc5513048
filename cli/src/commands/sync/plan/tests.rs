use super::*;
use proptest::prelude::*;
use std::collections::BTreeSet;

/// Two folders in memory that are kept in step.
#[derive(Clone, Default)]
struct Model {
    states: States,
    /// The bytes of each file, by side and inode.
    bytes: BTreeMap<(Side, u64), String>,
    clock: i64,
    /// Files of which the bytes were copied.
    sent: Vec<Below>,
}

impl Model {
    /// Returns a model in which both sides have these paths. A path that ends with a slash is a folder.
    fn with(paths: &[&str]) -> Model {
        let mut model = Model::default();
        for path in paths {
            match path.strip_suffix('/') {
                Some(folder) => model.folder(Side::Here, folder),
                None => model.write(Side::Here, path, path),
            }
        }
        model.sync(Way::Both);
        model.sent.clear();
        model
    }

    fn new_id(&mut self) -> u64 {
        self.clock += 1;
        self.clock as u64
    }

    fn put(&mut self, side: Side, path: &[u8], thing: Thing) {
        self.states.on_mut(side).insert(path.to_vec(), thing);
    }

    fn folder(&mut self, side: Side, path: &str) {
        let id = self.new_id();
        self.put(side, path.as_bytes(), Thing { id, mode: 0o755, time: 0, body: Body::Folder });
    }

    /// Writes to a file, and makes it if it is missing.
    fn write(&mut self, side: Side, path: &str, bytes: &str) {
        let there = self.states.on(side).get(path.as_bytes()).map(|thing| (thing.id, thing.mode));
        let (id, mode) = there.unwrap_or_else(|| (self.new_id(), 0o644));
        self.clock += 1;
        let body = Body::File { size: bytes.len() as u64, mark: self.clock };
        self.put(side, path.as_bytes(), Thing { id, mode, time: self.clock, body });
        self.bytes.insert((side, id), bytes.into());
    }

    fn remove(&mut self, side: Side, path: &str) {
        drop(take_all(self.states.on_mut(side), path.as_bytes()));
    }

    fn rename(&mut self, side: Side, from: &str, to: &str) {
        move_all(self.states.on_mut(side), from.as_bytes(), to.as_bytes());
    }

    fn carry_out(&mut self, step: Step) {
        match step {
            Step::Rename { on, from, to } => {
                let parent = parent(&to).to_vec();
                assert!(parent.is_empty() || self.states.on(on)[&parent].is_folder(), "no folder for {to:?}");
                self.states.renamed(on, &from, &to);
            }
            Step::Aside { on, from, to } => {
                assert!(!self.states.on(on).contains_key(&to), "{to:?} is taken");
                move_all(self.states.on_mut(on), &from, &to);
                self.states.last.remove(&from);
            }
            Step::Copy { on, path } => {
                let parent = parent(&path).to_vec();
                assert!(parent.is_empty() || self.states.on(on)[&parent].is_folder(), "no folder for {path:?}");
                let from = self.states.on(on.other())[&path].clone();
                if let Some(old) = self.states.on(on).get(&path) {
                    assert!(!old.is_folder(), "{path:?} is in the way");
                }
                let id = self.new_id();
                if let Some(bytes) = self.bytes.get(&(on.other(), from.id)) {
                    self.bytes.insert((on, id), bytes.clone());
                    self.sent.push(path.clone());
                }
                let body = match &from.body {
                    Body::File { size, .. } => Body::File { size: *size, mark: self.clock },
                    body => body.clone(),
                };
                self.put(on, &path, Thing { id, body, ..from });
                self.agree(path);
            }
            Step::Mode { on, path, mode } => {
                self.states.on_mut(on).get_mut(&path).unwrap().mode = mode;
                self.agree(path);
            }
            Step::Remove { on, path } => {
                let is_empty = !self.states.on(on).keys().any(|other| is_below(other, &path));
                assert!(is_empty, "{path:?} is not empty");
                self.states.on_mut(on).remove(&path);
                if !self.states.on(on.other()).contains_key(&path) {
                    self.states.last.remove(&path);
                }
            }
            Step::Agree { path } => self.agree(path),
        }
    }

    fn agree(&mut self, path: Below) {
        match (self.states.here.get(&path), self.states.there.get(&path)) {
            (Some(here), Some(there)) => {
                let pair = Pair { here: here.clone(), there: there.clone() };
                self.states.last.insert(path, pair);
            }
            _ => drop(self.states.last.remove(&path)),
        }
    }

    /// Carries out steps until none are left.
    fn sync(&mut self, way: Way) {
        for _ in 0..100 {
            let mut steps = self.states.renames(way);
            if steps.is_empty() {
                let (states, bytes) = (&self.states, &self.bytes);
                let of = |side: Side, path: &[u8]| bytes.get(&(side, states.on(side)[path].id));
                let mut aside = |path: &[u8], side: Side, _: &Thing| {
                    let mut name = [path, if side == Side::Here { b"~h" } else { b"~t" }].concat();
                    while Side::BOTH.iter().any(|side| states.on(*side).contains_key(&name)) {
                        name.push(b'~');
                    }
                    name
                };
                let mut is_same = |path: &[u8]| Some(of(Side::Here, path) == of(Side::There, path));
                steps = Planner { states, way, is_same: &mut is_same, aside: &mut aside }.steps();
            }
            if steps.is_empty() {
                return;
            }
            assert!(!self.states.are_unchanged(), "{steps:?}");
            steps.into_iter().for_each(|step| self.carry_out(step));
        }
        panic!("it comes to no end: {:#?}", self.states);
    }

    /// Returns a line for each path on one side, with its permissions and the bytes of a file.
    fn tree(&self, side: Side) -> Vec<String> {
        let line = |(path, thing): (&Below, &Thing)| {
            let path = String::from_utf8_lossy(path);
            match self.bytes.get(&(side, thing.id)) {
                Some(bytes) => format!("{path}={bytes} {:o}", thing.mode),
                None => format!("{path}/ {:o}", thing.mode),
            }
        };
        self.states.on(side).iter().map(line).collect()
    }

    #[track_caller]
    fn has(&mut self, way: Way, expected: &[&str]) {
        self.sync(way);
        let short = |line: &String| line.split(' ').next().unwrap().to_owned();
        for side in Side::BOTH {
            let found: Vec<String> = self.tree(side).iter().map(short).collect();
            assert_eq!(found, expected, "{side:?}");
        }
    }

    fn sent(&self) -> Vec<String> {
        self.sent.iter().map(|path| String::from_utf8_lossy(path).into_owned()).collect()
    }
}

use Side::{Here, There};

#[test]
fn a_change_on_one_side_reaches_the_other() {
    let mut model = Model::with(&["a", "b", "d/", "d/x"]);
    model.write(Here, "a", "new");
    model.write(There, "d/y", "y");
    model.remove(There, "b");
    model.folder(Here, "e");
    model.has(Way::Both, &["a=new", "d/", "d/x=d/x", "d/y=y", "e/"]);
    assert_eq!(model.sent(), ["a", "d/y"]);
}

#[test]
fn a_renamed_file_is_not_sent_again() {
    let mut model = Model::with(&["a", "d/", "d/x", "d/y"]);
    model.rename(Here, "d", "e");
    model.rename(There, "a", "b");
    model.has(Way::Both, &["b=a", "e/", "e/x=d/x", "e/y=d/y"]);
    model.folder(There, "new");
    model.rename(There, "e", "new/e");
    model.rename(There, "new/e/x", "x");
    model.has(Way::Both, &["b=a", "new/", "new/e/", "new/e/y=d/y", "x=d/x"]);
    model.rename(Here, "b", "x");
    model.has(Way::Both, &["new/", "new/e/", "new/e/y=d/y", "x=a"]);
    assert_eq!(model.sent(), [""; 0]);
    model.rename(Here, "x", "z");
    model.write(There, "x", "changed-meanwhile");
    model.has(Way::Both, &["new/", "new/e/", "new/e/y=d/y", "z=changed-meanwhile"]);
}

#[test]
fn two_files_that_changed_places_did_so_on_both_sides() {
    let mut model = Model::with(&["a", "b"]);
    model.rename(Here, "a", "c");
    model.rename(Here, "b", "a");
    model.rename(Here, "c", "b");
    model.has(Way::Both, &["a=b", "b=a"]);
}

#[test]
fn of_two_changes_the_newer_keeps_the_name_and_the_other_lies_beside_it() {
    let mut model = Model::with(&["a"]);
    model.write(Here, "a", "mine");
    model.write(There, "a", "theirs");
    model.has(Way::Both, &["a=theirs", "a~h=mine"]);
    let mut model = Model::with(&["a"]);
    model.write(Here, "a", "both");
    model.write(There, "a", "both");
    model.has(Way::Both, &["a=both"]);
    assert_eq!(model.sent(), [""; 0], "they wrote the same");
}

#[test]
fn a_file_that_one_side_removed_and_the_other_changed_comes_back() {
    let mut model = Model::with(&["a", "d/", "d/x", "d/y"]);
    model.remove(Here, "a");
    model.write(There, "a", "changed");
    model.remove(There, "d");
    model.write(Here, "d/new", "new");
    model.has(Way::Both, &["a=changed", "d/", "d/new=new"]);
}

#[test]
fn a_folder_and_a_file_of_one_name_are_both_kept() {
    let mut model = Model::with(&["d/", "d/x"]);
    model.remove(Here, "d");
    model.write(Here, "d", "a file now");
    model.has(Way::Both, &["d=a"]);
    let mut model = Model::with(&["d/", "d/x"]);
    model.remove(Here, "d");
    model.write(Here, "d", "file");
    model.write(There, "d/y", "y");
    model.has(Way::Both, &["d/", "d/y=y", "d~h=file"]);
}

#[test]
fn permissions_follow_without_the_bytes() {
    let mut model = Model::with(&["a", "b"]);
    model.states.here.get_mut(b"a".as_slice()).unwrap().mode = 0o600;
    model.states.there.get_mut(b"b".as_slice()).unwrap().mode = 0o400;
    model.sync(Way::Both);
    assert_eq!(model.tree(There), ["a=a 600", "b=b 400"]);
    assert_eq!(model.tree(Here), model.tree(There));
    assert_eq!(model.sent(), [""; 0]);
}

#[test]
fn one_way_leaves_the_other_side_alone() {
    let mut model = Model::with(&["a", "b", "c", "d/"]);
    let change = |model: &mut Model| {
        model.write(Here, "a", "mine");
        model.write(There, "b", "theirs");
        model.write(There, "d/new", "theirs");
        model.remove(There, "c");
        model.remove(Here, "d");
    };
    change(&mut model);
    let mut down = model.clone();
    let before = model.tree(Here);
    model.sync(Way::Up);
    assert_eq!(model.tree(Here), before);
    assert_eq!(model.tree(There), ["a=mine 644", "b=theirs 644", "d/ 755", "d/new=theirs 644"]);
    let before = down.tree(There);
    down.sync(Way::Down);
    assert_eq!(down.tree(There), before);
    assert_eq!(down.tree(Here), ["a=mine 644", "b=theirs 644", "d/ 755", "d/new=theirs 644"]);
}

#[derive(Clone, Debug)]
enum Change {
    Write(&'static str),
    Folder(&'static str),
    Remove(&'static str),
    Rename(&'static str, &'static str),
    Mode(&'static str, u16),
}

fn path() -> impl Strategy<Value = &'static str> {
    prop::sample::select(vec!["a", "b", "a/a", "a/b", "b/a", "b/b", "a/b/a", "a/b/b", "c", "c/a"])
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        3 => path().prop_map(Change::Write),
        3 => path().prop_map(Change::Folder),
        2 => path().prop_map(Change::Remove),
        3 => (path(), path()).prop_map(|(from, to)| Change::Rename(from, to)),
        1 => (path(), 0..3u16).prop_map(|(path, bits)| Change::Mode(path, 0o700 + bits)),
    ]
}

impl Model {
    /// Makes a change, if a file system would let a program do so.
    fn change(&mut self, side: Side, change: &Change) {
        let is_folder = |model: &Model, path: &str| {
            path.is_empty() || model.states.on(side).get(path.as_bytes()).is_some_and(Thing::is_folder)
        };
        let above = |path: &str| path.rsplit_once('/').map_or(String::new(), |(above, _)| above.into());
        match *change {
            Change::Write(path) if is_folder(self, &above(path)) && !is_folder(self, path) => {
                let bytes = format!("{:?}{}", side, self.clock);
                self.write(side, path, &bytes);
            }
            Change::Folder(path)
                if is_folder(self, &above(path)) && !self.states.on(side).contains_key(path.as_bytes()) =>
            {
                self.folder(side, path);
            }
            Change::Remove(path) => self.remove(side, path),
            Change::Rename(from, to) => {
                let there = self.states.on(side);
                let is_there = there.contains_key(from.as_bytes()) && is_folder(self, &above(to));
                let is_free = !is_folder(self, to) && (!is_folder(self, from) || !there.contains_key(to.as_bytes()));
                if is_there && is_free && from != to && !is_below(to.as_bytes(), from.as_bytes()) {
                    self.rename(side, from, to);
                }
            }
            Change::Mode(path, mode) => {
                if let Some(thing) = self.states.on_mut(side).get_mut(path.as_bytes()) {
                    thing.mode = mode;
                }
            }
            _ => {}
        }
    }

    fn all_bytes(&self, side: Side) -> BTreeSet<String> {
        self.states.on(side).values().filter_map(|thing| self.bytes.get(&(side, thing.id)).cloned()).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]
    #[test]
    fn both_sides_become_the_same_and_nothing_that_is_new_is_lost(
        rounds in prop::collection::vec(prop::collection::vec((any::<bool>(), change()), 0..12), 1..5)
    ) {
        let mut model = Model::default();
        for changes in rounds {
            let known: BTreeSet<String> = model.all_bytes(Here);
            for (is_here, change) in &changes {
                model.change(if *is_here { Here } else { There }, change);
            }
            let new: BTreeSet<String> = Side::BOTH.iter().flat_map(|side| model.all_bytes(*side)).filter(|b| !known.contains(b)).collect();
            model.sync(Way::Both);
            prop_assert_eq!(model.tree(Here), model.tree(There), "after {:?}", changes);
            let left = model.all_bytes(Here);
            prop_assert!(new.is_subset(&left), "{:?} of {:?} are left after {:?}", left, new, changes);
        }
    }
}
