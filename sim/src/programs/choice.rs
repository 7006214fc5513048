//! Chooses what a process does next, by chance and by what it knows.

use super::process::{Held, Process};
use crate::check::{Act, LockId, NameId};
use crate::kernel::{PAGE, PageRead};
use crate::names::{NAMES, home_of};
use crate::rng::Rng;
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Ino;

const OPEN_MAX: usize = 4;
/// The number of ranges to lock with `fcntl`. With several, processes can wait for each other in circles.
const LOCK_RANGES: u8 = 3;
/// The largest file.
const SIZE_MAX: u64 = 300_000;

impl Process {
    /// Chooses a read of one of the first pages of a file that is open for reading only, if there is one. In half of
    /// the calls, chooses nothing.
    pub(crate) fn next_page(&self, rng: &mut Rng) -> Option<(PageRead, Option<Held>)> {
        let held = *self.open.iter().find(|held| !held.write).filter(|_| self.script.is_empty())?;
        if !rng.one_in(2) {
            return None;
        }
        let (number, start) = (rng.range(0, 3), rng.range(0, PAGE));
        let len = rng.range(1, PAGE - start + 1);
        let mapped = !held.cached || rng.one_in(2);
        Some((PageRead { ino: held.ino, offset: number * PAGE + start, len, mapped, fills: false }, Some(held)))
    }

    /// Sometimes chooses one of the first pages of a file that is open for writing, to change it through a mapping.
    pub(crate) fn next_store(&self, rng: &mut Rng) -> Option<(PageRead, Held)> {
        let held = *rng.pick(&self.open).filter(|held| held.write && self.script.is_empty())?;
        let page = PageRead { ino: held.ino, offset: rng.range(0, 2) * PAGE, len: PAGE, mapped: true, fills: false };
        rng.one_in(3).then_some((page, held))
    }

    /// Plans to open a file for reading, so that the process goes on to look at its pages.
    pub(crate) fn plan_to_map(&mut self, ino: Ino) {
        self.script.push_back(Act::Open { ino, write: false });
    }

    /// Plans what to do with a new file: the process fills it, or copies the last one into it. It often makes another next.
    pub(crate) fn plan_copies(&mut self, rng: &mut Rng) {
        let (Some(ino), Some(&dir)) = (self.created.take(), self.home.first()) else { return };
        let mut write = |ino, at| {
            let longest = if rng.one_in(4) { 90_000 } else { 5_000 };
            Act::Write { ino, at, len: rng.range(1, longest), id: rng.next() }
        };
        let (first, others) = match self.original.take() {
            Some(source) => (Act::Copy { source, ino }, [write(source, Some(0)), write(ino, None)]),
            None => (write(ino, None), [write(ino, None), write(ino, None)]),
        };
        let goes_on = !matches!(first, Act::Copy { .. }) || rng.one_in(4);
        self.script.push_back(first);
        let read = Act::Read { ino, offset: 0, len: SIZE_MAX };
        self.script.extend(others.into_iter().chain([read]).filter(|_| rng.one_in(2)));
        if goes_on {
            let name = rng.below(NAMES) as NameId;
            self.script.extend([Act::Unlink { dir, name }, Act::Create { dir, name, exclusive: true }]);
            self.original = Some(ino);
        }
    }

    /// Plans to read a file next, and to ask for its size after that.
    pub(crate) fn plan_look_at(&mut self, ino: Ino) {
        self.script.push_front(Act::Stat { ino });
        self.script.push_front(Act::Read { ino, offset: 0, len: SIZE_MAX });
    }

    /// Usually plans a listing, looks at directories, and perhaps a change of one. Names change seldom, because kernels
    /// keep no entries of a directory in which they do.
    pub(crate) fn plan_walk(&mut self, rng: &mut Rng) {
        if !self.script.is_empty() || !self.locked.is_empty() || rng.one_in(3) {
            return;
        }
        let [some, ino] = [(); 2].map(|()| *rng.pick(&self.dirs).unwrap_or(&Ino::ROOT));
        let dir = if rng.one_in(2) { Ino::ROOT } else { some };
        let [name, new_name] = [(); 2].map(|()| rng.below(NAMES) as NameId);
        let change = match rng.below(32) {
            _ if self.dirs.len() < 3 => Some(Act::Mkdir { dir, name }),
            0..=5 => Some(Act::Chmod { ino, mode: 0o700 | rng.below(64) as u16 }),
            6..=8 => Some(Act::Chown { ino, uid: rng.below(100) as u32 }),
            9 => Some(Act::Rename { dir, name, new_dir: ino, new_name, how: RenameHow::Replace }),
            _ => None,
        };
        self.script.extend([Act::List { dir }, Act::Lookup { dir, name }, Act::Owner { dir, name: new_name }]);
        self.script.extend(change);
        self.script.extend([Act::Mode { ino }, Act::Mode { ino: some }]);
    }

