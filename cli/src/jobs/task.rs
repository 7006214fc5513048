//! A job as the caller asked for it, after all checks.

use super::trouble::Trouble;
use baton_compute::Order;
use baton_core::limits::PATH_MAX;
use baton_fs_mount::tree::TreePath;
use baton_proto::size_of;
use baton_proto::v1::{Job, JobCaller, JobFunction, JobInput};
use bytes::Bytes;

/// The most bytes of a job. The record has to fit into one command, with everything that is noted there later.
const JOB_BYTES_MAX: usize = 48 << 10;

#[derive(Debug)]
pub(super) struct Task {
    pub(super) caller: JobCaller,
    pub(super) what: What,
    /// The file for the result, and its permissions.
    pub(super) output: Option<(TreePath, u16)>,
    /// Nobody waits for the result.
    pub(super) in_background: bool,
}

#[derive(Debug)]
pub(super) enum What {
    /// A function of numbers that the caller sent, or of a file.
    Of(Function, Source),
    /// Checksums of files, and of everything in folders.
    Sha256(Vec<File>),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Function {
    Sort(Order),
    Sum,
    Count,
}

#[derive(Debug)]
pub(super) enum Source {
    Text(Bytes),
    File(File),
}

#[derive(Clone, Debug)]
pub(super) struct File {
    pub(super) path: TreePath,
    /// The file's name in the result.
    pub(super) shown: Bytes,
}

fn wrong(why: impl Into<String>) -> Trouble {
    Trouble::Wrong(why.into())
}

fn path(bytes: &Bytes) -> Result<TreePath, Trouble> {
    let text = String::from_utf8_lossy(bytes);
    if bytes.len() > PATH_MAX {
        return Err(wrong(format!("a path may have {PATH_MAX} bytes")));
    }
    TreePath::parse(bytes).map_err(|bad| wrong(format!("{text}: {bad}")))
}

impl File {
    fn of(input: &JobInput) -> Result<File, Trouble> {
        let shown = if input.shown.is_empty() { &input.path } else { &input.shown };
        Ok(File { path: path(&input.path)?, shown: shown.clone() })
    }
}

impl Task {
    pub(super) fn of(job: &Job) -> Result<Task, Trouble> {
        if size_of(job) > JOB_BYTES_MAX {
            let most = JOB_BYTES_MAX >> 10;
            return Err(wrong(format!(
                "a job may have {most} KiB: put numbers into a file, and name folders, not files"
            )));
        }
        let caller = job.caller.clone().ok_or_else(|| wrong("the job names no user"))?;
        let files = job.inputs.iter().map(File::of).collect::<Result<Vec<File>, Trouble>>()?;
        let function = match job.function() {
            JobFunction::Unspecified => return Err(wrong("this node does not know the function")),
            JobFunction::Sort => Some(Function::Sort(if job.by_number { Order::Numbers } else { Order::Bytes })),
            JobFunction::Sum => Some(Function::Sum),
            JobFunction::Count => Some(Function::Count),
            JobFunction::Sha256 => None,
        };
        let what = match (function, &files[..], job.text.is_empty()) {
            (None, [_, ..], true) => What::Sha256(files),
            (Some(function), [file], true) => What::Of(function, Source::File(file.clone())),
            (Some(function), [], _) => What::Of(function, Source::Text(job.text.clone())),
            _ => {
                return Err(wrong(
                    "this function takes one file, or the text itself; only SHA-256 takes several files",
                ));
            }
        };
        let output = match job.output.is_empty() {
            true => None,
            false => Some((path(&job.output)?, (job.mode & 0o777) as u16)),
        };
        Ok(Task { caller, what, output, in_background: job.background })
    }

    /// Returns the files that the task reads.
    pub(super) fn files(&self) -> &[File] {
        match &self.what {
            What::Of(_, Source::Text(_)) => &[],
            What::Of(_, Source::File(file)) => std::slice::from_ref(file),
            What::Sha256(files) => files,
        }
    }

    /// Returns the task's subject, for people.
    pub(super) fn about(&self) -> String {
        let name = |file: &File| String::from_utf8_lossy(&file.shown).into_owned();
        match (&self.what, self.files()) {
            (What::Of(_, Source::Text(text)), _) => {
                let text = String::from_utf8_lossy(text);
                let mut words = text.split_ascii_whitespace();
                let first: Vec<&str> = words.by_ref().take(5).collect();
                format!("{}{}", first.join(" "), if words.next().is_some() { " ..." } else { "" })
            }
            (_, [file]) => name(file),
            (_, [file, others @ ..]) => format!("{} and {} more", name(file), others.len()),
            (_, []) => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn job(function: JobFunction, text: &'static str, inputs: &[&'static str]) -> Job {
        let inputs =
            inputs.iter().map(|path| JobInput { path: Bytes::from_static(path.as_bytes()), shown: Bytes::new() });
        Job {
            function: function as i32,
            caller: Some(JobCaller::default()),
            text: Bytes::from_static(text.as_bytes()),
            inputs: inputs.collect(),
            ..Job::default()
        }
    }

    #[test]
    fn a_job_says_what_it_is_about() {
        let about = |job| Task::of(&job).unwrap().about();
        assert_eq!(about(job(JobFunction::Sum, "3\n4\n5\n", &[])), "3 4 5");
        assert_eq!(about(job(JobFunction::Sum, "1 2 3 4 5 6", &[])), "1 2 3 4 5 ...");
        assert_eq!(about(job(JobFunction::Sort, "", &["/a"])), "/a");
        assert_eq!(about(job(JobFunction::Sha256, "", &["/a", "/b", "/c"])), "/a and 2 more");
    }

    #[test]
    fn impossible_jobs_are_refused() {
        for bad in [
            job(JobFunction::Unspecified, "", &["/a"]),
            job(JobFunction::Sort, "", &["/a", "/b"]),
            job(JobFunction::Sort, "1", &["/a"]),
            job(JobFunction::Sha256, "1", &[]),
            job(JobFunction::Sha256, "", &[]),
            Job { caller: None, ..job(JobFunction::Sum, "1", &[]) },
            Job { text: vec![b'1'; JOB_BYTES_MAX].into(), ..job(JobFunction::Sum, "", &[]) },
            Job { output: vec![b'x'; 300].into(), ..job(JobFunction::Sum, "1", &[]) },
        ] {
            assert_matches!(Task::of(&bad), Err(Trouble::Wrong(_)), "{bad:?}");
        }
    }
}
