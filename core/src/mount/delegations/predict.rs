//! Carries out an operation over the mount's own records, with the same code as a node.

use crate::limits::{REPLAYED_COPY_MAX, REPLAYED_CUT_MAX, REPLAYED_WRITE_MAX};
use crate::meta::ops::{CopyRange, Create, Rename, RenameHow, Replay, SetAttr, SliceRef, Write, WriteAt, WriteData};
use crate::meta::{Answer, Fault, Inode, Key, Op, Stop, Store, Txn, Value, Volume};
use crate::mount::records::Records;
use crate::types::{ClusterId, Cred, Errno, Ino, Kind, NodeId, SessionId, SliceId, Stamp, Stamper};
use std::collections::BTreeMap;

pub(crate) enum Outcome {
    /// The operation succeeds.
    Change(Change),
    Fails(Errno),
    /// The outcome depends on the groups of the caller.
    NeedsGroups,
    /// Only a node can tell.
    Unknown,
}

pub(crate) struct Change {
    pub(crate) answer: Answer,
    pub(crate) replay: Replay,
    pub(crate) records: BTreeMap<Key, Option<Value>>,
}

pub(super) fn makes_an_object(op: &Op) -> bool {
    matches!(op, Op::Create(_) | Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_))
}

/// Runs an operation. `made` is the number for the object that it makes. `is_open` says whether a program has a file open.
pub(super) fn predict(
    records: &Records,
    (session, cred): (Option<SessionId>, &Cred),
    op: &Op,
    stamp: Stamp,
    made: Option<Ino>,
    is_open: impl Fn(Ino) -> bool,
) -> Outcome {
    let Some(stand_in) = stand_in(records, op).filter(|op| makes_an_object(op) == made.is_some()) else {
        return Outcome::Unknown;
    };
    let mut replay = Replay { op: Box::new(stand_in), stamp, made, merged: 0, outcome: 0 };
    let file = op.changes_bytes_of();
    let open_orphan = file.filter(|ino| records.inode(*ino).is_some_and(|file| file.nlink == 0) && is_open(*ino));
    let state = State { records, made, open_orphan };
    let mut txn = Txn::new(&state, stamp);
    (txn.session, txn.delegates_locks) = (session, true);
    let answer;
    (answer, replay.outcome) = match replay.carry_out(&mut txn, cred) {
        // Only the nodes keep a queue for locks.
        Ok((Answer::Queued, _)) => return Outcome::Unknown,
        Ok(done) => done,
        Err(Stop::Errno(errno)) => return Outcome::Fails(errno),
        Err(Stop::NeedGroups) => return Outcome::NeedsGroups,
        Err(Stop::Fault(_)) => return Outcome::Unknown,
    };
    if let (Op::Write(write), Answer::Written { offset, .. }) = (op, &answer) {
        *replay.op = Write { at: WriteAt::Offset(*offset), ..write.clone() }.into();
    }
    let changes = txn.into_changes();
    // The mount cannot follow covers, and a file that only grows has not read the ranges that the mount may lack.
    if let Some(ino) = file
        && let Some(Some(Value::Inode(after))) = changes.get(&Key::Inode(ino))
        && (after.covers > 0 || records.allocation(ino).is_none())
    {
        return Outcome::Unknown;
    }
    // Only the nodes bring a ctime back from the future.
    if changes.values().any(|new| matches!(new, Some(Value::Inode(new)) if Stamper::is_far_ahead(new.ctime, stamp))) {
        return Outcome::Unknown;
    }
    Outcome::Change(Change { answer, replay, records: changes })
}

/// Returns the replay of a plain append and the file after it, as [`predict`] would, in a fraction of the time.
pub(super) fn predict_append(file: &Inode, write: Write, stamp: impl FnOnce() -> Stamp) -> Option<(Replay, Inode)> {
    Replay::of_append(write, file, stamp).filter(|(replay, after)| !Stamper::is_far_ahead(after.ctime, replay.stamp))
}

