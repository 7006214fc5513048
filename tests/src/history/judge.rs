//! Judges whether the records of all programs can be true together.
//!
//! docs/semantics names the differences from a local file system. Those that these programs can meet are allowed for
//! here, each in a function of its own, and nothing else: a call that may have seen something older counts as begun
//! earlier.

use super::line;
use baton_core::meta::ops::RenameHow;
use baton_core::types::Ino;
use baton_sim::check::{self, Act, History, NameId, Record, Saw};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::ops::Range;
use std::path::Path;
use std::time::Duration;

/// The longest lease of a name: for this long, a kernel may answer from what it was told.
const NAME_KNOWN_NS: u64 = 1_100_000_000;
/// The longest time in which a mount gets the processor and tells its kernel to forget something, on a machine that may
/// be busy.
const TELLS_KERNEL_NS: u64 = 1_000_000_000;

/// A read for the kernel's pages waits for a copy of the file for 100 ms. One that took less had a copy.
const NO_COPY_NS: u64 = 90_000_000;
/// The spans before its end in which a killed mount may have lost its changes. The longest one outlasts a lease.
const LAST_MOMENTS_MS: [u64; 6] = [30, 100, 300, 1_000, 2_000, 3_000];

/// The facts that the judge needs besides the records, and that lie beside them.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct About {
    /// The programs; the records of each are in the folder of its number.
    pub(super) programs: Vec<Recording>,
    pub(super) out_of_touch: Vec<OutOfTouch>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Recording {
    pub(super) mount: usize,
    /// Whether the program reads through a mapping.
    pub(super) mapped: bool,
}

/// A time in which a mount's process was stopped, or may have heard nothing of the cluster.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct OutOfTouch {
    pub(super) mount: usize,
    pub(super) from: u64,
    /// `u64::MAX` if the mount was killed.
    pub(super) to: u64,
}

/// The size of a history that was judged and found right.
#[derive(Debug, Default)]
pub struct Judged {
    pub windows: usize,
    pub calls: usize,
    /// Calls whose outcome nobody knows.
    pub unknown: usize,
    /// Files and directories for which the search for an order was given up.
    pub undecided: u64,
    pub longest: Longest,
}

/// The longest call that ended.
#[derive(Debug, Default)]
pub struct Longest {
    /// The call's start and end, on the clock of [`now`](super::now).
    pub during: Range<u64>,
    /// The call and its mount, in words.
    what: String,
}

impl Longest {
    fn took(&self) -> Duration {
        Duration::from_nanos(self.during.end - self.during.start)
    }
}

impl Display for Judged {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Judged { windows, calls, unknown, undecided, longest } = self;
        write!(f, "{calls} recorded calls in {windows} windows are linearizable ")?;
        write!(f, "({unknown} of unknown outcome, {undecided} searches given up, ")?;
        write!(f, "the longest call took {:.2?}: {})", longest.took(), longest.what)
    }
}

#[derive(Clone)]
struct Call {
    mount: usize,
    mapped: bool,
    record: Record,
}

const ABOUT: &str = "about.json";

impl About {
    pub(super) fn write(&self, folder: &Path) {
        std::fs::write(folder.join(ABOUT), serde_json::to_vec(self).expect("words")).expect("room for records");
    }

