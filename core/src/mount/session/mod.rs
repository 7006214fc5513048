//! The mount's end of its session: greeting, and sending everything until it is answered.

mod commands;
mod questions;
mod resend;

pub(super) use commands::{Commands, Sent};
pub(super) use questions::Question;

use super::call::CallId;
use super::io::Output;
use crate::limits::KEEPALIVE_MS;
use crate::meta::Op;
use crate::session::ToNode;
use crate::types::{Cred, SessionId};
use questions::Questions;
use resend::RESEND_US;

/// A request to send again counts once in this time, because each of several messages that were lost together causes
/// one.
const AGAIN_US: u64 = 50_000;

pub(super) struct Session {
    id: Option<SessionId>,
    /// The mount's name, for people, and the nonce of its next greeting.
    client: String,
    nonce: u64,
    stream: Stream,
    commands: Commands,
    questions: Questions,
    /// When everything was last sent again, and whether that was asked for since.
    last_again: u64,
    again: bool,
}

/// The stream to the node.
#[derive(Default)]
struct Stream {
    connected: bool,
    /// Counts streams.
    number: u64,
    /// Whether nothing was asked on this stream yet.
    is_new: bool,
    welcome: bool,
    last_alive: u64,
    last_hello: u64,
}

/// The meaning of a node's welcome.
pub(super) enum Welcome {
    /// The greeting is from before this mount was fenced, and is answered late.
    Late,
    /// The greeting got another session, so the one that this mount has is over.
    Other,
    /// The session goes on, or begins, and nothing was asked on this stream yet.
    OnNewStream,
    /// The session goes on.
    Again,
}

impl Session {
    pub(super) fn new(client: String, nonce: u64) -> Session {
        Session {
            id: None,
            client,
            nonce,
            stream: Stream::default(),
            commands: Commands::default(),
            questions: Questions::default(),
            last_again: 0,
            again: false,
        }
    }

    pub(super) fn id(&self) -> Option<SessionId> {
        self.id
    }

    pub(super) fn nonce(&self) -> u64 {
        self.nonce
    }

    /// Whether a node has welcomed the mount on this stream.
    pub(super) fn is_up(&self) -> bool {
        self.stream.welcome
    }

    pub(super) fn commands(&self) -> &Commands {
        &self.commands
    }
}

/// Greeting.
impl Session {
    pub(super) fn linked(&mut self, now: u64, out: &mut Vec<Output>) {
        self.stream.connected = true;
        self.stream.number += 1;
        self.stream.is_new = true;
        self.stream.welcome = false;
        self.greet(now, out);
    }

    pub(super) fn unlinked(&mut self) {
        self.stream.connected = false;
        self.stream.welcome = false;
    }

    pub(super) fn greet(&mut self, now: u64, out: &mut Vec<Output>) {
        self.stream.last_hello = now;
        let (session, client, nonce) = (self.id, self.client.clone(), self.nonce);
        out.push(Output::Tell(ToNode::Hello { session, client, nonce, link: self.stream.number }));
    }

    pub(super) fn welcomed(&mut self, session: SessionId, nonce: u64) -> Welcome {
        if nonce != self.nonce {
            return Welcome::Late;
        }
        if self.id.is_some_and(|mine| mine != session) {
            return Welcome::Other;
        }
        self.id = Some(session);
        self.stream.welcome = true;
        if std::mem::take(&mut self.stream.is_new) { Welcome::OnNewStream } else { Welcome::Again }
    }

    /// Ends the session. Returns the calls whose commands may have happened or not.
    ///
    /// The next session asks all questions anew. An old answer could open a file that the leader is about to free.
    pub(super) fn end(&mut self) -> Vec<CallId> {
        self.id = None;
        self.stream.welcome = false;
        self.nonce = self.nonce.wrapping_mul(0x9E37_79B9_7F4A_7C15).wrapping_add(1);
        self.questions.renumber();
        self.commands.give_up()
    }
}

/// Sending.
impl Session {
    /// Sends a command for a call, until it has a reply. `said` is the message's number among all of this mount.
    pub(super) fn send(&mut self, call: CallId, said: u64, cred: Cred, op: Op, now: u64, out: &mut Vec<Output>) {
        let Some(session) = self.id else { return };
        let command = self.commands.send(session, call, said, cred, op, now);
        match out.last_mut() {
            Some(Output::Tell(ToNode::Commands(commands))) => commands.push(command),
            _ => out.push(Output::Tell(ToNode::Commands(vec![command]))),
        }
    }

    pub(super) fn replied(&mut self, number: u64, now: u64) -> Option<Sent> {
        self.commands.replied(number, now)
    }

    /// Asks the node a question, until it is answered.
    pub(super) fn ask(&mut self, question: Question, now: u64, out: &mut Vec<Output>) {
        let message = self.questions.ask(question, now);
        if self.is_up() {
            out.push(Output::Tell(message));
        }
    }

    pub(super) fn answered(&mut self, id: u64, now: u64) -> Option<Question> {
        self.questions.answered(id, now)
    }

    pub(super) fn is_asking(&self, call: CallId) -> bool {
        self.questions.has_one_of(call)
    }

    pub(super) fn withdraw_question(&mut self, call: CallId) {
        self.questions.withdraw(call);
    }
}

/// Sending again.
impl Session {
    /// Notes that the node asked for everything again.
    pub(super) fn asked_again(&mut self, now: u64, out: &mut Vec<Output>) {
        self.again = true;
        // There may be a new leader, which waits for a sign of life.
        self.stream.last_alive = 0;
        self.send_again_if_asked(now, out);
    }

    /// Sends everything again if the node asked for that, but only once in a while. Otherwise each of many questions
    /// that were told to come again would bring back all of them, and those all of them again.
    fn send_again_if_asked(&mut self, now: u64, out: &mut Vec<Output>) {
        if self.again && now >= self.last_again + AGAIN_US && self.is_up() {
            self.send_again(now, out);
        }
    }

    /// Sends everything unanswered again, in order.
    pub(super) fn send_again(&mut self, now: u64, out: &mut Vec<Output>) {
        (self.again, self.last_again) = (false, now);
        out.extend(self.commands.all_again(now).map(Output::Tell));
        out.extend(self.questions.all_again(now).into_iter().map(Output::Tell));
    }

    /// Greets and shows a sign of life when it is time, and sends again what was asked for or has waited for long.
    pub(super) fn tick(&mut self, now: u64, out: &mut Vec<Output>) {
        if self.stream.connected && !self.is_up() && now >= self.stream.last_hello + RESEND_US {
            self.greet(now, out);
        }
        if !self.is_up() {
            return;
        }
        if now >= self.stream.last_alive + KEEPALIVE_MS * 1000 {
            self.stream.last_alive = now;
            out.push(Output::Tell(ToNode::Alive));
        }
        self.send_again_if_asked(now, out);
        out.extend(self.commands.late_again(now).map(Output::Tell));
        out.extend(self.questions.late_again(now).into_iter().map(Output::Tell));
    }
}
