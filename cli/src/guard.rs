//! # The guard of a mount
//!
//! A mount's process may be killed while the kernel carries out one of its notices. The kernel then waits for an answer
//! of that process, and the process cannot end before the notice does: all programs on the mount would hang for ever.
//! So every mount has a guard, a small process that notices the end of the mount's main thread, and aborts the
//! connection if other threads are still there a moment later.
//!
//! ```text
//!   baton mount -- starts --> guard, which sleeps
//!     killed    -- signal --> are threads left? -- yes --> abort: every call of every program gets an error
//! ```

use crate::failure::Failure;
use baton_fs_mount::fuse::{Connection, status_field};
use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::signal::unix::{SignalKind, signal};

/// The time in which the threads of a process that was killed end, if nothing holds them.
const THREADS_END_WITHIN: Duration = Duration::from_millis(500);

/// Guard a mount: started by the mount itself
#[derive(Args)]
pub(crate) struct Guard {
    process: u32,
    device: String,
    path: PathBuf,
    serial: Option<u64>,
}

/// Starts the guard of a mount of this process. The guard ends with the process.
pub(crate) fn start(mountpoint: &Path) -> Result<(), Failure> {
    let Some(Connection { path, device, serial }) = Connection::at(mountpoint) else { return Ok(()) };
    let program = std::env::current_exe().map_err(Failure::io("find the program itself"))?;
    let mut command = Command::new(program);
    command.arg("guard-mount").arg(std::process::id().to_string()).arg(device).arg(path);
    command.args(serial.map(|serial| serial.to_string()));
    // Signals of the terminal are for the mount.
    command.process_group(0).current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command.spawn().map_err(Failure::io("start the mount's guard"))?;
    Ok(())
}

impl Guard {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let failed = Failure::io("wait for the mount's end");
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let wait = async {
            let mut died = signal(SignalKind::user_defined1())?;
            set_parent_process_death_signal(Some(Signal::USR1))?;
            // The signal comes with the end of each thread that was this process's parent.
            while !self.is_dead() {
                died.recv().await;
            }
            Ok(())
        };
        runtime.and_then(|runtime| runtime.block_on(wait)).map_err(failed)?;
        let began = Instant::now();
        while self.has_threads() {
            if began.elapsed() >= THREADS_END_WITHIN {
                let connection = Connection { path: self.path, device: self.device, serial: self.serial };
                return connection.abort().map_err(Failure::io("abort the mount's connection"));
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(())
    }

    /// Whether the main thread has ended.
    fn is_dead(&self) -> bool {
        status_field(self.process, "State:").is_none_or(|state| state.starts_with(['Z', 'X']))
    }

    /// Whether other threads than the main one are left.
    fn has_threads(&self) -> bool {
        std::fs::read_dir(format!("/proc/{}/task", self.process)).is_ok_and(|threads| threads.count() > 1)
    }
}
