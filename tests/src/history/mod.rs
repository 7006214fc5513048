//! # Histories: the results that programs see on real mounts, recorded and judged
//!
//! Programs on every mount make random system calls on a few small files and names, and write down when each call began
//! and ended and what it gave. Afterwards the checkers of the simulator say whether all of it together can be true.
//!
//! ```text
//!   mount 0   program, program, mapped reads --+
//!   mount 1   program, program, mapped reads --+--> records, by window --> allowances --> baton_sim::check
//!   ...                                        |                           (docs/semantics)
//! ```
//! * One system call is one operation. Its times come from the clock that all processes of a machine share.
//! * The programs are processes, so a call that hangs keeps a process, and not the test. Their records lie on a local
//!   disk, line by line, so they are there however the mount or the program ends.
//! * Every [`WINDOW`] all programs go on to new files. So a search for an order is short, however long the programs
//!   run.
//! * In every second window nothing changes for a while, so that mounts and kernels come to keep the answers. When
//!   changes begin, the records show whether they let go of them.

mod judge;
mod line;
mod program;
mod recorders;

pub use judge::{Judged, Longest, judge_again};
pub use program::Program;
pub use recorders::Recorders;

use rustix::time::{ClockId, clock_gettime};
use std::thread::sleep;
use std::time::Duration;

/// The time for which programs work on the same files.
const WINDOW: Duration = Duration::from_secs(8);
/// The time for which nothing changes in every second window. Copies are given out again a second after a change.
const QUIET: Duration = Duration::from_millis(3_500);
/// The file of each window that is there from the beginning to the end and keeps its size, so that it can be mapped:
/// two pages.
const FIXED: &str = "fixed";
const FIXED_SIZE: u64 = 8192;
/// The places at which that file is read and written: in the middle of a page, and on both sides of the border between
/// two.
const FIXED_PLACES: [u64; 4] = [0, 2048, 4088, 4096];
/// The directory of each window in which names come and go.
const NAMES: &str = "names";

/// Returns the nanoseconds on the clock that all processes of this machine share.
pub fn now() -> u64 {
    let now = clock_gettime(ClockId::Monotonic);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}

/// Returns the window of this moment, and how far it has gone.
fn window() -> (u64, Duration) {
    let (now, length) = (now(), WINDOW.as_nanos() as u64);
    (now / length, Duration::from_nanos(now % length))
}

/// Whether nobody changes anything at this moment of a window.
fn is_quiet(window: u64, at: Duration) -> bool {
    window % 2 == 1 && at < QUIET
}

/// Waits until mounts keep everything that programs look at, just before changes begin.
pub fn wait_until_all_is_kept() {
    while let (number, at) = window()
        && (!is_quiet(number, at) || at + Duration::from_millis(300) < QUIET)
    {
        sleep(Duration::from_millis(10));
    }
}
