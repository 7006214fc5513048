//! Applies the items of an entry.
//!
//! The result may depend on the version in force, and on nothing else that differs from build to build. An entry was
//! written in that version, or in the one before if the version was raised while the entry was on its way.

use super::{Applying, Effect, Outcome, State, Waste};
use crate::meta::ops::Merge;
use crate::meta::{Answer, Fault, Key, Op, Placement, SliceInfo, Store, Txn, Value, locks};
use crate::node::io::Output;
use crate::node::load::Load;
use crate::protocol::Item;
use crate::replicas::{list_replica, spare_replica};
use crate::session::{Command, Order, Reply, Session};
use crate::types::{
    ClusterId, Cred, Errno, MemberChange, Members, NodeId, Owner, Principal, Rule, SessionId, SliceId, Stamp,
};
use crate::view::listed;
use std::collections::BTreeMap;

impl State {
    pub(super) fn apply_item(&mut self, entry: &mut Applying, item: Item, load: &mut Load) {
        load.keys += 1;
        match item {
            Item::Form { cluster, owner } => self.form(entry.written_by, entry.stamp, (cluster, owner)),
            Item::Raise(version) => self.raise(version),
            Item::Founders(members) => self.found(members),
            Item::OpenSession { client, nonce } => self.open_session(entry.stamp, Principal::Operator, client, nonce),
            Item::OpenSessionOf { who, client, nonce } => self.open_session(entry.stamp, who, client, nonce),
            Item::Access { order, now } => {
                self.change_access(entry.at.0, order, now).into_iter().for_each(|session| self.end_session(session));
            }
            Item::EndSession(session) => self.end_session(session),
            Item::Revoke(session) => self.keep(BTreeMap::from([(Key::Delegated(session), None)])),
            Item::RevokeSome { session, last, inos } => self.revoke_some(session, last, inos),
            Item::Members { request, change } => self.change_members(request, &change),
            Item::DropSpare(id) => self.change_replicas(id, None, load, |members, info, rule| {
                let spare = spare_replica(members, id, info, rule)?;
                info.nodes.retain(|node| *node != spare);
                Some(spare)
            }),
            // The node may have begun to make the replica when the lists of nodes and replicas were different.
            Item::Replicated { slice, node, instead_of } => {
                self.change_replicas(slice, Some(node), load, |members, info, _| {
                    list_replica(members, info, node, instead_of)
                });
            }
            Item::Command { command, deny } => {
                let (session, number) = (command.session, command.number);
                let outcome = self.apply_command(entry, command, deny, load);
                self.effects.push(Effect::Command { session, number, outcome });
            }
            Item::Own(op) => {
                *self.counts.entry(op.name()).or_default() += 1;
                let reply = self.run((entry.stamp, None), &Cred::ROOT, &op, load);
                self.own_was_applied(op, reply);
            }
        }
    }

    /// Handles the outcome of the cluster's own housekeeping.
    fn own_was_applied(&mut self, op: Op, reply: Reply) {
        let is_unfinished = reply == Reply::Done(Answer::Unfinished);
        match op {
            Op::BreakLocks(order) => self.does(Output::Broke { request: order.request, reply }),
            Op::Merge(merge) => self.merge_was_applied(merge, &reply),
            Op::Reap(reap) => self.effects.push(Effect::Freed { ino: reap.ino, waste: Waste::Orphan, is_unfinished }),
            Op::Settle(settle) => {
                self.effects.push(Effect::Freed { ino: settle.ino, waste: Waste::Covered, is_unfinished })
            }
            _ => {}
        }
    }

    /// Handles the outcome of a merge. If the bytes had changed since the search, nobody needs the slice, unless it is
    /// in the state already; and the new bytes may be merged later.
    fn merge_was_applied(&mut self, merge: Merge, reply: &Reply) {
        let id = merge.slice.id;
        if matches!(reply, Reply::Failed(_)) {
            self.effects.push(Effect::NotMerged(merge));
            let there = self.shared.read().get(&Key::Slice(id));
            match there {
                Ok(None) => self.does(Output::DropSlices(vec![id])),
                Ok(Some(_)) => {}
                Err(_) => self.stop("the list of slices cannot be read"),
            }
        }
        self.shared.has_merged(id.number);
    }

