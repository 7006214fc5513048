//! Runs operations, and keeps their changes.

use super::{Effect, State};
use crate::meta::locks::WaitingLock;
use crate::meta::{Answer, Content, Key, Op, Step, Stop, Store, Txn, Value, index_older_names};
use crate::node::io::Output;
use crate::node::load::Load;
use crate::protocol::{HIDES_REAPED, INHERITS_SLICES, LONG_EXTENTS, RESETS_CTIME, SETTLES_SEVERAL};
use crate::session::Reply;
use crate::types::{Cred, Errno, Ino, SessionId, SliceId, Stamp};
use crate::view::Memo;
use std::collections::{BTreeMap, BTreeSet};

impl State {
    /// Runs one operation, and keeps its changes if it succeeds.
    pub(super) fn run(
        &mut self,
        (stamp, session): (Stamp, Option<SessionId>),
        cred: &Cred,
        op: &Op,
        load: &mut Load,
    ) -> Reply {
        let view = self.shared.read();
        let state = Memo::new(&view);
        let mut txn = Txn::new(&state, stamp);
        (txn.session, txn.extents_at_once) = (session, self.extents_at_once);
        (txn.delegations, txn.delegates_locks) = (Some(&view.delegations), self.delegates_locks());
        txn.hides_reaped = self.in_force >= Some(HIDES_REAPED);
        txn.has_long_extents = self.in_force >= Some(LONG_EXTENTS);
        txn.replays_copy_range = self.replays_copy_range();
        txn.resets_ctime = self.in_force >= Some(RESETS_CTIME);
        txn.inherits_slices = self.in_force >= Some(INHERITS_SLICES);
        txn.settles_several = self.in_force >= Some(SETTLES_SEVERAL);
        txn.merges_by = self.merges_by();
        let mut outcome = match session.map_or(Ok(None), |session| self.in_the_way(&state, session, op)) {
            Ok(Some(ino)) => return Reply::Done(Answer::Delegated(ino)),
            Ok(None) => op.run(&mut txn, cred),
            Err(fault) => Err(fault.into()),
        };
        let op = op.plain();
        load.keys += txn.keys();
        load.heaviest = load.heaviest.max(txn.keys());
        let mut changes = txn.into_changes();
        if outcome.is_ok()
            && self.knows_guests()
            && let Err(fault) = index_older_names(&state, op, &mut changes)
        {
            outcome = Err(fault.into());
        }
        let events = match (&outcome, session) {
            (Ok(_), Some(_)) => self.watching.finder.find(&state, op, &changes),
            _ => Ok(Vec::new()),
        };
        drop(view);
        load.keys += self.watching.finder.keys();
        match outcome.and_then(|answer| Ok((answer, events?))) {
            Ok((answer, events)) => {
                if let Some((id, session)) = session.and_then(|id| self.sessions.get_key_value(&id)) {
                    self.watching.found(*id, &session.client, events);
                }
                self.keep(changes);
                Reply::Done(answer)
            }
            Err(Stop::Errno(errno)) => Reply::Failed(errno),
            Err(Stop::NeedGroups) => Reply::NeedGroups,
            Err(Stop::Fault(fault)) => {
                // Going on would make this node's state differ from the others'.
                self.stop(format!("the state store cannot be read: {fault:?}"));
                Reply::Failed(Errno::EIO)
            }
        }
    }

    pub(super) fn keep(&mut self, changes: BTreeMap<Key, Option<Value>>) {
        let mut dropped: Vec<SliceId> = Vec::new();
        for (key, value) in &changes {
            match (key, value) {
                (Key::Locks(ino), now) => self.effects.extend(self.locks_that_came(*ino, now.as_ref())),
                (Key::LocksBroken(session, ino), Some(_)) => self.effects.push(Effect::LocksBroken(*session, *ino)),
                (Key::EndedSession(id), Some(_)) => self.effects.push(Effect::MoreLocksToRelease(*id)),
                (Key::Delegated(session), inos) => self.keep_delegated(*session, inos.as_ref()),
                (Key::Slice(id), None) => dropped.push(*id),
                (Key::Extent(ino, end), Some(Value::Extent(extent)))
                    if matches!(extent.content, Content::Inline(_)) =>
                {
                    self.effects.push(Effect::Inline { ino: *ino, start: extent.start, end: *end });
                }
                (Key::Cover(ino, _), Some(_)) => self.effects.push(Effect::Covered(*ino)),
                (Key::Orphan(ino), Some(_)) => self.effects.push(Effect::Unlinked(*ino)),
                (Key::Orphan(ino), None) => self.effects.push(Effect::OrphanGone(*ino)),
                _ => {}
            }
        }
        if !dropped.is_empty() {
            self.does(Output::DropSlices(dropped));
        }
        self.shared.write().absorb(changes);
    }

    /// Returns the sessions that waited for a lock on this object and do not wait any longer. They may have got the
    /// lock.
    fn locks_that_came(&self, ino: Ino, now: Option<&Value>) -> Option<Effect> {
        let Ok(Some(Value::Locks(before))) = self.shared.read().get(&Key::Locks(ino)) else { return None };
        let ticket = |waiting: &WaitingLock| (waiting.lock.by.session, waiting.ticket);
        let still: BTreeSet<(SessionId, u64)> = match now {
            Some(Value::Locks(locks)) => locks.waiting.iter().map(ticket).collect(),
            _ => BTreeSet::new(),
        };
        let came: Vec<_> = before.waiting.iter().map(ticket).filter(|ticket| !still.contains(ticket)).collect();
        (!came.is_empty()).then_some(Effect::LocksCame(came))
    }
}