    pub(super) fn read(folder: &Path) -> About {
        let file = folder.join(ABOUT);
        let text = std::fs::read(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        serde_json::from_slice(&text).unwrap_or_else(|error| panic!("{}: {error}", file.display()))
    }
}

/// Judges a folder of records that a test left behind (`BATON_KEEP=1`).
pub fn judge_again(folder: &Path) -> Result<Judged, String> {
    judge(folder, &About::read(folder))
}

/// Judges all windows, one after the other.
pub(super) fn judge(folder: &Path, about: &About) -> Result<Judged, String> {
    judge_each(folder, about, |calls| judge_window(calls, &about.out_of_touch))
}

/// Judges as if no mount had been out of touch. Reads that waited for such a mount are left out: they would pass for reads
/// that got no copy, and excuse every old page.
pub(super) fn judge_as_if_in_touch(folder: &Path, about: &About) -> Result<Judged, String> {
    judge_each(folder, about, |mut calls| {
        for time in &about.out_of_touch {
            calls.retain(|Call { mount, mapped, record }| {
                let meets = *mount == time.mount && time.from < record.ended && record.began < time.to;
                *mapped || !meets || !matches!(record.act, Act::Read { .. })
            });
        }
        judge_window(calls, &[])
    })
}

fn judge_each(folder: &Path, about: &About, one: impl Fn(Vec<Call>) -> Result<u64, String>) -> Result<Judged, String> {
    let mut judged = Judged::default();
    for window in windows(folder, about) {
        let mut calls = Vec::new();
        for (client, Recording { mount, mapped }) in (0..).zip(about.programs.iter().copied()) {
            let file = folder.join(client.to_string()).join(&window);
            if file.exists() {
                let records = line::read(&file, client);
                calls.extend(records.into_iter().map(|record| Call { mount, mapped, record }));
            }
        }
        judged.windows += 1;
        judged.calls += calls.len();
        judged.unknown += calls.iter().filter(|call| call.record.is_open()).count();
        for Call { mount, record, .. } in calls.iter().filter(|call| !call.record.is_open()) {
            if Duration::from_nanos(record.ended - record.began) > judged.longest.took() {
                let what = format!("{:?} on mount {mount}", record.act);
                judged.longest = Longest { during: record.began..record.ended, what };
            }
        }
        judged.undecided += one(calls).map_err(|why| format!("window {window}: {why}"))?;
    }
    Ok(judged)
}

/// Judges the calls of one window. Returns the number of searches that were given up.
fn judge_window(calls: Vec<Call>, out_of_touch: &[OutOfTouch]) -> Result<u64, String> {
    // Calls of unknown outcome make the search long and the judgement mild, so the shortest loss is tried first.
    find_order(calls.clone(), out_of_touch).or_else(|why| {
        let with_loss = |ms: &u64| {
            let mut calls = calls.clone();
            allow_losses_of_killed_mounts(&mut calls, out_of_touch, ms * 1_000_000);
            // A search that was given up does not refute the objection.
            find_order(calls, out_of_touch).ok().filter(|undecided| *undecided == 0)
        };
        LAST_MOMENTS_MS.iter().find_map(with_loss).ok_or(why)
    })
}

fn find_order(mut calls: Vec<Call>, out_of_touch: &[OutOfTouch]) -> Result<u64, String> {
    allow_pages_without_a_copy(&mut calls);
    allow_pages_of_mounts_out_of_touch(&mut calls, out_of_touch);
    allow_names_that_change_here(&mut calls);
    allow_old_sizes_beside_a_truncation(&mut calls);
    allow_zeros_that_are_being_cut_off(&mut calls);
    allow_reads_that_end_early(&mut calls);
    allow_renames_that_another_mount_makes_too(&mut calls);
    let records = calls.into_iter().map(|call| call.record).collect();
    check::history(&History { records, log: None })
}

fn windows(folder: &Path, about: &About) -> BTreeSet<String> {
    let files = |program: usize| std::fs::read_dir(folder.join(program.to_string())).into_iter().flatten().flatten();
    let names = (0..about.programs.len()).flat_map(files).map(|file| file.file_name());
    names.filter_map(|name| name.into_string().ok()).collect()
}

/// Allows for "the mount fails: its last changes are lost". Its calls of the last `span_ns` have an unknown outcome,
/// even the reads, which may show such changes. A change that another mount has seen still has to stay. The records
/// have no syncs, and the order of the losses is not checked here: `semantics/losses.rs` checks both.
fn allow_losses_of_killed_mounts(calls: &mut [Call], out_of_touch: &[OutOfTouch], span_ns: u64) {
    for killed in out_of_touch.iter().filter(|time| time.to == u64::MAX) {
        let is_late = |call: &&mut Call| call.record.ended > killed.from.saturating_sub(span_ns);
        for Call { record, .. } in calls.iter_mut().filter(|call| call.mount == killed.mount).filter(is_late) {
            (record.ended, record.saw) = (u64::MAX, Saw::Nothing);
        }
    }
}

/// Allows for "a file that other mounts change all the time". If an earlier read got no copy, a mapped read may show
/// the file as it was when that read began, as long as the kernel may not have been told to forget the page.
fn allow_pages_without_a_copy(calls: &mut [Call]) {
    let mut reads: BTreeMap<(usize, Ino), Vec<(u64, u64)>> = BTreeMap::new();
    for Call { mount, record, .. } in calls.iter() {
        if let Act::Read { ino, .. } = record.act
            && record.ended.saturating_sub(record.began) > NO_COPY_NS
        {
            reads.entry((*mount, ino)).or_default().push((record.began, record.ended));
        }
    }
    for Call { mount, record, .. } in calls.iter_mut().filter(|call| call.mapped) {
        let Act::Read { ino, .. } = record.act else { continue };
        let read = reads.get(&(*mount, ino)).into_iter().flatten();
        let just = read.filter(|(_, ended)| record.began < ended.saturating_add(TELLS_KERNEL_NS));
        record.began = just.map(|(began, _)| *began).min().unwrap_or(u64::MAX).min(record.began);
    }
}

/// Allows for "a mount's process that is stopped … only mapped pages stay until the process goes on", and for the pages
/// of a file that is open for writing while a mount hears nothing of the cluster. A mapped read there may show the file
/// as it was when that time began, or later.
fn allow_pages_of_mounts_out_of_touch(calls: &mut [Call], out_of_touch: &[OutOfTouch]) {
    for Call { mount, record, .. } in calls.iter_mut().filter(|call| call.mapped) {
        let meets = |time: &&OutOfTouch| {
            let to = time.to.saturating_add(TELLS_KERNEL_NS);
            time.mount == *mount && time.from < record.ended && record.began < to
        };
        if let Some(earliest) = out_of_touch.iter().filter(meets).map(|time| time.from).min() {
            record.began = record.began.min(earliest);
        }
    }
}

/// Allows for "between two programs on one mount": while one makes, removes or renames something, another one may still
/// find under that name what was there before, though a program on another mount found the change already.
fn allow_names_that_change_here(calls: &mut [Call]) {
    let mut changes: BTreeMap<(usize, Ino, NameId), Vec<(u64, u64)>> = BTreeMap::new();
    for Call { mount, record, .. } in calls.iter().filter(|call| !matches!(call.record.saw, Saw::Failed(_))) {
        for (dir, name) in changed(&record.act) {
            changes.entry((*mount, dir, name)).or_default().push((record.began, record.ended));
        }
    }
    for Call { mount, record, .. } in calls {
        // All other calls that look at names wait until the change is done, because the kernel has the directory
        // locked.
        let (Act::Lookup { dir, name } | Act::Create { dir, name, exclusive: false }) = record.act else { continue };
        let under_way = changes.get(&(*mount, dir, name)).into_iter().flatten();
        let under_way = under_way.filter(|(began, ended)| *began < record.ended && record.began < *ended);
        if let Some(earliest) = under_way.map(|(began, _)| *began).min() {
            let known = record.began.saturating_sub(NAME_KNOWN_NS);
            record.began = record.began.min(earliest.max(known));
        }
    }
}

/// A truncation, the mount on which a program made it, and its time.
struct Cut {
    mount: usize,
    size: u64,
    began: u64,
    ended: u64,
}

struct Cuts(BTreeMap<Ino, Vec<Cut>>);

impl Cuts {
    fn of(calls: &[Call]) -> Cuts {
        let mut cuts: BTreeMap<Ino, Vec<Cut>> = BTreeMap::new();
        for Call { mount, record: Record { began, ended, act, .. }, .. } in calls {
            if let Act::Truncate { ino, size } = *act {
                cuts.entry(ino).or_default().push(Cut { mount: *mount, size, began: *began, ended: *ended });
            }
        }
        Cuts(cuts)
    }

