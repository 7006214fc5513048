//! Greetings between nodes, by which they learn which of them were restarted, which have an empty log, and which may
//! vote. [`super::join`] has the rules.

use super::{Consensus, Hello, Outbox};
use crate::node::io::Output;
use crate::protocol::{Roster, ToPeer};
use crate::types::NodeId;
use raft::eraftpb::Message;
use std::collections::BTreeSet;

const ASK_EVERY_US: u64 = 1_000_000;

impl Consensus {
    /// Returns the nodes that this node has to hear from before it takes part.
    pub(in crate::node) fn waiting_for(&self) -> Vec<NodeId> {
        if self.join.member || self.leader.is_some() {
            return Vec::new();
        }
        if !self.join.rosters.is_empty() {
            return self.unheard_voters().into_iter().collect();
        }
        self.others().into_iter().filter(|node| !self.join.peers.contains_key(node)).collect()
    }

    pub(in crate::node) fn tick_join(&mut self, now: u64, applied: u64, out: &mut Outbox) {
        // A node that does not vote never stands for election, and Raft lets it believe in its last leader for ever.
        // The node may have been removed meanwhile, and learns that only if it asks.
        let votes = self.voters.contains(&self.config.id);
        let is_lost = !self.hears_of_a_leader(now) && !votes && now >= self.join.ask_at;
        if self.join.member && !self.join.may_start && (self.join.greeted || self.leads()) && !is_lost {
            return;
        }
        self.join.ask_at = now + ASK_EVERY_US;
        let mut greeted = self.unheard_voters();
        greeted.extend(self.others());
        for to in greeted {
            self.say_hello(to, None, applied, out);
        }
        self.settle_join(applied, out);
    }

    /// Asks a node that is not on this node's list. It may be the only way to a newer list.
    pub(super) fn greet_stranger(&self, node: NodeId, applied: u64, out: &mut Outbox) {
        if !self.members.nodes.contains_key(&node) {
            self.say_hello(node, None, applied, out);
        }
    }

    /// Lets this node vote, now that its disk has recorded that.
    pub(in crate::node) fn member_recorded(&mut self) {
        self.join.recorded();
    }

    /// Whether this node has nothing, and knows of no cluster that has anything.
    fn is_fresh(&self, applied: u64) -> bool {
        self.log().is_empty() && applied == 0 && self.join.rosters.is_empty()
    }

    fn say_hello(&self, to: NodeId, asked: Option<u64>, applied: u64, out: &mut Outbox) {
        let (fresh, member, reply) = (self.is_fresh(applied), self.join.member, asked.is_some());
        let (last, term) = (self.last_index(), self.term());
        let (incarnation, asked) = (self.config.seed, asked.unwrap_or(0));
        let roster = (reply && self.is_listed).then(|| Roster::of(&self.members));
        out.send(to, ToPeer::Hello { fresh, member, reply, last, incarnation, term, asked, roster });
    }

    /// Whether this node knows a term at least as new as any in which it may have voted; see [`super::join`].
    pub(super) fn knows_its_terms(&self) -> bool {
        self.unheard_voters().is_empty()
    }

    /// Returns the nodes that may have got a vote which this node has forgotten, and have not told their terms.
    fn unheard_voters(&self) -> BTreeSet<NodeId> {
        if self.join.member {
            return BTreeSet::new();
        }
        let rosters = || self.join.rosters.values();
        let mut voters = BTreeSet::from_iter(rosters().flat_map(|roster| &roster.voters).chain(&self.voters).copied());
        let may_have_voted = voters.remove(&self.config.id);
        let is_removed = |voter: &NodeId| rosters().any(|roster| roster.was_removed(*voter));
        voters.retain(|voter| may_have_voted && !self.join.terms.contains_key(voter) && !is_removed(voter));
        voters
    }

    /// Answers a greeting, or takes the term that an answer names. Returns whether this node has moved to a newer term.
    pub(in crate::node) fn greeted_by(&mut self, from: NodeId, said: &Hello, applied: u64, out: &mut Outbox) -> bool {
        if !said.reply {
            self.say_hello(from, Some(said.incarnation), applied, out);
        }
        said.reply && said.asked == self.config.seed && self.term_told(from, said)
    }