    /// Chooses the next act in the mount's home directory, where delegations last and journals grow.
    pub(crate) fn next_act_at_home(&mut self, rng: &mut Rng, mount: usize) -> (Act, Option<Held>) {
        if self.home.is_empty() && self.script.is_empty() {
            let (dir, name) = (Ino::ROOT, home_of(mount));
            self.script.extend([Act::Mkdir { dir, name }, Act::Lookup { dir, name }]);
        }
        let locks_here = self.lockable == self.home.first().copied();
        if !self.script.is_empty() || !self.locked.is_empty() && !locks_here {
            return self.next_act(rng);
        }
        match (rng.below(32), self.open.last().copied()) {
            (0, Some(held)) => return (Act::Sync { ino: held.ino }, Some(held)),
            (1..=3, Some(Held { ino, .. })) => self.script.extend((0..3).map(|_| append(ino, rng))),
            (4, _) if rng.one_in(4) => {
                self.script.extend((0..12).map(|name| Act::Unlink { dir: self.home[0], name: name % NAMES as NameId }))
            }
            (5, _) if rng.one_in(8) => {
                let walk = self.known.iter().cycle().take(12);
                self.script.extend(walk.map(|&ino| Act::Chmod { ino, mode: 0o600 | rng.below(64) as u16 }))
            }
            (6, _) if self.open.len() > 1 => {
                let in_turns = self.open.iter().cycle().take(3 * self.open.len());
                self.script.extend(in_turns.map(|held| append(held.ino, rng)))
            }
            _ => {}
        }
        let all = (std::mem::replace(&mut self.dirs, self.home.clone()), self.log.take());
        let next = loop {
            match self.next_act(rng) {
                (Act::Lock { .. }, _) if !locks_here => {}
                next => break next,
            }
        };
        (self.dirs, self.log) = all;
        if self.script.front() == Some(&next.0) {
            self.script.truncate(1);
        }
        next
    }

    pub(crate) fn next_act(&mut self, rng: &mut Rng) -> (Act, Option<Held>) {
        if let Some(act) = self.script.pop_front() {
            return (act, None);
        }
        let dir = *rng.pick(&self.dirs).unwrap_or(&Ino::ROOT);
        let new_dir = *rng.pick(&self.dirs).unwrap_or(&Ino::ROOT);
        let name = rng.below(NAMES) as NameId;
        let new_name = rng.below(NAMES) as NameId;
        let known = rng.pick(&self.known).copied();
        let held = rng.pick(&self.open).copied();
        if self.open.len() > OPEN_MAX {
            // Files open for reading only stay open the longest, whatever happens to the mount.
            let writes = self.open.iter().position(|held| held.write);
            return (Act::Release, Some(self.open.remove(writes.unwrap_or(0))));
        }
        if let Some(lock) = self.locked.first().filter(|_| rng.one_in(4)) {
            return (if rng.one_in(3) { Act::Flush } else { Act::Unlock { lock: *lock } }, None);
        }
        let choice = rng.range(0, 156);
        let some = known.unwrap_or(dir);
        match (choice, held, known, self.log) {
            (0..=9, _, _, _) => (Act::Create { dir, name, exclusive: rng.one_in(2) }, None),
            (10..=16, _, _, _) => (Act::Lookup { dir, name }, None),
            (17..=21, _, _, _) => (Act::Unlink { dir, name }, None),
            (22..=24, _, _, _) => (Act::Mkdir { dir, name }, None),
            (25..=26, _, _, _) => (Act::Rmdir { dir, name }, None),
            (27..=32, _, _, _) => {
                let how = *rng
                    .pick(&[RenameHow::Replace, RenameHow::Replace, RenameHow::NoReplace, RenameHow::Exchange])
                    .unwrap_or(&RenameHow::Replace);
                (Act::Rename { dir, name, new_dir, new_name, how }, None)
            }
            (33..=34, _, Some(ino), _) => (Act::Link { ino, dir, name }, None),
            (35, _, _, _) => (Act::Symlink { dir, name }, None),
            (36..=38, _, _, _) => (Act::List { dir }, None),
            (39..=42, _, Some(ino), _) => (Act::Open { ino, write: rng.one_in(2) }, None),
            (43..=45, _, Some(ino), _) => (Act::SetXattr { ino, id: rng.next() }, None),
            (46..=48, _, Some(ino), _) => (Act::GetXattr { ino }, None),
            (49..=52, Some(held), _, _) => {
                let at = self.open.iter().position(|h| h.handle == held.handle).unwrap_or(0);
                (Act::Release, Some(self.open.remove(at)))
            }
            (53..=64, _, _, Some(ino)) => (Act::Write { ino, at: None, len: rng.range(20, 120), id: rng.next() }, None),
            // Repeated queries lead to copies.
            (110..=119, _, _, _) => self.again(rng, Act::Lookup { dir, name }),
            (120..=126, _, Some(ino), _) => self.again(rng, Act::Stat { ino }),
            (127, _, Some(ino), _) => self.again(rng, Act::ListXattr { ino }),
            (128..=131, _, Some(ino), _) => self.again(rng, Act::GetXattr { ino }),
            (132..=139, _, _, _) => self.again(rng, Act::List { dir }),
            (140..=141, _, _, _) => (Act::Chmod { ino: some, mode: 0o600 | rng.below(64) as u16 }, None),
            (142..=147, _, _, _) => {
                let ino = if rng.one_in(2) { dir } else { some };
                self.again(rng, Act::Mode { ino })
            }
            (148..=149, _, Some(ino), _) => (Act::Chown { ino, uid: rng.below(100) as u32 }, None),
            (150.., _, _, _) => self.again(rng, Act::Owner { dir, name }),
            (100.., _, _, _) if self.lock_file.is_none() => {
                (self.lockable.map_or(Act::List { dir }, |ino| Act::Open { ino, write: false }), None)
            }
            (100.., _, _, _) => (lock_act(rng, &self.locked), None),
            (_, Some(held), _, _) => (file_act(rng, held.ino), Some(held)),
            _ => (Act::Create { dir, name, exclusive: false }, None),
        }
    }

