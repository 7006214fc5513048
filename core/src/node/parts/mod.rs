//! The parts that act for mounts and other nodes, and the ways between them.
//!
//! [`Parts`] brings every input, message and effect to the part that it concerns, and passes on what that part returns,
//! because the parts do not know each other. `Parts` starts no step of the machine, and only returns the one that has
//! to follow ([`Next`]).
//!
//! * [`sessions`]: what mounts say, and their sessions;
//! * [`commands`]: the way of a command to the log, and of its reply back;
//! * [`peers`]: what other nodes say;
//! * [`effects`]: the consequences of applied entries;
//! * [`lead`]: how a leadership begins and ends.

mod commands;
mod effects;
mod lead;
mod peers;
mod sessions;

use super::consensus::Hello;
use super::gate::Gate;
use super::here::Here;
use super::io::Input;
use super::leader::{LastBeat, Leader};
use super::mounts::Mounts;
use super::outbox::Outbox;
use crate::protocol::{Item, ToPeer, WhyOver};
use crate::types::NodeId;

pub(super) struct Parts {
    pub(super) gate: Gate,
    pub(super) mounts: Mounts,
    pub(super) leader: Option<Leader>,
    last_beat: LastBeat,
}

/// A step of the machine.
pub(super) enum Next {
    Nothing,
    Tick,
    /// Raft has something ready.
    Drive,
    /// The named node has greeted this one.
    Greeted(NodeId, Hello),
    /// The fetch of a state has ended: see [`Input::SnapshotFetched`].
    Fetched(Option<(u64, u64)>),
}

impl Parts {
    pub(super) fn new(seed: u64) -> Parts {
        Parts { gate: Gate::new(seed), mounts: Mounts::default(), leader: None, last_beat: LastBeat::default() }
    }

    /// Brings an input to the part that it concerns. Returns the step that has to follow.
    pub(super) fn handle(&mut self, input: Input, here: &mut Here, out: &mut Outbox) -> Next {
        let (now, applied) = (here.mono(), here.applied());
        let Here { consensus, state, reports, .. } = here;
        match input {
            Input::Tick => return Next::Tick,
            Input::Peer { from, message } => return self.peer_says(from, message, here, out),
            Input::SnapshotFetched(got) => return Next::Fetched(got),
            Input::StepDown => {
                if consensus.step_down(WhyOver::Stopped) {
                    return Next::Drive;
                }
            }
            Input::PeerLost(peer) => {
                consensus.is_unreachable(peer);
                self.gate.edge_lost(peer, now, out);
                if consensus.leader() == Some(peer) {
                    self.all_again(out);
                }
            }
            Input::Mount { conn, message } => self.mount_says(conn, message, here, out),
            Input::MountLost(conn) => {
                let session = self.mounts.lost(conn);
                self.session_left(session, here);
                self.gate.mount_lost(conn);
                here.principals.remove(&conn);
            }
            Input::MountIs(conn, who) => _ = here.principals.insert(conn, who),
            Input::Access(order) if self.leader.is_some() => self.change_access(order, here),
            Input::Access(order) => {
                if let Some(leader) = consensus.leader() {
                    out.send(leader, ToPeer::Access(order));
                }
            }
            Input::Persisted(number) => {
                consensus.persisted(number, applied, out);
                consensus.settle_join(applied, out);
            }
            Input::Stored(index) => {
                if let Some(stored) = state.stored(index) {
                    consensus.stored(stored);
                }
            }
            Input::Checkpointed(index) => consensus.checkpointed(index, out),
            Input::MemberRecorded => consensus.member_recorded(),
            Input::Space(space) => here.has_space(here.me(), space, out),
            Input::Freeze { request, at } => state.freeze(request, at, consensus.is_fetching()),
            Input::Fetching(fetching) => reports.fetches(fetching),
            Input::WhoUses { question, ino } => self.mounts.ask_who_uses(question, ino, out),
            Input::Replicated { slice, instead_of } => {
                if let Some(leader) = &mut self.leader {
                    leader.push(Item::Replicated { slice, node: consensus.me(), instead_of });
                } else if let Some(leader) = consensus.leader() {
                    // If this message gets lost, the shell finds in a later walk that the replica is still not listed.
                    out.send(leader, ToPeer::Replicated { slice, instead_of, incarnation: consensus.config.seed });
                }
            }
            Input::Walked(mut walk) => {
                if let Some(leader) = &mut self.leader {
                    leader.found_spare(std::mem::take(&mut walk.spare));
                }
                reports.walked(walk);
            }
            input @ (Input::Looked { .. } | Input::BreakLocks(_) | Input::ChangeMembers { .. } | Input::GiveUp(_)) => {
                if let Input::BreakLocks(order) = &input {
                    self.gate.will_break(order, here, out);
                }
                if let Some(leader) = &mut self.leader {
                    leader.ordered(input, now);
                }
            }
        }
        Next::Nothing
    }

    /// Looks after this node's mounts, their copies and the tokens, and reports to the leader if that is due.
    pub(super) fn tick(&mut self, here: &mut Here, out: &mut Outbox) {
        self.gate.expire(here);
        self.gate.tick(here, out);
        self.ask_for_sessions(here, out);
        self.settle_claims(here, out);
        self.gate.forget_lost_questions(here, out);
        if here.reports.are_due(here.mono()) {
            self.report(here, out);
            here.tell_spaces(out);
            here.reports.has_committed(here.consensus.committed());
        }
    }

    /// Answers the questions that had to wait.
    pub(super) fn answer_waiting(&mut self, here: &Here, out: &mut Outbox) {
        for conn in self.gate.answer_waiting(here, out) {
            self.mounts.again_at(conn, out);
        }
    }

    /// Sends the messages that have to come last in a step.
    pub(super) fn send_last(&mut self, here: &Here, out: &mut Outbox) {
        if let Some(leader) = &mut self.leader {
            leader.send_late_replies(out);
        }
        self.gate.answer_drafted(here, out);
        self.gate.answer_offers(here, out);
        // Drafts that were read again have asked for tokens, and commands that were just applied have freed some.
        self.gate.pass_tokens(here, out);
        self.gate.confirm_tokens(here, out);
        self.mounts.tell_whose_locks_came(out);
    }

    /// Has all mounts resend everything that is unanswered.
    pub(super) fn all_again(&mut self, out: &mut Outbox) {
        self.gate.ask_again();
        self.mounts.all_again(out);
    }
}
