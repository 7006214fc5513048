//! Questions that wait: on the leader, until it may answer; on other nodes, until the leader has answered.

use super::quota::{Charge, Charged, QUESTION_BYTES, QUESTIONS_BYTES_MAX};
use crate::meta::{Fact, Query};
use crate::node::io::Conn;
use crate::session::Reply;
use crate::types::{Cred, Ino, NodeId, Principal, SessionId};
use std::collections::{BTreeMap, VecDeque};

/// After this long without an answer, a question that was passed to the leader counts as lost.
const ASKED_US: u64 = 10_000_000;
/// The most questions that may wait on one node. Further ones are dropped: mounts ask again if they get no answer.
pub(super) const WAITING_MAX: usize = 65_536;
const _: () = assert!(QUESTIONS_BYTES_MAX / QUESTION_BYTES < WAITING_MAX, "one guest must leave room for others");
/// The most questions of one mount that the leader has at once. Their answers must not fill the stream that other mounts
/// of this node need. The next ones wait here, up to a number.
const AT_LEADER_MAX: usize = 256;
const BEHIND_MAX: usize = 4_096;
/// The further places at the leader for renewals of the mount's lease. All other questions may wait for a silent holder.
const RENEWALS_MAX: usize = 16;

#[derive(Default)]
pub(super) struct Questions {
    /// Questions that were passed to the leader, under this node's own ids.
    asked: BTreeMap<u64, Asked>,
    next: u64,
    /// The sessions as which mounts ask.
    pub(super) sessions: BTreeMap<Conn, SessionId>,
    /// The mounts that have questions at the leader.
    passing: BTreeMap<Conn, Passing>,
    /// Questions that this node, as the leader, cannot answer at this moment or in this step.
    pub(super) waiting: VecDeque<Question>,
    /// On other nodes: questions that this node can answer as soon as it has the tokens that it asked for.
    pub(super) drafted: Vec<Drafted>,
}

/// A mount's listing or lookup, and its answer so far.
pub(super) struct Drafted {
    pub(super) conn: Conn,
    pub(super) id: u64,
    pub(super) wants: Wants,
    pub(super) question: Charged,
    pub(super) draft: Box<Draft>,
    /// The leader is asked if the tokens have not come by then.
    pub(super) until: u64,
}

/// An answer from the state here that may not be given yet, and the tokens that it lacks.
pub(in crate::node) struct Draft {
    pub(super) reply: Reply,
    pub(super) facts: Vec<Fact>,
    /// The entry after which the state was read, unless the next one was being applied.
    pub(super) read_at: Option<u64>,
    pub(super) lacks: Vec<Ino>,
}

/// The questions of one mount that go to the leader.
#[derive(Default)]
struct Passing {
    at_leader: usize,
    /// Those that were not sent yet, by the mount's own ids.
    behind: VecDeque<(u64, Charged)>,
}

impl Passing {
    fn has_room_for_next(&self) -> bool {
        let is_renewal = self.behind.front().is_some_and(|(_, next)| matches!(next.query, Query::GetTerms(_)));
        self.at_leader < AT_LEADER_MAX + if is_renewal { RENEWALS_MAX } else { 0 }
    }
}

/// A mount's question, under the mount's own id, and when it was passed on.
struct Asked {
    conn: Conn,
    id: u64,
    at: u64,
    _charge: Charge,
}

pub(in crate::node) struct Question {
    pub(in crate::node) asker: Asker,
    pub(in crate::node) who: Principal,
    pub(in crate::node) session: Option<SessionId>,
    pub(in crate::node) cred: Cred,
    pub(in crate::node) query: Query,
    pub(super) _charge: Charge,
}

#[derive(Clone, Copy)]
pub(in crate::node) enum Asker {
    Mount { conn: Conn, id: u64, wants: Wants },
    Peer(NodeId, u64),
}

/// The purpose of a mount's question.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::node) enum Wants {
    Answer,
    AnswerAndCopies,
    /// Only the copies, because the question is a guess.
    Copies,
}

impl Questions {
    /// Begins with a random question id. Otherwise a late answer to a question from before a restart could match a new
    /// question.
    pub(super) fn new(seed: u64) -> Questions {
        Questions { next: seed >> 1, ..Questions::default() }
    }

    pub(super) fn wait(&mut self, question: Question) {
        if self.waiting.len() < WAITING_MAX {
            self.waiting.push_back(question);
        }
    }

    /// Takes a question for the leader. It is sent when [`Self::next_of`] returns it.
    pub(super) fn pass_on(&mut self, conn: Conn, id: u64, question: Charged) {
        let passing = self.passing.entry(conn).or_default();
        match question.query {
            Query::GetTerms(_) => passing.behind.push_front((id, question)),
            _ => passing.behind.push_back((id, question)),
        }
        passing.behind.truncate(BEHIND_MAX);
    }

