//! # The leader's part
//!
//! A [`Leader`] exists only while this node leads. The leader puts commands into the log, each session's in turn, and
//! looks after its duties with every tick. Each duty has a file of its own, is given what it may read, and returns what
//! should be proposed or done.
//!
//! ```text
//!   commands --> turns --> propose --> the log
//!                  ^
//!                  +-- duties: orphans, reaping, members, drain, merging, regions, upgrades, leases of sessions
//! ```

mod drain;
mod leases;
mod members;
mod merging;
mod orphans;
mod propose;
mod reaping;
mod regions;
mod room;
mod seats;
mod turns;
mod window;

pub(super) use leases::LastBeat;
pub(super) use propose::{Refused, Taken};

use super::consensus::BEAT_US;
use super::here::Here;
use super::io::{Input, Output};
use super::outbox::Outbox;
use super::state::{Effect, Waste};
use super::tree::Tree;
use crate::meta::{Fault, Key, Op, Store};
use crate::protocol::{Item, ToPeer, TreeId, Unheard, Walked};
use crate::session::Reply;
use crate::types::{AccessChange, AccessOrder, Fetching, Ino, Members, NodeId, SessionId, SliceId, Stamper};
use drain::Drain;
use leases::Leases;
use members::Changing;
use merging::Merging;
use orphans::Orphans;
use reaping::Reaping;
use regions::Regions;
use seats::Seats;
use std::collections::{BTreeMap, BTreeSet};
use turns::{Ahead, Turns};
use window::Window;

/// A snapshot that was offered is offered again after this long.
const SNAPSHOT_AGAIN_US: u64 = 10_000_000;

pub(super) struct Leader {
    /// The term in which this node leads, and since when.
    term: u64,
    since: u64,
    /// Everything that waits to be proposed.
    queue: Turns,
    ahead: Ahead,
    stamper: Stamper,
    /// For each session, the commands that were put into the queue in this term.
    queued: BTreeMap<SessionId, Window>,
    /// The node through which each session's commands come. The sessions of this node's own mounts are not listed.
    routes: BTreeMap<SessionId, NodeId>,
    leases: Leases,
    /// Nodes that must be told the commit index at once, and the replies that are sent after it.
    tells_commit: BTreeSet<NodeId>,
    late: Vec<(NodeId, (SessionId, u64, Reply))>,
    /// Followers that should fetch a snapshot, and when it was last offered to them.
    snapshots: BTreeMap<u64, u64>,
    last_beat: u64,
    /// The earliest time at which guests are expired again.
    next_expiry: u64,
    seats: Seats,
    orphans: Orphans,
    reaping: Reaping,
    changing: Changing,
    drain: Drain,
    merging: Merging,
    regions: Regions,
}

