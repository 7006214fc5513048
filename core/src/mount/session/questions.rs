//! The questions to the node that have no answer yet.

use super::resend::{RESEND_US, twice};
use crate::meta::Query;
use crate::mount::call::CallId;
use crate::mount::under_way::NOBODY;
use crate::session::ToNode;
use crate::types::Cred;
use std::collections::BTreeMap;

/// A question that a call asks.
pub(crate) struct Question {
    pub(crate) call: CallId,
    pub(crate) cred: Cred,
    pub(crate) query: Query,
    /// Whether the answer should bring copies.
    pub(crate) keep: bool,
    /// The number of the message with the question, among all messages of this mount.
    pub(crate) said: u64,
}

/// A question without an answer.
struct Asked {
    question: Question,
    /// When the question was last sent, and how long the mount waits for its answer before it is sent again.
    at: u64,
    patience: u64,
}

impl Asked {
    fn again(&mut self, id: u64, now: u64, patience: u64) -> ToNode {
        (self.at, self.patience) = (now, patience);
        self.message(id)
    }

    fn message(&self, id: u64) -> ToNode {
        let Question { call, cred, query, keep, .. } = &self.question;
        match *call {
            NOBODY => ToNode::Guess { id, query: query.clone() },
            _ => ToNode::Ask { id, cred: cred.clone(), query: query.clone(), keep: *keep },
        }
    }
}

#[derive(Default)]
pub(super) struct Questions {
    asked: BTreeMap<u64, Asked>,
    last: u64,
    /// The highest number that was answered, and the time of the last answer.
    highest_answered: u64,
    answered_at: u64,
}

impl Questions {
    /// Notes a question, and returns the message that asks it.
    pub(super) fn ask(&mut self, question: Question, now: u64) -> ToNode {
        self.last += 1;
        let asked = Asked { question, at: now, patience: RESEND_US };
        let message = asked.message(self.last);
        self.asked.insert(self.last, asked);
        message
    }

    pub(super) fn answered(&mut self, id: u64, now: u64) -> Option<Question> {
        (self.highest_answered, self.answered_at) = (self.highest_answered.max(id), now);
        self.asked.remove(&id).map(|asked| asked.question)
    }

    pub(super) fn has_one_of(&self, call: CallId) -> bool {
        self.asked.values().any(|asked| asked.question.call == call)
    }

    pub(super) fn withdraw(&mut self, call: CallId) {
        self.asked.retain(|_, asked| asked.question.call != call);
    }

    /// Gives all questions new numbers, so that answers which are on their way do not count.
    pub(super) fn renumber(&mut self) {
        for asked in std::mem::take(&mut self.asked).into_values() {
            self.last += 1;
            self.asked.insert(self.last, asked);
        }
    }

    /// Returns all questions, to be sent again.
    pub(super) fn all_again(&mut self, now: u64) -> Vec<ToNode> {
        self.asked.iter_mut().map(|(id, asked)| asked.again(*id, now, RESEND_US)).collect()
    }

    /// Returns the questions that have had no answer for too long, to be sent again. While earlier ones are being
    /// answered, a question is only waiting for its turn on a slow link.
    pub(super) fn late_again(&mut self, now: u64) -> Vec<ToNode> {
        let since =
            |id: u64, asked: &Asked| if id < self.highest_answered { asked.at } else { asked.at.max(self.answered_at) };
        let late = self.asked.iter_mut().filter(|(id, asked)| now >= since(**id, asked) + asked.patience);
        late.map(|(id, asked)| asked.again(*id, now, twice(asked.patience))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::GetStatFs;
    use std::assert_matches;

    #[test]
    fn a_question_is_sent_again_only_if_it_was_passed_over_or_the_answers_have_stopped() {
        let mut questions = Questions::default();
        for call in (1..=5).map(CallId) {
            questions.ask(Question { call, cred: Cred::ROOT, query: GetStatFs {}.into(), keep: false, said: 0 }, 0);
        }
        questions.answered(1, RESEND_US - 1);
        assert_eq!(questions.late_again(RESEND_US), []);
        questions.answered(3, RESEND_US);
        assert_matches!(questions.late_again(RESEND_US)[..], [ToNode::Ask { id: 2, .. }]);
        assert_matches!(
            questions.late_again(2 * RESEND_US)[..],
            [ToNode::Ask { id: 4, .. }, ToNode::Ask { id: 5, .. }]
        );
    }
}