    /// Repeats an act some more times.
    fn again(&mut self, rng: &mut Rng, act: Act) -> (Act, Option<Held>) {
        self.script.extend(std::iter::repeat_n(act.clone(), rng.below(8)));
        (act, None)
    }
}

/// Chooses a lock. A program waits for the lock only if that cannot cause an undetected deadlock. That is so if the
/// program holds no locks, or only locks of the same kind, except for those of open files. Deadlocks between locks of
/// processes are detected, and an `flock` releases the old one first.
fn lock_act(rng: &mut Rng, locked: &[LockId]) -> Act {
    let kind = *rng.pick(&[LockKind::Flock, LockKind::Process, LockKind::OpenFile]).unwrap_or(&LockKind::Flock);
    let range = if kind == LockKind::Flock { 0 } else { rng.below(LOCK_RANGES as usize) as u8 };
    let may_wait = locked.iter().all(|lock| lock.kind == kind && kind != LockKind::OpenFile);
    Act::Lock { lock: LockId { kind, range }, exclusive: rng.one_in(2), wait: may_wait && !rng.one_in(4) }
}

fn file_act(rng: &mut Rng, ino: Ino) -> Act {
    let offset = if rng.one_in(3) { rng.range(0, 200_000) } else { rng.range(0, 9_000) };
    match rng.range(0, 16) {
        0..=4 => {
            let len = if rng.one_in(8) { rng.range(60_000, 100_000) } else { rng.range(1, 6_000) };
            Act::Write { ino, at: Some(offset), len: len.min(SIZE_MAX - offset), id: rng.next() }
        }
        5 => Act::Write { ino, at: None, len: rng.range(1, 2_000), id: rng.next() },
        6..=10 => Act::Read { ino, offset, len: if rng.one_in(4) { SIZE_MAX } else { rng.range(1, 8_000) } },
        11 => Act::Truncate { ino, size: offset },
        12 => Act::Punch { ino, offset, len: rng.range(1, 10_000) },
        13 => {
            let len = rng.range(1, 10_000);
            Act::Allocate { ino, offset, len, keep_size: len.is_multiple_of(2) }
        }
        14 => {
            Act::CopyWithin { ino, from: rng.range(0, 5_000), to: rng.range(10_000, 20_000), len: rng.range(1, 5_000) }
        }
        _ => Act::Stat { ino },
    }
}

/// Returns an append that is now and then long enough for a slice.
fn append(ino: Ino, rng: &mut Rng) -> Act {
    let longest = if rng.one_in(20) { 70_000 } else { 500 };
    Act::Write { ino, at: None, len: rng.range(1, longest), id: rng.next() }
}