    /// Forms the cluster, with the first entry of its log. A second such entry comes from a leader that did not know of
    /// the first, and has no effect.
    fn form(&mut self, version: u32, stamp: Stamp, (cluster, owner): (ClusterId, Owner)) {
        if self.cluster.is_some() {
            return;
        }
        let mut changes: BTreeMap<Key, Option<Value>> = crate::meta::format(stamp, owner).into_iter().collect();
        if let Some(Some(Value::Volume(volume))) = changes.get_mut(&Key::Volume) {
            volume.cluster = cluster;
        }
        self.keep(changes);
        self.put_in_force(version);
        self.cluster = Some(cluster);
        self.does(Output::Cluster(cluster));
    }

    fn open_session(&mut self, stamp: Stamp, who: Principal, client: String, nonce: u64) {
        let list = self.access();
        let mut own = self.sessions.iter().filter(|(id, _)| list.owner(**id) == who);
        let known = own.find(|(_, s)| s.nonce == nonce && s.client == client).map(|(id, _)| *id);
        let session = match known {
            Some(id) => id, // the greeting came twice
            None if !list.may_open_session(who) => return self.does(Output::Refused { who, what: "one more session" }),
            None => {
                let Some(id) = self.add_session(Session::new(client, nonce, stamp)) else { return };
                self.set_owner(id, who);
                id
            }
        };
        self.effects.push(Effect::SessionOpened { session, nonce, is_new: known.is_none() });
    }

    /// Gives a session the next number. Both records change at once: garbage collection runs on another thread, and takes a
    /// used number without a session for that of an ended one.
    fn add_session(&mut self, session: Session) -> Option<SessionId> {
        let volume = self.shared.read().get(&Key::Volume);
        let Ok(Some(Value::Volume(mut volume))) = volume else {
            self.stop("the volume's record cannot be read");
            return None;
        };
        let id = volume.next_session;
        volume.next_session = SessionId(id.0 + 1);
        let record = Value::Session(session.clone());
        self.keep(BTreeMap::from([(Key::Volume, Some(Value::Volume(volume))), (Key::Session(id), Some(record))]));
        self.sessions.insert(id, session);
        Some(id)
    }

    /// Ends a session. This also completes an earlier end that left some of the session's locks.
    fn end_session(&mut self, id: SessionId) {
        if let Some(Session { last, .. }) = self.sessions.remove(&id) {
            self.does(Output::SessionEnded { session: id, last });
        }
        self.set_owner(id, Principal::Operator);
        let view = self.shared.read();
        let mut txn = Txn::new(&*view, Stamp::default());
        txn.delete(Key::Session(id));
        let outcome = locks::end_session(&mut txn, id);
        let changes = txn.into_changes();
        drop(view);
        if outcome.is_err() {
            self.stop("the locks of a session cannot be read");
        }
        self.keep(changes);
        self.effects.push(Effect::SessionEnded(id));
    }

