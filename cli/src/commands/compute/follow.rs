//! Follows a job until it has ended, at any node that answers.

use crate::commands::{admin, runtime, told};
use crate::failure::Failure;
use crate::jobs::number_for;
use crate::{credentials, interrupt};
use baton_proto::connection::{self, Limits};
use baton_proto::v1::compute_client::ComputeClient;
use baton_proto::v1::{CancelRequest, FollowRequest, Job, JobCaller, JobNews, StatusRequest};
use std::collections::hash_map::RandomState;
use std::error::Error as _;
use std::hash::{BuildHasher, Hasher};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tokio::runtime::Runtime;
use tonic::{Code, Status, Streaming};

const LIMITS: Limits = Limits { ping_after: Duration::from_secs(1), patience: Duration::from_secs(2) };
/// The longest silence of a node, which should say something every second. After that, the next node is asked.
const SILENT: Duration = Duration::from_secs(6);
/// After this time without a word from any node, the command gives up.
const PATIENCE: Duration = Duration::from_secs(60);
const AGAIN: Duration = Duration::from_millis(200);

/// A function that takes each message of a node, and returns whether it wants to hear more.
pub(in crate::commands) type Hear<'h> = &'h mut dyn FnMut(JobNews) -> Result<bool, Failure>;

pub(in crate::commands) struct Following {
    nodes: Vec<String>,
    caller: JobCaller,
    which: Which,
    /// The bytes of the result that have already come.
    got: u64,
    runtime: Rc<Runtime>,
}

enum Which {
    /// No node has told the job's number yet. A node may have begun the job all the same. If the job is sent again, its
    /// key makes it the same job.
    New(Job),
    /// The job has a number. The key is the one with which this process sent the job, or 0.
    Begun { number: u32, key: u64 },
}

/// The reason why a node tells nothing more.
enum Over {
    Elsewhere(String),
    ForAll(Failure),
}

/// Returns the user who runs this process.
pub(in crate::commands) fn caller() -> Result<JobCaller, Failure> {
    let groups = rustix::process::getgroups().map_err(|errno| Failure::io("find this user's groups")(errno.into()))?;
    Ok(JobCaller {
        uid: rustix::process::geteuid().as_raw(),
        gid: rustix::process::getegid().as_raw(),
        groups: groups.into_iter().map(|group| group.as_raw()).collect(),
    })
}

/// Returns these addresses, and those of all other nodes of the cluster.
pub(in crate::commands) fn nodes_of(addresses: &[String]) -> Result<Vec<String>, Failure> {
    let status = runtime()?.block_on(async { admin(addresses).await?.status(StatusRequest {}).await.map_err(told) })?;
    let mut nodes = addresses.to_vec();
    for node in status.into_inner().nodes {
        if !node.address.is_empty() && !nodes.contains(&node.address) {
            nodes.push(node.address);
        }
    }
    Ok(nodes)
}

fn drawn() -> u64 {
    RandomState::new().build_hasher().finish()
}

impl Following {
    pub(in crate::commands) fn begin(nodes: Vec<String>, job: Job) -> Result<Following, Failure> {
        let caller = job.caller.clone().unwrap_or_default();
        let which = Which::New(Job { key: drawn(), ..job });
        Ok(Following { nodes, caller, which, got: 0, runtime: Rc::new(runtime()?) })
    }

    pub(in crate::commands) fn of(nodes: Vec<String>, number: u32) -> Result<Following, Failure> {
        Ok(Following {
            nodes,
            caller: caller()?,
            which: Which::Begun { number, key: 0 },
            got: 0,
            runtime: Rc::new(runtime()?),
        })
    }

    pub(in crate::commands) fn nodes(&self) -> &[String] {
        &self.nodes
    }

    pub(in crate::commands) fn number(&self) -> Option<u32> {
        match self.which {
            Which::New(_) => None,
            Which::Begun { number, .. } => Some(number),
        }
    }

