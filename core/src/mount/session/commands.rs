//! The commands that have no reply yet, in the order of their numbers.
//!
//! The window bounds these commands, in number and in bytes: any more would only wait elsewhere, in front of those of
//! others. All commands are sent again, but only if the first of them stays the first for a while. Answers come in
//! order, so otherwise nothing is lost, however slow the link is, and sending twice makes it slower.

use super::resend::{RESEND_US, twice};
use crate::limits::{COMMANDS_MESSAGE_BYTES, SESSION_WINDOW, SESSION_WINDOW_BYTES};
use crate::meta::Op;
use crate::mount::call::CallId;
use crate::session::{Command, ToNode};
use crate::types::{Cred, SessionId};
use std::collections::BTreeMap;

/// The first reply cannot come before a whole message has arrived. The usual patience covers this many bytes, and each
/// further one gets its time on a link of 0.5 Mbit/s.
const BYTES_AT_ONCE: usize = 64 << 10;
const BYTE_US: u64 = 16;

/// A command, the call that it belongs to, and the number of the message that first carried it.
pub(crate) struct Sent {
    pub(crate) call: CallId,
    pub(crate) command: Command,
    pub(crate) said: u64,
}

#[derive(Default)]
pub(crate) struct Commands {
    unanswered: BTreeMap<u64, Sent>,
    bytes: usize,
    /// Since when the first command has been the first, and how long it may be before all are sent again.
    since: u64,
    patience: u64,
    /// The number of the last command of this session.
    last: u64,
}

impl Commands {
    /// Whether another command may be sent. A single one always may.
    pub(crate) fn has_room(&self, bytes: usize) -> bool {
        let are_few = self.unanswered.len() < SESSION_WINDOW && self.bytes + bytes <= SESSION_WINDOW_BYTES;
        self.unanswered.is_empty() || are_few
    }

    pub(crate) fn next_number(&self) -> u64 {
        self.last + 1
    }

    /// Returns the operations that are under way.
    pub(crate) fn ops(&self) -> impl Iterator<Item = &Op> {
        self.unanswered.values().map(|sent| &sent.command.op)
    }

    /// Returns the operation that is under way for a call.
    pub(crate) fn of(&self, call: CallId) -> Option<&Op> {
        self.unanswered.values().find(|sent| sent.call == call).map(|sent| &sent.command.op)
    }

    /// Gives a command its number, and returns it to be sent.
    pub(super) fn send(
        &mut self,
        session: SessionId,
        call: CallId,
        said: u64,
        cred: Cred,
        op: Op,
        now: u64,
    ) -> Command {
        self.last += 1;
        let command = Command { session, number: self.last, acked: self.acked(), cred, op };
        if self.unanswered.is_empty() {
            self.is_new(now);
        }
        self.bytes += command.weight();
        self.unanswered.insert(self.last, Sent { call, command: command.clone(), said });
        command
    }

    /// Returns the number up to which the mount has all replies.
    fn acked(&self) -> u64 {
        self.unanswered.keys().next().map_or(self.last, |first| *first) - 1
    }

    fn is_new(&mut self, now: u64) {
        (self.since, self.patience) = (now, RESEND_US);
    }

    pub(super) fn replied(&mut self, number: u64, now: u64) -> Option<Sent> {
        if self.unanswered.keys().next() == Some(&number) {
            self.is_new(now);
        }
        let sent = self.unanswered.remove(&number)?;
        self.bytes -= sent.command.weight();
        Some(sent)
    }

    /// Returns all commands, to be sent again.
    pub(super) fn all_again(&mut self, now: u64) -> Option<ToNode> {
        self.is_new(now);
        self.again()
    }

    /// Returns all commands, to be sent again, if the first one has waited for long enough.
    pub(super) fn late_again(&mut self, now: u64) -> Option<ToNode> {
        let on_its_way = self.bytes.min(COMMANDS_MESSAGE_BYTES).saturating_sub(BYTES_AT_ONCE) as u64 * BYTE_US;
        if self.unanswered.is_empty() || now < self.since + self.patience + on_its_way {
            return None;
        }
        (self.since, self.patience) = (now, twice(self.patience));
        self.again()
    }

    fn again(&self) -> Option<ToNode> {
        let acked = self.unanswered.keys().next()? - 1;
        let again = |sent: &Sent| Command { acked, ..sent.command.clone() };
        Some(ToNode::Commands(self.unanswered.values().map(again).collect()))
    }

    /// Gives up all commands, because the session is over. Returns the calls that they were for, which nobody answers
    /// any more.
    pub(super) fn give_up(&mut self) -> Vec<CallId> {
        (self.bytes, self.last) = (0, 0);
        std::mem::take(&mut self.unanswered).into_values().map(|sent| sent.call).collect()
    }
}
