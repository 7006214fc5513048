//! Answers callers and other nodes. The node's own thread passes their messages on; everything that waits for the
//! cluster does so on another thread.

use super::host::Host;
use super::news::{self, Tell};
use super::records::{has_ended, is_for, number_for, row};
use super::task::Task;
use super::trouble::Trouble;
use super::{attempt, placement};
use baton_node::JobStream;
use baton_proto::v1::compute_server::Compute;
use baton_proto::v1::{
    CancelRequest, FollowRequest, Job, JobCaller, JobNews, JobResult, JobRow, JobState, JobsReply, JobsRequest,
    TakeReply, TakeRequest,
};
use std::sync::Arc;
use tokio::sync::mpsc::{Receiver, channel};
use tokio::sync::{Semaphore, oneshot};
use tonic::{Request, Response, Status};

/// The most callers that one node serves at once. Each takes a thread that waits.
const CALLERS_MAX: usize = 64;
/// The longest result in one answer.
const RESULT_MAX: usize = 3 << 20;

pub(super) struct Service {
    host: Arc<Host>,
    callers: Arc<Semaphore>,
}

impl Service {
    pub(super) fn new(host: Arc<Host>) -> Service {
        Service { host, callers: Arc::new(Semaphore::new(CALLERS_MAX)) }
    }

    /// Runs `work` on a thread of its own.
    fn spawn(&self, work: impl FnOnce(&Arc<Host>) + Send + 'static) -> Result<(), Status> {
        let busy = |_| Status::resource_exhausted("this node serves many callers already; ask another one");
        let room = self.callers.clone().try_acquire_owned().map_err(busy)?;
        let host = self.host.clone();
        let work = move || {
            work(&host);
            drop(room);
        };
        let spawned = std::thread::Builder::new().name("baton-jobs".into()).spawn(work);
        spawned.map(drop).map_err(|error| Status::unavailable(format!("this node cannot start a thread: {error}")))
    }

    async fn answer<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Arc<Host>) -> Result<T, Trouble> + Send + 'static,
    ) -> Result<T, Status> {
        let (tell, told) = oneshot::channel();
        self.spawn(move |host| drop(tell.send(work(host))))?;
        Ok(told.await.map_err(|_| Status::unavailable("the node ends"))??)
    }

    fn stream(
        &self,
        work: impl FnOnce(&Arc<Host>, &Tell) -> Result<(), Trouble> + Send + 'static,
    ) -> Result<Receiver<Result<JobNews, Status>>, Status> {
        let (tell, told) = channel(1);
        self.spawn(move |host| {
            if let Err(trouble) = work(host, &tell) {
                let _gone = tell.blocking_send(Err(trouble.into()));
            }
        })?;
        Ok(told)
    }

    fn submitted(&self, job: Job) -> Result<Receiver<Result<JobNews, Status>>, Status> {
        self.stream(move |host, tell| submit(host, &job, tell))
    }
}

fn who(caller: Option<JobCaller>) -> Result<JobCaller, Status> {
    caller.ok_or_else(|| Status::invalid_argument("the request names no user"))
}

/// Stores a job, has a node carry it out, and tells the caller about it.
fn submit(host: &Arc<Host>, job: &Job, tell: &Tell) -> Result<(), Trouble> {
    let task = Task::of(job)?;
    placement::is_served(host, &task)?;
    let (desk, number) = (host.desk()?, number_for(job.key));
    if desk.records.begin(number, job)? {
        // The caller may go as soon as it knows the number.
        let (_, record) = desk.records.read(number)?;
        let _gone = tell.blocking_send(Ok(JobNews { job: Some(row(number, &record)), ..JobNews::default() }));
        if let Some(why) = placement::offer(host, desk.records.tree(), &task, number) {
            desk.records.change(number, |record| {
                let waits = record.state() == JobState::Waiting;
                if waits {
                    record.why.clone_from(&why);
                }
                waits
            })?;
        }
    }
    news::tell(host, &desk.records, (number, &task.caller), 0, tell)
}

