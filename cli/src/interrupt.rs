//! Ctrl-C while a command works.
//!
//! By default, Ctrl-C ends the process at once, and the cluster stays as the last change left it. Some commands have to
//! put something in order first, or go on afterwards. While such a command holds a [`Cleanly`], the first Ctrl-C is
//! only noted, and the command ends when it looks. A second Ctrl-C ends the process in any case.

use crate::failure::{Failure, INTERRUPTED};
use crate::signals;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::Duration;

/// Signals within this time count as one. `timeout` sends its signal to the process, and then again to its group.
const AS_ONE: Duration = Duration::from_millis(100);

static CAME: AtomicBool = AtomicBool::new(false);
/// Set by the handler itself, two threads before [`CAME`].
static SIGNALLED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);
static CLEANLY: AtomicUsize = AtomicUsize::new(0);
/// Counts the programs that have the terminal instead of this one. Ctrl-C is then meant for them.
static IGNORED: AtomicUsize = AtomicUsize::new(0);

/// Keeps the first Ctrl-C from ending the process, for as long as this lives.
pub(crate) struct Cleanly(&'static AtomicUsize);

impl Cleanly {
    fn counted(by: &'static AtomicUsize) -> Result<Cleanly, Failure> {
        static WATCHED: OnceLock<()> = OnceLock::new();
        by.fetch_add(1, Ordering::SeqCst);
        if WATCHED.set(()).is_ok() {
            let (tell, told) = std::sync::mpsc::channel();
            signals::watch(tell, ())?;
            signals::flag(&SIGNALLED)?;
            std::thread::spawn(move || {
                while told.recv().is_ok() {
                    take();
                    std::thread::sleep(AS_ONE);
                    told.try_iter().for_each(drop);
                }
            });
        }
        Ok(Cleanly(by))
    }
}

impl Drop for Cleanly {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

fn take() {
    if IGNORED.load(Ordering::SeqCst) > 0 {
        return;
    }
    let is_first = !CAME.swap(true, Ordering::SeqCst);
    if !is_first || CLEANLY.load(Ordering::SeqCst) == 0 {
        std::process::exit(INTERRUPTED.into());
    }
}

pub(crate) fn cleanly() -> Result<Cleanly, Failure> {
    Cleanly::counted(&CLEANLY)
}

pub(crate) fn ignored() -> Result<Cleanly, Failure> {
    Cleanly::counted(&IGNORED)
}

/// Whether the present command should end.
pub(crate) fn came() -> bool {
    CAME.load(Ordering::SeqCst)
}

/// Whether there was a signal during the present command, even one that [`came`] does not show yet.
pub(crate) fn was_signalled() -> bool {
    SIGNALLED.load(Ordering::SeqCst)
}

/// Forgets an earlier Ctrl-C, because another command begins.
pub(crate) fn forget() {
    SIGNALLED.store(false, Ordering::SeqCst);
    CAME.store(false, Ordering::SeqCst);
}
