//! Keeps tests apart that would disturb each other. All other tests run side by side, as threads of one process.

use super::Process;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// Waits until no other test has the turn. A test takes the turn if it loads the disk and the processors as much as it can.
/// The waits in such a test grow as its share of the processors shrinks, so the turn comes with a threefold share.
pub fn heavy_turn() -> MutexGuard<'static, ()> {
    static TURN: Mutex<()> = Mutex::new(());
    set_niceness(-5);
    TURN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Gives the calling test, and everything that it starts, the processors before other tests. This is for a test that does
/// little, and holds that to a tight limit.
pub fn go_first() {
    set_niceness(-15);
}

/// Sets the niceness of this thread and its later children. Only root can lower it; other users' tests keep their usual share.
fn set_niceness(to: i32) {
    let _not_root = rustix::process::setpriority_process(Some(rustix::thread::gettid()), to);
}

/// Runs the calling test in a process of its own, and returns `true` when the test has passed there. In that process,
/// this function returns `false` at once.
///
/// Every program that any test starts has the open files of all tests for a moment, and then closes them. So a file that
/// is open on a stopped mount holds up the programs of other tests, and a file may stay open and locked after its test
/// has closed it.
pub fn ran_alone() -> bool {
    const MARK: &str = "BATON_TEST_IS_ALONE";
    if std::env::var_os(MARK).is_some() {
        return false;
    }
    let mut command = Command::new(std::env::current_exe().expect("a test knows where it is"));
    command.args(["--nocapture", "--exact", std::thread::current().name().expect("the test's name")]).env(MARK, "1");
    let mut test = Process::start("test", command);
    let (status, said) = (test.wait_for_end(Duration::MAX), test.said());
    println!("{said}");
    assert!(status.success() && said.contains(" 1 passed"), "the test failed in its own process");
    true
}