    /// Returns the next question of this mount that the leader may get now, with the question's id there.
    pub(super) fn next_of(&mut self, conn: Conn, now: u64) -> Option<(u64, Cred, Query)> {
        let passing = self.passing.get_mut(&conn).filter(|passing| passing.has_room_for_next())?;
        let (id, Charged { cred, query, charge }) = passing.behind.pop_front()?;
        passing.at_leader += 1;
        let own = self.next;
        self.next += 1;
        self.asked.insert(own, Asked { conn, id, at: now, _charge: charge });
        Some((own, cred, query))
    }

    /// Returns the mount that asked the question with this id, and the mount's own id.
    pub(super) fn answered(&mut self, id: u64) -> Option<(Conn, u64)> {
        let Asked { conn, id, .. } = self.asked.remove(&id)?;
        if let Some(passing) = self.passing.get_mut(&conn) {
            passing.at_leader -= 1;
            if passing.at_leader == 0 && passing.behind.is_empty() {
                self.passing.remove(&conn);
            }
        }
        Some((conn, id))
    }

    pub(super) fn mount_lost(&mut self, conn: Conn) {
        self.sessions.remove(&conn);
        self.asked.retain(|_, asked| asked.conn != conn);
        self.passing.remove(&conn);
        self.drafted.retain(|drafted| drafted.conn != conn);
    }

    /// Forgets the questions that were passed to the leader, because the mounts ask them again.
    pub(super) fn ask_again(&mut self) {
        self.asked.clear();
        self.passing.clear();
        self.drafted.clear();
    }

    /// Forgets questions that count as lost, the oldest first. Their mounts have asked again meanwhile. Returns these
    /// mounts.
    pub(super) fn forget_lost(&mut self, now: u64) -> Vec<Conn> {
        let mut mounts = Vec::new();
        while let Some((id, _)) = self.asked.first_key_value().filter(|(_, oldest)| now >= oldest.at + ASKED_US) {
            mounts.extend(self.answered(*id).map(|(conn, _)| conn));
        }
        mounts
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{GetAttr, GetTerms};

    const FLOOD: Conn = Conn(1);
    const ONE: Conn = Conn(2);

    fn ask(questions: &mut Questions, conn: Conn, ids: std::ops::Range<u64>) {
        for id in ids {
            let query = GetAttr { ino: Ino::ROOT }.into();
            questions.pass_on(conn, id, Charged { cred: Cred::ROOT, query, charge: Charge::default() });
        }
    }

    fn sent(questions: &mut Questions, conn: Conn, now: u64) -> Vec<u64> {
        std::iter::from_fn(|| questions.next_of(conn, now)).map(|(id, ..)| id).collect()
    }

    #[test]
    fn a_mount_that_asks_without_end_has_a_few_questions_at_the_leader() {
        let mut questions = Questions::new(0);
        ask(&mut questions, FLOOD, 0..1_000);
        let mut at_leader = VecDeque::from(sent(&mut questions, FLOOD, 0));
        assert_eq!(at_leader.len(), AT_LEADER_MAX);
        ask(&mut questions, ONE, 0..1);
        assert_eq!(sent(&mut questions, ONE, 0).len(), 1, "the others are as fast as before");
        let mut answered = Vec::new();
        while let Some(id) = at_leader.pop_front() {
            answered.extend(questions.answered(id).map(|(_, id)| id));
            at_leader.extend(sent(&mut questions, FLOOD, 0));
        }
        assert_eq!(answered, (0..1_000).collect::<Vec<_>>());
    }

    #[test]
    fn a_few_renewals_pass_the_questions_that_wait() {
        let mut questions = Questions::new(0);
        ask(&mut questions, FLOOD, 0..1_000);
        sent(&mut questions, FLOOD, 0);
        let passed = (1_000..2_000).take_while(|id| {
            let query = GetTerms {}.into();
            questions.pass_on(FLOOD, *id, Charged { cred: Cred::ROOT, query, charge: Charge::default() });
            matches!(questions.next_of(FLOOD, 0), Some((.., Query::GetTerms(_))))
        });
        assert_eq!(passed.count(), RENEWALS_MAX);
    }

    #[test]
    fn questions_whose_answers_were_lost_make_room_for_the_next() {
        let mut questions = Questions::new(0);
        ask(&mut questions, FLOOD, 0..AT_LEADER_MAX as u64 + 1);
        sent(&mut questions, FLOOD, 0);
        assert_eq!(questions.forget_lost(ASKED_US - 1), []);
        assert_eq!(questions.forget_lost(ASKED_US).first(), Some(&FLOOD));
        assert_eq!(sent(&mut questions, FLOOD, ASKED_US).len(), 1);
    }
}
