//! Tells a hang from slowness, when a program's time is over.
//!
//! A program that waits for a mount sleeps in each request. So it is woken often if it is slow, and never if it hangs.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const WATCHED: Duration = Duration::from_secs(2);

/// Watches the threads of a process group. Returns a line for each, which says how often it slept and where.
pub(super) fn of_group(group: u32) -> String {
    let before = sleeps_in(group);
    std::thread::sleep(WATCHED);
    let line = |(thread, sleeps): (PathBuf, u64)| {
        let past = match before.get(&thread) {
            Some(earlier) => format!("was woken {} times in {WATCHED:?}", sleeps.saturating_sub(*earlier)),
            None => "has just begun".into(),
        };
        let (name, place) = (read(&thread, "comm"), read(&thread, "wchan"));
        let state = if place == "0" { "runs".into() } else { format!("waits in {place}") };
        format!("{} {past}, and {state}\n", name.trim_end())
    };
    sleeps_in(group).into_iter().map(line).collect()
}

/// Whether a thread of a process is still to stop. One in state `D` may wait for a stopped mount, and stops as soon as
/// it wakes.
pub(super) fn has_running_thread(process: u32) -> bool {
    list(format!("/proc/{process}/task").into())
        .any(|thread| matches!(status(&thread, "State:").as_deref(), Some("R" | "S")))
}

/// Returns the folders of a group's threads in `/proc`, and how often each thread has slept.
fn sleeps_in(group: u32) -> BTreeMap<PathBuf, u64> {
    let members = list("/proc".into()).filter(|process| number(process, "NSpgid:") == Some(group.into()));
    let threads = members.flat_map(|process| list(process.join("task")));
    threads.filter_map(|thread| number(&thread, "voluntary_ctxt_switches:").map(|sleeps| (thread, sleeps))).collect()
}

fn list(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    std::fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

fn number(thread: &Path, field: &str) -> Option<u64> {
    status(thread, field)?.parse().ok()
}

/// Returns the first word of a field in a thread's status.
fn status(thread: &Path, field: &str) -> Option<String> {
    read(thread, "status").lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next().map(Into::into)
}

/// Reads a file about a thread. It is empty if the thread has ended.
fn read(thread: &Path, file: &str) -> String {
    std::fs::read_to_string(thread.join(file)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::harness::sh_within;
    use std::time::Duration;

    #[test]
    fn late_lines_say_which_program_hangs_and_which_goes_on() {
        let lines = "sleep 600 & while sleep 0.01; do :; done";
        let late = std::panic::catch_unwind(|| sh_within(Duration::from_secs(1), "/".as_ref(), lines));
        let said = late.unwrap_err().downcast::<String>().unwrap();
        assert!(said.contains("\nsleep was woken 0 times"), "{said}");
        assert!(said.contains("\nsh was woken ") && !said.contains("\nsh was woken 0 times"), "{said}");
    }
}
