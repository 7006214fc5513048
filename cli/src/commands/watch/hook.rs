//! Runs a command for each change.

use super::line;
use crate::commands::files::listed::kind;
use crate::failure::Failure;
use crate::say::{complain, on_one_line};
use baton_core::meta::changes::{Change, What};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::process::{Command, Stdio};

pub(super) struct Hook(OsString);

impl Hook {
    pub(super) fn new(command: &OsStr) -> Hook {
        Hook(command.to_owned())
    }

    /// Runs the command for one change after the other. Later changes wait at the node meanwhile.
    pub(super) async fn run_for(&self, changes: Vec<Change>) -> Result<(), Failure> {
        for (at, change) in changes.iter().enumerate() {
            if changes.get(at + 1).is_some_and(|next| is_same_write(change, next)) {
                continue;
            }
            let mut command = self.command(change);
            // Wait on another thread: the connection is lost if nobody answers on it for long.
            let ended = tokio::task::spawn_blocking(move || command.status()).await;
            let cannot = Failure::io("run sh");
            let status = ended.unwrap_or_else(|panicked| Err(std::io::Error::other(panicked))).map_err(cannot)?;
            if !status.success() {
                complain!("the command for {} ended with {status}", line::for_people(change));
            }
        }
        Ok(())
    }

    fn command(&self, change: &Change) -> Command {
        let mut command = Command::new("sh");
        command.arg("-c").arg(&self.0).stdin(Stdio::null());
        command.env("BATON_CHANGE", line::word(change.event.what)).env("BATON_KIND", kind(change.event.kind));
        command.env("BATON_BY", on_one_line(&change.by)).env("BATON_AT", change.at.to_string());
        for (name, path) in [("BATON_PATH", &change.event.path), ("BATON_TO", &change.event.to)] {
            match path {
                Some(path) => command.env(name, OsStr::from_bytes(path)),
                None => command.env_remove(name),
            };
        }
        command
    }
}

fn is_same_write(one: &Change, next: &Change) -> bool {
    one.event.what == What::Written && one.event == next.event
}
