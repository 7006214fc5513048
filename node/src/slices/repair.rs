//! Brings this node's slices in line with the state, at a pace that leaves the disk to the programs. The core decides
//! which replicas to make and which may go ([`baton_core::upkeep::Repair`]); this module fetches and deletes them.

use super::{Replicas, Slices};
use crate::disk::OwnSlices;
use crate::events::{Event, Events};
use crate::storage::slices::ScrubPosition;
use baton_core::meta::Fault;
use baton_core::mount::SliceFault;
use baton_core::node::Input;
use baton_core::types::NodeId;
use baton_core::upkeep::{Made, Repair as Decisions, Replication};
use baton_core::view::Reader;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The number of slices that one step checks.
const STEP: usize = 64;
/// The pauses between two steps, and between two walks.
const STEP_PAUSE: Duration = Duration::from_millis(5);
const WALK_PAUSE: Duration = Duration::from_secs(5);
/// The pause between two walks while there is work left.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// While all replicas are read back: the bytes of one step, and the time between two walks.
const READ_BACK_BYTES: u64 = 64 << 20;
const READ_BACK_FOR: Duration = Duration::from_secs(30);
/// The time limit for taking over replicas from fuller disks during one walk. Half of this time is rest, because nobody
/// waits for these replicas. If the last round took longer, the next walk may spend as much time as that round.
const TAKE_FOR: Duration = Duration::from_secs(30);
/// The time within which the cluster lists a replica that this node has reported. After this time, the report counts as
/// lost.
const LISTED_WITHIN: Duration = Duration::from_secs(300);
/// The interval at which this node reports to the cluster how many slices it still lacks.
const TELL_EVERY: Duration = Duration::from_secs(1);
/// The most slices that are fetched at once.
const FETCHES: usize = 4;

pub(crate) struct Repair {
    slices: Arc<Slices>,
    own: Arc<OwnSlices>,
    reader: Reader,
    events: Events,
    decisions: Decisions,
    /// The position up to which replicas were read back for a removal.
    read_back_to: Option<ScrubPosition>,
    started: Instant,
}

impl Repair {
    pub(crate) fn new(me: NodeId, slices: Arc<Slices>, own: Arc<OwnSlices>, reader: Reader, events: Events) -> Repair {
        let decisions = Decisions::new(me, LISTED_WITHIN.as_micros() as u64);
        Repair { slices, own, reader, events, decisions, read_back_to: None, started: Instant::now() }
    }

    pub(crate) async fn run(mut self) {
        let mut pause = WALK_PAUSE;
        let mut take_for = TAKE_FOR;
        loop {
            tokio::time::sleep(pause).await;
            if self.events.is_closed() {
                return;
            }
            let began = Instant::now();
            // If the state cannot be read now, the next walk tries again.
            let all_is_well = self.walk(take_for).await.unwrap_or(true);
            pause = if all_is_well { WALK_PAUSE } else { BUSY_PAUSE };
            self.collect_garbage().await;
            take_for = began.elapsed().max(TAKE_FOR);
            self.read_back().await;
        }
    }