/// Returns an operation with the same effect on the records, if the mount may decide this one.
fn stand_in(records: &Records, op: &Op) -> Option<Op> {
    match op {
        // A replay has all its bytes at an offset, so the nodes have to cut a page that reaches beyond the end.
        Op::Write(write @ Write { at: WriteAt::Within(offset), .. }) => {
            let fits = write.len_in(records.inode(write.ino)?.size) == write.data.size();
            stand_in(records, &Write { at: WriteAt::Offset(*offset), ..write.clone() }.into()).filter(|_| fits)
        }
        // A slice of the same length costs no copy of the bytes.
        Op::Write(write @ Write { data: WriteData::Inline(bytes), at: WriteAt::Offset(_) | WriteAt::End, .. }) => {
            let id = SliceId { session: SessionId::CLUSTER, number: 0 };
            let data = WriteData::Slice(SliceRef { id, len: bytes.len() as u32, nodes: vec![NodeId(0)] });
            (1..=REPLAYED_WRITE_MAX).contains(&bytes.len()).then(|| Write { data, ..*write }.into())
        }
        // The nodes would copy only a part of a file with many extents, and nothing into one with covers.
        Op::CopyRange(copy @ CopyRange { from_offset: 0, to_offset: 0, .. }) => {
            let len = records.appended_size(copy.from)?;
            let is_whole = (1..=copy.len.min(REPLAYED_COPY_MAX)).contains(&len);
            (is_whole && records.appended_size(copy.to) == Some(0)).then(|| CopyRange { len, ..*copy }.into())
        }
        Op::Create(create) if records.found_by(create.dir, &create.name).is_none() => {
            Some(Create { truncate: false, ..create.clone() }.into())
        }
        // The nodes must always know the parents of directories, so that no rename makes a loop. They must also know those
        // of a file that a restricted mount may have open, because its rights depend on them.
        Op::Rename(rename @ Rename { how: RenameHow::Replace | RenameHow::NoReplace | RenameHow::Exchange, .. }) => {
            let mut moved = rename.sources().filter_map(|(dir, name)| records.found_by(dir, name));
            (rename.dir == rename.new_dir
                || moved.all(|entry| entry.kind != Kind::Directory && records.is_new(entry.ino)))
            .then(|| op.clone())
        }
        &Op::SetAttr(SetAttr { ino, size: Some(size), .. }) => {
            let file = records.inode(ino)?;
            (file.size.saturating_sub(size).min(file.allocated) <= REPLAYED_CUT_MAX).then(|| op.clone())
        }
        Op::Link(link) => records.is_new(link.ino).then(|| op.clone()),
        Op::Mkdir(_) | Op::Mknod(_) | Op::Symlink(_) | Op::Unlink(_) | Op::Rmdir(_) => Some(op.clone()),
        Op::SetAttr(_) | Op::SetXattr(_) | Op::RemoveXattr(_) | Op::Lock(_) | Op::Unlock(_) => Some(op.clone()),
        _ => None,
    }
}

/// The records, and placeholders for those parts of the state on which no inode and no answer depends.
struct State<'r> {
    records: &'r Records,
    made: Option<Ino>,
    /// A file without a name that the nodes will not free before they have this change.
    open_orphan: Option<Ino>,
}

impl State<'_> {
    /// Whether the nodes may free an object before this change arrives.
    fn may_be_freed(&self, ino: Ino) -> bool {
        self.open_orphan != Some(ino) && self.records.inode(ino).is_some_and(|inode| inode.nlink == 0)
    }
}

