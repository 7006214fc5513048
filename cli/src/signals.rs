//! Ctrl-C, SIGTERM and the end of the terminal. All of them mean "end in good order".

use crate::failure::Failure;
use baton_fs_mount::fuse::status_field;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc::Sender;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Sends `what` for every such signal, from a thread of its own. From then on, none of these signals ends the process
/// by itself.
pub(crate) fn watch<T: Clone + Send + 'static>(tell: Sender<T>, what: T) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(Failure::io("start the thread that waits for signals"))?;
    let [interrupt, terminate, hang_up] = {
        let _entered = runtime.enter();
        caught().map(|kind| kind.map(signal).transpose().map_err(Failure::io("catch signals")))
    };
    let (mut interrupt, mut terminate, mut hang_up) = (interrupt?, terminate?, hang_up?);
    let wait = move || {
        runtime.block_on(async move {
            loop {
                tokio::select! {
                    () = next(&mut interrupt) => {}
                    () = next(&mut terminate) => {}
                    () = next(&mut hang_up) => {}
                }
                if tell.send(what.clone()).is_err() {
                    return;
                }
            }
        });
    };
    std::thread::Builder::new().name("baton-signals".into()).spawn(wait).map_err(Failure::io("start a thread"))?;
    Ok(())
}

/// Has the handler of every such signal set a flag, before the interrupted thread goes on.
pub(crate) fn flag(flag: &Arc<AtomicBool>) -> Result<(), Failure> {
    for kind in caught().into_iter().flatten() {
        signal_hook::flag::register(kind.as_raw_value(), flag.clone()).map_err(Failure::io("catch signals"))?;
    }
    Ok(())
}

async fn next(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => _ = signal.recv().await,
        None => std::future::pending().await,
    }
}

/// Returns the signals to catch. Those that this process was started to ignore, as by `nohup`, stay ignored.
fn caught() -> [Option<SignalKind>; 3] {
    let set = status_field(std::process::id(), "SigIgn:");
    let ignored = set.and_then(|set| u64::from_str_radix(&set, 16).ok()).unwrap_or(0);
    [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()]
        .map(|kind| (ignored & (1 << (kind.as_raw_value() - 1)) == 0).then_some(kind))
}
