//! # The nodes leave one processor to programs that work ahead
//!
//! Each batch of a journal wakes all nodes at once. On a small machine their threads then take every processor, and the
//! program stands still for work that nobody waits for. Priorities do not prevent that (docs/decisions, a processor for
//! programs). So the nodes stay off one processor for as long as programs work ahead and hardly wait:
//!
//! ```text
//!   nodes on all processors --many changes, little waiting--> nodes on all but the first
//!                           <--few changes, or much waiting--
//! ```
//! A program that syncs, or that fills the journal, waits. So the nodes have all processors again after a look or two if
//! they set the pace. Only the mounts of this process count.
//!
//! Invariants:
//! * the process never leaves the processors that it was given;
//! * the observer is parked only while the nodes have them all.

use baton_fs_mount::Pace;
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::io;
use std::sync::Arc;
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_millis(10);
/// The weight of the last look in the averages. One look full of waiting is enough to pass [`WAITS_MUCH`].
const WEIGHT: f64 = 0.3;
/// The changes in a second above which the nodes give way, and below which they come back. `git add` makes 2,500.
const BUSY: f64 = 500.0;
const IDLE: f64 = 100.0;
/// The share of the time that programs wait, below which the nodes give way, and above which they come back.
/// Programs that sync stay above both, and `tar` and `git` below. A copy of shared files is above both most of the time.
const WAITS_LITTLE: f64 = 0.1;
const WAITS_MUCH: f64 = 0.25;
/// The beginnings of the names of the nodes' threads.
const NODES_THREADS: [&str; 4] = ["baton-node", "baton-log", "baton-store", "baton-bulk"];

/// Starts the observer, and returns the counters to which the mounts report. A machine needs none if it has processors
/// for all nodes, for a program and for its mount.
pub(super) fn share(nodes: usize) -> Option<Arc<Pace>> {
    sched_getaffinity(None).ok().filter(|given| (2..nodes + 2).contains(&(given.count() as usize)))?;
    let (give, take) = channel::<Arc<Pace>>();
    let observe = move || take.recv().map(|pace| observe(&pace));
    let observer = std::thread::Builder::new().name("baton-pace".into()).spawn(observe).ok()?;
    let pace = Arc::new(Pace::new(observer.thread().clone()));
    give.send(pace.clone()).ok().map(|()| pace)
}

fn observe(pace: &Pace) {
    let (mut trend, mut narrowed) = (Trend::default(), None);
    // The wait for the counters may have used up the first change's signal. The next change sends a new one.
    pace.take();
    loop {
        if trend.is_at_rest() && narrowed.is_none() {
            std::thread::park();
            // These waits, and those in the trend, were before the first change.
            pace.take();
            trend = Trend::default();
        }
        let began = Instant::now();
        std::thread::sleep(LOOK_EVERY);
        trend.note(pace.take(), began.elapsed());
        // The next look tries again after a failure.
        match narrowed {
            None if trend.gives_way => narrowed = narrow().ok(),
            Some(set) if !trend.gives_way && widen(&set).is_ok() => narrowed = None,
            _ => {}
        }
    }
}

/// The recent pace of the programs, as moving averages, and the decision that follows from it.
#[derive(Default)]
struct Trend {
    changes_a_second: f64,
    waiting: f64,
    gives_way: bool,
}

impl Trend {
    fn note(&mut self, (changes, waited): (u64, Duration), during: Duration) {
        self.changes_a_second += WEIGHT * (changes as f64 / during.as_secs_f64() - self.changes_a_second);
        self.waiting += WEIGHT * (waited.div_duration_f64(during).min(1.0) - self.waiting);
        let (least, most) = if self.gives_way { (IDLE, WAITS_MUCH) } else { (BUSY, WAITS_LITTLE) };
        self.gives_way = self.changes_a_second >= least && self.waiting <= most;
    }

    fn is_at_rest(&self) -> bool {
        self.changes_a_second < IDLE
    }
}

/// Takes the nodes' threads off the first processor. Returns the processors that they keep.
fn narrow() -> io::Result<CpuSet> {
    // An operator may have changed the set, and this thread is never narrowed.
    let given = sched_getaffinity(None)?;
    let mut others = CpuSet::new();
    (0..CpuSet::MAX_CPU).filter(|one| given.is_set(*one)).skip(1).for_each(|one| others.set(one));
    for thread in threads()?.into_iter().filter(is_a_nodes) {
        let _has_ended = sched_setaffinity(Some(thread), &others);
    }
    Ok(others)
}

/// Gives all processors back to the threads that have the narrow set. New threads inherit that set, also during a pass.
fn widen(narrow: &CpuSet) -> io::Result<()> {
    let given = sched_getaffinity(None)?;
    for _pass in 0..2 {
        for thread in threads()?.into_iter().filter(|thread| sched_getaffinity(Some(*thread)).as_ref() == Ok(narrow)) {
            let _has_ended = sched_setaffinity(Some(thread), &given);
        }
    }
    Ok(())
}

fn threads() -> io::Result<Vec<Pid>> {
    let entries = std::fs::read_dir("/proc/self/task")?.collect::<io::Result<Vec<_>>>()?;
    Ok(entries.iter().filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?)).collect())
}

fn is_a_nodes(thread: &Pid) -> bool {
    let name = std::fs::read_to_string(format!("/proc/self/task/{}/comm", thread.as_raw_nonzero()));
    name.is_ok_and(|name| NODES_THREADS.iter().any(|start| name.starts_with(start)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the decisions after some looks, each with these changes and milliseconds of waiting.
    fn decisions(trend: &mut Trend, (changes, waited): (u64, u64), looks: usize) -> Vec<bool> {
        let look = |_| {
            trend.note((changes, Duration::from_millis(waited)), LOOK_EVERY);
            trend.gives_way
        };
        (0..looks).map(look).collect()
    }

    #[test]
    fn the_nodes_give_way_at_once_and_come_back_soon_after_the_last_change() {
        let mut trend = Trend::default();
        assert_eq!(decisions(&mut trend, (100, 0), 50), [true; 50]);
        assert_eq!(decisions(&mut trend, (0, 0), 20).iter().position(|gives_way| !gives_way), Some(12));
        assert!(trend.is_at_rest());
    }

    #[test]
    fn the_nodes_keep_all_processors_beside_a_slow_writer_and_for_a_program_that_syncs() {
        for pace in [(4, 0), (100, 6)] {
            assert_eq!(decisions(&mut Trend::default(), pace, 50), [false; 50]);
        }
    }

    #[test]
    fn a_full_journal_brings_the_nodes_back_and_a_single_commit_does_not() {
        let mut trend = Trend::default();
        assert_eq!(decisions(&mut trend, (100, 0), 1), [true]);
        assert_eq!(decisions(&mut trend, (100, 3), 1), [true]);
        assert_eq!(decisions(&mut trend, (0, 10), 1), [false]);
        assert_eq!(decisions(&mut trend, (100, 0), 4), [false, false, false, true]);
    }
}
