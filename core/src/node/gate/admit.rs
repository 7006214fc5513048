//! Admits the commands that may change objects now.
//!
//! **Tokens.** A command is admitted when it holds the tokens of all objects that it touches, exclusively, and keeps
//! them until this node has applied it. On every node, commands take tokens in the order of the inode numbers, so that
//! they never wait for each other in a circle. The later tokens of a waiting command, and those of the commands
//! after it, come meanwhile without being held. Otherwise each of them would cost its own round trip.
//!
//! **Names** are changed by one command at a time, because the objects that a command touches depend on what its names
//! refer to. If a command had to wait for tokens, its names may refer to other objects by then, so they are looked up
//! again.
//!
//! **Travelling.** If a node holds none of the objects that a command touches, the command *travels*: the leader admits
//! the command, under the leader's own tokens. So the first change of an object costs one trip to the leader, as it
//! would without tokens. While a command of a session travels, the later ones of that session travel too. If this node
//! admitted them, they could overtake the first one, and each might wait for the other.

use super::admission::{Admitted, Stage, Waiting};
use super::{Answered, Gate, Here, Outbox, tell_recalls};
use crate::limits::{SESSION_WINDOW, SESSION_WINDOW_BYTES};
use crate::meta::ops::GiveWay;
use crate::meta::{Fault, Op};
use crate::node::here::Connected;
use crate::node::io::Conn;
use crate::protocol::Item;
use crate::session::Command;
use crate::types::{Errno, Ino, Name, Object, Principal, SessionId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// If no command of a session was applied for this long, its admitted commands are sent to the leader again.
const HELD_AGAIN_US: u64 = 500_000;

impl Gate {
    /// Takes a command, and admits it now or later: once it has its tokens, no other mount here has copies in the way,
    /// and all earlier commands of the session are admitted. A leader gets the admitted command back, to propose it.
    /// Other nodes send the command to the leader.
    ///
    /// `elsewhere`: another node has admitted the command, so it waits only for the earlier commands of its session.
    pub(in crate::node) fn admit(
        &mut self,
        (command, deny): (Command, Option<Errno>),
        elsewhere: bool,
        here: &Here,
        connected: &Connected,
        out: &mut Outbox,
    ) -> Option<Item> {
        let (session, number) = (command.session, command.number);
        if self.admission.waits(session, number) {
            return None;
        }
        let stage = if elsewhere { Stage::AdmittedElsewhere } else { Stage::TakesTokens };
        let mut waiting = Waiting::new(command, deny, here.mono(), stage);
        if let Some(before) = self.admission.waiting.get_mut(&session) {
            if !elsewhere && deny.is_none() && out.load.may_look() {
                let objects = waiting.command.op.touches(&*here.state.read()).unwrap_or_default();
                out.load.looks();
                for ino in BTreeSet::from_iter(objects.iter().map(Object::ino)) {
                    self.tokens.summon(ino, here.mono());
                }
            }
            before.push_back(waiting);
        } else if out.load.may_look() && self.may_change(&mut waiting, here, connected, out) {
            return self.goes_on(waiting, here, out);
        } else {
            self.admission.waiting.insert(session, VecDeque::from([waiting]));
        }
        None
    }

    /// Admits the waiting commands that need not wait any longer. Returns those that a leader has to propose.
    pub(in crate::node) fn admit_waiting(&mut self, here: &Here, connected: &Connected, out: &mut Outbox) -> Vec<Item> {
        // The session that has waited longest comes first. Otherwise others could keep a name from it for ever.
        let waiting = self.admission.waiting.iter();
        let mut sessions: Vec<(u64, SessionId)> =
            waiting.filter_map(|(session, list)| Some((list.front()?.since, *session))).collect();
        sessions.sort_unstable();
        let mut admitted = Vec::new();
        for (_, session) in sessions {
            let Some(mut list) = self.admission.waiting.remove(&session) else { continue };
            while let Some(first) = list.front_mut()
                && out.load.may_look()
            {
                if self.may_change(first, here, connected, out) {
                    admitted.extend(list.pop_front().and_then(|first| self.goes_on(first, here, out)));
                } else if !self.give_way(&mut list, here) {
                    break;
                }
            }
            if !list.is_empty() {
                self.admission.waiting.insert(session, list);
            }
        }
        admitted
    }

    /// Returns an admitted command if this node leads. Other nodes send the command to the leader.
    fn goes_on(&mut self, mut waiting: Waiting, here: &Here, out: &mut Outbox) -> Option<Item> {
        let (session, number) = (waiting.command.session, waiting.command.number);
        if !here.leads() && here.state.has_applied(session, number) {
            self.wants_nothing(&mut waiting, here);
            pass_on(waiting.command, here, out);
            return None;
        }
        let Waiting { command, deny, objects, tokens, .. } = waiting;
        if let Some(objects) = objects {
            let sent = (!here.leads()).then(|| (command.clone(), here.mono()));
            self.admission.under_way.insert((session, number), Admitted { objects, tokens, sent });
        }
        if here.leads() {
            return Some(Item::Command { command, deny });
        }
        self.send_admitted(command, here, out);
        None
    }

    fn send_admitted(&self, command: Command, here: &Here, out: &mut Outbox) {
        if let Some(leader) = here.consensus.leader() {
            out.admitted(leader, self.tree().id, command);
        }
    }

    /// Takes a command of a mount on a node that does not lead. The node admits the command itself if it holds any of
    /// the objects that the command touches. Otherwise the command travels. `again`: the leader may have the command
    /// already. `travels`: an earlier command of the session is on its way to the leader. `answered`: the highest
    /// number that is known to be answered. Returns whether this command travels too.
    pub(in crate::node) fn admit_or_pass_on(
        &mut self,
        command: Command,
        (again, travels, answered): (bool, bool, u64),
        here: &Here,
        connected: &Connected,
        out: &mut Outbox,
    ) -> bool {
        let (session, number) = (command.session, command.number);
        if here.state.has_applied(session, number) {
            pass_on(command, here, out);
        } else if let Some(admitted) = self.admission.under_way.get(&(session, number)) {
            // The tokens were taken for the first command with this number, whatever the mount sends now.
            self.send_admitted(admitted.sent.as_ref().map_or(command, |(first, _)| first.clone()), here, out);
        } else if here.state.access().owner(session) != Principal::Operator && !self.is_in_turn(&command, answered) {
            pass_on(command, here, out);
            return true;
        } else if self.admission.waiting.contains_key(&session)
            || !(again || travels || self.holds_nothing_of(&command, here))
        {
            let _to_the_leader = self.admit((command, None), false, here, connected, out);
        } else {
            pass_on(command, here, out);
            return true;
        }
        false
    }

    /// Whether a command follows the earlier ones without a gap, and within the window. Any other one could keep its
    /// tokens and its memory for ever.
    fn is_in_turn(&self, &Command { session, number, .. }: &Command, answered: u64) -> bool {
        let before = number.saturating_sub(1);
        let is_here =
            self.admission.under_way.contains_key(&(session, before)) || self.admission.waits(session, before);
        let has_room = || self.admission.weight_of(session, answered + 1..number) < SESSION_WINDOW_BYTES;
        before <= answered || is_here && before - answered < SESSION_WINDOW as u64 && has_room()
    }

    fn holds_nothing_of(&self, command: &Command, here: &Here) -> bool {
        if !self.tokens.is_in_tree() {
            return true;
        }
        let Ok(objects) = command.op.touches(&*here.state.read()) else { return true };
        // A journal needs no tokens. If it travelled, so would the commands after it.
        let is_journal = objects.is_empty() && command.op.is_about_delegations();
        !is_journal && !objects.iter().any(|object| self.tokens.holds(object.ino()))
    }

    /// Whether a command can be admitted now. Requests the tokens that the command lacks, and then recalls the copies
    /// that are in its way.
    fn may_change(&mut self, waiting: &mut Waiting, here: &Here, connected: &Connected, out: &mut Outbox) -> bool {
        let (session, number) = (waiting.command.session, waiting.command.number);
        if waiting.deny.is_some()
            || waiting.stage == Stage::AdmittedElsewhere
            || here.state.has_applied(session, number)
        {
            return true;
        }
        here.mono() >= self.admission.closed_until
            && self.take_tokens(waiting, here, out)
            && self.recall_copies(waiting, connected.get(&session).copied(), here, out)
    }

    /// Returns whether a command has its names to itself, and the tokens of the objects that they refer to.
    fn take_tokens(&mut self, waiting: &mut Waiting, here: &Here, out: &mut Outbox) -> bool {
        let taken = |(dir, name): (Ino, &Name)| self.admission.is_changing(&Object::Entry(dir, name.clone()));
        if waiting.objects.is_none() && waiting.command.op.names().into_iter().any(taken) {
            return false;
        }
        while waiting.stage == Stage::TakesTokens {
            // The objects are looked up at first, and again once the command holds the tokens that it needed then: its
            // names may refer to other objects by now.
            if (waiting.objects.is_none() || self.has_tokens(waiting, here))
                && self.look_what_it_touches(waiting, here, out).is_err()
            {
                out.stop("the state store cannot be read");
                return false;
            }
            if !self.has_tokens(waiting, here) {
                return false;
            }
        }
        true
    }

    /// Recalls the copies that are in the way of a command of the mount `by`. Returns whether all are back.
    fn recall_copies(&mut self, waiting: &mut Waiting, by: Option<Conn>, here: &Here, out: &mut Outbox) -> bool {
        let (now, Some(objects)) = (here.mono(), &waiting.objects) else { return true };
        // A delegation may concern thousands of copies. Going through them in every step would delay their return.
        if waiting.awaits.as_ref().is_some_and(|last| self.copies.is_coming_back(last, by, now)) {
            return false;
        }
        if self.single_out(&waiting.command.op, objects, by, here).is_err() {
            out.stop("the state store cannot be read");
            return false;
        }
        let delegated = waiting.command.op.delegates();
        let asked = match delegated {
            Some(inos) => {
                let given = self.copies.given_to_others(inos, by);
                waiting.awaits = given.last().cloned();
                self.copies.ask_back_unless(&given, |_, conn| Some(conn) == by, now)
            }
            None => self.copies.ask_back(objects, by, now),
        };
        // Copies of departed mounts, or names that are gone, may have filled the last round of recalls.
        if asked.is_empty() && !delegated.is_some_and(|inos| self.copies.are_shared(inos, by)) {
            self.copies.share_names(objects, by, now);
            return true;
        }
        tell_recalls(asked, out);
        false
    }

    /// Prepares the recall of those copies in a command's way that came with listings.
    fn single_out(&mut self, op: &Op, objects: &[Object], by: Option<Conn>, here: &Here) -> Result<(), Fault> {
        let state = &*here.state.read();
        match op.delegates() {
            Some(inos) => inos.iter().try_for_each(|ino| self.copies.single_out_all_of(*ino, by, state)),
            None => self.copies.single_out(objects, state),
        }
    }

    /// Looks up the objects that a command touches and the tokens that it needs. The result is final if the command
    /// held all of these tokens already. Otherwise the command gives back those after the first new one, because all
    /// commands must take them in the same order. It keeps the others, or another node could change its names every time.
    fn look_what_it_touches(&mut self, waiting: &mut Waiting, here: &Here, out: &mut Outbox) -> Result<(), Fault> {
        out.load.looks();
        let objects = waiting.command.op.touches(&*here.state.read())?;
        let mut tokens = waiting.tokens.clone();
        tokens.extend(objects.iter().map(Object::ino));
        tokens.sort_unstable();
        tokens.dedup();
        self.admission.begin(&objects);
        self.admission.end(&waiting.objects.replace(objects).unwrap_or_default());
        if tokens == waiting.tokens {
            waiting.stage = Stage::HasTokens;
        } else {
            waiting.stage = Stage::TakesTokens;
            let before = std::mem::replace(&mut waiting.tokens, tokens);
            let held = &before[..waiting.has];
            waiting.has = held.iter().zip(&waiting.tokens).take_while(|(held, needed)| held == needed).count();
            held[waiting.has..].iter().for_each(|ino| self.end_use(*ino, here));
        }
        Ok(())
    }

    /// Takes the tokens that a command needs, as far as they are here. Returns whether the command has all of them and
    /// the state here is as new as they require.
    fn has_tokens(&mut self, waiting: &mut Waiting, here: &Here) -> bool {
        let at_once = waiting.has == 0 && !waiting.wants;
        // A command that touches all names of a directory comes after those that have looked up one of them.
        if at_once && waiting.objects.iter().flatten().any(|object| self.admission.is_changing_one_of(object)) {
            return false;
        }
        while let Some(&ino) = waiting.tokens.get(waiting.has) {
            let has = if waiting.wants { self.tokens.take(ino) } else { self.tokens.want(ino, here.mono()) };
            waiting.wants = !has;
            if !has {
                if at_once {
                    for later in &waiting.tokens[waiting.has + 1..] {
                        self.tokens.summon(*later, here.mono());
                    }
                }
                return false;
            }
            waiting.has += 1;
        }
        let is_current = waiting.tokens.iter().all(|ino| self.tokens.is_current(*ino, here.applied()));
        // All tokens came at once, so nothing has changed since the lookup.
        if at_once && is_current {
            waiting.stage = Stage::HasTokens;
        }
        is_current
    }

    /// Releases the tokens of a command that was applied, or never will be. Returns the objects that the command
    /// touches, if it was admitted here.
    pub(in crate::node) fn settled(&mut self, session: SessionId, number: u64, here: &Here) -> Vec<Object> {
        let Some(Admitted { objects, tokens, .. }) = self.admission.under_way.remove(&(session, number)) else {
            return Vec::new();
        };
        self.admission.end(&objects);
        for ino in objects.iter().filter(|object| object.is_all_names()).map(Object::ino) {
            self.copies.changed_hands(ino);
            if here.state.holder(ino).is_none() {
                self.copies.prune_later(ino);
            }
        }
        for ino in tokens {
            self.end_use(ino, here);
        }
        self.admission.hears_of(session, here.mono());
        objects
    }

    /// Notes that a command's reply is about to be sent, and that the kernel will ask about the objects that the
    /// command touched.
    pub(in crate::node) fn will_reply(&mut self, conn: Conn, number: u64, touched: Vec<Object>) {
        if !touched.is_empty() {
            self.answered.push(Answered { conn, number, touched });
        }
    }

    /// Gives back everything that a waiting command holds or has requested. The command will not be admitted here.
    pub(super) fn wants_nothing(&mut self, waiting: &mut Waiting, here: &Here) {
        self.admission.end(&waiting.objects.take().unwrap_or_default());
        let tokens = std::mem::take(&mut waiting.tokens);
        if std::mem::take(&mut waiting.wants)
            && let Some(ino) = tokens.get(waiting.has)
        {
            self.tokens.withdraw(*ino);
        }
        for ino in tokens.into_iter().take(std::mem::take(&mut waiting.has)) {
            self.end_use(ino, here);
        }
    }

    /// Notes on the leader that another node has admitted this command. If the command also waits here, it no longer
    /// needs tokens of this node. Returns whether the command waits here.
    pub(in crate::node) fn is_admitted_elsewhere(&mut self, command: &Command, here: &Here) -> bool {
        let (session, number) = (command.session, command.number);
        let Some(mut list) = self.admission.waiting.remove(&session) else { return false };
        let found = list.iter_mut().find(|waiting| waiting.command.number == number);
        let waits = found.is_some();
        if let Some(waiting) = found {
            self.wants_nothing(waiting, here);
            waiting.stage = Stage::AdmittedElsewhere;
            match (&waiting.command.op, &command.op) {
                // One node has had the command give way. That needs no tokens, whichever node it was.
                (Op::GiveWay(_), _) | (_, Op::GiveWay(_)) => waiting.command.op = GiveWay {}.into(),
                // A mount has sent two commands with one number. The other node has the tokens only for its own.
                (own, other) if own != other => waiting.deny = Some(Errno::EINVAL),
                _ => {}
            }
        }
        self.admission.waiting.insert(session, list);
        waits
    }

    /// Sends the admitted commands of a session again if none of its commands was applied for a while.
    pub(super) fn send_admitted_again(&mut self, here: &Here, out: &mut Outbox) {
        let now = here.mono();
        let mut again = Vec::new();
        let mut silent = None;
        let mut before = None;
        for ((session, _), admitted) in &mut self.admission.under_way {
            let Some((command, at)) = &mut admitted.sent else { continue };
            let is_first = before.replace(*session) != Some(*session);
            if is_first && now >= *at + HELD_AGAIN_US {
                silent = Some(*session);
            }
            if silent == Some(*session) {
                *at = now;
                again.push(command.clone());
            }
        }
        for command in again {
            self.send_admitted(command, here, out);
        }
    }

    /// Drops the session's waiting commands. Its mount sends them again, perhaps to another node.
    pub(in crate::node) fn nothing_waits_of(&mut self, session: SessionId, here: &Here) {
        for mut waiting in self.admission.waiting.remove(&session).into_iter().flatten() {
            self.wants_nothing(&mut waiting, here);
        }
    }

    /// Drops all commands of a session that is over.
    pub(in crate::node) fn nothing_more_of(&mut self, session: SessionId, here: &Here) {
        self.nothing_waits_of(session, here);
        self.settle_all(|id, _| id == session, here);
    }

    /// Settles the commands that are already applied in the state that this node has fetched from another one.
    pub(in crate::node) fn settle_applied(&mut self, here: &Here) {
        let sessions: BTreeMap<SessionId, u64> =
            here.state.sessions().iter().map(|(id, session)| (*id, session.last)).collect();
        self.settle_all(|id, number| sessions.get(&id).is_none_or(|last| number <= *last), here);
    }

    fn settle_all(&mut self, which: impl Fn(SessionId, u64) -> bool, here: &Here) {
        let done: Vec<(SessionId, u64)> =
            self.admission.under_way.keys().filter(|(id, number)| which(*id, *number)).copied().collect();
        for (id, number) in done {
            self.settled(id, number, here);
        }
    }

    /// Drops all waiting commands. Their senders send them again.
    pub(in crate::node) fn nothing_waits(&mut self, here: &Here) {
        for mut waiting in std::mem::take(&mut self.admission.waiting).into_values().flatten() {
            self.wants_nothing(&mut waiting, here);
        }
    }
}

/// Sends a command to the leader, which admits it, or answers it if it was applied already.
fn pass_on(command: Command, here: &Here, out: &mut Outbox) {
    if let Some(leader) = here.consensus.leader() {
        out.command(leader, command);
    }
}
