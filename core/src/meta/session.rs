//! # Sessions: every command is applied exactly once, in order
//!
//! A mount numbers its commands 1, 2, 3 … within its session, and sends each one again until it has the reply. For
//! every session the state keeps the number of the last applied command, and the replies that the mount has not
//! acknowledged. So a command that arrives twice, through another node or after a change of leader, gets exactly the
//! same reply from memory. A command that arrives too early is refused; the mount sends it again in order.
//!
//! Invariants: `replies` are numbered without gaps and end at `last`. The number of an ended session is never reused,
//! so its late commands are refused: the session is fenced.

use super::Answer;
use crate::types::{Errno, Stamp};
use serde::{Deserialize, Serialize};
use std::collections::VecDeque;

/// The state machine's reply to a command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    Done(Answer),
    Failed(Errno),
    /// The reply depends on the caller's supplementary groups. The mount sends the operation again with them, under a
    /// new number.
    NeedGroups,
}

impl Reply {
    /// Returns the approximate size of the reply in bytes.
    pub fn weight(&self) -> usize {
        let bytes = match self {
            Reply::Done(Answer::Records { records, .. }) => records.len(),
            Reply::Done(Answer::Broken(locks)) => size_of_val(&locks[..]),
            _ => 0,
        };
        bytes + 256
    }
}

/// The state of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    /// The host and mount point, to be shown to people.
    pub client: String,
    /// A random number that the mount draws for its greeting, so that a repeated greeting opens only one session.
    pub nonce: u64,
    pub since: Stamp,
    /// The number of the last applied command.
    pub last: u64,
    /// The replies that the mount has not acknowledged yet, the newest at the end.
    pub replies: VecDeque<Reply>,
}

/// The position of a command relative to those already applied.
#[derive(Debug, PartialEq, Eq)]
pub enum Order<'a> {
    /// The command is the next one to apply.
    Next,
    /// The command was applied before, with this reply.
    Again(&'a Reply),
    /// The command was applied, and the mount has acknowledged the reply.
    Settled,
    /// An earlier command is missing.
    Early,
}

impl Session {
    pub fn new(client: String, nonce: u64, since: Stamp) -> Session {
        Session { client, nonce, since, last: 0, replies: VecDeque::new() }
    }

    pub fn order(&self, number: u64) -> Order<'_> {
        if number == self.last + 1 {
            return Order::Next;
        }
        if number > self.last {
            return Order::Early;
        }
        let back = (self.last - number) as usize;
        match self.replies.len().checked_sub(back + 1) {
            Some(at) => Order::Again(&self.replies[at]),
            None => Order::Settled,
        }
    }

    /// Records the reply to the next command, and deletes the acknowledged ones.
    pub fn record(&mut self, reply: Reply, acked: u64) {
        self.last += 1;
        self.replies.push_back(reply);
        let unacked = self.last.saturating_sub(acked) as usize;
        while self.replies.len() > unacked {
            self.replies.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn session_after(n: u64, acked: u64) -> Session {
        let mut s = Session::new("here:/mnt".into(), 7, Stamp::default());
        for i in 1..=n {
            s.record(Reply::Done(Answer::Copied(i)), acked.min(i - 1));
        }
        s
    }

    #[test]
    fn a_command_sent_again_gets_the_first_reply() {
        let s = session_after(5, 2);
        assert_eq!(s.order(6), Order::Next);
        assert_eq!(s.order(7), Order::Early);
        assert_eq!(s.order(5), Order::Again(&Reply::Done(Answer::Copied(5))));
        assert_eq!(s.order(3), Order::Again(&Reply::Done(Answer::Copied(3))));
        assert_eq!(s.order(2), Order::Settled);
    }

    #[test]
    fn acknowledged_replies_are_deleted() {
        let mut s = session_after(5, 0);
        assert_eq!(s.replies.len(), 5);
        s.record(Reply::NeedGroups, 5);
        assert_eq!(s.replies.len(), 1);
        assert_eq!(s.order(6), Order::Again(&Reply::NeedGroups));
    }
}
