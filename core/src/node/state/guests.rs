//! Keeps the access list, and holds commands and questions to the rights in it.
//!
//! A command is checked when it is applied, and a removal ends the guest's sessions in its own entry. So the log alone
//! decides: a command stands before a change of the rights, or obeys that change.

use super::State;
use crate::limits::SESSION_WINDOW;
use crate::meta::{Answer, Key, Memory, Op, Query, Reply, Stop, Txn, Value};
use crate::node::io::Output;
use crate::node::load::Load;
use crate::protocol::{KNOWS_GUESTS, REFUSES_AFTER_RETURN, RETURNS_GATES};
use crate::types::{AccessList, AccessOrder, Cred, Errno, Ino, Object, Principal, SessionId, Squash, Stamp};
use std::borrow::Cow;
use std::sync::Arc;

/// The reason why a question is not run.
pub(in crate::node) enum Denied {
    /// The guest has no row, and gets no answer. Its node is about to close the connection.
    Removed,
    With(Errno),
}

impl State {
    pub(in crate::node) fn access(&self) -> Arc<AccessList> {
        self.read().access.clone()
    }

    pub(super) fn knows_guests(&self) -> bool {
        self.in_force >= Some(KNOWS_GUESTS)
    }

    fn keep_access(&mut self, list: AccessList) {
        let (mut view, list) = (self.write(), Arc::new(list));
        view.put(Key::Access, Value::Access(list.clone()));
        view.access = list;
    }

    /// Records the owner of a session. An operator's session leaves no record.
    pub(super) fn set_owner(&mut self, session: SessionId, who: Principal) {
        if self.access().owner(session) != who {
            let mut list = AccessList::clone(&self.access());
            match who {
                Principal::Operator => list.sessions.remove(&session),
                who => list.sessions.insert(session, who),
            };
            self.keep_access(list);
        }
    }

    /// Carries out an order. Returns the sessions that have to end with it.
    pub(super) fn change_access(&mut self, entry: u64, order: AccessOrder, now: i64) -> Vec<SessionId> {
        let request = order.request;
        let outcome = self.access().after(order, now).map(|list| self.keep_access(list));
        self.does(Output::AccessChanged { request, entry, outcome });
        let list = self.access();
        list.sessions.iter().filter(|(_, who)| list.rights(**who).is_none()).map(|(session, _)| *session).collect()
    }

    /// Returns the caller for whom a principal's question is answered.
    pub(in crate::node) fn asker<'c>(
        &self,
        who: Principal,
        claimed: &'c Cred,
        query: &Query,
        load: &mut Load,
    ) -> Result<Cow<'c, Cred>, Denied> {
        if who == Principal::Operator {
            return Ok(Cow::Borrowed(claimed));
        }
        let view = self.read();
        let rights = view.access.rights(who).ok_or(Denied::Removed)?;
        let txn = Txn::new(&*view, Stamp::default());
        let outcome = txn.may_ask(&rights, query);
        load.keys += txn.keys();
        match outcome {
            Ok(()) => Ok(Cow::Owned(rights.squash.of(claimed))),
            Err(Stop::Errno(errno)) => Err(Denied::With(errno)),
            Err(_) => Err(Denied::With(Errno::EIO)),
        }
    }

    /// Whether a principal may have a copy of an object.
    pub(in crate::node) fn may_see(&self, who: Principal, object: &Object, load: &mut Load) -> bool {
        let view = self.read();
        let txn = Txn::new(&*view, Stamp::default());
        let may = view.access.rights(who).is_some_and(|rights| txn.may_see(&rights, object).is_ok());
        load.keys += txn.keys();
        may
    }

    /// Returns a delegated object whose outdated mode or owner may be the reason for a refusal, which then has to wait for
    /// its return. A request that names anything outside the principal's folder is refused at once, and recalls nothing.
    pub(in crate::node) fn refusal_waits_for(&self, who: Principal, named: &[Ino], load: &mut Load) -> Option<Ino> {
        let view = self.read();
        let (rights, txn) = (view.access.rights(who)?, Txn::new(&*view, Stamp::default()));
        let looks_above = self.in_force >= Some(RETURNS_GATES);
        let gates_of = |ino: &Ino| {
            let gates = txn.gates_of(&rights, *ino).ok()?;
            (gates == [*ino] || (looks_above && !gates.is_empty())).then_some(gates)
        };
        let gates: Option<Vec<_>> = named.iter().map(gates_of).collect();
        load.keys += txn.keys();
        let is_held_by_others =
            |ino: &Ino| view.delegations.holder(*ino).is_some_and(|by| view.access.owner(by) != who);
        gates?.into_iter().flatten().find(is_held_by_others)
    }

    /// Returns the number up to which a session's replies are dropped. A mount that acknowledges nothing would otherwise
    /// make its record grow on every node.
    pub(super) fn taken_for_acked(&self, session: SessionId, number: u64, acked: u64) -> u64 {
        let least = number.saturating_sub(4 * SESSION_WINDOW as u64);
        if acked < least && self.access().owner(session) != Principal::Operator { least } else { acked }
    }

    /// Holds a command to the rights of its session. Returns the reply if the command may not run.
    pub(super) fn confine(
        &mut self,
        session: SessionId,
        cred: &mut Cred,
        op: &mut Op,
        load: &mut Load,
    ) -> Option<Reply> {
        let who = self.read().access.owner(session);
        let stop = self.check(who, session, cred, op, load).err()?;
        if matches!(stop, Stop::Errno(Errno::EACCES)) && self.in_force >= Some(REFUSES_AFTER_RETURN) {
            // Names are not looked up, because the answer must not show what they refer to.
            let named = op.uses_or_locks(&Memory::default());
            if let Some(ino) = self.refusal_waits_for(who, &named, load) {
                return Some(Reply::Done(Answer::Delegated(ino)));
            }
        }
        Some(Reply::Failed(match stop {
            Stop::Errno(Errno::ESTALE) => Errno::ESTALE,
            Stop::Errno(errno) => {
                self.does(Output::Refused { who, what: op.name() });
                errno
            }
            stop => {
                self.stop(format!("the state store cannot be read: {stop:?}"));
                Errno::EIO
            }
        }))
    }

    fn check(
        &self,
        who: Principal,
        session: SessionId,
        cred: &mut Cred,
        op: &mut Op,
        load: &mut Load,
    ) -> Result<(), Stop> {
        // A foreign slice in one's own file would give its bytes away.
        if op.slices().any(|slice| slice.id.session != session) && self.knows_guests() {
            return Err(Errno::EPERM.into());
        }
        if who == Principal::Operator {
            return Ok(());
        }
        let view = self.read();
        let rights = view.access.rights(who).ok_or(Errno::EACCES)?;
        *cred = rights.squash.of(cred);
        if let Op::Write(write) = op {
            write.kill_suid |= rights.squash != Squash::None;
        }
        let txn = Txn::new(&*view, Stamp::default());
        let outcome = txn.may_do(&rights, op);
        load.keys += txn.keys();
        outcome
    }
}