impl Leader {
    /// Begins this node's leadership.
    pub(super) fn new(here: &Here) -> Leader {
        let (term, since) = (here.consensus.term(), here.mono());
        Leader {
            term,
            since,
            queue: Turns::default(),
            ahead: Ahead::default(),
            stamper: Stamper::default(),
            queued: BTreeMap::new(),
            routes: BTreeMap::new(),
            leases: Leases::new(term, here.state.sessions().keys().copied().collect(), since),
            tells_commit: BTreeSet::new(),
            late: Vec::new(),
            snapshots: BTreeMap::new(),
            last_beat: 0,
            next_expiry: 0,
            seats: Seats::default(),
            orphans: Orphans::new(term),
            reaping: Reaping::new(),
            changing: Changing::default(),
            drain: Drain::default(),
            merging: Merging::new(here.consensus.config.merge, since),
            regions: Regions::default(),
        }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    /// Takes over the sessions that an earlier leader has not heard from.
    pub(super) fn take_over(&mut self, unheard: &Unheard, now: u64) {
        self.leases.take_over(unheard, now);
    }

    pub(super) fn last_beat(&self) -> LastBeat {
        LastBeat { unheard: self.leases.unheard(self.last_beat), at: self.last_beat }
    }

    pub(super) fn push(&mut self, item: Item) {
        self.queue.push(item);
    }

    /// Queues everything that a new leader finds undone: a cluster to be formed, and the end of sessions that are over
    /// and still have locks, because the last leader had not finished with them.
    pub(super) fn begin(&mut self, here: &Here) -> Result<(), Fault> {
        let (from, to) = (Key::EndedSession(SessionId(0)), Key::EndedSession(SessionId(u64::MAX)));
        for (key, _) in here.state.read().range(&from, &to, usize::MAX)? {
            if let Key::EndedSession(id) = key {
                self.queue.push(Item::EndSession(id));
            }
        }
        if here.state.cluster().is_none() {
            let config = &here.consensus.config;
            self.queue.push(Item::Form { cluster: config.cluster, owner: config.founder });
            self.queue.push(Item::Founders(here.consensus.members().clone()));
        }
        Ok(())
    }

    /// Sends the other nodes a beat, and the current tree.
    pub(super) fn send_beats(&mut self, tree: &Tree, here: &Here, out: &mut Outbox) {
        self.last_beat = here.mono();
        let beat = self.leases.unheard(self.last_beat);
        for to in here.consensus.others() {
            out.send(to, ToPeer::Beat(beat.clone()));
            if tree.id.number > 0 {
                out.send(to, ToPeer::Tree { id: tree.id, seats: tree.seats.clone() });
            }
        }
    }

    /// Sends beats if they are due, and checks which sessions and nodes are still there. Returns whether a new tree
    /// should begin.
    pub(super) fn tick_first(&mut self, tree: &Tree, here: &Here, out: &mut Outbox) -> bool {
        if here.mono() >= self.last_beat + BEAT_US {
            self.send_beats(tree, here, out);
        }
        self.leases.expire(here.mono()).into_iter().for_each(|session| self.queue.push(Item::EndSession(session)));
        self.seats.look(here);
        self.seats.are_due(tree, here)
    }

    /// Gives out the seats in a new tree.
    pub(super) fn lay_tree(&mut self, number: u64, here: &Here) -> Tree {
        self.seats.lay(number, here)
    }

    /// Looks after the orphans. Returns those that all mounts must be asked about, with the number of the round.
    pub(super) fn tick_orphans(&mut self, here: &Here) -> Option<(u64, Vec<Ino>)> {
        if !here.is_settled() {
            return None;
        }
        self.reap_unused();
        let sessions = here.state.sessions().keys().copied();
        self.orphans.begin_round(here.mono(), sessions, |inos| here.state.write().close(inos));
        self.orphans.next_to_ask(here.mono())
    }

    fn reap_unused(&mut self) {
        for ino in self.orphans.unused() {
            self.reaping.is_due(ino, Waste::Orphan);
        }
    }

    /// Looks after all other duties.
    pub(super) fn tick_duties(&mut self, here: &mut Here, out: &mut Outbox) {
        match self.reaping.look_what_there_is(here) {
            Ok(orphans) => orphans.into_iter().for_each(|ino| self.orphans.is_there(ino, here.mono())),
            Err(_) => out.stop("the list of orphans cannot be read"),
        }
        self.tick_version(here);
        self.tick_members(here);
        self.expire_guests(here);
        let order = self.merging.tick(self.queue.own_waits(), here);
        order.into_iter().for_each(|order| out.push(Output::Merge(order)));
        if here.is_settled() && !self.queue.own_waits() {
            self.regions.tick(here).into_iter().for_each(|rule| self.queue.push(Item::Own(rule.into())));
        }
        // The duties above give way to a queue that is not empty, and steady removals add to it in every tick.
        self.reaping.tick(here).into_iter().for_each(|op| self.queue.push(Item::Own(op)));
        self.retry_snapshots(here);
    }

    /// Raises the version in force once every node speaks a newer one. Nodes that were not heard from a moment ago may
    /// come back with their old build.
    fn tick_version(&mut self, here: &Here) {
        if !here.is_settled() || !self.changing.is_free() {
            return;
        }
        let newest = |node| here.consensus.speaks_up_to(node, here.mono());
        let spoken_by_all = here.consensus.members().nodes.keys().map(|node| newest(*node)).min().flatten();
        if let Some(version) = spoken_by_all
            && here.state.in_force().is_some_and(|in_force| in_force < version)
        {
            self.begin_change(Item::Raise(version));
        }
    }

    fn tick_members(&mut self, here: &Here) {
        self.changing.listen(here);
        if !here.is_settled() || !self.changing.is_free() || self.changing.has_orders() {
            return;
        }
        self.drain.begins_at_the_latest(here.applied());
        if !self.queue.own_waits() {
            self.drain.take_spare(here).into_iter().for_each(|id| self.queue.push(Item::DropSpare(id)));
        }
        if let Some(change) = self.changing.next_step(&self.drain.drained(here), here) {
            self.begin_change(Item::Members { request: None, change });
        }
    }

    /// Queues the next change of the list that an operator asked for, if none is under way.
    pub(super) fn queue_order(&mut self, here: &Here) {
        if here.is_settled()
            && self.changing.is_free()
            && let Some(item) = self.changing.next_order()
        {
            self.begin_change(item);
        }
    }

    /// Queues a change of the list or of the version in force. Only one of them is under way at a time.
    fn begin_change(&mut self, item: Item) {
        self.changing.begins();
        self.queue.push(item);
    }

    /// Has Raft offer a snapshot again after a while, because a follower that gave up on one does not say so. A
    /// follower that is still fetching ignores the offer.
    fn retry_snapshots(&mut self, here: &mut Here) {
        let now = here.mono();
        let in_snapshot = |(_, progress): &(&u64, &raft::Progress)| progress.state == raft::ProgressState::Snapshot;
        let waiting: BTreeSet<u64> = here.consensus.progress().iter().filter(in_snapshot).map(|(id, _)| *id).collect();
        self.snapshots.retain(|id, _| waiting.contains(id));
        for id in waiting {
            if now >= *self.snapshots.entry(id).or_insert(now) + SNAPSHOT_AGAIN_US {
                self.snapshots.insert(id, now);
                here.consensus.offer_snapshot_again(id);
            }
        }
    }

    pub(super) fn change_access(&mut self, order: AccessOrder, here: &Here) {
        self.queue.push(Item::Access { order, now: here.now.real.secs });
    }

    /// Has the guests removed whose end has come.
    fn expire_guests(&mut self, here: &Here) {
        const AGAIN_US: u64 = 1_000_000;
        let list = here.state.access();
        if here.mono() >= self.next_expiry && list.find(|guest| guest.has_ended(here.now.real.secs)).is_some() {
            self.next_expiry = here.mono() + AGAIN_US;
            self.change_access(AccessOrder { request: 0, revision: list.revision, change: AccessChange::Expire }, here);
        }
    }

    pub(super) fn hears_from(&mut self, session: SessionId, now: u64) {
        self.leases.renew(session, now);
    }

    /// Extends all sessions' leases by the time for which this node was paused, because it could not hear from them.
    pub(super) fn slept(&mut self, for_us: u64, now: u64) {
        self.leases.extend(for_us, now);
    }

    /// Records a node's report of the sessions that are connected to it, and of its last walk.
    pub(super) fn reported(&mut self, from: NodeId, sessions: &[SessionId], walked: Walked, here: &Here) {
        self.drain.heard(from, walked);
        for session in sessions.iter().filter(|session| here.state.sessions().contains_key(session)) {
            self.leases.renew(*session, here.mono());
            self.routes.insert(*session, from);
        }
    }

    /// Renews a node's lease on its tokens. Returns whether it did.
    pub(super) fn renew_node(&mut self, node: NodeId, id: TreeId, until: u64, tree: &Tree) -> bool {
        id == tree.id && self.seats.renew(node, until, tree)
    }

    /// Records a session's answer, which names the orphans that it has open.
    pub(super) fn session_holds(&mut self, round: u64, session: SessionId, inos: &[Ino], now: u64) {
        self.orphans.answered(round, session, inos, now);
        self.reap_unused();
    }

    /// Takes an order of this node's operator or shell.
    pub(super) fn ordered(&mut self, order: Input, now: u64) {
        match order {
            Input::ChangeMembers { request, change } => self.changing.order(request, change),
            Input::GiveUp(node) => self.drain.give_up(node),
            // The order has to be given to the leader itself. Other nodes do not pass it on: a message between nodes
            // may come twice, and the second one would break the lock of the new holder.
            Input::BreakLocks(order) => self.queue.push(Item::Own(order.into())),
            Input::Looked { slice, merged } => {
                let merge = self.merging.looked(slice, merged, now);
                merge.into_iter().for_each(|merge| self.queue.push(Item::Own(merge.into())));
            }
            _ => {}
        }
    }

    /// Takes a message of another node that needs no answer.
    pub(super) fn hears(&mut self, from: NodeId, message: ToPeer, tree: &Tree, here: &Here) {
        match message {
            ToPeer::Parted { tree: id, neighbour } if id == tree.id => self.seats.part(from, neighbour, here.mono()),
            ToPeer::OpenSession { who, client, nonce } => self.queue.push(Item::open_session(who, client, nonce)),
            // The report of a new replica counts only if the node has not restarted since, because it may have lost its
            // disk.
            ToPeer::Replicated { slice, instead_of, incarnation }
                if here.consensus.incarnation_of(from, here.mono()) == Some(incarnation) =>
            {
                self.queue.push(Item::Replicated { slice, node: from, instead_of });
            }
            _ => {}
        }
    }

    pub(super) fn found_spare(&mut self, spare: Vec<SliceId>) {
        self.drain.found_spare(spare);
    }

    /// Handles a change of the list of nodes by this entry. `before` is the old list, and `voters` are the nodes that
    /// voted before the change.
    pub(super) fn members_changed(&mut self, entry: u64, before: &Members, voters: &[NodeId], here: &Here) {
        let after = here.consensus.members();
        if (after.keeping(), after.staying()) != (before.keeping(), before.staying()) {
            self.drain.begins(entry);
        }
        if here.consensus.voters() != voters {
            self.changing.voters_changed(here.mono());
        }
    }

    /// Notes the consequences of applied entries that concern the leader's duties.
    pub(super) fn notice(&mut self, effect: &Effect, now: u64) {
        match effect {
            Effect::SessionOpened { session, is_new: true, .. } => self.hears_from(*session, now),
            Effect::SessionEnded(session) => {
                self.queued.remove(session);
                self.routes.remove(session);
                self.leases.remove(*session);
                self.orphans.session_ended(*session);
            }
            // A mount hears of its lock when its own node has applied the entry.
            Effect::LocksCame(tickets) => {
                self.tells_commit.extend(tickets.iter().filter_map(|(session, _)| self.routes.get(session)))
            }
            Effect::MoreLocksToRelease(session) => self.queue.push(Item::EndSession(*session)),
            Effect::Inline { ino, start, end } => self.merging.note_inline(*ino, *start, *end, now),
            Effect::NotMerged(merge) => self.merging.note_again(merge, now),
            Effect::Unlinked(ino) => self.orphans.comes(*ino, now),
            Effect::OrphanGone(ino) => self.orphans.goes(*ino),
            Effect::Covered(ino) => self.reaping.is_due(*ino, Waste::Covered),
            Effect::Freed { ino, waste, is_unfinished } => self.reaping.was_freed(*ino, *waste, *is_unfinished),
            Effect::Changed => self.changing.is_over(),
            _ => {}
        }
    }

    /// Returns the number of orphans, and of commands that wait to be proposed.
    pub(super) fn counts(&self) -> (u64, u64) {
        (self.orphans.count() as u64, self.queue.len() as u64)
    }

    pub(super) fn lacks(&self, node: NodeId, here: &Here) -> Option<u64> {
        self.drain.lacks(node, here)
    }

    pub(super) fn fetching(&self, node: NodeId, here: &Here) -> Option<Fetching> {
        self.drain.fetching(node, here)
    }

    /// Notes that Raft refused one of the cluster's own operations, so that it is tried again later.
    fn was_refused(&mut self, op: &Op, now: u64) {
        match op {
            Op::Merge(merge) => self.merging.note_again(merge, now),
            Op::Reap(reap) => self.reaping.was_freed(reap.ino, Waste::Orphan, true),
            Op::Settle(settle) => self.reaping.was_freed(settle.ino, Waste::Covered, true),
            _ => {}
        }
    }
}
