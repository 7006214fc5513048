//! The work of this machine's processors.

use std::io;
use std::time::{Duration, Instant};

/// The machine is quiet if its processors work for less than [`QUIET_SECONDS`] in this time.
const WINDOW: Duration = Duration::from_millis(200);
const QUIET_SECONDS: f64 = 0.045;

/// Returns the time for which the processors have worked: for programs, the kernel and interrupts.
pub(crate) fn busy_seconds() -> io::Result<f64> {
    let stat = std::fs::read_to_string("/proc/stat")?;
    let ticks = stat.split_whitespace().skip(1).map_while(|ticks| ticks.parse::<f64>().ok());
    match Vec::from_iter(ticks)[..] {
        [user, nice, system, _idle, _waiting, hard, soft, ..] => Ok((user + nice + system + hard + soft) / 100.0),
        _ => Err(io::Error::other("/proc/stat has no times")),
    }
}

/// Waits until the machine is quiet, for this long at most. Otherwise the background work of one file system would slow
/// the next one down.
pub(crate) fn await_quiet(longest: Duration) -> io::Result<()> {
    let began = Instant::now();
    while began.elapsed() < longest {
        let before = busy_seconds()?;
        std::thread::sleep(WINDOW);
        if busy_seconds()? - before < QUIET_SECONDS {
            break;
        }
    }
    Ok(())
}
