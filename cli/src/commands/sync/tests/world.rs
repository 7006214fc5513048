//! Two folders in memory, and programs that change them at random.

use crate::commands::sync::plan::{Below, Body, Side, Thing, is_below, move_all, parent, take_all};
use baton_core::meta::ops::RenameHow;
use baton_core::types::Errno;
use baton_fs_mount::tree::is_part;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

pub(super) struct World {
    seed: u64,
    clock: i64,
    ids: u64,
    sides: BTreeMap<Side, BTreeMap<Below, Thing>>,
    /// The bytes of each file, by side and inode.
    pub(super) texts: BTreeMap<(Side, u64), String>,
    /// Texts that have to be there in the end.
    pub(super) written: BTreeSet<String>,
    pub(super) log: Vec<String>,
    /// The number of moves until `baton sync` is killed.
    pub(super) lives_for: usize,
    /// Whether programs are at work.
    pub(super) is_busy: bool,
    /// Programs make a change before one in so many moves.
    calm: usize,
    /// The changed paths that `baton sync` has not heard of yet.
    pub(super) reports: BTreeMap<Side, VecDeque<Below>>,
    pub(super) now: Instant,
    pub(super) journal: Vec<u8>,
    /// The length of the part of the journal that survives a kill for sure.
    pub(super) flushed: usize,
}

impl World {
    pub(super) fn new(seed: u64) -> World {
        World {
            seed,
            clock: 0,
            ids: 0,
            sides: Side::BOTH.map(|side| (side, BTreeMap::new())).into(),
            texts: BTreeMap::new(),
            written: BTreeSet::new(),
            log: Vec::new(),
            lives_for: 0,
            is_busy: true,
            calm: [3, 6, 12, 24][seed as usize % 4],
            reports: BTreeMap::new(),
            now: Instant::now(),
            journal: Vec::new(),
            flushed: 0,
        }
    }

