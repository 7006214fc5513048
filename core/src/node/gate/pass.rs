//! Passes tokens between the nodes, and begins anew in each tree.
//!
//! Each tree has a term and a number ([`TreeId`]). The leader begins a new and empty tree when all leases in the last
//! one are over (`leader/seats`). So nothing has to be recovered: nobody uses a token or a copy from the last tree any
//! more. Messages and commands of another tree are dropped. Commands that were admitted in the last tree are in the log
//! before the new one begins.

use super::admission::Admission;
use super::claims::Claims;
use super::copies::Copies;
use super::holders::Holders;
use super::tokens::Tokens;
use super::{Gate, Here, Outbox, Tree};
use crate::protocol::{Parcel, Seat, TreeId};
use crate::types::{Ino, NodeId};
use std::collections::BTreeMap;

impl Gate {
    /// Carries out the outputs of the token algorithm. Returns whether an exclusive grant has come, for which commands
    /// may wait.
    pub(in crate::node) fn pass_tokens(&mut self, here: &Here, out: &mut Outbox) -> bool {
        let mut is_granted = false;
        loop {
            self.give_up(here, out);
            let outputs = self.tokens.outputs();
            if outputs.is_empty() {
                return is_granted;
            }
            for output in outputs {
                is_granted |= self.tokens.carry_out(output, here.mono(), out);
            }
        }
    }

    /// Gives up the tokens that other nodes want, as soon as their uses here have ended and the mounts' copies are
    /// back.
    fn give_up(&mut self, here: &Here, out: &mut Outbox) {
        let (now, stamp) = (here.mono(), here.stamp());
        for (ino, keep) in self.tokens.revoking() {
            if keep.is_some() {
                self.tokens.downgrade(ino, stamp);
                continue;
            }
            self.recall_all_of(ino, here, out);
            if !self.copies.are_given(ino) {
                self.tokens.give_up(ino, stamp, now);
            }
        }
    }

    /// Confirms the tokens that have come, and asks for the commit index if they need it.
    pub(in crate::node) fn confirm_tokens(&mut self, here: &Here, out: &mut Outbox) {
        self.tokens.confirm(out);
        if let Some(leader) = here.consensus.other_leader() {
            self.tokens.catch_up(leader, here.consensus.committed(), here.mono(), out);
        }
    }

    pub(in crate::node) fn tokens_came(&mut self, from: NodeId, tree: TreeId, parcel: Parcel, here: &Here) {
        if tree == self.tree().id {
            let copies = &self.copies;
            self.tokens.hear(from, parcel, here.mono(), |ino| here.leads() && copies.are_given(ino));
        }
    }

    pub(in crate::node) fn edge_lost(&mut self, peer: NodeId, now: u64, out: &mut Outbox) {
        self.tokens.say_again(Some(peer), now, out);
    }

    pub(in crate::node) fn tick(&mut self, here: &Here, out: &mut Outbox) {
        let now = here.mono();
        self.tokens.say_again(None, now, out);
        if let Some(leader) = here.consensus.other_leader() {
            self.tokens.report_parted(leader, now, out);
            self.tokens.renew(leader, now, out);
        }
        self.send_admitted_again(here, out);
        let files = self.tokens.sweep(&self.copies, here.consensus.config.tokens_kept, here.stamp(), now);
        self.recall_files(&files, here, out);
        self.tick_reserved(here, out);
    }

    /// Handles the leader's renewal of this node's lease on its tokens. Mounts that had asked in vain for a lease get
    /// one now. Returns the latest end of these leases.
    pub(in crate::node) fn node_lease_came(
        &mut self,
        (from, tree): (NodeId, TreeId),
        (sent, lasts): (u64, u64),
        here: &Here,
        out: &mut Outbox,
    ) -> Option<u64> {
        if here.consensus.leader() != Some(from) || tree != self.tree().id || sent > here.mono() {
            return None;
        }
        self.tokens.renewed(sent, lasts);
        let without = std::mem::take(&mut self.without_lease);
        without.into_iter().filter_map(|(conn, sent)| self.renew(conn, sent, here, out)).max()
    }

