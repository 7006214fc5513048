//! Holds commands to the [delegations](crate::meta::delegation) in the state.

use super::{Effect, Refusal, State};
use crate::limits::{COVERS_MAX, REPLAYED_WRITE_MAX, SESSION_WINDOW_BYTES};
use crate::meta::ops::{Settle, Write, WriteAt, WriteData};
use crate::meta::{Answer, Fault, Key, Op, Reply, Store, Value, is_crowded};
use crate::node::io::Output;
use crate::protocol::{
    BOUNDS_FORWARDS, DELEGATES, DELEGATES_LARGE, DELEGATES_LOCKS, GIVES_WAY, HANDS_OVER, Item, JOINS_WRITES,
    LISTS_RANGES, REPLAYS_COPY_RANGE, REPLAYS_LONG_WRITES, REVOKES_SOME, WRITES_WITHIN,
};
use crate::types::{Errno, Ino, SessionId};
use crate::view::Memo;
use std::collections::BTreeMap;
use std::sync::Arc;

impl State {
    /// Whether the version in force knows delegations.
    pub(in crate::node) fn delegates(&self) -> bool {
        self.in_force >= Some(DELEGATES)
    }

    /// Whether a delegation covers the locks of its object in the version in force.
    pub(in crate::node) fn delegates_locks(&self) -> bool {
        self.in_force >= Some(DELEGATES_LOCKS)
    }

    /// Whether the version in force delegates large directories.
    pub(in crate::node) fn delegates_large(&self) -> bool {
        self.in_force >= Some(DELEGATES_LARGE)
    }

    /// Whether the version in force lets a holder keep copies of the objects that it returns.
    pub(in crate::node) fn hands_over(&self) -> bool {
        self.in_force >= Some(HANDS_OVER)
    }

    /// Whether the version in force lets a holder copy files ahead. The holder relies on the usual `extents_at_once`.
    pub(in crate::node) fn replays_copy_range(&self) -> bool {
        self.in_force >= Some(REPLAYS_COPY_RANGE)
    }

    /// Whether the version in force lets one command repeat writes to several files.
    pub(in crate::node) fn joins_writes(&self) -> bool {
        self.in_force >= Some(JOINS_WRITES)
    }

    /// Whether the version in force lets a replayed write carry as many bytes as a slice.
    pub(in crate::node) fn replays_long_writes(&self) -> bool {
        self.in_force >= Some(REPLAYS_LONG_WRITES)
    }

    /// Whether the version in force lets a holder list the allocated ranges of a file.
    pub(in crate::node) fn lists_ranges(&self) -> bool {
        self.in_force >= Some(LISTS_RANGES)
    }

    /// Whether the version in force revokes delegations of sessions that are alive.
    pub(in crate::node) fn revokes_some(&self) -> bool {
        self.in_force >= Some(REVOKES_SOME)
    }

    /// Whether the version in force has writes that never make their file longer.
    pub(in crate::node) fn writes_within(&self) -> bool {
        self.in_force >= Some(WRITES_WITHIN)
    }

    /// Whether the version in force knows an operation.
    pub(in crate::node) fn knows(&self, op: &Op) -> bool {
        let is_long = |part: &Op| match part {
            Op::Write(Write { data: WriteData::Inline(bytes), .. }) => bytes.len() > REPLAYED_WRITE_MAX,
            _ => false,
        };
        let is_within = |part: &Op| matches!(part, Op::Write(Write { at: WriteAt::Within(_), .. }));
        match op {
            _ if op.parts().any(is_within) => self.writes_within(),
            _ if op.parts().any(is_long) => self.replays_long_writes(),
            Op::DelegateLarge(_) => self.delegates_large(),
            Op::GiveWay(_) => self.in_force >= Some(GIVES_WAY),
            Op::ReplayWrites(_) => self.joins_writes(),
            op => self.delegates() || !op.is_about_delegations(),
        }
    }

    pub(in crate::node) fn holder(&self, ino: Ino) -> Option<SessionId> {
        self.read().delegations.holder(ino)
    }

    /// Whether a session is alive, and has the rights for delegations.
    pub(in crate::node) fn may_work_ahead(&self, session: SessionId) -> bool {
        let list = self.access();
        self.sessions.contains_key(&session)
            && list.rights(list.owner(session)).is_some_and(|rights| rights.may_work_ahead())
    }

    /// Refuses a command that would bring further records while earlier ones fill the session's unacknowledged replies.
    /// All of these are one value of the state, which has to fit into a part of a snapshot.
    pub(super) fn refuse_hoarding(&self, session: SessionId, op: &Op) -> Option<Reply> {
        let refusal = match op {
            Op::Delegate(_) => Reply::Failed(Errno::EAGAIN),
            // The repetition acknowledges the earlier replies.
            Op::Forward(_) if self.in_force >= Some(BOUNDS_FORWARDS) => Reply::Done(Answer::Unfinished),
            _ => return None,
        };
        let bytes =
            |reply: &Reply| if let Reply::Done(Answer::Records { records, .. }) = reply { records.len() } else { 0 };
        (self.sessions.get(&session)?.replies.iter().map(bytes).sum::<usize>() > SESSION_WINDOW_BYTES)
            .then_some(refusal)
    }