    fn now(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// Goes over all slices once. Returns whether there is nothing more to do.
    async fn walk(&mut self, take_for: Duration) -> Result<bool, Fault> {
        let Some(mut walking) = self.decisions.begin(&self.reader)? else { return Ok(true) };
        let take_until = Instant::now() + take_for;
        let mut replicated = 0;
        let mut told = None;
        loop {
            self.drop_spare_replicas().await;
            let may_take = Instant::now() < take_until;
            let is_here = |id| self.own.is_good(id);
            let step = self.decisions.step(&mut walking, &self.reader, STEP, may_take, is_here)?;
            let Some(orders) = step else { break };
            let (mending, takes) = (Instant::now(), orders.iter().any(|order| order.instead_of.is_some()));
            for (order, made) in orders.iter().zip(self.make(&orders).await) {
                replicated += u64::from(made == Made::Replica);
                walking.made(order, made);
            }
            let fetching = self.decisions.fetching(&walking, self.now());
            if told.is_none_or(|at: Instant| at.elapsed() >= TELL_EVERY) {
                told = Some(Instant::now());
                let _stopped = self.events.send(Event::Input(Input::Fetching(fetching)));
            }
            if takes {
                tokio::time::sleep(mending.elapsed()).await;
            }
            tokio::time::sleep(STEP_PAUSE).await;
        }
        if replicated > 0 {
            tracing::info!("made {replicated} replicas of slices on this node");
        }
        let now = self.now();
        let ended = self.decisions.end(walking, &self.reader, now);
        for news in [Input::Walked(ended.walk), Input::Fetching(ended.fetching)] {
            let _stopped = self.events.send(Event::Input(news));
        }
        self.slices.note_found(ended.survey, now);
        Ok(ended.all_is_well)
    }

    /// Goes on reading all replicas back for a while, if a removal waits for that.
    async fn read_back(&mut self) {
        if !self.decisions.must_read_back() {
            self.read_back_to = None;
            return;
        }
        let position = self.read_back_to.get_or_insert_with(|| {
            tracing::info!("this node will keep the only replicas, so it reads them all back before the others leave");
            ScrubPosition::default()
        });
        let until = Instant::now() + READ_BACK_FOR;
        while Instant::now() < until
            && let Some(scrubbed) = self.own.scrub(*position, READ_BACK_BYTES).await
        {
            let Some(next) = scrubbed.next else { return self.decisions.note_read_back() };
            *position = next;
        }
    }

    /// Makes these replicas, a few at once, and returns the outcome of each.
    async fn make(&self, orders: &[Replication]) -> Vec<Made> {
        // This outcome stays if a task panics.
        let mut made = vec![Made::Nothing; orders.len()];
        let mut fetching = JoinSet::new();
        for (at, order) in orders.iter().cloned().enumerate() {
            if fetching.len() >= FETCHES
                && let Some(Ok((at, done))) = fetching.join_next().await
            {
                made[at] = done;
            }
            let (slices, own, events) = (self.slices.clone(), self.own.clone(), self.events.clone());
            fetching.spawn(async move { (at, fetch(&slices.replicas, &own, &events, &order).await) });
        }
        while let Some(done) = fetching.join_next().await {
            if let Ok((at, done)) = done {
                made[at] = done;
            }
        }
        made
    }

    /// Drops replicas that the cluster does not need here any more.
    async fn drop_spare_replicas(&mut self) {
        self.slices.take_spare().into_iter().for_each(|id| self.decisions.note_spare(id));
        while let Some(gone) = self.decisions.to_drop(&self.reader, STEP) {
            self.own.delete(gone).await;
            tokio::time::sleep(STEP_PAUSE).await;
        }
    }

    /// Deletes slices that no file refers to, or ever will.
    async fn collect_garbage(&self) {
        for ids in self.own.ids().chunks(STEP) {
            // If the state cannot be read now, the next walk tries again.
            let garbage = self.reader.garbage(ids).unwrap_or_default();
            if !garbage.is_empty() {
                tracing::info!("dropped {} slices that no file refers to", garbage.len());
                self.own.delete(garbage).await;
            }
            tokio::time::sleep(STEP_PAUSE).await;
        }
    }
}

/// Makes a replica here, and reports it if the cluster does not expect it.
async fn fetch(replicas: &Replicas, own: &OwnSlices, events: &Events, order: &Replication) -> Made {
    let Replication { id, len, nodes, .. } = order;
    // The cluster may drop another replica for this one, so this one is read back first.
    if own.is_good(*id) {
        if own.checksum(*id, *len).await.is_ok() {
            tell(events, order);
            return Made::Known;
        }
        // A disk that does not answer may have a good replica, so it gets no new one to write.
        if own.is_busy() {
            return Made::Nothing;
        }
    }
    let was_damaged = own.contains(*id) && !own.is_good(*id);
    match replicas.replicate_here(*id, *len, nodes).await {
        Ok(()) => {
            if was_damaged {
                tracing::warn!(slice = %id, "a damaged slice was replaced with the help of other nodes");
            }
            tell(events, order);
            Made::Replica
        }
        // Either the slice was dropped meanwhile, or the next walk finds it.
        Err(SliceFault::Missing) => Made::Nothing,
        Err(fault) => {
            tracing::debug!(slice = %id, ?fault, "a slice could not be replicated here yet");
            Made::Nothing
        }
    }
}

fn tell(events: &Events, order: &Replication) {
    if let Some(news) = Input::replicated(order) {
        let _stopped = events.send(Event::Input(news));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::slices::testing::{SLICE, replicas_with};
    use baton_proto::Summed;
    use std::sync::mpsc::channel;

    #[test]
    fn a_disk_that_does_not_answer_gets_no_new_replica() {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(1).enable_all().build().unwrap();
        let (tell, asked) = channel();
        let (_dir, own, replicas) = replicas_with(runtime.handle().clone(), move |from, _| {
            tell.send(from).unwrap();
            Ok(Summed::new("x".into()))
        });
        let order = Replication { id: SLICE, len: 1, nodes: vec![NodeId(1)], listed: false, instead_of: None };
        let (events, _taken) = tokio::sync::mpsc::unbounded_channel();
        let make = || runtime.block_on(fetch(&replicas, &own, &events, &order));
        assert_eq!([make(), make()], [Made::Replica, Made::Known]);

        let (_disk_answers, hangs) = channel::<()>();
        runtime.spawn_blocking(move || hangs.recv());
        assert_eq!(make(), Made::Nothing);
        assert_eq!(asked.try_iter().count(), 1, "only the first replica was fetched");
    }
}