    /// Returns the truncations of a file during this call.
    fn beside(&self, ino: Ino, record: &Record) -> impl Iterator<Item = &Cut> {
        let (began, ended) = (record.began, record.ended);
        self.0.get(&ino).into_iter().flatten().filter(move |cut| cut.began < ended && began < cut.ended)
    }
}

/// Allows for "while a program truncates a file": the kernel takes no size from anybody then, and shows the one that it
/// heard of last. So `stat` on the same mount says nothing.
fn allow_old_sizes_beside_a_truncation(calls: &mut Vec<Call>) {
    let cuts = Cuts::of(calls);
    calls.retain(|Call { mount, record, .. }| match record.act {
        Act::Stat { ino } => !cuts.beside(ino, record).any(|cut| cut.mount == *mount),
        _ => true,
    });
}

/// Allows for "while a file is made shorter": a read may still go to the old end, and give zeros for the bytes that are
/// being cut off. These zeros say nothing.
fn allow_zeros_that_are_being_cut_off(calls: &mut [Call]) {
    let cuts = Cuts::of(calls);
    for Call { record, .. } in calls {
        let Act::Read { ino, offset, .. } = record.act else { continue };
        let Some(size) = cuts.beside(ino, record).map(|cut| cut.size).min() else { continue };
        if let Saw::Bytes(seen) = &mut record.saw {
            let (kept, last) = (size.saturating_sub(offset), seen.iter().rposition(|byte| *byte != 0));
            seen.truncate(last.map_or(0, |at| at + 1).max(kept as usize));
        }
    }
}

/// Allows for "a `read` beside a change": the kernel takes the size and the bytes at different moments, so the read may
/// end where the file ended before. Its bytes are right, and the missing ones say nothing. A mapping has no end.
fn allow_reads_that_end_early(calls: &mut [Call]) {
    let mut changes: BTreeMap<Ino, Vec<(u64, u64)>> = BTreeMap::new();
    for Call { record, .. } in calls.iter() {
        if let Act::Write { ino, .. } | Act::Truncate { ino, .. } = record.act {
            let ended = if record.saw == Saw::Nothing { u64::MAX } else { record.ended };
            changes.entry(ino).or_default().push((record.began, ended));
        }
    }
    for Call { record: Record { began, ended, act, saw, .. }, mapped, .. } in calls {
        if let (Act::Read { ino, len, .. }, Saw::Bytes(seen)) = (act, saw)
            && (*mapped || changes.get(ino).into_iter().flatten().any(|(from, to)| from < ended && *began < *to))
        {
            *len = seen.len() as u64;
        }
    }
}

/// Allows for "two mounts that rename the same name to the same new one": the kernel looks both names up, one after the
/// other. If another mount renames or exchanges them in between, both names stand for one file, and `rename` succeeds
/// without a change. So nobody knows what the call did.
fn allow_renames_that_another_mount_makes_too(calls: &mut [Call]) {
    let renames: Vec<(usize, Moved, u64, u64)> = calls.iter().filter_map(moved).collect();
    for call in calls.iter_mut() {
        let Some((mount, these, began, ended)) = moved(call) else { continue };
        let finds_one_file = |(on, others, from, to): &(usize, Moved, u64, u64)| {
            *on != mount && others.bring(&these) && *from < ended && began < *to
        };
        // `NoReplace` fails if the new name is there.
        if these.how != RenameHow::NoReplace && renames.iter().any(finds_one_file) {
            (call.record.ended, call.record.saw) = (u64::MAX, Saw::Nothing);
        }
    }
}

/// The names of a rename that succeeded.
struct Moved {
    from: (Ino, NameId),
    to: (Ino, NameId),
    how: RenameHow,
}

impl Moved {
    /// Whether this brings a file from the old name of another rename to its new name.
    fn bring(&self, other: &Moved) -> bool {
        let (there, back) = ((self.from, self.to), (self.to, self.from));
        let wanted = (other.from, other.to);
        there == wanted || self.how == RenameHow::Exchange && back == wanted
    }
}

/// Returns the mount, the names and the time of a rename that succeeded.
fn moved(Call { mount, record, .. }: &Call) -> Option<(usize, Moved, u64, u64)> {
    match record.act {
        Act::Rename { dir, name, new_dir, new_name, how } if record.saw == Saw::Done => {
            Some((*mount, Moved { from: (dir, name), to: (new_dir, new_name), how }, record.began, record.ended))
        }
        _ => None,
    }
}

/// Returns the names that a call changes.
fn changed(act: &Act) -> Vec<(Ino, NameId)> {
    match act {
        Act::Create { dir, name, .. } | Act::Unlink { dir, name } => vec![(*dir, *name)],
        Act::Rename { dir, name, new_dir, new_name, .. } => vec![(*dir, *name), (*new_dir, *new_name)],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::Errno;
    use baton_sim::check::whole;

    const SECOND: u64 = 1_000_000_000;
    const FILE: Ino = Ino(7);
    const DIR: Ino = Ino(2);

    /// A call on a mount from one second to another, by a program of its own.
    fn call(mount: usize, (began, ended): (u64, u64), act: Act, saw: Saw) -> Call {
        let (began, ended) = (began * SECOND, ended * SECOND);
        Call { mount, mapped: false, record: Record { client: began, began, ended, act, saw } }
    }

    fn write(mount: usize, when: (u64, u64), id: u64) -> Call {
        call(mount, when, Act::Write { ino: FILE, at: Some(0), len: 8, id }, Saw::Done)
    }

    /// A read that gives the bytes of this write.
    fn read(mount: usize, when: (u64, u64), id: u64) -> Call {
        call(mount, when, Act::Read { ino: FILE, offset: 0, len: 8 }, Saw::Bytes(whole(id, 8).to_vec()))
    }

    fn mapped(call: Call) -> Call {
        Call { mapped: true, ..call }
    }

    #[test]
    fn a_read_that_gives_what_was_overwritten_before_is_wrong() {
        let history = |seen| vec![write(0, (1, 2), 1), write(0, (3, 4), 2), read(1, (5, 6), seen)];
        assert_eq!(judge_window(history(2), &[]), Ok(0));
        let why = judge_window(history(1), &[]).unwrap_err();
        assert!(why.contains("the content of inode 7 is not linearizable"), "{why}");
    }

    #[test]
    fn a_killed_mount_may_lose_only_its_last_changes_that_no_other_mount_has_seen() {
        let killed = |mount, at| [OutOfTouch { mount, from: at * SECOND, to: u64::MAX }];
        let history =
            |seer| vec![write(0, (1, 2), 1), write(0, (7, 8), 2), read(seer, (9, 10), 2), read(1, (20, 21), 1)];
        assert_eq!(judge_window(history(0), &killed(0, 10)), Ok(0));
        assert!(judge_window(history(1), &killed(0, 10)).is_err(), "another mount has seen it");
        assert!(judge_window(history(0), &killed(0, 12)).is_err(), "long before the end");
        assert!(judge_window(history(0), &killed(2, 10)).is_err(), "another mount was killed");
        let stopped = [OutOfTouch { mount: 0, from: 10 * SECOND, to: 11 * SECOND }];
        assert!(judge_window(history(0), &stopped).is_err(), "it was only stopped");
    }

    #[test]
    fn a_mapping_may_briefly_show_a_page_that_was_read_without_a_copy_but_nothing_older() {
        let history =
            |seen| vec![write(0, (1, 2), 1), read(1, (3, 4), 1), write(0, (5, 6), 2), read(1, (4, 7), 2), seen];
        assert_eq!(judge_window(history(mapped(read(1, (7, 8), 1))), &[]), Ok(0));
        assert!(judge_window(history(read(1, (7, 8), 1)), &[]).is_err(), "not through a mapping");
        assert!(judge_window(history(mapped(read(0, (7, 8), 1))), &[]).is_err(), "on another mount");
        assert!(judge_window(history(mapped(read(1, (9, 10), 1))), &[]).is_err(), "when the kernel was told");
        let mut quick = history(mapped(read(1, (7, 8), 1)));
        quick[3].record.began = quick[3].record.ended - SECOND / 20;
        assert!(judge_window(quick, &[]).is_err(), "that read had a copy");
    }

    #[test]
    fn a_mapping_shows_what_was_there_when_the_mount_was_stopped_and_nothing_older() {
        let history = |seen| vec![write(0, (1, 2), 1), write(0, (3, 4), 2), write(0, (7, 8), 3), seen];
        let stopped = [OutOfTouch { mount: 1, from: 5 * SECOND, to: 20 * SECOND }];
        assert_eq!(judge_window(history(mapped(read(1, (9, 10), 2))), &stopped), Ok(0));
        assert!(judge_window(history(mapped(read(1, (9, 10), 1))), &stopped).is_err(), "older than that");
        assert!(judge_window(history(read(1, (9, 10), 2)), &stopped).is_err(), "not through a mapping");
        assert!(judge_window(history(mapped(read(0, (9, 10), 2))), &stopped).is_err(), "on another mount");
        assert!(judge_window(history(mapped(read(1, (22, 23), 2))), &stopped).is_err(), "when it goes on");
    }

    #[test]
    fn only_a_read_beside_a_change_may_end_early() {
        let longer = |id| call(0, (id, id + 1), Act::Write { ino: FILE, at: Some(id * 8), len: 8, id }, Saw::Done);
        let act = Act::Read { ino: FILE, offset: 8, len: 100 };
        let read = |when, id| call(1, when, act.clone(), Saw::Bytes(whole(id, 8).to_vec()));
        let history = |read| vec![longer(1), longer(3), longer(7), read];
        assert_eq!(judge_window(history(read((5, 8), 1)), &[]), Ok(0));
        assert!(judge_window(history(read((5, 8), 3)), &[]).is_err(), "with other bytes");
        assert!(judge_window(history(read((5, 6), 1)), &[]).is_err(), "between the changes");
    }

    #[test]
    fn of_two_mounts_that_make_the_same_rename_at_once_both_may_succeed() {
        let act = |name, new_name, how| Act::Rename { dir: DIR, name, new_dir: DIR, new_name, how };
        let history = |when| {
            let made = call(0, (1, 2), Act::Create { dir: DIR, name: 1, exclusive: true }, Saw::Object(FILE));
            let rename = || act(1, 2, RenameHow::Replace);
            vec![made, call(0, (3, 5), rename(), Saw::Done), call(1, when, rename(), Saw::Done)]
        };
        assert_eq!(judge_window(history((4, 6)), &[]), Ok(0));
        assert!(judge_window(history((6, 7)), &[]).is_err(), "one after the other");
        let exchanged = |when| {
            let make = |name| Act::Create { dir: DIR, name, exclusive: true };
            let find = |name| Act::Lookup { dir: DIR, name };
            let there = [
                call(0, (1, 2), make(1), Saw::Object(FILE)),
                call(0, (2, 3), make(2), Saw::Object(Ino(8))),
                call(0, (4, 6), act(2, 1, RenameHow::Exchange), Saw::Done),
                call(1, when, act(1, 2, RenameHow::Replace), Saw::Done),
            ];
            let both = [call(0, (9, 10), find(1), Saw::Object(Ino(8))), call(0, (9, 10), find(2), Saw::Object(FILE))];
            there.into_iter().chain(both).collect()
        };
        assert_eq!(judge_window(exchanged((5, 7)), &[]), Ok(0));
        assert!(judge_window(exchanged((7, 8)), &[]).is_err(), "one after the other");
    }

    #[test]
    fn a_size_beside_a_truncation_on_the_same_mount_may_be_old() {
        let truncate = |mount, when, size| call(mount, when, Act::Truncate { ino: FILE, size }, Saw::Done);
        let stat = |mount, when| call(mount, when, Act::Stat { ino: FILE }, Saw::Size(0));
        let history = |seen| vec![truncate(0, (1, 2), 0), truncate(1, (3, 4), 40), truncate(0, (5, 7), 16), seen];
        assert_eq!(judge_window(history(stat(0, (6, 8))), &[]), Ok(0));
        assert!(judge_window(history(stat(0, (8, 9))), &[]).is_err(), "afterwards");
        assert!(judge_window(history(stat(1, (6, 8))), &[]).is_err(), "on another mount");
    }

    #[test]
    fn bytes_that_are_being_cut_off_may_be_read_as_zeros() {
        let truncate = |when| call(0, when, Act::Truncate { ino: FILE, size: 8 }, Saw::Done);
        let longer = |id| call(0, (id, id + 1), Act::Write { ino: FILE, at: Some(id * 8 - 8), len: 8, id }, Saw::Done);
        let seen = |bytes| call(0, (5, 7), Act::Read { ino: FILE, offset: 0, len: 16 }, Saw::Bytes(bytes));
        let history = |when, bytes| vec![longer(1), longer(2), truncate(when), seen(bytes)];
        let (first, second) = (whole(1, 8).to_vec(), whole(2, 8).to_vec());
        let zeros = [first.clone(), vec![0; 8]].concat();
        assert_eq!(judge_window(history((4, 6), zeros.clone()), &[]), Ok(0));
        assert_eq!(judge_window(history((4, 6), [first, second].concat()), &[]), Ok(0));
        assert!(judge_window(history((4, 6), vec![0; 16]), &[]).is_err(), "nobody cuts the first ones off");
        assert!(judge_window(history((8, 9), zeros), &[]).is_err(), "before they are cut off");
    }

    #[test]
    fn a_name_that_another_program_of_the_mount_is_removing_may_still_be_found_there() {
        let name = 1;
        let missing = |when| call(0, when, Act::Lookup { dir: DIR, name }, Saw::Failed(Errno::ENOENT));
        let found = |mount, when| call(mount, when, Act::Lookup { dir: DIR, name }, Saw::Object(FILE));
        let history = |call_there| {
            let made = call(0, (1, 2), Act::Create { dir: DIR, name, exclusive: true }, Saw::Object(FILE));
            let act = Act::Rename { dir: DIR, name, new_dir: DIR, new_name: 2, how: RenameHow::Replace };
            vec![made, call(1, (10, 20), act, Saw::Done), missing((13, 14)), call_there]
        };
        // The mount's kernel may have known the name for up to 1.1 s.
        assert_eq!(judge_window(history(found(1, (15, 16))), &[]), Ok(0));
        assert!(judge_window(history(found(1, (16, 17))), &[]).is_err(), "for longer");
        assert!(judge_window(history(found(2, (15, 16))), &[]).is_err(), "on another mount");
        assert!(judge_window(history(found(1, (21, 22))), &[]).is_err(), "when the name is gone");
    }
}