    pub(super) fn below(&mut self, n: usize) -> usize {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.seed >> 33) as usize % n
    }

    pub(super) fn on(&mut self, side: Side) -> &mut BTreeMap<Below, Thing> {
        self.sides.get_mut(&side).unwrap()
    }

    fn tick(&mut self) -> i64 {
        self.clock += 1;
        self.clock
    }

    pub(super) fn new_id(&mut self) -> u64 {
        self.ids += 1;
        self.ids
    }

    pub(super) fn is_folder(&mut self, side: Side, path: &[u8]) -> bool {
        path.is_empty() || self.on(side).get(path).is_some_and(Thing::is_folder)
    }

    pub(super) fn text(&mut self, side: Side, path: &[u8]) -> Option<String> {
        let id = self.on(side).get(path)?.id;
        self.texts.get(&(side, id)).cloned()
    }

    pub(super) fn write(&mut self, side: Side, path: &[u8], text: String) {
        let old = self.on(side).get(path).map(|thing| thing.id);
        let id = old.unwrap_or_else(|| self.new_id());
        let time = self.tick();
        let body = Body::File { size: text.len() as u64, mark: time };
        // Files that are written in quick succession have the same time.
        self.on(side).insert(path.to_vec(), Thing { id, mode: 0o644, time: time / 4, body });
        self.texts.insert((side, id), text);
    }

    pub(super) fn remove(&mut self, side: Side, path: &[u8]) -> Result<(), Errno> {
        let is_full = self.on(side).keys().any(|other| is_below(other, path));
        let Some(thing) = self.on(side).get(path).cloned() else { return Err(Errno::ENOENT) };
        if is_full {
            return Err(Errno::ENOTEMPTY);
        }
        self.texts.remove(&(side, thing.id));
        self.on(side).remove(path);
        Ok(())
    }

    pub(super) fn rename(&mut self, side: Side, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Errno> {
        let (has, is_taken) = (self.on(side).contains_key(from), self.on(side).contains_key(to));
        match how {
            _ if !has || !self.is_folder(side, parent(to)) => return Err(Errno::ENOENT),
            _ if is_below(to, from) || is_below(from, to) => return Err(Errno::EINVAL),
            RenameHow::Exchange if !is_taken => return Err(Errno::ENOENT),
            RenameHow::Exchange => {
                let all = self.on(side);
                let (one, other) = (take_all(all, from), take_all(all, to));
                let moved = |things: Vec<(Below, Thing)>, from: &[u8], to: &[u8]| -> Vec<(Below, Thing)> {
                    things.into_iter().map(|(path, thing)| ([to, &path[from.len()..]].concat(), thing)).collect()
                };
                all.extend(moved(one, from, to));
                all.extend(moved(other, to, from));
                return Ok(());
            }
            RenameHow::NoReplace if is_taken => return Err(Errno::EEXIST),
            _ if is_taken => self.remove(side, to)?,
            _ => {}
        }
        move_all(self.on(side), from, to);
        Ok(())
    }

    /// Returns one of a few paths. Files and folders seldom get the same ones.
    fn any_path(&mut self, is_folder: bool) -> Below {
        let folder = ["", "", "", "d/", "d/", "e/", "e/", "d/e/", "e/d/"][self.below(9)];
        let names = if is_folder == (self.below(12) > 0) { ["d", "e"] } else { ["a", "b"] };
        [folder, names[self.below(2)]].concat().into()
    }

    /// Makes a random change, as a program would.
    fn program(&mut self) {
        let side = Side::BOTH[self.below(2)];
        let kind = self.below(8);
        let [path, to] = [0; 2].map(|_| self.any_path(matches!(kind, 4 | 7)));
        // Programs that go through all files of a folder also rename and remove hidden ones.
        let hidden = self.on(side).keys().find(|path| is_part(path)).cloned();
        let (path, to) = (&hidden.filter(|_| matches!(kind, 3 | 5) && self.below(2) == 0).unwrap_or(path), &to);
        let old = self.text(side, path);
        let did = match kind {
            0..3 if self.is_folder(side, parent(path)) && !self.is_folder(side, path) => {
                let text = format!("{:04}{side:?}", self.clock);
                self.write(side, path, text.clone());
                self.written.insert(text);
                old.as_ref().inspect(|old| _ = self.written.remove(*old));
                "writes to"
            }
            4 if self.is_folder(side, parent(path)) && !self.on(side).contains_key(path) => {
                let id = self.new_id();
                self.on(side).insert(path.to_vec(), Thing { id, mode: 0o755, time: 0, body: Body::Folder });
                "makes"
            }
            5 if old.is_some() && self.remove(side, path).is_ok() => {
                old.as_ref().inspect(|old| _ = self.written.remove(*old));
                "removes"
            }
            3 | 6 | 7
                if path != to
                    && (!self.on(side).contains_key(to) || self.is_folder(side, path) == self.is_folder(side, to)) =>
            {
                let replaced = self.text(side, to);
                if self.rename(side, path, to, RenameHow::Replace).is_err() {
                    return;
                }
                replaced.as_ref().inspect(|old| _ = self.written.remove(*old));
                self.say(format!("a program renames to {}, which was {replaced:?}", show(to)));
                self.report(side, to);
                "renames"
            }
            _ => return,
        };
        self.report(side, path);
        self.say(format!("a program {did} {side:?} {}, which was {old:?}", show(path)));
    }

    pub(super) fn report(&mut self, side: Side, path: &[u8]) {
        self.reports.entry(side).or_default().push_back(path.to_vec());
    }

    pub(super) fn say(&mut self, what: String) {
        self.log.push(format!("{}: {what}", self.clock));
    }

    /// Lets programs make changes, and then counts a move of `baton sync`. Fails if `baton sync` was killed before.
    /// Returns whether the move happens, which is left to chance for the last one.
    pub(super) fn moves(&mut self) -> Result<bool, Errno> {
        while self.is_busy && self.below(self.calm) == 0 {
            self.program();
        }
        if self.lives_for == 0 {
            return Err(Errno::ETIMEDOUT);
        }
        self.lives_for -= 1;
        Ok(self.lives_for > 0 || self.below(2) == 0)
    }
}

pub(super) fn show(path: &[u8]) -> String {
    String::from_utf8_lossy(path).into_owned()
}
