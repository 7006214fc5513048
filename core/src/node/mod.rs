//! # The node's machine
//!
//! `NodeMachine` is Raft, the namespace and the sessions of one node, in one deterministic
//! `step(now, inputs) -> outputs`. The shell around the machine does the input and output: it passes in messages, the
//! time and the disk's results, and carries out the outputs.
//!
//! ```text
//!   mounts --commands--> gate --admitted--> leader --entries--> consensus --committed--> state
//!     ^                   ^                                                                |
//!     +---- replies ------+------- tokens, copies --------- effects of applied entries ----+
//! ```
//!
//! `NodeMachine` only says in which order the parts work, and [`parts`] brings each message to the part that it
//! concerns. The parts have the rules, and never name the machine or each other:
//!
//! * [`here`]: the time, the log ([`consensus`]) and the [`state`], which all other parts may read;
//! * [`mounts`]: who is connected, and with which session;
//! * [`gate`]: what mounts may read, cache and change now;
//! * [`leader`]: puts commands into the log and looks after the cluster, but only while this node leads.
//!
//! Invariants:
//! * A message that relies on the log (a vote, an acknowledged append) is sent only after [`Input::Persisted`] for that
//!   part of the log.
//! * A command is answered only after it was applied, and applied only after it was committed, which means on a
//!   majority's disks. This node's own disk need not be among them.
//! * The leader answers a question only while its lease lasts, and after it has applied an entry of its own term.
//! * The log keeps every entry that is not durable in the state store. The state store receives only entries that are
//!   durable in the log.

mod config;
mod consensus;
mod date;
mod gate;
mod here;
mod io;
mod leader;
mod load;
mod mounts;
mod outbox;
mod parts;
mod reports;
mod state;
mod status;
mod tree;

pub use config::{Config, Fit, Recovered, Unfit};
pub use consensus::{NewLeader, Reason, TICK_US};
pub use gate::{CopiesStatus, CopyRow, Kept, PARCEL_MAX, TokenStatus};
pub use io::{Conn, Input, LogWrite, Now, Output, Unneeded};
pub use state::{in_force, spoken_in_force};
pub use status::{PeerStatus, SessionStatus, Status};
pub use tree::{NoTree, Topology};

use crate::token::Row;
use crate::types::{Ino, NodeId};
use crate::view::Reader;
use here::Here;
use outbox::Outbox;
use parts::{Next, Parts};
use std::ops::Range;

pub struct NodeMachine {
    here: Here,
    parts: Parts,
    out: Outbox,
}

impl NodeMachine {
    pub fn new(config: Config, recovered: Recovered, now: Now) -> Result<NodeMachine, Unfit> {
        let (parts, mut out) = (Parts::new(config.seed), Outbox::default());
        let here = Here::new(config, recovered, now, &mut out)?;
        let mut machine = NodeMachine { here, parts, out };
        machine.here.state.load()?;
        machine.carry_out_effects();
        machine.here.consensus.pin_election_timeout();
        // Everything that was read is durable. If the process ended before it could compact its log, the log is
        // compacted now.
        machine.here.consensus.checkpointed(machine.here.applied(), &mut machine.out);
        Ok(machine)
    }

    /// Handles the inputs. Returns the outputs, which the shell has to carry out in order.
    pub fn step(&mut self, now: Now, inputs: impl IntoIterator<Item = Input>) -> Vec<Output> {
        debug_assert!(now.mono >= self.here.now.mono, "a monotonic clock went back");
        self.begin_step(now);
        for input in inputs {
            self.handle(input);
            self.carry_out_effects();
        }
        // The inputs may have brought tokens and copies for which commands wait.
        self.parts.gate.pass_tokens(&self.here, &mut self.out);
        self.parts.admit_waiting(&self.here, &mut self.out);
        self.parts.queue_order(&self.here);
        // This comes after all inputs, so that one entry holds the commands of many mounts.
        self.parts.propose(&mut self.here, &mut self.out);
        self.drive();
        // A leader has applied what was committed, so questions are answered from the latest state.
        self.parts.answer_waiting(&self.here, &mut self.out);
        self.here.publish_lease();
        self.end_step();
        // Changes go to the state store only after their log entries are on the disk, which this step may have
        // reported.
        self.here.hand_over(&mut self.out);
        self.out.take()
    }

