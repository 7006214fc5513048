//! `--background`: the command starts itself again in a session of its own, and ends when the new process says `ready`
//! or gives up.
//!
//! ```text
//!   baton mount --background -- starts --> the same line, told that it is in the background
//!      shows what comes    <-- a pipe ---  "ready", or why not
//!      ends with that code
//! ```
//! The background process keeps nothing of its starter: no terminal, no output, no folder.

use crate::failure::Failure;
use crate::say::{complain, say};
use std::ffi::OsString;
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

/// The environment variable that tells a process that it is in the background.
const CHILD: &str = "BATON_IN_BACKGROUND";

pub(crate) fn is_child() -> bool {
    std::env::var_os(CHILD).is_some()
}

/// Runs `baton` with these arguments in the background. Returns its output when that process is ready.
pub(crate) fn start(words: Vec<OsString>) -> Result<Vec<String>, Failure> {
    let program = std::env::current_exe().map_err(Failure::io("find the program itself"))?;
    let mut child = Command::new(program)
        .args(words)
        .env(CHILD, "1")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(Failure::io("start in the background"))?;
    let mut said = Vec::new();
    for line in child.stdout.take().into_iter().flat_map(|out| BufReader::new(out).lines().map_while(Result::ok)) {
        said.push(line);
        if said.last().is_some_and(|line| line == "ready") {
            return Ok(said);
        }
    }
    let status = child.wait().map_err(Failure::io("wait for the mount in the background"))?;
    match status.code() {
        Some(code) if !said.is_empty() => {
            said.iter().for_each(|line| complain!("{line}"));
            Err(Failure::Told(code as u8))
        }
        _ => Err(Failure::Failed(format!("the mount in the background ended before it was ready ({status})"))),
    }
}

/// Says that the mount is ready. Fails if the command that waits for this process was interrupted: then nobody wants
/// the mount.
pub(crate) fn ready() -> Result<(), Failure> {
    if !is_child() {
        say!("ready");
        return Ok(());
    }
    let told = writeln!(std::io::stdout(), "ready");
    told.map_err(|_| Failure::Failed("the command that started this mount in the background was interrupted".into()))
}

/// Leaves the session and the folder in which the command was typed. Then closing the terminal does not end this
/// process, and the folder's disk can be unmounted.
pub(crate) fn detach() -> Result<(), Failure> {
    rustix::process::setsid().map_err(|errno| Failure::io("begin a session")(errno.into()))?;
    std::env::set_current_dir("/").map_err(Failure::io("go to /"))?;
    std::panic::set_hook(Box::new(|panic| tracing::error!("{panic}")));
    Ok(())
}
