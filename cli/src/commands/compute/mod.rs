//! Computations that a node carries out next to the data. This is the command line; [`crate::jobs`] is the nodes' side.

mod follow;
mod show;

use super::files::{Usual, new_mode};
use crate::cluster::Connected;
use crate::credentials::Told;
use crate::failure::Failure;
use crate::interrupt;
use crate::say::say;
use baton_compute::is_number;
use baton_proto::v1::{Job, JobFunction, JobInput};
use clap::{Args, Subcommand};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

pub(super) use follow::{Following, caller, nodes_of};
pub(super) use show::Shown;

/// Sort, add up, count and check files where they lie: on a node that has their bytes
///
///     baton compute add 3 4 5
///     baton compute sort 9 2 7
///     baton compute sort /log/today -o /log/sorted
///     baton compute sha256 /photos > sums
///     baton compute sum /numbers --background --then 'mail -s "The sum" me'
///
/// An argument that is written as a number is a number. For a file with such a name, write ./9 or /9.
///
/// If the node that works on a job is lost, another one begins anew. A result appears whole or not at all.
/// With --background the job goes on without you: baton job ls, wait and cancel are about such jobs.
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Compute {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    Add(Add),
    Sort(Sort),
    Sum(Sum),
    Count(Count),
    Sha256(Sha256),
}

/// Add numbers
///
///     baton compute add 3 4.5 -2
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Add {
    /// Numbers such as 12 or -3.5
    #[arg(required = true, value_name = "NUMBER", allow_negative_numbers = true)]
    numbers: Vec<OsString>,
    #[command(flatten)]
    how: How,
}

/// Sort numbers, or the lines of a file
///
/// Lines are sorted by their bytes, as `sort` does with LC_ALL=C. A file may be larger than the memory.
///
///     baton compute sort 9 2 7
///     baton compute sort -n /numbers -o /sorted
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Sort {
    /// Numbers, or one file
    #[arg(required = true, value_name = "NUMBER|PATH", allow_negative_numbers = true)]
    what: Vec<OsString>,
    /// Sort lines by the numbers that they begin with
    #[arg(short = 'n', long)]
    numeric: bool,
    /// Write the result to this file of the tree, which may be the same one
    #[arg(short = 'o', long, value_name = "PATH")]
    output: Option<OsString>,
    #[command(flatten)]
    how: How,
}

/// Add up all numbers in a file
///
///     baton compute sum /numbers
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Sum {
    /// A file with numbers that are separated by blanks or line breaks
    path: OsString,
    #[command(flatten)]
    how: How,
}

/// Count the lines, words and bytes of a file, as `wc` does
///
///     baton compute count /book.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Count {
    /// A file
    path: OsString,
    #[command(flatten)]
    how: How,
}

/// Print SHA-256 checksums as `sha256sum` does, of files and of all that is in folders
///
///     baton compute sha256 /photos > sums
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Sha256 {
    /// Files and folders
    #[arg(required = true)]
    path: Vec<OsString>,
    #[command(flatten)]
    how: How,
}

#[derive(Args)]
struct How {
    /// Print the job's number at once, and let it go on by itself
    #[arg(long)]
    background: bool,
    /// Run this command on this machine when the job is done, with the result on its standard input
    #[arg(long, value_name = "COMMAND")]
    then: Option<OsString>,
    #[command(flatten)]
    usual: Usual,
}

/// A computation as the user typed it.
struct Order<'a> {
    function: JobFunction,
    what: Input<'a>,
    by_number: bool,
    output: Option<&'a OsStr>,
}

#[derive(Debug, PartialEq)]
enum Input<'a> {
    /// Each number is a line.
    Numbers(Vec<u8>),
    Files(&'a [OsString]),
}

impl Compute {
    pub(crate) fn run(&self, keys: &Told) -> Result<(), Failure> {
        let of = |function, what| Order { function, what, by_number: false, output: None };
        let files = Input::Files;
        match &self.what {
            What::Add(add) => add.how.carry_out(keys, &of(JobFunction::Sum, numbers(&add.numbers)?)),
            What::Sum(sum) => sum.how.carry_out(keys, &of(JobFunction::Sum, files(std::slice::from_ref(&sum.path)))),
            What::Count(count) => {
                count.how.carry_out(keys, &of(JobFunction::Count, files(std::slice::from_ref(&count.path))))
            }
            What::Sha256(sha256) => sha256.how.carry_out(keys, &of(JobFunction::Sha256, files(&sha256.path))),
            What::Sort(sort) => {
                let what = numbers_or_file(&sort.what)?;
                let by_number = sort.numeric || matches!(what, Input::Numbers(_));
                let output = sort.output.as_deref();
                sort.how.carry_out(keys, &Order { function: JobFunction::Sort, what, by_number, output })
            }
        }
    }
}

