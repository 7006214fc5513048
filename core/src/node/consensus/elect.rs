//! Elections: who stands, who may be elected, and what the voters promise a leader.

use super::lease::{CLOCK_MARGIN, Lease};
use super::{
    Consensus, ELECTION_TICKS, LOG_BYTES_TAKEN_MAX, NewLeader, Outbox, PROMISE_US, Promised, SILENT_US, TICK_US,
};
use crate::node::io::Output;
use crate::protocol::{ToPeer, WhyOver, all_spoken};
use crate::types::NodeId;
use raft::eraftpb::{Entry, Message, MessageType};

/// The most Raft ticks that a node makes up for after a pause. The number is small, so that a node that slept does not
/// wake up as a candidate.
const TICKS_AT_ONCE: u64 = 4;
/// If more time than this passes between two ticks, this node was paused.
const PAUSE_US: u64 = 1_000_000;
/// The time between the candidacies of two voters after a leader has resigned.
const APART_US: u64 = 200_000;

impl Consensus {
    /// Replaces Raft's election timeout, which comes from the system's random source, with a function of the seed and
    /// the term, before any tick can see it. So two runs with the same seed hold the same elections, and a split vote
    /// is not repeated.
    pub(in crate::node) fn pin_election_timeout(&mut self) {
        let drawn = ELECTION_TICKS as u64 + mixed(self.config.seed, self.term()) % ELECTION_TICKS as u64;
        self.raw.raft.set_randomized_election_timeout(drawn as usize);
    }

    /// Returns how long this node was paused, if it was, and the number of Raft's ticks that have passed.
    pub(in crate::node) fn time_passes(&mut self, now: u64) -> (Option<u64>, u64) {
        let gap = now - self.last_tick;
        let ticks = count_ticks(&mut self.last_tick, now);
        (Some(gap).filter(|gap| *gap > PAUSE_US), ticks)
    }

    /// Lets one tick pass for Raft. Returns whether committed entries must be taken first: they may change who votes. A
    /// node that was just started has not taken them yet.
    pub(in crate::node) fn tick(&mut self, now: u64, applied: u64) -> bool {
        let raft = &self.raw.raft;
        let is_about_to_stand = !self.leads() && raft.election_elapsed + 1 >= raft.randomized_election_timeout();
        if is_about_to_stand && applied < self.committed() {
            return true;
        }
        if !is_about_to_stand || self.may_stand(now) {
            self.raw.tick();
        }
        false
    }

    fn may_stand(&self, now: u64) -> bool {
        now >= self.stands_from
            && self.may_vote(now)
            // A node whose disk hangs could not even record its vote for itself.
            && !self.disk_hangs(now)
            // Until a snapshot is on the disk, Raft would look for entries that are gone.
            && !self.persisting.installs_a_snapshot()
            // The only voter wins at once, and Raft stops the process if a new leader's log is not on its disk.
            && (self.voters.len() > 1 || self.persisted_up_to() == self.last_index())
    }

    fn may_vote(&self, now: u64) -> bool {
        self.join.votes() && now >= self.promised_until
    }

