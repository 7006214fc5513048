//! Takes commands in their order, puts them into the log, and sends the replies back by the way that the commands came.

use super::room::denied;
use super::{Here, Item, Leader, Outbox};
use crate::limits::WAITING_CHANGES_MAX;
use crate::protocol::{Batch, encode_batch};
use crate::session::{Command, Reply};
use crate::types::{Errno, NodeId, Principal, SessionId, Stamp};

/// The leader's decision about a command that came.
pub(in crate::node) enum Taken {
    /// The command is the next one of its session. With an error, the leader refuses the command: its number is used
    /// up, and nothing else happens.
    Next(Option<Errno>),
    /// An earlier command of the session is missing, or too many of them are not applied yet.
    Early,
    /// The command came before.
    Again,
}

/// The commands that were dropped because Raft refused an entry: those in the entry, and all in the queue. Their
/// senders send them again.
pub(in crate::node) struct Refused(pub(in crate::node) Vec<(SessionId, u64)>);

impl Leader {
    /// Takes a command if it is the next one of its session, whose last applied command is `last`.
    pub(in crate::node) fn take(&mut self, command: &Command, last: u64, here: &Here) -> Taken {
        let (id, number) = (command.session, command.number);
        let window = self.queued.entry(id).or_default();
        let next = window.next_after(last);
        if number != next {
            return if number > next { Taken::Early } else { Taken::Again };
        }
        if window.is_full() && here.state.access().owner(id) != Principal::Operator {
            return Taken::Early;
        }
        window.push(command.weight());
        // Only a new command proves that the mount is alive: nodes resend admitted commands by themselves.
        self.hears_from(id, here.mono());
        Taken::Next(denied(&command.op, self.since, here))
    }

    /// Notes that the session's commands come through this node.
    pub(in crate::node) fn comes_through(&mut self, session: SessionId, node: NodeId) {
        self.routes.insert(session, node);
    }

    /// Notes that the session's commands come from a mount of this node.
    pub(in crate::node) fn comes_directly(&mut self, session: SessionId) {
        self.routes.remove(&session);
    }

    /// Returns the node through which a session's commands come, if that is not this one.
    pub(in crate::node) fn route(&self, session: SessionId) -> Option<NodeId> {
        self.routes.get(&session).copied()
    }

    /// Proposes waiting items, but not far ahead of the commit index.
    pub(in crate::node) fn propose(&mut self, here: &mut Here, out: &mut Outbox) -> Result<(), Refused> {
        if here.leads() && has_room(here) {
            while !self.queue.is_empty() && self.ahead.has_room(here.consensus.committed()) {
                self.propose_entry(here, out)?;
            }
        }
        Ok(())
    }

    /// Proposes everything that waits, as long as there is room. Returns whether nothing waits any more.
    pub(in crate::node) fn propose_all(&mut self, here: &mut Here, out: &mut Outbox) -> Result<bool, Refused> {
        while here.leads() && !self.queue.is_empty() && has_room(here) {
            self.propose_entry(here, out)?;
        }
        Ok(self.queue.is_empty())
    }

    fn propose_entry(&mut self, here: &mut Here, out: &mut Outbox) -> Result<(), Refused> {
        let items = self.queue.take();
        let batch = Batch { stamp: self.stamp_for(&items, here), items };
        let Some(data) = encode_batch(here.consensus.writes_by(here.state.in_force()), &batch) else {
            out.stop("a batch could not be encoded");
            return Ok(());
        };
        match here.consensus.propose(data) {
            Some(index) => self.ahead.proposed(index, &batch.items),
            None => return Err(self.refused(batch.items, here.mono())),
        }
        Ok(())
    }

    /// Returns the timestamp of the next entry. It is later than the changes that mounts have made ahead of that entry.
    fn stamp_for(&mut self, items: &[Item], here: &Here) -> Stamp {
        let date = here.date.now();
        for item in items {
            let Item::Command { command, .. } = item else { continue };
            for replay in command.op.replays() {
                if replay.stamp >= date && here.state.may_work_ahead(command.session) {
                    self.stamper.saw(replay.stamp, date);
                }
            }
        }
        self.stamper.next(date)
    }

    fn refused(&mut self, items: Vec<Item>, now: u64) -> Refused {
        let mut commands = Vec::new();
        for item in items.into_iter().chain(self.queue.take_all()) {
            match item {
                Item::Command { command, .. } => commands.push((command.session, command.number)),
                Item::Own(op) => self.was_refused(&op, now),
                _ => {}
            }
        }
        self.queued.clear();
        self.changing.is_over();
        Refused(commands)
    }

    /// Sends the reply to a command back to the node through which the command came.
    pub(in crate::node) fn reply(&mut self, session: SessionId, number: u64, reply: Reply, now: u64, out: &mut Outbox) {
        let Some(to) = self.route(session) else { return };
        if self.seats.has_lease(to, now) {
            // The node can use its tokens again only after it has applied this command. So the commit index is sent
            // first, and the reply after it.
            self.tells_commit.insert(to);
            self.late.push((to, (session, number, reply)));
        } else {
            out.reply_through(to, (session, number, reply));
        }
    }

    /// Tells nodes the commit index at once, with an append. A heartbeat is not enough: it never names a later entry
    /// than the follower has acknowledged.
    pub(in crate::node) fn tell_commit(&mut self, here: &mut Here) {
        for node in std::mem::take(&mut self.tells_commit) {
            here.consensus.send_append(node);
        }
    }

    /// Sends the replies that wait for the commit index to be sent first.
    pub(in crate::node) fn send_late_replies(&mut self, out: &mut Outbox) {
        for (to, reply) in std::mem::take(&mut self.late) {
            out.reply_through(to, reply);
        }
    }
}

/// Whether there is room to propose. Commands wait while the state store, its checkpoint or this node's own log lags
/// far behind.
fn has_room(here: &Here) -> bool {
    here.consensus.has_room() && here.state.read().waiting() < WAITING_CHANGES_MAX
}
