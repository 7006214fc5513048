use super::compute::{Following, Shown, caller, nodes_of};
use super::{runtime, told};
use crate::cluster::Cluster;
use crate::commands::files::{Usual, listed};
use crate::failure::Failure;
use crate::interrupt;
use crate::local_network::ANSWERED_WITHIN;
use crate::say::say;
use baton_proto::v1::compute_client::ComputeClient;
use baton_proto::v1::{CancelRequest, JobFunction, JobRow, JobState, JobsRequest};
use clap::{Args, Subcommand};
use serde_json::json;
use std::ffi::OsString;
use tonic::transport::Channel;

/// Show, wait for and cancel jobs that were begun with `baton compute --background`
#[derive(Args)]
pub(crate) struct Jobs {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    Ls(Ls),
    Wait(Wait),
    Cancel(Cancel),
}

/// Show your jobs; root sees everybody's
///
/// Jobs are remembered for a day.
///
///     baton job ls
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Ls {
    #[command(flatten)]
    usual: Usual,
}

/// Wait until a job is done, and print its result
///
///     baton job wait 482139
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Wait {
    /// The job's number, as `baton compute --background` and `baton job ls` print it
    number: u32,
    /// Run this command when the job is done, with the result on its standard input
    #[arg(long, value_name = "COMMAND")]
    then: Option<OsString>,
    #[command(flatten)]
    usual: Usual,
}

/// End a job; its result does not appear
///
///     baton job cancel 482139
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Cancel {
    /// The job's number
    number: u32,
    #[command(flatten)]
    usual: Usual,
}

impl Jobs {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        match &self.what {
            What::Ls(ls) => ls.run(),
            What::Wait(wait) => wait.run(),
            What::Cancel(cancel) => cancel.run(),
        }
    }
}

/// Returns a client of the first node that answers.
async fn client(cluster: &Cluster) -> Result<ComputeClient<Channel>, Failure> {
    super::channel(&cluster.addresses(&[], ANSWERED_WITHIN)?).await.map(ComputeClient::new)
}

impl Ls {
    fn run(&self) -> Result<(), Failure> {
        let request = JobsRequest { caller: Some(caller()?) };
        let jobs =
            runtime()?.block_on(async { client(&self.usual.cluster).await?.jobs(request).await.map_err(told) })?;
        let jobs = jobs.into_inner().jobs;
        if self.usual.json {
            jobs.iter().for_each(|job| say!("{}", as_json(job)));
        } else if jobs.is_empty() {
            say!("there are no jobs");
        } else {
            say!("{:<8} {:<10} {:>4}  {:>13}  WHAT", "JOB", "STATE", "NODE", "READ");
            jobs.iter().for_each(print);
        }
        Ok(())
    }
}

impl Wait {
    fn run(&self) -> Result<(), Failure> {
        let _cleanly = interrupt::cleanly()?;
        let mut following =
            Following::of(nodes_of(&self.usual.cluster.addresses(&[], ANSWERED_WITHIN)?)?, self.number)?;
        let mut shown = Shown::new(self.usual.json, self.then.clone())?;
        following.hear(&mut |news| shown.take(news))?;
        shown.end()
    }
}

impl Cancel {
    fn run(&self) -> Result<(), Failure> {
        let request = CancelRequest { number: self.number, caller: Some(caller()?), forget: false, key: 0 };
        let job =
            runtime()?.block_on(async { client(&self.usual.cluster).await?.cancel(request).await.map_err(told) })?;
        let job = job.into_inner();
        if self.usual.json {
            say!("{}", as_json(&job));
        } else if job.state() != JobState::Cancelled {
            say!("job {} had ended already: {}", job.number, state(job.state()));
        }
        Ok(())
    }
}

fn state(state: JobState) -> &'static str {
    match state {
        JobState::Unspecified => "unknown",
        JobState::Waiting => "waits",
        JobState::Running => "runs",
        JobState::Publishing | JobState::Done => "done",
        JobState::Failed => "failed",
        JobState::Cancelled => "cancelled",
    }
}

fn function(function: JobFunction) -> &'static str {
    match function {
        JobFunction::Unspecified => "unknown",
        JobFunction::Sort => "sort",
        JobFunction::Sum => "sum",
        JobFunction::Count => "count",
        JobFunction::Sha256 => "sha256",
    }
}

fn print(job: &JobRow) {
    let read = match job.all {
        0 => listed::bytes(job.done, true),
        all => format!("{} of {}", listed::bytes(job.done, true), listed::bytes(all, true)),
    };
    let node = if job.node == 0 { String::new() } else { job.node.to_string() };
    let why = if job.why.is_empty() { String::new() } else { format!(": {}", job.why) };
    let what = format!("{} {}{why}", function(job.function()), job.about);
    say!("{:<8} {:<10} {node:>4}  {read:>13}  {what}", job.number, state(job.state()));
}

fn as_json(job: &JobRow) -> serde_json::Value {
    json!({
        "job": job.number, "state": state(job.state()), "function": function(job.function()), "about": job.about,
        "uid": job.uid, "node": job.node, "attempt": job.attempt, "read": job.done, "size": job.all, "why": job.why,
    })
}