    /// Moves on to the tree that the leader has sent, if it is newer. Returns whether it is.
    pub(in crate::node) fn tree_came(
        &mut self,
        from: NodeId,
        id: TreeId,
        seats: BTreeMap<NodeId, Seat>,
        here: &Here,
        out: &mut Outbox,
    ) -> bool {
        let is_from_leader = !here.leads() && here.consensus.leader() == Some(from);
        let is_new = id > self.tree().id && is_from_leader && id.term == here.consensus.term();
        if is_new {
            let seed = here.consensus.config.seed;
            self.sits_in(Tokens::new(here.me(), Tree { id, seats }, seed, None), out);
            self.begins_in_tree(out);
        }
        is_new
    }

    /// Begins a new tree with this node as its root. No other node holds anything in this tree, and all commands that
    /// were admitted in the last one are in the log.
    pub(in crate::node) fn lay_tree(&mut self, tree: Tree, here: &Here, out: &mut Outbox) {
        self.sits_in(Tokens::root(here.me(), tree, here.consensus.last_index()), out);
        self.hold_anew(here.mono());
    }

    /// Takes the tokens of admitted commands again, and has the waiting ones begin anew. Both are bounded by the
    /// sessions' windows. For the copies that its mounts have, the root takes tokens only when another node asks for
    /// them ([`Gate::tokens_came`]).
    fn hold_anew(&mut self, now: u64) {
        let in_use: Vec<Ino> = self.admission.under_way.values().flat_map(|admitted| admitted.tokens.clone()).collect();
        for ino in in_use {
            let _at_once = self.tokens.want(ino, now);
        }
        self.admission.waiting.values_mut().flatten().for_each(|waiting| waiting.begins_anew());
    }

    /// Leaves the tree when this node stops leading. Other nodes stay in their tree until they hear of the next one:
    /// they may be cut off from their leader for a moment only.
    ///
    /// Only a leader deals with holders. The questions that wait for them are asked again, and give their quota back.
    pub(in crate::node) fn leave_tree(&mut self, out: &mut Outbox) {
        self.holders = Holders::default();
        self.claims = Claims::default();
        if self.tokens.is_in_tree() {
            self.sits_in(Tokens::default(), out);
            self.begins_in_tree(out);
        }
    }

    /// Begins with no copies and no commands when this node starts to lead. Commands wait until the leases that it gave
    /// out before are over.
    pub(in crate::node) fn close_until(&mut self, until: u64, out: &mut Outbox) {
        self.replace(Copies::default(), Admission::closed_until(until), out);
        self.holders = Holders::default();
    }

    /// Begins anew in another tree. All copies and waiting commands belonged to the last one. The mounts' copies end
    /// with their leases, which are not renewed before the mounts have reported that they have no copies.
    fn begins_in_tree(&mut self, out: &mut Outbox) {
        self.replace(self.copies.none_after(), Admission::closed_until(self.admission.closed_until), out);
        if self.tokens.is_in_tree() {
            self.begin_copies();
        }
    }

    /// Lets the mounts that reported that they have no copies get some, now that this node has joined a tree.
    pub(in crate::node) fn begin_copies(&mut self) {
        for conn in &self.without_copies {
            self.copies.empty(*conn);
        }
    }

    /// Replaces everything that this node knows of the tree. The old state may be very large, so the shell frees it.
    fn sits_in(&mut self, tokens: Tokens, out: &mut Outbox) {
        out.free(std::mem::replace(&mut self.tokens, tokens));
    }

    /// Replaces the lists of copies. The old lists may be very long, so the shell frees them.
    fn replace(&mut self, copies: Copies, admission: Admission, out: &mut Outbox) {
        let copies = std::mem::replace(&mut self.copies, copies);
        out.free((copies, std::mem::replace(&mut self.admission, admission)));
    }
}