    /// Handles a Raft message from a peer: only types that a peer may send, and no vote that would break a promise.
    /// Returns whether Raft has taken the message.
    pub(in crate::node) fn step(
        &mut self,
        from: NodeId,
        mut message: Box<Message>,
        now: u64,
        applied: u64,
        out: &mut Outbox,
    ) -> bool {
        if message.from != from.0
            || message.to != self.config.id.0
            || message.term == 0 && message.get_msg_type() == MessageType::MsgAppend
        {
            return false;
        }
        if !self.knows_its_terms() {
            self.greet_stranger(from, applied, out);
            return false;
        }
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote if !self.may_vote(now) => return false,
            MessageType::MsgSnapshot => return self.snapshot_offered(from, message, out),
            // This node's answer would wait for the disk, like all its messages.
            MessageType::MsgHeartbeat if self.disk_hangs(now) => return false,
            // Raft stops the process if it is told to commit an entry that it does not have.
            MessageType::MsgHeartbeat if message.commit > self.last_index() => return false,
            // The leader may rely on entries that this node has lost, and Raft would commit older ones in their place.
            MessageType::MsgHeartbeat if !self.join.member => message.commit = message.commit.min(self.committed()),
            MessageType::MsgAppend
                if !well_formed(&message)
                    || !self.speaks_what_came(&message, applied, out)
                    || self.is_full(applied) =>
            {
                return false;
            }
            MessageType::MsgAppend => self.append_came(&message),
            // No follower can have more of a leader's entries than the leader.
            MessageType::MsgAppendResponse if message.term == self.term() && message.index > self.last_index() => {
                return false;
            }
            MessageType::MsgAppendResponse
            | MessageType::MsgHeartbeat
            | MessageType::MsgHeartbeatResponse
            | MessageType::MsgRequestVote
            | MessageType::MsgRequestPreVote
            | MessageType::MsgRequestVoteResponse
            | MessageType::MsgRequestPreVoteResponse => {}
            // The other types are local to a node, or not used here.
            _ => return false,
        }
        let _refused = self.raw.step(*message);
        true
    }

    /// Whether this build speaks the versions of an append's entries. If not, the node stops before it has done
    /// anything with them.
    fn speaks_what_came(&self, message: &Message, applied: u64, out: &mut Outbox) -> bool {
        let spoken = all_spoken(&message.entries, applied, self.config.speaks);
        if let Err(unspoken) = spoken {
            out.push(Output::StopUnspoken(unspoken));
        }
        spoken.is_ok()
    }

    /// Whether appends are refused for now, because the log is large and a checkpoint would make it smaller. The leader
    /// sends them again.
    fn is_full(&self, applied: u64) -> bool {
        self.log().bytes() > LOG_BYTES_TAKEN_MAX && self.log().compacted() < applied
    }

    pub(in crate::node) fn is_unreachable(&mut self, peer: NodeId) {
        self.raw.report_unreachable(peer.0);
    }

    /// Answers the leader's beat with a promise to elect nobody else for a while. Returns whether the beat counts.
    pub(in crate::node) fn beat(&mut self, from: NodeId, term: u64, sent: u64, now: u64, out: &mut Outbox) -> bool {
        if !self.follows(from, term) {
            return false;
        }
        self.promised_until = self.promised_until.max(now + PROMISE_US);
        self.leaders.heard(now);
        self.raw.raft.election_elapsed = 0;
        let (incarnation, hangs, speaks) = (self.config.seed, self.disk_hangs(now), self.config.speaks.newest);
        out.send(from, ToPeer::Promise { term, sent, incarnation, hangs, speaks, catches_up: !self.join.votes() });
        true
    }

    fn follows(&self, from: NodeId, term: u64) -> bool {
        self.term() == term && self.raw.raft.leader_id == from.0 && !self.leads()
    }

    /// Records a promise. While a node's disk hangs, its Raft messages wait for the disk, and Raft would count the node
    /// as silent. If all voters promise, no other node could lead better, so a promise also counts as a sign of life
    /// for Raft. Otherwise Raft counts only the voters whose own messages it gets, because another node may reach more
    /// of them.
    pub(in crate::node) fn promised(&mut self, from: NodeId, term: u64, promised: Promised, now: u64) {
        self.lease.promise(term, from, promised);
        if self.leads()
            && term == self.term()
            && self.all_promise(now)
            && let Some(progress) = self.raw.raft.mut_prs().get_mut(from.0)
        {
            progress.recent_active = true;
        }
    }

    /// Handles the leader's resignation. This node's promise to the leader ends together with the leases that the
    /// leader gave out. Some time is added, because the two nodes' clocks may run at different speeds.
    pub(in crate::node) fn lead_over(&mut self, from: NodeId, term: u64, lasts: u64, why: WhyOver, now: u64) {
        if !self.follows(from, term) {
            return;
        }
        self.leaders.is_over(why);
        let lasts = lasts.saturating_add(lasts / CLOCK_MARGIN);
        self.promised_until = now.saturating_add(lasts.min(2 * PROMISE_US));
        // This node stands for election as if the leader had been silent long enough. The voters stand one after the
        // other, because they would split the votes otherwise.
        let rank = self.voters.iter().filter(|voter| **voter < self.config.id).count() as u64 + term;
        let slot = rank % (self.voters.len() as u64).max(1);
        self.stands_from = self.promised_until.max(now) + slot * APART_US;
        self.raw.raft.election_elapsed = self.raw.raft.randomized_election_timeout().max(ELECTION_TICKS);
    }

    /// Resigns, if this node leads. Returns whether it did.
    pub(in crate::node) fn step_down(&mut self, why: WhyOver) -> bool {
        let leads = self.leads();
        if leads {
            self.leaders.is_over(why);
            let term = self.term();
            self.raw.raft.become_follower(term, 0);
        }
        leads
    }

    /// Begins to lead: nobody has promised anything in this term yet.
    pub(in crate::node) fn begin_to_lead(&mut self) {
        self.lease.start(self.term());
    }

    /// Tells the others that this node has stopped leading, so that they need not wait for the end of their promises.
    /// If there is a new leader already, they need not be told.
    pub(in crate::node) fn end_to_lead(&mut self, term: u64, now: u64, out: &mut Outbox) {
        let why = self.leaders.is_over(WhyOver::Cut);
        if self.raw.raft.leader_id == 0 {
            let lasts = self.copies_until.saturating_sub(now);
            self.send_to_others(&ToPeer::LeadOver { term, lasts, why }, out);
        }
        self.lease = Lease::default();
        // This node gave out leases that rely on its own vote, although it sent no promise to itself. So it votes for
        // nobody else until they are over.
        self.promised_until = self.promised_until.max(self.copies_until);
    }

    /// Notes which node leads now, and reports a new leader. Returns whether this node has just found a leader.
    pub(in crate::node) fn notice_leader(&mut self, now: u64, out: &mut Outbox) -> bool {
        let leader = Some(NodeId(self.raw.raft.leader_id)).filter(|id| id.0 != 0);
        if leader == self.leader {
            return false;
        }
        self.leader = leader;
        let Some(node) = leader else { return false };
        if let Some(before) = self.leaders.leads(node, self.term(), now) {
            out.push(Output::NewLeader(NewLeader { node, term: self.term(), before }));
        }
        true
    }

    /// Returns the time until which a majority of the voters elects nobody else.
    pub(in crate::node) fn lease_until(&self, now: u64) -> u64 {
        self.lease.until(self.config.id, &self.voters, now)
    }

    /// Notes a lease on copies that this node gave out.
    pub(in crate::node) fn gave_lease(&mut self, until: u64) {
        self.copies_until = self.copies_until.max(until);
    }

    /// Returns the end of the last lease on copies that this node gave out, in any term.
    pub(in crate::node) fn copies_until(&self) -> u64 {
        self.copies_until
    }

    /// Whether this node has heard from a leader recently.
    pub(super) fn hears_of_a_leader(&self, now: u64) -> bool {
        now < self.promised_until
    }

    /// Whether the entries that the cluster commits come to this node.
    pub(in crate::node) fn gets_entries(&self, now: u64) -> bool {
        (self.leads() || self.hears_of_a_leader(now)) && !self.is_fetching() && !self.disk_hangs(now)
    }

    /// Whether a node was heard from recently, and its disk works.
    pub(in crate::node) fn is_there(&self, node: NodeId, now: u64) -> bool {
        self.incarnation_of(node, now).is_some()
    }

    /// Returns the incarnation of a node, if it was heard from recently and its disk works.
    pub(in crate::node) fn incarnation_of(&self, node: NodeId, now: u64) -> Option<u64> {
        self.said_lately(node, now).filter(|promised| !promised.hangs).map(|promised| promised.incarnation)
    }

    /// Whether a node was heard from recently, its disk works, and it would answer a request for its vote.
    pub(in crate::node) fn can_vote(&self, node: NodeId, now: u64) -> bool {
        self.said_lately(node, now).is_some_and(|promised| !promised.hangs && !promised.catches_up)
    }

    fn said_lately(&self, node: NodeId, now: u64) -> Option<Promised> {
        self.lease.promised_by(node).filter(|promised| promised.sent + SILENT_US > now)
    }

    /// Returns the newest version that a node speaks, if it was heard from recently.
    pub(in crate::node) fn speaks_up_to(&self, node: NodeId, now: u64) -> Option<u32> {
        let own = (node == self.config.id).then_some(self.config.speaks.newest);
        own.or_else(|| self.said_lately(node, now).map(|promised| promised.speaks))
    }

    fn all_promise(&self, now: u64) -> bool {
        self.voters.iter().all(|voter| *voter == self.config.id || self.said_lately(*voter, now).is_some())
    }

    /// Whether another node could lead better: this node's disk hangs, and the other voters are a majority without it.
    pub(in crate::node) fn should_resign(&self, now: u64) -> bool {
        let others = || self.voters.iter().filter(|voter| self.is_there(**voter, now)).count();
        self.disk_hangs(now) && self.committed() > self.persisted_up_to() && others() > self.voters.len() / 2
    }
}

