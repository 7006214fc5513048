//! Replies that wait for the kernel.

use std::sync::Once;
use std::sync::mpsc::channel;

/// Has a reply wait on a thread of its own. The kernel's threads and its limit on readahead bound their number. `reply`
/// is told whether it may wait: it runs here if no thread can be started.
pub(super) fn hold<F: FnOnce(bool) + Send + 'static>(reply: F) {
    let (give, take) = channel::<F>();
    match std::thread::Builder::new().name("baton-held".into()).spawn(move || take.recv().map(|reply| reply(true))) {
        Ok(_detached) => drop(give.send(reply)),
        Err(error) => {
            static LOGGED: Once = Once::new();
            LOGGED.call_once(|| {
                tracing::warn!(%error, "no thread can be started, so the kernel may go by a file's old size or rights");
            });
            reply(false);
        }
    }
}
