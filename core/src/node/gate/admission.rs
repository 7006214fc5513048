//! The commands that wait to be admitted, and those that were admitted and are not applied yet.

use crate::session::Command;
use crate::types::{Errno, Ino, Numbers, Object, SessionId};
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

#[derive(Default)]
pub(super) struct Admission {
    /// The number of commands that touch each object and are waiting, or admitted and not applied yet.
    changing: BTreeMap<Object, u32>,
    /// Commands that wait, and after them all later ones of their session.
    pub(super) waiting: BTreeMap<SessionId, VecDeque<Waiting>>,
    /// Commands that were admitted and are not applied yet.
    pub(super) under_way: BTreeMap<(SessionId, u64), Admitted>,
    /// The end of the leases on copies that this node gave out before it became the leader. Commands wait for that,
    /// because nobody here knows the copies of that time any more.
    pub(super) closed_until: u64,
}

pub(super) struct Waiting {
    pub(super) command: Command,
    /// The error with which the leader refuses the command.
    pub(super) deny: Option<Errno>,
    pub(super) since: u64,
    pub(super) stage: Stage,
    /// The objects that the command touches, once they were looked up.
    pub(super) objects: Option<Vec<Object>>,
    /// The tokens that the command needs, in the order in which it takes them.
    pub(super) tokens: Vec<Ino>,
    /// How many of the tokens the command has, and whether the next one was requested.
    pub(super) has: usize,
    pub(super) wants: bool,
    /// The last of the copies that were recalled for a delegation.
    pub(super) awaits: Option<Object>,
    /// On a follower: whether other mounts wait for this command, by the leader's word.
    pub(super) is_awaited: bool,
}

/// How far a waiting command has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// The command takes its tokens. Until it has all of them, its names may come to refer to other objects.
    TakesTokens,
    /// The command's objects were looked up while it held all their tokens, so they are final. Copies of them may still
    /// be in the way.
    HasTokens,
    /// Another node has admitted the command. Here it waits only for the earlier ones of its session.
    AdmittedElsewhere,
}

impl Waiting {
    pub(super) fn new(command: Command, deny: Option<Errno>, since: u64, stage: Stage) -> Waiting {
        Waiting {
            command,
            deny,
            since,
            stage,
            objects: None,
            tokens: Vec::new(),
            has: 0,
            wants: false,
            awaits: None,
            is_awaited: false,
        }
    }

    /// Begins anew in another tree. Other nodes admitted their commands under the tokens of the last one.
    pub(super) fn begins_anew(&mut self) {
        (self.stage, self.has, self.wants) = (Stage::TakesTokens, 0, false);
    }
}

/// An admitted command: the objects that it touches, and the tokens that it holds until it is applied.
pub(super) struct Admitted {
    pub(super) objects: Vec<Object>,
    pub(super) tokens: Vec<Ino>,
    /// On a node that does not lead: the command, and when it was last sent to the leader. The node resends the command
    /// by itself. If the mount moved to another node and sent the command from there, it would wait for the tokens that
    /// this node holds for it.
    pub(super) sent: Option<(Command, u64)>,
}

impl Admission {
    pub(super) fn closed_until(until: u64) -> Admission {
        Admission { closed_until: until, ..Admission::default() }
    }

    /// Whether a command that changes this object is waiting or under way.
    pub(super) fn is_changing(&self, object: &Object) -> bool {
        self.changing.contains_key(object)
            || matches!(object, Object::Entry(dir, _) if self.changing.contains_key(&Object::all_names(*dir)))
    }

    /// Whether this object stands for all names of a directory, and a command that changes one of them is waiting or
    /// under way.
    pub(super) fn is_changing_one_of(&self, object: &Object) -> bool {
        let [.., names] = Object::all_of(object.ino());
        object.is_all_names() && self.changing.range(names).any(|(name, _)| name != object)
    }

    pub(super) fn waits(&self, session: SessionId, number: u64) -> bool {
        self.waiting.get(&session).is_some_and(|list| list.iter().any(|waiting| waiting.command.number == number))
    }

    /// Whether a command waits or is under way.
    pub(super) fn has(&self, session: SessionId, number: u64) -> bool {
        self.under_way.contains_key(&(session, number)) || self.waits(session, number)
    }

    /// Returns the weight of the session's commands with these numbers that a follower keeps.
    pub(super) fn weight_of(&self, session: SessionId, numbers: Range<u64>) -> usize {
        let admitted = self.under_way.range((session, numbers.start)..(session, numbers.end));
        let sent = admitted.filter_map(|(_, admitted)| admitted.sent.as_ref().map(|(command, _)| command));
        let waiting = self.waiting.get(&session).into_iter().flatten().map(|waiting| &waiting.command);
        sent.chain(waiting.filter(|command| numbers.contains(&command.number))).map(Command::weight).sum()
    }

    /// Returns the commands that have the token of any of these objects, and will not look up their names again.
    pub(super) fn users_of(&self, inos: &Numbers) -> Vec<(SessionId, u64)> {
        let waiting = self.waiting.values().filter_map(VecDeque::front).filter(|first| first.stage == Stage::HasTokens);
        let waiting = waiting.map(|first| ((first.command.session, first.command.number), &first.tokens));
        let commands = self.under_way.iter().map(|(command, admitted)| (*command, &admitted.tokens)).chain(waiting);
        commands
            .filter(|(_, tokens)| tokens.iter().any(|ino| inos.contains(*ino)))
            .map(|(command, _)| command)
            .collect()
    }

    /// Returns the number of waiting commands.
    pub(super) fn count(&self) -> u64 {
        self.waiting.values().map(|list| list.len() as u64).sum()
    }

    /// Notes that a command of the session was applied. So the later ones are not lost, and need not be sent again yet.
    pub(super) fn hears_of(&mut self, session: SessionId, now: u64) {
        let mut of_session = self.under_way.range_mut((session, 0)..=(session, u64::MAX));
        if let Some((_, Admitted { sent: Some((_, at)), .. })) = of_session.next() {
            *at = now;
        }
    }

    pub(super) fn begin(&mut self, objects: &[Object]) {
        for object in objects {
            *self.changing.entry(object.clone()).or_default() += 1;
        }
    }

    pub(super) fn end(&mut self, objects: &[Object]) {
        for object in objects {
            if let Some(commands) = self.changing.get_mut(object) {
                *commands -= 1;
                if *commands == 0 {
                    self.changing.remove(object);
                }
            }
        }
    }
}