    /// Applies a mount's command, if it is the next one of its session.
    fn apply_command(
        &mut self,
        entry: &mut Applying,
        command: Command,
        deny: Option<Errno>,
        load: &mut Load,
    ) -> Outcome {
        let Command { session: id, number, acked, mut cred, mut op } = command;
        match self.sessions.get(&id).map(|session| session.order(number)) {
            Some(Order::Next) => {}
            Some(Order::Again(reply)) => return Outcome::Known(reply.clone()),
            Some(Order::Settled) => return Outcome::Settled,
            Some(Order::Early) => return Outcome::Early,
            None => return Outcome::Gone,
        }
        *self.counts.entry(op.plain().name()).or_default() += 1;
        let refused = self.confine(id, &mut cred, &mut op, load);
        let is_allowed = refused.is_none();
        let reply = match refused.or(deny.map(Reply::Failed)).or_else(|| self.refuse_hoarding(id, &op)) {
            Some(refusal) => refusal,
            None => self.run((entry.stamp, Some(id)), &cred, &op, load),
        };
        // The mount relies on these commands, and so do all its later ones.
        if (op.is_replay() || matches!(op, Op::Return(_))) && reply != Reply::Done(Answer::Done) {
            if is_allowed && deny.is_none() {
                self.does(self.why_replay_failed(id, op.plain(), reply));
            }
            self.end_session(id);
            return Outcome::Gone;
        }
        if let Reply::Done(_) = reply {
            self.written += op.parts().map(bytes_written_by).sum::<u64>();
        }
        let acked = self.taken_for_acked(id, number, acked);
        if let Some(session) = self.sessions.get_mut(&id) {
            session.record(reply.clone(), acked);
        }
        entry.touched.insert(id);
        // After commands that change only bytes, the kernel asks nothing. A refusal must bring no copies.
        let is_asked_about = is_allowed && (!op.names().is_empty() || matches!(op, Op::SetAttr(_)));
        let refusal = self.refusal((id, is_allowed), op, &reply);
        Outcome::Applied { reply, is_asked_about, refusal }
    }

    /// Applies the first list of nodes. A second one comes from a leader that did not know of the first, and has no
    /// effect.
    fn found(&mut self, founders: Members) {
        if matches!(self.shared.read().get(&Key::Members), Ok(None)) {
            self.effects.push(Effect::Founders(founders.clone()));
            self.list(founders);
        }
    }

    fn change_members(&mut self, request: Option<u64>, change: &MemberChange) {
        self.effects.push(Effect::Changed);
        let listed = listed(&*self.shared.read());
        let Ok(Some(listed)) = listed else { return self.stop("the list of nodes cannot be read") };
        let outcome = listed.after(change);
        if let Some(request) = request {
            let outcome = outcome.as_ref().map(|(_, node)| *node).map_err(|why| *why);
            self.does(Output::MembersChanged { request, outcome });
        }
        if let Ok((members, _)) = outcome {
            self.list(members);
        }
    }

    fn list(&mut self, members: Members) {
        self.keep(BTreeMap::from([(Key::Members, Some(Value::Members(members.clone())))]));
        self.effects.push(Effect::Members(members));
    }

    /// Changes the list of a slice's replicas. `change` returns the node whose replica nobody needs afterwards. `gone`
    /// is the node whose replica nobody needs if the slice no longer exists.
    fn change_replicas(
        &mut self,
        id: SliceId,
        gone: Option<NodeId>,
        load: &mut Load,
        change: impl FnOnce(&Members, &mut SliceInfo, Option<&Rule>) -> Option<NodeId>,
    ) {
        let spare = match self.look_up(id, load) {
            Ok(Some((members, mut info, rule))) => {
                let spare = change(&members, &mut info, rule.as_ref());
                self.keep(BTreeMap::from([(Key::Slice(id), Some(Value::Slice(info)))]));
                spare
            }
            Ok(None) => gone,
            Err(_) => return self.stop("the list of a slice's replicas cannot be read"),
        };
        self.effects.extend(spare.map(|node| Effect::Spare(node, id)));
    }

    /// Returns the list of nodes, a slice's record, and the rule for that slice.
    fn look_up(&self, id: SliceId, load: &mut Load) -> Result<Option<(Members, SliceInfo, Option<Rule>)>, Fault> {
        let state = self.shared.read();
        let (Some(members), Some(Value::Slice(info))) = (listed(&*state)?, state.get(&Key::Slice(id))?) else {
            return Ok(None);
        };
        let mut placement = Placement::load(&*state)?;
        let rule = placement.of_slice(&*state, &info)?.cloned();
        load.keys += placement.keys;
        Ok(Some((members, info, rule)))
    }
}

fn bytes_written_by(op: &Op) -> u64 {
    match op {
        Op::Write(write) => write.data.size(),
        Op::CreateWhole(create) => create.data.len() as u64,
        _ => 0,
    }
}
