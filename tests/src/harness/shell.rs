use super::progress;
use super::secret::with_secret;
use rustix::process::{Pid, Signal, kill_process_group};
use std::ffi::OsStr;
use std::fs::File;
use std::io::{Read, Seek};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The time limit: long enough for everything a test asks for on a busy machine, and short enough that a hang is
/// reported as one.
const PATIENCE: Duration = Duration::from_secs(120);

/// The result of a run of shell lines.
#[derive(Debug)]
pub struct Outcome {
    /// The exit code; `None` if a signal ended the shell.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Outcome {
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }
}

/// Returns lines that have `baton` at hand in a shell, as a person has it, for this cluster.
pub fn with_baton(addresses: &str) -> String {
    let program = super::under_test();
    format!("export BATON_CLUSTER={addresses}\nbaton() {{ '{}' \"$@\"; }}\n", program.display())
}

/// Runs shell lines in a folder, up to the first that fails, and returns their output. Panics with all of the output if
/// a line fails or takes too long.
pub fn sh(folder: &Path, lines: &str) -> String {
    sh_within(PATIENCE, folder, lines)
}

pub fn sh_within(patience: Duration, folder: &Path, lines: &str) -> String {
    let outcome = run(patience, folder, lines).unwrap_or_else(|why| panic!("{why}"));
    let Outcome { code, out, err } = &outcome;
    // The reason comes first, because the summary of a failed run shows only the beginning.
    let (why, folder) = (err.lines().last().unwrap_or_default(), folder.display());
    assert!(outcome.is_ok(), "ended with {code:?}: {why}\nin {folder}: {lines}\n{out}{err}");
    outcome.out
}

/// Does the same as [`sh`] for lines that may fail. Only a hang is a panic.
pub fn try_sh(folder: &Path, lines: &str) -> Outcome {
    run(PATIENCE, folder, lines).unwrap_or_else(|why| panic!("{why}"))
}

fn run(patience: Duration, folder: &Path, lines: &str) -> Result<Outcome, String> {
    let output = || tempfile::tempfile().map_err(|error| format!("no temporary file: {error}"));
    let (mut out, mut err) = (output()?, output()?);
    let second = |file: &File| file.try_clone().map_err(|error| format!("no second handle: {error}"));
    let lines_there = format!("cd \"$1\"\n{lines}");
    let mut child = with_secret(Command::new("sh"))
        // The shell changes to the folder by itself. A child that has not become `sh` yet holds everything that this
        // process has open. If the folder is on a mount that waits for its nodes, the child would wait there, and so
        // would everybody who reads one of these pipes to its end.
        .args([OsStr::new("-ec"), OsStr::new(&lines_there), OsStr::new("sh"), folder.as_os_str()])
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .stdout(second(&out)?)
        .stderr(second(&err)?)
        // A group of its own, so that a line that hangs ends with all that it started.
        .process_group(0)
        .spawn()
        .map_err(|error| format!("in {}: {lines}\nsh does not start: {error}", folder.display()))?;
    let started = Instant::now();
    let (mut pause, mut late) = (Duration::from_millis(1), None);
    let status = loop {
        if let Some(status) = child.try_wait().map_err(|error| error.to_string())? {
            break Some(status);
        }
        if late.is_some() {
            break None;
        }
        if started.elapsed() > patience {
            late = Some(progress::of_group(child.id()));
            let _ended_meanwhile = kill_process_group(Pid::from_child(&child), Signal::KILL);
            // A program that waits in the kernel for a mount cannot be killed: it is left behind.
            pause = Duration::from_millis(500);
        }
        std::thread::sleep(pause);
        pause = pause.max((pause * 2).min(Duration::from_millis(20)));
    };
    let (out, err) = (read(&mut out), read(&mut err));
    if let Some(threads) = late {
        return Err(format!("in {}: {lines}\ndid not end within {patience:?}\n{threads}{out}{err}", folder.display()));
    }
    Ok(Outcome { code: status.and_then(|status| status.code()), out, err })
}

fn read(file: &mut File) -> String {
    let mut bytes = Vec::new();
    let _shown_as_far_as_read = file.rewind().and_then(|()| file.read_to_end(&mut bytes));
    String::from_utf8_lossy(&bytes).into_owned()
}
