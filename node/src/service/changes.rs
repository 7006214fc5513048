use crate::peers::Identity;
use crate::run::Changes;
use baton_core::limits::WATCHERS_MAX;
use baton_core::meta::changes::{Missed, Position};
use baton_proto::{WatchRequest, v1};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Semaphore, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

/// The interval at which a watcher gets its position even if nothing changes. From this position, the watcher can
/// continue at another node.
const PROGRESS_EVERY: Duration = Duration::from_secs(1);
/// The time for this node to reach a watcher's position, if the watcher comes from a node that was further ahead.
const AHEAD_PATIENCE: Duration = Duration::from_secs(10);

/// The service that streams changes of the tree.
pub(crate) struct ChangesService {
    identity: Identity,
    changes: Arc<Changes>,
    room: Arc<Semaphore>,
}

impl ChangesService {
    pub(crate) fn new(identity: Identity, changes: Arc<Changes>) -> ChangesService {
        ChangesService { identity, changes, room: Arc::new(Semaphore::new(WATCHERS_MAX)) }
    }
}

type Told = Result<v1::ChangeBatch, Status>;

#[tonic::async_trait]
impl v1::changes_server::Changes for ChangesService {
    type WatchStream = ReceiverStream<Told>;

    async fn watch(&self, request: Request<v1::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        self.identity.must_stay_meant(&request)?;
        let request = WatchRequest::try_from(request.into_inner())?;
        let room = self.room.clone().try_acquire_owned().map_err(|_| {
            Status::resource_exhausted(format!("{WATCHERS_MAX} others watch at this node already; ask another one"))
        })?;
        // One message may wait here and one in the transport. Until one of them is sent, nothing more is read from the
        // list.
        let (tell, told) = mpsc::channel(1);
        let changes = self.changes.clone();
        tokio::spawn(async move {
            if let Err(why) = watch(&changes, request, &tell).await {
                let _gone = tell.send(Err(why)).await;
            }
            drop(room);
        });
        Ok(Response::new(ReceiverStream::new(told)))
    }
}

/// Sends all changes after a position until the watcher is gone.
async fn watch(changes: &Changes, request: WatchRequest, tell: &mpsc::Sender<Told>) -> Result<(), Status> {
    let mut grew = changes.subscribe();
    let mut at = request.after.unwrap_or_else(|| Position::after(changes.up_to()));
    let began = Instant::now();
    let mut told: Option<Instant> = None;
    loop {
        let up_to = *grew.borrow_and_update();
        if at.entry > up_to && began.elapsed() > AHEAD_PATIENCE {
            let why =
                format!("there is no entry {} yet: the log ends at entry {up_to}. Is it another cluster's?", at.entry);
            return Err(Status::failed_precondition(why));
        }
        let batch = changes.after(at, &request.path).map_err(|missed| too_late(at, missed))?;
        at = batch.up_to;
        if !batch.changes.is_empty() || told.is_none_or(|told| told.elapsed() >= PROGRESS_EVERY) {
            if tell.send(Ok(batch.into())).await.is_err() {
                return Ok(());
            }
            told = Some(Instant::now());
        }
        if at < Position::after(up_to) {
            // There are more changes to look at; other tasks run in between.
            tokio::task::yield_now().await;
            continue;
        }
        tokio::select! {
            grown = grew.changed() => if grown.is_err() { return Err(Status::unavailable("the node ends")) },
            () = tokio::time::sleep(PROGRESS_EVERY) => {}
            () = tell.closed() => return Ok(()),
        }
        if !changes.has_leader() {
            return Err(Status::unavailable("this node knows no leader, and hears of no changes"));
        }
    }
}

fn too_late(at: Position, Missed { from }: Missed) -> Status {
    Status::out_of_range(format!("the changes after {at} are not kept any more, only those after {from}"))
}