fn cancel(host: &Host, request: &CancelRequest) -> Result<JobRow, Trouble> {
    let (desk, number) = (host.desk()?, request.number);
    let record = desk.records.read(number)?.1;
    let is_meant = request.key == 0 || record.job.as_ref().is_some_and(|job| job.key == request.key);
    if !is_meant || !is_for(&request.caller.clone().unwrap_or_default(), &record) {
        return Err(Trouble::NoJob(number));
    }
    desk.records.change(number, |record| {
        // A result that is about to get its name appears all the same.
        let is_in_time = matches!(record.state(), JobState::Waiting | JobState::Running);
        if is_in_time {
            record.state = JobState::Cancelled.into();
        }
        is_in_time
    })?;
    let now = row(number, &desk.records.read(number)?.1);
    if request.forget {
        desk.records.forget(number)?;
    }
    Ok(now)
}

#[tonic::async_trait]
impl Compute for Service {
    type SubmitStream = JobStream;
    type FollowStream = JobStream;

    async fn run(&self, job: Request<Job>) -> Result<Response<JobResult>, Status> {
        let job = Job { background: false, ..job.into_inner() };
        let (caller, key, writes) = (Some(who(job.caller.clone())?), job.key, !job.output.is_empty());
        let mut told = self.submitted(job)?;
        let mut result = Vec::new();
        while let Some(news) = told.recv().await {
            let news = news?;
            result.extend_from_slice(&news.result);
            if result.len() > RESULT_MAX {
                let most = RESULT_MAX >> 20;
                let why = format!("the result is longer than {most} MiB: have it written to a file, or use Submit");
                return Err(Status::out_of_range(why));
            }
            let Some(row) = news.job.filter(|row| has_ended(row.state())) else { continue };
            let number = row.number;
            // A job that wrote a file stays remembered: the caller may ask again, and the file must not be written
            // twice.
            if !writes {
                let request = CancelRequest { number, caller, forget: true, key };
                self.answer(move |host| cancel(host, &request)).await?;
            }
            return match row.state() == JobState::Done {
                true => Ok(Response::new(JobResult { number, result: result.into() })),
                false => Err(Status::failed_precondition(row.why)),
            };
        }
        Err(Status::unavailable("the node ends"))
    }

    async fn submit(&self, job: Request<Job>) -> Result<Response<JobStream>, Status> {
        Ok(Response::new(JobStream::new(self.submitted(job.into_inner())?)))
    }

    async fn follow(&self, request: Request<FollowRequest>) -> Result<Response<JobStream>, Status> {
        let FollowRequest { number, caller, skip } = request.into_inner();
        let caller = who(caller)?;
        let told = self.stream(move |host, tell| {
            let desk = host.desk()?;
            news::tell(host, &desk.records, (number, &caller), skip, tell)
        })?;
        Ok(Response::new(JobStream::new(told)))
    }

    async fn jobs(&self, request: Request<JobsRequest>) -> Result<Response<JobsReply>, Status> {
        let caller = who(request.into_inner().caller)?;
        let jobs = self.answer(move |host| host.desk()?.records.rows(&caller)).await?;
        Ok(Response::new(JobsReply { jobs }))
    }

    async fn cancel(&self, request: Request<CancelRequest>) -> Result<Response<JobRow>, Status> {
        let request = request.into_inner();
        // A request without a caller must not count as root's.
        who(request.caller.clone())?;
        Ok(Response::new(self.answer(move |host| cancel(host, &request)).await?))
    }

    async fn take(&self, request: Request<TakeRequest>) -> Result<Response<TakeReply>, Status> {
        let TakeRequest { number, background } = request.into_inner();
        Ok(Response::new(TakeReply { taken: attempt::take(&self.host, number, background) }))
    }
}
