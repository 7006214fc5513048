//! The outputs of a step, in their order. Successive replies or commands to the same receiver share a message.

use super::config::Unfit;
use super::io::{Conn, Output};
use super::load::Load;
use crate::meta::Fact;
use crate::protocol::{ToPeer, TreeId};
use crate::session::{Command, Reply, ToMount};
use crate::types::{NodeId, SessionId};
use std::sync::Arc;

/// The limits for one message to the leader: the number of commands, and approximately the bytes. Both are small
/// because [`has_room`] goes through all commands of the message each time.
const COMMANDS_TOGETHER: usize = 64;
/// The limit of bytes holds for replies too.
const BYTES_TOGETHER: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Outbox {
    outputs: Vec<Output>,
    replied: Replied,
    /// The newest version of anything on this node's disk.
    pub(super) keeps: u32,
    /// The work that the step has done.
    pub(super) load: Load,
}

impl Outbox {
    /// Adds an output, unless it reports a version that this node's disk is known to keep.
    pub(super) fn push(&mut self, output: Output) {
        if let Output::Keeps(version) = output {
            if version <= self.keeps {
                return;
            }
            self.keeps = version;
        }
        self.outputs.push(output);
    }

    pub(super) fn begin_step(&mut self) {
        self.load = Load::default();
    }

    pub(super) fn take(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn send(&mut self, to: NodeId, message: ToPeer) {
        self.push(Output::Peer { to, message });
    }

    pub(super) fn tell(&mut self, conn: Conn, message: ToMount) {
        self.push(Output::Mount { conn, message });
    }

    pub(super) fn stop(&mut self, why: impl Into<String>) {
        self.push(Output::Stop(why.into()));
    }

    /// Stops the node, because it cannot continue with its state.
    pub(super) fn stop_unfit(&mut self, unfit: Unfit) {
        match unfit {
            Unfit::Unspoken(unspoken) => self.push(Output::StopUnspoken(unspoken)),
            Unfit::Damaged(why) => self.stop(why),
        }
    }

    /// Has the shell free memory that is no longer needed. Freeing a large amount here would delay the step.
    pub(super) fn free(&mut self, unneeded: impl Send + Sync + 'static) {
        self.push(Output::Free(Arc::new(unneeded)));
    }

    /// Sends a mount the reply to a command.
    pub(super) fn reply(&mut self, conn: Conn, number: u64, reply: Reply) {
        match self.outputs.last_mut() {
            Some(Output::Mount { conn: last, message: ToMount::Replies(replies) })
                if *last == conn && self.replied.takes(&reply) =>
            {
                replies.push((number, reply));
            }
            _ => {
                self.replied = Replied(reply.weight());
                self.tell(conn, ToMount::Replies(vec![(number, reply)]));
            }
        }
    }

    /// Sends a node the reply to a command that came through it.
    pub(super) fn reply_through(&mut self, to: NodeId, reply: (SessionId, u64, Reply)) {
        match self.outputs.last_mut() {
            Some(Output::Peer { to: last, message: ToPeer::Replies(replies) })
                if *last == to && self.replied.takes(&reply.2) =>
            {
                replies.push(reply);
            }
            _ => {
                self.replied = Replied(reply.2.weight());
                self.send(to, ToPeer::Replies(vec![reply]));
            }
        }
    }

    /// Sends the leader a command that the leader has to admit.
    pub(super) fn command(&mut self, leader: NodeId, command: Command) {
        match self.outputs.last_mut() {
            Some(Output::Peer { to, message: ToPeer::Commands(commands) }) if *to == leader && has_room(commands) => {
                commands.push(command);
            }
            _ => self.send(leader, ToPeer::Commands(vec![command])),
        }
    }

    /// Sends the leader a command that this node has admitted in this tree.
    pub(super) fn admitted(&mut self, leader: NodeId, tree: TreeId, command: Command) {
        match self.outputs.last_mut() {
            Some(Output::Peer { to, message: ToPeer::Admitted { tree: same, commands } })
                if (*to, *same) == (leader, tree) && has_room(commands) =>
            {
                commands.push(command);
            }
            _ => self.send(leader, ToPeer::Admitted { tree, commands: vec![command] }),
        }
    }

    /// Tells a mount to resend everything that is unanswered, unless the outputs already tell it so.
    pub(super) fn again(&mut self, conn: Conn) {
        let told = |o: &Output| matches!(o, Output::Mount { conn: to, message: ToMount::Again } if *to == conn);
        if !self.outputs.iter().any(told) {
            self.tell(conn, ToMount::Again);
        }
    }

    /// Returns the position of the reply to a mount's command, if the outputs still have it.
    pub(super) fn reply_to(&self, conn: Conn, number: u64) -> Option<usize> {
        self.outputs.iter().rposition(|output| match output {
            Output::Mount { conn: to, message: ToMount::Replies(replies) } => {
                *to == conn && replies.iter().any(|(replied, _)| *replied == number)
            }
            _ => false,
        })
    }

    /// Sends a mount copies before the reply at this position.
    pub(super) fn copies_before(&mut self, at: usize, conn: Conn, number: u64, facts: Vec<Fact>) {
        match at.checked_sub(1).and_then(|before| self.outputs.get_mut(before)) {
            Some(Output::Mount { conn: to, message: ToMount::Copies(all) }) if *to == conn => all.push((number, facts)),
            _ => {
                let copies = ToMount::Copies(vec![(number, facts)]);
                self.outputs.insert(at, Output::Mount { conn, message: copies });
            }
        }
    }
}

/// The weight of the latest message with replies.
#[derive(Default)]
struct Replied(usize);

impl Replied {
    /// Adds a reply's weight. Returns whether the message had room for the reply.
    fn takes(&mut self, reply: &Reply) -> bool {
        let had_room = self.0 < BYTES_TOGETHER;
        self.0 += reply.weight();
        had_room
    }
}

/// Whether another command may go into the same message. The receiver would refuse a message that is too large.
fn has_room(commands: &[Command]) -> bool {
    commands.len() < COMMANDS_TOGETHER && commands.iter().map(Command::weight).sum::<usize>() < BYTES_TOGETHER
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Answer;

    /// The records of a directory with 1,024 long names are that large, and a mount may ask for many again at once.
    #[test]
    fn long_replies_are_spread_over_messages_in_their_order() {
        let reply = Reply::Done(Answer::Records { answer: Box::new(Answer::Done), records: vec![0; 270_000].into() });
        let mut out = Outbox::default();
        (0..40).for_each(|number| out.reply(Conn(1), number, reply.clone()));
        (40..80).for_each(|number| out.reply_through(NodeId(2), (SessionId(1), number, reply.clone())));
        let numbers = out.take().into_iter().map(|output| match output {
            Output::Mount { message: ToMount::Replies(all), .. } => Vec::from_iter(all.iter().map(|reply| reply.0)),
            Output::Peer { message: ToPeer::Replies(all), .. } => Vec::from_iter(all.iter().map(|reply| reply.1)),
            _ => Vec::new(),
        });
        assert!(numbers.eq(Vec::from_iter(0..80).chunks(4)));
    }
}