fn numbers(words: &[OsString]) -> Result<Input<'_>, Failure> {
    if let Some(word) = words.iter().find(|word| !is_number(word.as_bytes())) {
        return Err(Failure::Usage(format!(
            "{word:?} is not a number such as 12 or -3.5. To add up the numbers in a file: baton compute sum PATH"
        )));
    }
    Ok(Input::Numbers(words.iter().flat_map(|word| [word.as_bytes(), b"\n"].concat()).collect()))
}

fn numbers_or_file(words: &[OsString]) -> Result<Input<'_>, Failure> {
    match words {
        words if words.iter().all(|word| is_number(word.as_bytes())) => numbers(words),
        [_] => Ok(Input::Files(words)),
        _ => Err(Failure::Usage(
            "expected numbers, or one file. A file whose name is a number is written ./9 or /9".into(),
        )),
    }
}

impl Order<'_> {
    fn paths(&self) -> Vec<&OsStr> {
        let inputs = match &self.what {
            Input::Numbers(_) => &[][..],
            Input::Files(files) => *files,
        };
        inputs.iter().map(OsString::as_os_str).chain(self.output).collect()
    }

    fn job(&self, at: &Connected) -> Result<Job, Failure> {
        let mut job = Job {
            function: self.function.into(),
            caller: Some(caller()?),
            by_number: self.by_number,
            ..Job::default()
        };
        match &self.what {
            Input::Numbers(text) => job.text = text.clone().into(),
            Input::Files(files) => {
                for typed in *files {
                    let (path, shown) = (at.path(typed)?.to_bytes(), typed.as_bytes().to_vec());
                    job.inputs.push(JobInput { path: path.into(), shown: shown.into() });
                }
            }
        }
        if let Some(typed) = self.output {
            let path = at.path(typed)?;
            // A node of an earlier build does not look at the old file's mode itself.
            job.mode = at.tree.look(&path).map_or_else(|_| new_mode(0o666), |there| there.mode & 0o777).into();
            job.output = path.to_bytes().into();
        }
        Ok(job)
    }
}

impl How {
    fn carry_out(&self, keys: &Told, order: &Order<'_>) -> Result<(), Failure> {
        let _cleanly = interrupt::cleanly()?;
        let at = self.usual.cluster.connect(&order.paths())?;
        let job = Job { background: self.background, ..order.job(&at)? };
        let nodes = nodes_of(&at.addresses)?;
        // Keep nothing open during the wait.
        drop(at);
        let mut following = Following::begin(nodes, job)?;
        if self.background {
            return self.leave(keys, &mut following);
        }
        let mut shown = Shown::new(self.usual.json, self.then.clone())?;
        let outcome = following.hear(&mut |news| shown.take(news));
        if !matches!(outcome, Err(Failure::Unreachable(_))) {
            following.forget();
        }
        outcome?;
        shown.end()
    }

    /// Prints the job's number. If a command is to run at the job's end, leaves a process behind that waits for the
    /// job.
    fn leave(&self, keys: &Told, following: &mut Following) -> Result<(), Failure> {
        following.hear(&mut |news| Ok(news.job.is_none()))?;
        let number = following.number().unwrap_or_default();
        if let Some(then) = &self.then {
            let program = std::env::current_exe().map_err(Failure::io("find the program itself"))?;
            let mut waits = Command::new(program);
            waits.args(keys.arguments());
            waits.args(["job", "wait", &number.to_string(), "--cluster", &following.nodes().join(","), "--then"]);
            // That process must not keep a reader of this one's output waiting, and Ctrl-C here must not end it.
            waits.arg(then).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
            waits.spawn().map_err(Failure::io("start a process that waits for the job"))?;
        }
        if self.usual.json {
            say!("{}", json!({ "job": number }))
        } else {
            say!("{number}")
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_files_are_told_apart_by_how_they_are_written() {
        let words = |words: &[&str]| words.iter().map(OsString::from).collect::<Vec<_>>();
        let found = words(&["9", "-2.5", ".7"]);
        assert_eq!(numbers_or_file(&found).unwrap(), Input::Numbers(b"9\n-2.5\n.7\n".to_vec()));
        for file in ["./9", "/9", "notes", "1e5", "9.txt"] {
            let file = words(&[file]);
            assert_eq!(numbers_or_file(&file).unwrap(), Input::Files(&file));
        }
        assert!(numbers_or_file(&words(&["9", "notes"])).is_err());
        assert!(numbers(&words(&["9", "ten"])).is_err());
    }
}