    pub(super) fn load_delegations(&mut self) -> Result<(), Fault> {
        let (from, to) = (Key::Delegated(SessionId(0)), Key::Delegated(SessionId(u64::MAX)));
        let found = self.read().range(&from, &to, usize::MAX)?;
        self.write().delegations.0.clear();
        for (key, value) in found {
            if let Key::Delegated(session) = key {
                self.keep_delegated(session, Some(&value));
            }
        }
        Ok(())
    }

    pub(super) fn keep_delegated(&mut self, session: SessionId, value: Option<&Value>) {
        match value {
            Some(Value::Delegated(inos)) => self.write().delegations.0.insert(session, inos.clone()),
            _ => self.write().delegations.0.remove(&session),
        };
        self.effects.push(Effect::DelegationsChanged);
    }

    /// Returns the step that makes room for an item. Other commands are repeated by their mounts while a file has too
    /// many covers, but a replay has to succeed at once.
    pub(super) fn step_before(&self, item: &Item) -> Option<Op> {
        let Item::Command { command, .. } = item else { return None };
        let replays = command.op.replays();
        let files = replays.iter().filter_map(|replay| replay.op.changes_bytes_of());
        files.filter(|ino| self.holder(*ino) == Some(command.session)).find_map(|ino| {
            let Ok(Some(Value::Inode(inode))) = self.read().get(&Key::Inode(ino)) else { return None };
            // A write reads all covers of its file, so joint writes share their bound.
            (is_crowded(&inode) || inode.covers as usize * replays.len() > COVERS_MAX).then(|| Settle { ino }.into())
        })
    }

    /// Returns an object whose delegation keeps a session's command from being applied: the object is delegated and
    /// the command does not expect that, or the other way round.
    pub(super) fn in_the_way(&self, state: &Memo<'_>, session: SessionId, op: &Op) -> Result<Option<Ino>, Fault> {
        let delegations = &state.view.delegations;
        let held = match op {
            Op::Forward(forward) => &forward.held[..],
            op if op.is_about_delegations() || delegations.0.is_empty() => return Ok(None),
            _ => &[],
        };
        // The command was admitted without a recall of these objects, and others may have copies of a revoked one.
        if self.revokes_some()
            && let Some(revoked) = held.iter().find(|ino| delegations.holder(**ino) != Some(session))
        {
            return Ok(Some(*revoked));
        }
        for ino in op.plain().uses(state)? {
            let is_free = delegations.holder(ino).is_none_or(|holder| holder == session && held.contains(&ino));
            if !is_free && state.get(&Key::Inode(ino))?.is_some() {
                return Ok(Some(ino));
            }
        }
        Ok(None)
    }

    /// Returns the objects that a command needs, if its reply names one that the session does not hold. A guest's command
    /// that is not allowed needs only that one: it must not recall the objects behind its names.
    pub(super) fn refusal(
        &self,
        (session, is_allowed): (SessionId, bool),
        op: Op,
        reply: &Reply,
    ) -> Option<Box<Refusal>> {
        let is_not_own = |ino: &Ino| self.holder(*ino) != Some(session);
        let Reply::Done(Answer::Delegated(ino)) = reply else { return None };
        is_not_own(ino).then(|| {
            let used = if is_allowed { op.plain().uses(&*self.read()).unwrap_or_default() } else { Vec::new() };
            let others = used.into_iter().filter(|used| used != ino && is_not_own(used));
            Box::new(Refusal { needs: others.chain([*ino]).collect(), op })
        })
    }

    /// Revokes these delegations, unless the holder's command after `last` was applied.
    pub(super) fn revoke_some(&mut self, session: SessionId, last: u64, mut inos: Vec<Ino>) {
        let is_silent = self.sessions.get(&session).is_some_and(|session| session.last == last);
        let Some(mut held) = self.read().delegations.0.get(&session).filter(|_| is_silent).cloned() else { return };
        inos.retain(|ino| Arc::make_mut(&mut held).remove(*ino));
        if !inos.is_empty() {
            self.keep(BTreeMap::from([(Key::Delegated(session), Some(Value::Delegated(held)))]));
            self.does(Output::Revoked { session, inos });
        }
    }

    /// Returns the report of an operation that a mount has carried out ahead, and that has failed here.
    pub(super) fn why_replay_failed(&self, session: SessionId, op: &Op, reply: Reply) -> Output {
        // Directories come first: a name in a revoked one may refer to an object that the mount has never held.
        let objects = op.parts().flat_map(|part| part.uses_or_locks(&*self.read()));
        let mut used = op.names().into_iter().map(|(dir, _)| dir).chain(objects);
        match used.find(|ino| self.revokes_some() && self.holder(*ino) != Some(session)) {
            Some(ino) => Output::CameTooLate { session, ino },
            None => Output::Mispredicted { session, what: op.name(), reply },
        }
    }
}

#[cfg(test)]
mod tests;