    /// Gives each message to `hear`, and returns when `hear` wants no more. If a node is lost, the next one goes on
    /// where that one ended.
    pub(in crate::commands) fn hear(&mut self, hear: Hear<'_>) -> Result<(), Failure> {
        let mut last_word = Instant::now();
        loop {
            for node in self.nodes.clone() {
                let runtime = self.runtime.clone();
                let why = match runtime.block_on(self.hear_from(&node, hear, &mut last_word)) {
                    Ok(()) => return Ok(()),
                    Err(Over::ForAll(failure)) => return Err(failure),
                    Err(Over::Elsewhere(why)) => why,
                };
                tracing::debug!("{node} stopped reporting on the job: {why}");
                if interrupt::came() {
                    return Err(Failure::Interrupted);
                }
                if last_word.elapsed() > PATIENCE {
                    let goes_on = self.number().map(|number| format!(". The job may go on: baton job wait {number}"));
                    return Err(Failure::Unreachable(format!("{node} ({why}){}", goes_on.unwrap_or_default())));
                }
            }
            std::thread::sleep(AGAIN);
        }
    }

    async fn hear_from(&mut self, node: &str, hear: Hear<'_>, last_word: &mut Instant) -> Result<(), Over> {
        let mut client = ComputeClient::new(
            connection::connect(node, LIMITS, &credentials::mine()).await.map_err(|why| Over::Elsewhere(why.into()))?,
        );
        let asked = match &self.which {
            Which::New(job) => client.submit(job.clone()).await,
            Which::Begun { number, .. } => {
                let (number, caller, skip) = (*number, Some(self.caller.clone()), self.got);
                client.follow(FollowRequest { number, caller, skip }).await
            }
        };
        let mut stream = match asked {
            Ok(answer) => answer.into_inner(),
            Err(status) => return Err(self.over(status)),
        };
        loop {
            let news = match next(&mut stream).await? {
                Ok(news) => news,
                Err(status) => return Err(self.over(status)),
            };
            self.got += news.result.len() as u64;
            if let (Some(row), Which::New(job)) = (&news.job, &self.which) {
                self.which = Which::Begun { number: row.number, key: job.key };
            }
            let wants_more = hear(news).map_err(Over::ForAll)?;
            // Set this only after `hear`: a reader of the result may take long, and the node is not to blame.
            *last_word = Instant::now();
            if !wants_more {
                return Ok(());
            }
        }
    }

    fn over(&mut self, status: Status) -> Over {
        match (status.code(), &mut self.which) {
            (Code::AlreadyExists, Which::New(job)) => {
                job.key = drawn();
                Over::Elsewhere("another job has its number, and it gets another one".into())
            }
            (
                Code::Unavailable | Code::ResourceExhausted | Code::Cancelled | Code::DeadlineExceeded | Code::DataLoss,
                _,
            ) => Over::Elsewhere(status.message().to_owned()),
            _ if status.source().is_some() => Over::Elsewhere(connection::innermost(&status)),
            _ => Over::ForAll(told(status)),
        }
    }

    /// Ends the job if it has not ended, and has the cluster forget it. If no node answers, the job is forgotten after
    /// a day.
    pub(in crate::commands) fn forget(&self) {
        let (number, key) = match &self.which {
            // A node may have begun the job, although its answer was not waited for.
            Which::New(job) => (number_for(job.key), job.key),
            Which::Begun { number, key } => (*number, *key),
        };
        for node in &self.nodes {
            let request = CancelRequest { number, caller: Some(self.caller.clone()), forget: true, key };
            let forget = async {
                let Ok(channel) = connection::connect(node, LIMITS, &credentials::mine()).await else { return false };
                let answer = ComputeClient::new(channel).cancel(request).await;
                answer.map_or_else(|status| status.code() == Code::NotFound, |_| true)
            };
            let forgotten = self.runtime.block_on(async { tokio::time::timeout(SILENT, forget).await });
            if forgotten.is_ok_and(|answered| answered) {
                return;
            }
        }
    }
}

/// Returns the next message of a node, or why there is none.
async fn next(stream: &mut Streaming<JobNews>) -> Result<Result<JobNews, Status>, Over> {
    const LOOK_EVERY: Duration = Duration::from_millis(100);
    let began = Instant::now();
    while began.elapsed() < SILENT {
        match tokio::time::timeout(LOOK_EVERY, stream.message()).await {
            _ if interrupt::came() => return Err(Over::ForAll(Failure::Interrupted)),
            Ok(Ok(Some(news))) => return Ok(Ok(news)),
            Ok(Ok(None)) => return Err(Over::Elsewhere("it ended".into())),
            Ok(Err(status)) => return Ok(Err(status)),
            Err(_) => {}
        }
    }
    Err(Over::Elsewhere(format!("it said nothing for {} s", SILENT.as_secs())))
}