    /// Applies committed entries. A follower does this only here, after it has written and acknowledged the entries
    /// that came with them. A leader finishes here what was too much for one step.
    pub fn catch_up(&mut self, now: Now) -> Vec<Output> {
        self.begin_step(now);
        self.apply();
        self.parts.answer_waiting(&self.here, &mut self.out);
        self.here.publish_lease();
        self.here.consensus.settle_join(self.here.applied(), &mut self.out);
        self.end_step();
        self.out.take()
    }

    /// Whether work is left that needs no input. If so, the shell calls [`NodeMachine::catch_up`] after it has carried
    /// out the outputs of the last step.
    pub fn is_behind(&self) -> bool {
        self.here.state.has_more() && !self.here.consensus.is_fetching()
            || self.parts.gate.has_questions(&self.here)
            || self.out.load.looks_on()
    }

    /// Ends the machine in good order. Returns the last output, which gives the state store the changes that it lacks.
    pub fn stop(mut self) -> Option<Output> {
        self.here.state.last_to_store(self.here.consensus.persisted_up_to())
    }

    fn begin_step(&mut self, now: Now) {
        self.here.is_now(now);
        self.out.begin_step();
    }

    /// Passes on the tokens that applied commands no longer use, continues the commands that waited for them, sends the
    /// messages that have to come last, and hands changes to the state store if that is due.
    fn end_step(&mut self) {
        self.parts.gate.pass_tokens(&self.here, &mut self.out);
        self.parts.admit_waiting(&self.here, &mut self.out);
        // Admitting commands may end further uses of tokens, but only together with other progress. So this loop ends.
        while self.parts.gate.pass_tokens(&self.here, &mut self.out) {
            self.parts.admit_waiting(&self.here, &mut self.out);
        }
        self.parts.propose(&mut self.here, &mut self.out);
        self.drive();
        self.parts.send_last(&self.here, &mut self.out);
        self.here.store_if_due(&mut self.out);
    }

    fn handle(&mut self, input: Input) {
        match self.parts.handle(input, &mut self.here, &mut self.out) {
            Next::Nothing => {}
            Next::Tick => self.tick(),
            Next::Drive => self.drive(),
            Next::Greeted(from, said) => {
                let applied = self.here.applied();
                // A newer term is written to the disk before the greeting can make this node a voter.
                if self.here.consensus.greeted_by(from, &said, applied, &mut self.out) {
                    self.drive();
                }
                self.here.consensus.knows(from, &said, applied, &mut self.out);
            }
            Next::Fetched(got) => self.fetched(got),
        }
    }

    fn carry_out_effects(&mut self) {
        for effect in self.here.state.effects() {
            if self.parts.carry_out(effect, &mut self.here, &mut self.out) {
                self.drive();
            }
        }
    }

    /// Applies as many committed entries as one step may.
    fn apply(&mut self) {
        if self.here.consensus.is_fetching() || !self.here.state.has_more() {
            return;
        }
        while self.out.load.has_room() && self.here.state.has_more() {
            self.here.apply_next(&mut self.out);
            self.carry_out_effects();
        }
        self.here.consensus.applied_up_to(self.here.applied());
        self.here.state.tell_changes();
        self.carry_out_effects();
        self.parts.gate.lend_with_replies(&self.here, &mut self.out);
        if self.here.state.has_more() {
            // Committed entries are left for the next step, so the state here is not the latest.
            self.here.publish_lease();
        }
        if self.here.leads() {
            self.parts.answer_waiting(&self.here, &mut self.out);
            if let Some(leader) = &mut self.parts.leader {
                leader.tell_commit(&mut self.here);
            }
        }
    }