/// Whether the entries follow each other without a gap, starting after the message's index.
fn well_formed(message: &Message) -> bool {
    // Raft takes the term of an entry that it lacks for 0. A term of 0 would match such an entry.
    let follows =
        |(entry, after): (&Entry, u64)| message.index.checked_add(after) == Some(entry.index) && entry.term > 0;
    (message.log_term > 0 || message.index == 0) && message.entries.iter().zip(1..).all(follows)
}

fn mixed(seed: u64, term: u64) -> u64 {
    let mut x = seed ^ term.wrapping_mul(0x9E37_79B9_7F4A_7C15);
    x = (x ^ (x >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    x ^ (x >> 31)
}

/// Returns the number of ticks since the last one. The rest of a tick is carried over, because timers are never exact.
fn count_ticks(last: &mut u64, now: u64) -> u64 {
    let ticks = (now - *last) / TICK_US;
    *last += ticks * TICK_US;
    ticks.min(TICKS_AT_ONCE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timer_that_jitters_loses_no_ticks_and_a_pause_is_not_made_up_for() {
        let mut last = 0;
        let ticks: u64 = (1..=100).map(|tick| count_ticks(&mut last, tick * TICK_US + 1_000 - tick)).sum();
        assert_eq!(ticks, 100);
        assert_eq!([200, 201].map(|tick| count_ticks(&mut last, tick * TICK_US)), [TICKS_AT_ONCE, 1]);
    }
}
