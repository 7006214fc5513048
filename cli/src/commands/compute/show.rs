//! Shows a job to its caller: the progress on a terminal, and the result.

use crate::failure::Failure;
use crate::interrupt;
use crate::say::{complain, say};
use baton_proto::v1::{JobNews, JobRow, JobState};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde_json::json;
use std::ffi::OsString;
use std::fs::File;
use std::io::{self, ErrorKind, Seek, Write};
use std::process::Command;
use std::time::{Duration, Instant};

const SHOWN_AFTER: Duration = Duration::from_secs(1);
/// The longest result for JSON, which has the whole result in one line.
const JSON_MAX: usize = 4 << 20;

pub(in crate::commands) struct Shown {
    json: bool,
    /// The command that receives the result, and the result so far. The command could not tell a broken pipe from the
    /// result's end, so it starts only when all is there.
    then: Option<(OsString, File)>,
    /// The result, for JSON.
    kept: Vec<u8>,
    bar: ProgressBar,
    began: Instant,
    last: Option<JobRow>,
}

impl Shown {
    pub(in crate::commands) fn new(json: bool, then: Option<OsString>) -> Result<Shown, Failure> {
        let then = then.map(|then| Ok((then, tempfile::tempfile()?))).transpose().map_err(not_kept)?;
        let style = "{wide_bar} {binary_bytes}/{binary_total_bytes}  {msg}";
        let style = ProgressStyle::with_template(style).unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::with_draw_target(Some(0), ProgressDrawTarget::hidden()).with_style(style);
        Ok(Shown { json, then, kept: Vec::new(), bar, began: Instant::now(), last: None })
    }

    /// Takes a message about the job. Returns whether there is more to hear.
    pub(in crate::commands) fn take(&mut self, news: JobNews) -> Result<bool, Failure> {
        if !news.result.is_empty() {
            self.bar.finish_and_clear();
            return self.write(&news.result);
        }
        let Some(row) = news.job else { return Ok(true) };
        let goes_on = !crate::jobs::has_ended(row.state());
        if goes_on && self.began.elapsed() > SHOWN_AFTER {
            self.progress(&row);
        }
        // A caller may wait for long, so it hears once what for.
        if goes_on && !row.why.is_empty() && self.last.as_ref().is_none_or(|last| last.why != row.why) {
            complain!("job {} waits: {}", row.number, row.why);
        }
        self.last = Some(row);
        Ok(goes_on)
    }

    /// Shows the progress, if standard error is a terminal.
    fn progress(&self, row: &JobRow) {
        if self.bar.is_hidden() {
            self.bar.set_draw_target(ProgressDrawTarget::stderr());
        }
        self.bar.set_length(row.all.max(row.done));
        self.bar.set_position(row.done);
        let waits = row.state() == JobState::Waiting;
        self.bar.set_message(if waits { "waits for a node".into() } else { format!("node {}", row.node) });
    }

    fn write(&mut self, bytes: &[u8]) -> Result<bool, Failure> {
        if let Some((_, result)) = &mut self.then {
            return result.write_all(bytes).map(|()| true).map_err(not_kept);
        }
        if self.json {
            self.kept.extend_from_slice(bytes);
            let fits = self.kept.len() <= JSON_MAX;
            let why = "the result is too long for --json: leave that out, or have it written to a file with -o";
            return if fits { Ok(true) } else { Err(Failure::Failed(why.into())) };
        }
        match io::stdout().lock().write_all(bytes) {
            // Nobody reads on: `baton compute sort FILE | head`.
            Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
            written => written.map(|()| true).map_err(Failure::io("write to standard output")),
        }
    }

    /// Ends the output after the job has ended. Fails if the job has no result.
    pub(in crate::commands) fn end(mut self) -> Result<(), Failure> {
        self.bar.finish_and_clear();
        // There is no last message if nobody wanted to hear it.
        let Some(row) = self.last.take() else { return Ok(()) };
        match row.state() {
            JobState::Failed => return Err(Failure::Failed(row.why)),
            JobState::Cancelled => return Err(Failure::Failed(format!("job {} was cancelled", row.number))),
            JobState::Done | JobState::Unspecified | JobState::Waiting | JobState::Running | JobState::Publishing => {}
        }
        if let Some((then, mut result)) = self.then {
            if interrupt::came() {
                return Err(Failure::Interrupted);
            }
            result.rewind().map_err(not_kept)?;
            let status =
                Command::new("sh").arg("-c").arg(then).stdin(result).status().map_err(Failure::io("run sh"))?;
            if !status.success() {
                return Err(Failure::Failed(format!("the job is done, and the command ended with {status}")));
            }
        } else if self.json {
            say!("{}", json!({ "job": row.number, "node": row.node, "result": String::from_utf8_lossy(&self.kept) }));
        }
        Ok(())
    }
}

fn not_kept(error: io::Error) -> Failure {
    Failure::io(format!("keep the result in {}", std::env::temp_dir().display()))(error)
}