    /// Handles everything that Raft has ready, until nothing is left.
    fn drive(&mut self) {
        while self.here.handle_ready(&mut self.out) {
            if self.here.take_committed(&mut self.out) && self.here.leads() {
                self.apply();
            }
            self.notice_leader();
            if self.here.leads() {
                self.parts.admit_waiting(&self.here, &mut self.out);
                self.parts.propose(&mut self.here, &mut self.out);
            }
        }
        self.here.consensus.pin_election_timeout();
    }

    /// Begins or ends this node's leadership if Raft has decided so, and notices a new leader elsewhere.
    fn notice_leader(&mut self) {
        if self.parts.has_to_lead(&self.here) {
            // A follower leaves committed entries to `catch_up`, and the new leader's records come from the state.
            self.apply();
            self.parts.start_leading(&mut self.here, &mut self.out);
        } else if !self.here.leads() {
            self.parts.stop_leading(&mut self.here, &mut self.out);
        }
        self.parts.notice_leader(&mut self.here, &mut self.out);
    }

    fn tick(&mut self) {
        // Raft comes first, because it decides who leads.
        let pause = self.here.tick(&mut self.out);
        if self.parts.tick_leader(pause, &mut self.here, &mut self.out) {
            self.drive();
        }
        self.parts.tick(&mut self.here, &mut self.out);
        self.here.tick_store(&mut self.out);
    }

    /// Ends the fetch of the state. `got`: the last entry in the fetched state, or `None` if the fetch has failed.
    fn fetched(&mut self, got: Option<(u64, u64)>) {
        let Some(offer) = self.here.consensus.fetch_ended() else { return };
        let Some(at) = got else { return self.apply() };
        if at.0 > self.here.applied() {
            let outcome = self.here.state.replaced(at);
            self.carry_out_effects();
            if let Err(unfit) = outcome {
                return self.out.stop_unfit(unfit);
            }
            self.parts.state_replaced(&self.here, &mut self.out);
            self.here.consensus.checkpointed(at.0, &mut self.out);
        }
        self.apply();
        self.here.consensus.install(*offer, at);
        self.drive();
    }

    /// Sets the number of log entries before a checkpoint that are kept, and the memory for older ones that a follower
    /// still needs. With little of both, a follower that lags has to fetch a snapshot.
    pub fn keep_log_tail(&mut self, entries: u64, older_bytes: usize) {
        self.here.consensus.keep_log_tail(entries, older_bytes);
    }

    /// Returns the number of keys of the state that the last step read and wrote, and the largest number for a single
    /// command. Tests check that both are bounded.
    pub fn keys_touched(&self) -> (usize, usize) {
        (self.out.load.keys, self.out.load.heaviest)
    }

    /// Returns a handle that answers questions from any thread, without the machine.
    pub fn reader(&self) -> Reader {
        self.here.state.reader()
    }

    pub fn leads(&self) -> bool {
        self.here.leads()
    }

    pub fn status(&self) -> Status {
        Status::of(&self.here, &self.parts)
    }

    /// Returns this node's token records, beginning with this object.
    pub fn tokens(&self, from: Ino, max: usize) -> Vec<Row<NodeId>> {
        self.parts.gate.token_rows(from, max)
    }

    /// Lists copies (of one file or directory, or of all), and the commands that wait for copies to come back. Each
    /// node knows only the copies of its own mounts.
    pub fn copies(&self, of: Option<Ino>, max: usize) -> Vec<CopyRow> {
        self.parts.gate.copy_rows(of, max, &self.here, self.parts.mounts.connected())
    }

    /// Lists the copies that keep commands waiting, for at most `max` commands whose waiting time lies in `waits`.
    pub fn kept(&self, waits: Range<u64>, max: usize) -> Vec<Kept> {
        self.parts.gate.kept(waits, max, &self.here, self.parts.mounts.connected())
    }
}

#[cfg(test)]
mod tests;