    /// Records the term that a voter has told. Once all voters have told theirs, this node moves to the newest of these
    /// terms, which is at least as new as any in which it may have voted. Returns whether the node has moved.
    fn term_told(&mut self, from: NodeId, said: &Hello) -> bool {
        self.join.terms.insert(from, said.term);
        self.join.rosters.extend(said.roster.clone().map(|roster| (from, roster)));
        if self.join.member || !self.knows_its_terms() {
            return false;
        }
        let newest = self.join.terms.values().copied().max().unwrap_or(0);
        let is_newer = newest > self.term();
        if is_newer {
            self.raw.raft.become_follower(newest, 0);
        }
        is_newer
    }

    /// Notes everything else that a greeting says.
    pub(in crate::node) fn knows(&mut self, from: NodeId, said: &Hello, applied: u64, out: &mut Outbox) {
        if said.reply && self.leader == Some(from) {
            self.join.greeted = true;
        }
        self.join.peers.insert(from, (said.fresh, said.member));
        if self.leads() {
            self.node_started(from, said);
        }
        self.settle_join(applied, out);
    }

    /// Handles another node's start, on the leader. A node that lost the end of its log no longer has everything that
    /// it acknowledged. And a node that does not vote yet waits for an append that tells it the commit index, which
    /// nobody would send in a quiet cluster.
    fn node_started(&mut self, node: NodeId, said: &Hello) {
        let is_new = self.join.incarnations.insert(node, said.incarnation) != Some(said.incarnation);
        let matched = self.progress().get(node.0).map_or(0, |progress| progress.matched);
        if (said.last == 0 && !said.member) || (is_new && (!said.member || said.last < matched)) {
            self.forget_acknowledged(node);
        } else if !said.member && matched == self.last_index() {
            // The append with the commit index got lost, and Raft has nothing more to send.
            self.send_append(node);
        }
    }

    /// Forgets what a node acknowledged, because it lost its disk. Raft alone would take the node's refusals for old
    /// messages.
    fn forget_acknowledged(&mut self, node: NodeId) {
        let next = self.last_index() + 1;
        if let Some(progress) = self.raw.raft.mut_prs().get_mut(node.0)
            && progress.matched > 0
        {
            progress.matched = 0;
            progress.become_probe();
            progress.next_idx = next;
        }
    }

    /// Notes the commit index of an append, if the append fits this node's log.
    pub(super) fn append_came(&mut self, message: &Message) {
        if !self.join.member
            && message.term >= self.term()
            && self.raw.raft.raft_log.match_term(message.index, message.log_term)
        {
            self.join.target = self.join.target.max(Some(message.commit));
        }
    }

    /// Lets this node vote, or stand for election in a new cluster, if the conditions are met by now.
    pub(in crate::node) fn settle_join(&mut self, applied: u64, out: &mut Outbox) {
        if !self.join.member {
            let fresh = |node: NodeId| self.join.peers.get(&node).is_some_and(|p| p.0);
            let all_fresh = self.is_fresh(applied) && self.others().into_iter().all(fresh);
            let is_of_this_term = |index| self.raw.raft.raft_log.match_term(index, self.term());
            if self.join.target.is_some_and(|target| target > 0 && applied >= target && is_of_this_term(target)) {
                self.join.behind.get_or_insert(self.persisting.newest());
            }
            let caught_up = self.join.behind.is_some_and(|behind| self.persisting.has_all_up_to(behind));
            if (all_fresh || caught_up) && !self.join.recording {
                self.join.recording = true;
                out.push(Output::BecomeMember);
            }
        }
        if self.join.member && self.join.may_start {
            let everyone =
                self.voters.iter().all(|n| *n == self.config.id || self.join.peers.get(n).is_some_and(|p| p.1));
            if !self.is_fresh(applied) || self.leader.is_some() {
                self.join.may_start = false;
            } else if everyone {
                self.join.may_start = false;
                let _refused = self.raw.campaign();
            }
        }
    }
}