impl Store for State<'_> {
    #[inline(always)]
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        match key {
            Key::Volume => {
                let (cluster, next_ino, next_session) = (ClusterId(0), Ino(0), SessionId(0));
                Ok(Some(Value::Volume(Volume { cluster, next_ino, next_session, inodes: 0, allocated: u64::MAX / 2 })))
            }
            Key::Slice(_) => Ok(None),
            // An object with broken locks is not delegated, and the locks of a delegated one cannot be broken.
            Key::LocksBroken(..) => Ok(None),
            // The locks of an orphan are freed with it.
            Key::Inode(ino) | Key::Locks(ino) if self.may_be_freed(*ino) => Err(Fault::Key(key.clone())),
            Key::Inode(ino) if self.made == Some(*ino) => Ok(None),
            key => self.records.get(key),
        }
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        if let Key::Extent(ino, first_end) = *from
            && let Some(allocation) = self.records.allocation(ino)
        {
            return Ok(allocation.extents(ino, first_end).take_while(|(key, _)| key < to).take(max).collect());
        }
        self.records.range(from, to, max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::{EXTENTS_AT_ONCE, FILE_SIZE_MAX};
    use crate::meta::Step;
    use crate::meta::delegation::{self, kept_with};
    use crate::meta::locks::{FileLocks, LockKind, LockOwner};
    use crate::meta::ops::*;
    use crate::meta::testing::{SET_NOTHING, World, name};
    use crate::mount::delegations::Delegations;
    use crate::session::Reply;
    use crate::types::XattrName;
    use proptest::prelude::*;
    use std::assert_matches;

    const FILE: Ino = Ino(2);
    const NOW: Stamp = Stamp { secs: 2_000_000_000, nanos: 0 };
    const UNLOCK: Unlock = Unlock { ino: FILE, owner: 1, kind: LockKind::Flock, start: 0, end: u64::MAX };

    fn lock(owner: u64, ticket: Option<u64>) -> Lock {
        Lock { ino: FILE, owner, kind: LockKind::Flock, pid: 1, start: 0, end: u64::MAX, exclusive: true, ticket }
    }

    /// Returns the answer if the mount decides the operation, and keeps its changes.
    fn decide(records: &mut Records, op: impl Into<Op>) -> Option<Answer> {
        let by = (Some(SessionId(1)), &Cred::ROOT);
        let Outcome::Change(change) = predict(records, by, &op.into(), NOW, None, |_| true) else {
            return None;
        };
        records.keep_predicted(&change.replay.op, change.records, 0);
        Some(change.answer)
    }

    /// Returns a state with an empty file, and its holder's records.
    fn empty() -> (World, Records) {
        let (mut world, mut records) = (World::new(), Records::default());
        assert_eq!(world.file("file"), FILE);
        fetch(&world, &mut records);
        (world, records)
    }

    fn fetch(world: &World, records: &mut Records) {
        records.keep([(Key::Inode(FILE), world.store.get(&Key::Inode(FILE)).unwrap())], 0);
    }

    fn write(offset: u64, len: u64) -> Op {
        let data = WriteData::Inline(vec![1; len as usize].into());
        Write { ino: FILE, at: WriteAt::Offset(offset), data, kill_suid: false }.into()
    }

    fn truncate(size: u64) -> Op {
        SetAttr { ino: FILE, size: Some(size), ..SET_NOTHING }.into()
    }

    /// Returns the records of a file that the first owner has locked.
    fn locked() -> Records {
        let (_, mut records) = empty();
        assert_eq!(decide(&mut records, lock(1, None)), None, "the locks are not known");
        records.keep_locks(FILE, FileLocks::default(), 0);
        assert_eq!(decide(&mut records, lock(1, None)), Some(Answer::Done));
        records
    }

    proptest! {
        #[test]
        fn a_file_with_holes_has_the_allocated_size_of_the_state(steps in prop::collection::vec((0..20u64, 0..5u64), 1..40)) {
            let (mut world, mut records) = empty();
            for (at, len) in steps {
                let op = if len == 0 { truncate(at * 1_000) } else { write(at * 1_000, len * 1_000) };
                prop_assert!(decide(&mut records, op.clone()).is_some());
                world.run(&Cred::ROOT, op).unwrap();
                let sizes = |file: &Inode| (file.size, file.allocated, file.content);
                prop_assert_eq!(records.inode(FILE).map(sizes), Some(sizes(&world.inode(FILE))));
            }
        }
    }

    /// Returns a plain file, or one that differs from that in a single way.
    fn any_file() -> impl Strategy<Value = Inode> {
        let plain = (0..3u64, 0..3i64).prop_map(|(size, age)| {
            let ctime = Stamp::new(NOW.secs + 1 - age, 0);
            Inode { size, allocated: size, ctime, ..empty().0.inode(FILE) }
        });
        (plain, 0..20).prop_map(|(file, way)| match way {
            0 => Inode { kind: Kind::Fifo, ..file },
            1 => Inode { mode: 0o4755, ..file },
            2 => Inode { mode: 0o2755, ..file },
            3 => Inode { nlink: 0, ..file },
            4 => Inode { size: file.size + 1, ..file },
            5 => Inode { covers: 1, ..file },
            6 => Inode { xattr_names: 30, ..file },
            7 => Inode { ctime: Stamp::new(NOW.secs + 100, 0), ..file },
            8 => Inode { size: FILE_SIZE_MAX - 1, allocated: FILE_SIZE_MAX - 1, ..file },
            _ => file,
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(2_000))]
        #[test]
        fn the_shortcut_for_appends_agrees_with_the_operation(
            file in any_file(),
            offset in prop::option::of(0..3u64),
            len in prop::sample::select(vec![0, 1, 2, REPLAYED_WRITE_MAX, REPLAYED_WRITE_MAX + 1]),
            kill_suid: bool,
        ) {
            let mut records = Records::default();
            records.keep([(Key::Inode(FILE), Some(Value::Inode(file.clone())))], 0);
            let (at, data) = (offset.map_or(WriteAt::End, WriteAt::Offset), WriteData::Inline(vec![0; len].into()));
            let write = Write { ino: FILE, at, data, kill_suid };
            let Some((replay, after)) = predict_append(&file, write.clone(), || NOW) else { return Ok(()) };
            let outcome = predict(&records, (None, &Cred::ROOT), &write.into(), NOW, None, |_| false);
            let Outcome::Change(change) = outcome else { panic!("only the shortcut has made the change") };
            prop_assert!(replay == change.replay);
            prop_assert_eq!(change.records.get(&Key::Inode(FILE)), Some(&Some(Value::Inode(after))));
        }
    }

    #[test]
    fn appends_take_the_shortcut_and_leave_a_file_that_can_be_copied_ahead() {
        let (_, mut records) = two_new_files([]);
        for at in [WriteAt::Offset(0), WriteAt::End] {
            let write = Write { ino: FILE, at, data: WriteData::Inline("line".into()), kill_suid: true };
            let (_, after) =
                predict_append(records.inode(FILE).unwrap(), write, || NOW).expect("the append is a plain one");
            records.keep_appended(FILE, after, 0);
        }
        assert_eq!(decide(&mut records, COPY), Some(Answer::Copied(8)));
    }

    fn set_xattr(name: &str) -> Op {
        let name = XattrName::new(name.as_bytes()).unwrap();
        SetXattr { ino: FILE, name, value: "value".into(), how: XattrHow::Either }.into()
    }

    /// Has the holder decide an operation, or else forward it. The state runs it either way. Returns whether the holder
    /// has decided it.
    fn decide_or_forward(world: &mut World, holder: &mut Delegations, op: Op) -> bool {
        let is_decided = decide(&mut holder.records, op.clone()).is_some();
        let before = world.store.clone();
        let outcome = world.run(&Cred::ROOT, op.clone());
        assert!(outcome.is_ok() || !is_decided, "{outcome:?}");
        if let (Ok(answer), false) = (outcome, is_decided) {
            let changed = world.store.0.iter().filter(|(key, new)| kept_with(key).is_some() && before.0[key] != **new);
            let records = delegation::encode(&changed.map(|(key, new)| (key.clone(), Some(new.clone()))).collect());
            let reply = Reply::Done(Answer::Records { answer: Box::new(answer), records: records.unwrap() });
            let forward = Forward { op: Box::new(op), made: None, held: vec![FILE], found: Vec::new() };
            holder.replied(&forward.into(), reply, 0);
        }
        is_decided
    }

    proptest! {
        #[test]
        fn only_an_fallocate_waits_and_the_changes_after_it_have_the_allocated_size_of_the_state(
            steps in prop::collection::vec((0..6usize, 0..20u64, 1..5u64), 1..40),
        ) {
            use FallocateHow::{Allocate, PunchHole, ZeroRange};
            let (mut world, records) = empty();
            let mut holder = Delegations { records, ..Delegations::default() };
            for (kind, offset, len) in steps.into_iter().map(|(kind, at, len)| (kind, at * 1_000, len * 1_000)) {
                let op = match [(Allocate, true), (Allocate, false), (PunchHole, true), (ZeroRange, true)].get(kind) {
                    Some(&(how, keep_size)) => Fallocate { ino: FILE, offset, len, how, keep_size }.into(),
                    None if kind == 4 => write(offset, len),
                    None => truncate(offset),
                };
                prop_assert_eq!(decide_or_forward(&mut world, &mut holder, op), kind >= 4);
                let (file, sizes) = (world.inode(FILE), |file: &Inode| (file.size, file.allocated, file.content));
                prop_assert_eq!(holder.records.inode(FILE).map(sizes), Some(sizes(&file)));
                // Room beyond the end can hide the holes (docs/semantics, reserved space).
                if file.is_dense() && world.store.0.keys().any(|key| matches!(key, Key::Extent(_, end) if *end > file.size)) {
                    break;
                }
            }
        }
    }

    /// Returns a new holder of the state's file, after its first write.
    fn after_first_write(world: &mut World, has_ranges: bool) -> Delegations {
        let mut holder = Delegations::default();
        holder.lease.terms.has_ranges = has_ranges;
        fetch(world, &mut holder.records);
        assert!(!decide_or_forward(world, &mut holder, write(0, 1)));
        holder
    }

    /// Answers a holder's questions, with this many extents in each page. Returns the number of pages.
    fn list_ranges(world: &World, holder: &mut Delegations, extents_at_once: usize) -> usize {
        let answer_one = || {
            let page = holder.loading.next_page()?;
            assert!(holder.holds_up_changes(FILE, 0));
            let mut txn = Txn::new(&world.store, NOW);
            txn.extents_at_once = extents_at_once;
            holder.page_came(Reply::Done(page.run(&mut txn, &Cred::ROOT).unwrap()), 0);
            Some(())
        };
        std::iter::from_fn(answer_one).count()
    }

    fn with_holes(pieces: impl IntoIterator<Item = (u64, u64)>) -> World {
        let mut world = empty().0;
        pieces.into_iter().for_each(|(at, len)| _ = world.run(&Cred::ROOT, write(at * 3_000, len * 3_000)).unwrap());
        world.run(&Cred::ROOT, truncate(1 << 20)).unwrap();
        world
    }

    proptest! {
        #[test]
        fn a_file_with_older_holes_waits_once_and_has_the_allocated_size_of_the_state(
            older in prop::collection::vec((0..40u64, 1..9u64), 0..8),
            steps in prop::collection::vec((0..40u64, 0..5u64), 1..20),
        ) {
            let mut world = with_holes(older);
            let mut holder = after_first_write(&mut world, true);
            let extents = world.store.0.keys().filter(|key| matches!(key, Key::Extent(..))).count();
            list_ranges(&world, &mut holder, extents / 4 + 1);
            prop_assert!(!holder.holds_up_changes(FILE, 0) && !holder.is_leaving(FILE));
            for (at, len) in steps {
                let op = if len == 0 { truncate(at * 2_000) } else { write(at * 2_000, len * 2_000) };
                prop_assert!(decide_or_forward(&mut world, &mut holder, op));
                let sizes = |file: &Inode| (file.size, file.allocated, file.content);
                prop_assert_eq!(holder.records.inode(FILE).map(sizes), Some(sizes(&world.inode(FILE))));
            }
        }
    }

    #[test]
    fn a_file_goes_back_if_its_ranges_take_too_many_pages_or_older_nodes_cannot_list_them() {
        for (has_ranges, pages) in [(true, 4), (false, 0)] {
            let mut world = with_holes((1..9).map(|at| (2 * at, 1)));
            let mut holder = after_first_write(&mut world, has_ranges);
            assert_eq!(list_ranges(&world, &mut holder, 1), pages);
            assert!(holder.is_leaving(FILE) && !holder.holds_up_changes(FILE, 0));
        }
    }

    #[test]
    fn a_slow_list_of_ranges_ends_and_is_not_tried_again_for_a_minute() {
        let mut holder = after_first_write(&mut with_holes([(1, 1)]), true);
        holder.loading.next_page();
        holder.page_came(Reply::Done(Answer::Ranges { ranges: vec![(0, 1)], end: false }), 1_000_000);
        assert!(holder.is_leaving(FILE) && holder.loading.next_page().is_none());
        assert_eq!([60_000_000, 61_000_000].map(|now| holder.habits.pages_for(FILE, now)), [None, Some(4)]);
    }

    /// Parallel writes may have stored their slices before the mount knew the ranges.
    #[test]
    fn a_forwarded_slice_needs_no_second_list_of_ranges() {
        let mut world = with_holes([(1, 1)]);
        let mut holder = after_first_write(&mut world, true);
        assert_eq!(list_ranges(&world, &mut holder, EXTENTS_AT_ONCE), 1);
        let id = SliceId { session: SessionId(1), number: 1 };
        let data = WriteData::Slice(SliceRef { id, len: 5_000, nodes: vec![NodeId(1)] });
        let stored = Write { ino: FILE, at: WriteAt::Offset(5_000), data, kill_suid: false };
        assert!(!decide_or_forward(&mut world, &mut holder, stored.into()));
        assert_eq!(list_ranges(&world, &mut holder, EXTENTS_AT_ONCE), 0);
        assert!(decide_or_forward(&mut world, &mut holder, write(4_000, 9_000)));
        assert_eq!(holder.records.inode(FILE).unwrap().allocated, world.inode(FILE).allocated);
    }

    #[test]
    fn only_ranges_that_fit_the_file_are_used() {
        let used = |ranges: &[(u64, u64)], is_recalled| {
            let mut holder = after_first_write(&mut with_holes([(1, 1)]), true);
            holder.loading.next_page();
            holder.recalled(if is_recalled { vec![FILE] } else { Vec::new() }, 0);
            holder.page_came(Reply::Done(Answer::Ranges { ranges: ranges.to_vec(), end: true }), 0);
            assert!(!holder.holds_up_changes(FILE, 0));
            holder.records.allocation(FILE).is_some()
        };
        let [first, second] = [(0, 1), (3_000, 6_000)];
        assert_eq!([false, true].map(|is_recalled| used(&[first, second], is_recalled)), [true, false]);
        assert!(!used(&[second], false) && !used(&[second, first], false));
    }

    #[test]
    fn extended_attributes_hold_up_one_write_at_most() {
        let (mut world, records) = empty();
        let mut holder = Delegations { records, ..Delegations::default() };
        let ops = [set_xattr("user.xdg.origin.url"), set_xattr("user.mime_type"), write(0, 1), truncate(0)];
        assert_eq!(ops.map(|op| decide_or_forward(&mut world, &mut holder, op)), [true; 4]);

        let mut next = Delegations::default();
        fetch(&world, &mut next.records);
        let ops = [write(0, 1), write(1, 1), truncate(0)];
        assert_eq!(ops.map(|op| decide_or_forward(&mut world, &mut next, op)), [false, true, true]);
    }

    #[test]
    fn a_file_with_only_a_short_attribute_is_known_to_have_no_capability() {
        let (mut world, mut records) = empty();
        world.run(&Cred::ROOT, set_xattr("user.mime_type")).unwrap();
        fetch(&world, &mut records);
        let known = |name: &str| records.get(&Key::Xattr(FILE, XattrName::new(name.as_bytes()).unwrap())).ok();
        assert_eq!(["security.capability", "user.mime_type"].map(known), [Some(None), None]);
    }

    #[test]
    fn the_nodes_decide_the_truncation_of_a_long_file() {
        let (world, mut records) = empty();
        let size = 2 * REPLAYED_CUT_MAX;
        records.keep([(Key::Inode(FILE), Some(Value::Inode(Inode { size, allocated: size, ..world.inode(FILE) })))], 0);
        assert_eq!(decide(&mut records, truncate(0)), None);
        assert!(decide(&mut records, truncate(size - 1)).is_some());
    }

    #[test]
    fn a_file_whose_extents_are_still_being_freed_is_given_up() {
        let (world, records) = empty();
        let mut holder = Delegations { records, ..Delegations::default() };
        let records = vec![(Key::Inode(FILE), Some(Value::Inode(Inode { covers: 1, ..world.inode(FILE) })))];
        let answer = Answer::Records { answer: Box::new(Answer::Done), records: delegation::encode(&records).unwrap() };
        let link = Link { ino: FILE, dir: Ino::ROOT, name: name("other") }.into();
        let forward = Forward { op: Box::new(link), made: None, held: vec![FILE], found: Vec::new() };
        holder.replied(&forward.into(), Reply::Done(answer), 0);
        assert_eq!(holder.ready_to_leave(0), [FILE]);
    }

    proptest! {
        #[test]
        fn a_holder_knows_no_other_extended_attributes_than_the_state(steps in prop::collection::vec((0..4, 0..3usize), 1..30)) {
            // All have the same length.
            let names = ["security.capability", "user.xdg.origin.url", "user.xdg.origin.uri"];
            let xattrs = names.map(|name| XattrName::new(name.as_bytes()).unwrap());
            let (mut world, records) = empty();
            let mut holder = Delegations { records, ..Delegations::default() };
            for (what, which) in steps {
                let op = match what {
                    0 => write(0, which as u64),
                    1 => RemoveXattr { ino: FILE, name: xattrs[which].clone() }.into(),
                    _ => set_xattr(names[which]),
                };
                decide_or_forward(&mut world, &mut holder, op);
                prop_assert_eq!(holder.records.inode(FILE).unwrap().xattr_names, world.inode(FILE).xattr_names);
                for key in xattrs.iter().map(|name| Key::Xattr(FILE, name.clone())).chain([Key::XattrNames(FILE)]) {
                    if let Ok(known) = holder.records.get(&key) {
                        prop_assert_eq!(known, world.store.get(&key).unwrap());
                    }
                }
            }
        }
    }

    const COPY: CopyRange = CopyRange { from: FILE, from_offset: 0, to: Ino(3), to_offset: 0, len: u64::MAX };

    /// Returns a state with two new files and their holder's records, after these changes.
    fn two_new_files(changes: impl IntoIterator<Item = Op>) -> (World, Records) {
        let (mut world, mut records) = empty();
        assert_eq!(world.file("copy"), COPY.to);
        records.keep([(Key::Inode(COPY.to), Some(Value::Inode(world.inode(COPY.to))))], 0);
        [FILE, COPY.to].into_iter().for_each(|ino| records.was_made(ino));
        for op in changes {
            decide(&mut records, op.clone()).unwrap();
            world.run(&Cred::ROOT, op).unwrap();
        }
        (world, records)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]
        #[test]
        fn the_nodes_copy_the_longest_file_at_once_however_it_was_appended(
            lens in prop::collection::vec(prop_oneof![50..200u64, 4_000..4_200u64, 16_200..16_500u64], 1..6),
        ) {
            let appends = lens.iter().cycle().scan(0, |size, len| {
                let len = (REPLAYED_COPY_MAX - *size).min(*len);
                *size += len;
                (len > 0).then(|| write(*size - len, len))
            });
            let (mut world, mut records) = two_new_files(appends);
            prop_assert_eq!(decide(&mut records, COPY), Some(Answer::Copied(REPLAYED_COPY_MAX)));
            prop_assert_eq!(world.run(&Cred::ROOT, COPY), Ok(Answer::Copied(REPLAYED_COPY_MAX)));
            prop_assert_eq!(records.inode(COPY.to).unwrap().allocated, world.inode(COPY.to).allocated);
            prop_assert_eq!(records.appended_size(COPY.to), Some(REPLAYED_COPY_MAX));
        }
    }

    #[test]
    fn only_a_whole_appended_file_is_copied_ahead_and_only_into_an_untouched_one() {
        let is_decided = |changes: &[Op], copy| decide(&mut two_new_files(changes.to_vec()).1, copy).is_some();
        assert!(is_decided(&[write(0, 9), write(9, 1)], COPY));
        assert!(!is_decided(&[write(0, 9)], CopyRange { len: 8, ..COPY }));
        assert!(!is_decided(&[write(0, 9)], CopyRange { to: FILE, ..COPY }));
        assert!(!is_decided(&[write(0, 9), write(3, 1), write(9, 1)], COPY));
        assert!(!is_decided(&[write(0, 9), truncate(0), write(0, 9)], COPY));
        let too_long = Vec::from_iter((0..REPLAYED_COPY_MAX).step_by(60_000).map(|offset| write(offset, 60_000)));
        assert!(!is_decided(&too_long, COPY));
        let emptied = SetAttr { ino: COPY.to, size: Some(0), ..SET_NOTHING };
        assert!(!is_decided(&[write(0, 9), COPY.into(), emptied.into()], COPY));

        let (mut world, mut records) = two_new_files([write(0, 9)]);
        world.write(FILE, 3, &[1]);
        fetch(&world, &mut records);
        assert_eq!(decide(&mut records, COPY), None, "the nodes have changed the source");
    }

    #[test]
    fn the_nodes_change_a_file_whose_ctime_is_far_ahead() {
        let ctime_after_a_write = |ahead| {
            let (world, mut records) = empty();
            let file = Inode { ctime: Stamp::new(NOW.secs + ahead, 0), ..world.inode(FILE) };
            records.keep([(Key::Inode(FILE), Some(Value::Inode(file)))], 0);
            decide(&mut records, write(0, 1)).map(|_| records.inode(FILE).unwrap().ctime.secs - NOW.secs)
        };
        assert_eq!([-1, 1, 100].map(ctime_after_a_write), [Some(0), Some(1), None]);
    }

    #[test]
    fn adjacent_writes_make_one_range() {
        let (_, mut records) = empty();
        for offset in [3, 5, 4, 2, 6, 4] {
            decide(&mut records, write(offset, 1)).unwrap();
        }
        assert_eq!(records.allocation(FILE).unwrap().count(), 1);
    }

    #[test]
    fn holes_are_unknown_after_a_change_by_the_nodes() {
        let (mut world, mut records) = empty();
        decide(&mut records, write(10, 1)).unwrap();
        world.write(FILE, 10, &[1]);
        fetch(&world, &mut records);
        assert!(records.allocation(FILE).is_some(), "the content is the same");
        world.write(FILE, 5, &[1]);
        fetch(&world, &mut records);
        assert_eq!([write(5, 1), truncate(0), truncate(99)].map(|op| decide(&mut records, op)), [None, None, None]);
    }

    #[test]
    fn holes_that_space_beyond_the_end_has_hidden_fail_no_write() {
        let (mut world, mut records) = empty();
        let beyond = Fallocate { ino: FILE, offset: 100, len: 100, how: FallocateHow::Allocate, keep_size: true };
        world.run(&Cred::ROOT, truncate(100)).and(world.run(&Cred::ROOT, beyond)).unwrap();
        fetch(&world, &mut records);
        for op in [truncate(50), write(200, 1)] {
            decide(&mut records, op.clone()).unwrap();
            world.run(&Cred::ROOT, op).unwrap();
        }
        fetch(&world, &mut records);
        let outcome = predict(&records, (None, &Cred::ROOT), &write(0, 1), NOW, None, |_| true);
        assert!(matches!(outcome, Outcome::Unknown));
    }

    #[test]
    fn the_nodes_free_very_many_ranges() {
        let (_, mut records) = empty();
        (0..=EXTENTS_AT_ONCE as u64).for_each(|number| _ = decide(&mut records, write(2 * number, 1)).unwrap());
        assert_eq!(decide(&mut records, truncate(0)), None);
    }

    #[test]
    fn the_mount_grants_and_refuses_locks_but_queues_none() {
        let mut records = locked();
        assert_matches!(decide(&mut records, lock(2, None)), Some(Answer::LockedBy(Some(_))));
        assert_eq!(decide(&mut records, lock(2, Some(7))), None);
        assert_eq!(decide(&mut records, UNLOCK), Some(Answer::Done));
        assert_eq!(decide(&mut records, lock(2, Some(7))), Some(Answer::Done));
    }

    #[test]
    fn the_mount_finds_a_conflicting_lock_while_it_decides_about_the_locks() {
        let mut holder = Delegations { records: locked(), ..Delegations::default() };
        let by = LockOwner { session: SessionId(1), owner: 2 };
        let get = GetLock { ino: FILE, by, start: 0, end: 9, exclusive: Some(true) }.into();
        assert_eq!(holder.known_lock(&get), Some(Reply::Done(Answer::LockedBy(None))));
        decide(&mut holder.records, Lock { kind: LockKind::Process, ..lock(1, None) }).unwrap();
        assert_matches!(holder.known_lock(&get), Some(Reply::Done(Answer::LockedBy(Some(_)))));
        holder.records.forget_locks(FILE);
        assert_eq!(holder.known_lock(&get), None);
    }

    #[test]
    fn only_a_new_file_gets_a_name_in_another_directory_ahead() {
        let (mut world, mut records) = (World::new(), Records::default());
        let (file, other) = (world.file("file"), world.dir_of(&Cred::ROOT, Ino::ROOT, "other", 0o755));
        records.keep(world.store.0.into_iter().map(|(key, value)| (key, Some(value))), 0);
        let rename = |new_dir| Rename {
            dir: Ino::ROOT,
            name: name("file"),
            new_dir,
            new_name: name("new"),
            how: RenameHow::Replace,
        };
        let ops: [Op; 3] =
            [rename(Ino::ROOT).into(), rename(other).into(), Link { ino: file, dir: other, name: name("new") }.into()];
        assert_eq!(ops.each_ref().map(|op| stand_in(&records, op).is_some()), [true, false, false]);
        records.was_made(file);
        assert_eq!(ops.each_ref().map(|op| stand_in(&records, op).is_some()), [true; 3]);
    }

    #[test]
    fn the_nodes_decide_about_the_locks_of_an_orphan() {
        let mut records = locked();
        let orphan = Inode { nlink: 0, ..records.inode(FILE).unwrap().clone() };
        records.keep([(Key::Inode(FILE), Some(Value::Inode(orphan)))], 0);
        assert_eq!(decide(&mut records, UNLOCK), None);
    }

    #[test]
    fn the_locks_in_a_reply_do_not_count_if_a_later_command_changes_them() {
        let mut records = locked();
        records.pinned.insert(FILE);
        records.forget_locks(FILE);
        records.keep_locks(FILE, FileLocks::default(), 0);
        records.unpin(FILE);
        assert_eq!(decide(&mut records, lock(2, None)), None);
    }
}
