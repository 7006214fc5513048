//! Takes a waiting command out of the way of its mount's return.
//!
//! A return comes after the holder's earlier commands, and a kernel gives no name back during a lookup in its directory:
//!
//! ```text
//!   A: chmod x --waits for--> B's copy of the name x --waits for--> B: lookup of y --waits for--> A: return of y
//! ```
//! Only the end of the name's time would break this circle. So the node at which the command waits puts [`GiveWay`] in
//! its place, and the mount sends the command again, after the return.
//!
//! Invariant: a program's command gives way only to a return that is here and is awaited, so each repetition is progress.

use super::admission::{Stage, Waiting};
use super::{Gate, Here};
use crate::meta::Op;
use crate::meta::ops::GiveWay;
use crate::types::{Ino, SessionId};
use std::collections::{BTreeSet, VecDeque};

/// The time for which a command may hold others up. An ordinary recall is over by then.
const GIVES_WAY_US: u64 = 20_000;

impl Gate {
    /// Notes on a follower that others wait for these objects of a holder. The leader repeats that with every tick.
    pub(in crate::node) fn reclaimed(&mut self, session: SessionId, inos: &[Ino]) {
        let Some(list) = self.admission.waiting.get_mut(&session) else { return };
        let wanted = inos.iter().copied().collect();
        list.iter_mut().for_each(|waiting| waiting.is_awaited |= is_awaited(&waiting.command.op, &wanted));
    }

    /// Replaces the first of a session's waiting commands if it holds other mounts up. Returns whether it did.
    pub(super) fn give_way(&mut self, list: &mut VecDeque<Waiting>, here: &Here) -> bool {
        let (mut list, instead) = (list.iter_mut(), Op::from(GiveWay {}));
        let Some(first) = list.next().filter(|first| here.mono() >= first.since + GIVES_WAY_US) else { return false };
        let wanted = self.holders.wanted_of(first.command.session).filter(|_| here.leads());
        let awaited = |one: &Waiting| wanted.map_or(one.is_awaited, |wanted| is_awaited(&one.command.op, wanted));
        let gives_way = here.state.knows(&instead)
            && match &first.command.op {
                op if op.delegates().is_some() => awaited(first),
                op => may_give_way(op) && list.any(|later| matches!(later.command.op, Op::Return(_)) && awaited(later)),
            };
        if gives_way {
            self.wants_nothing(first, here);
            (first.command.op, first.stage, first.awaits) = (instead, Stage::TakesTokens, None);
        }
        gives_way
    }
}

/// Whether the mounts that want these objects wait for an operation. They do for any request for delegations: the holder
/// may be unable to send its return until the call that waits for the request has ended.
fn is_awaited(op: &Op, wanted: &BTreeSet<Ino>) -> bool {
    match op {
        Op::Return(back) => back.dirs.iter().chain(&back.others).any(|ino| wanted.contains(ino)),
        op => op.delegates().is_some() && !wanted.is_empty(),
    }
}

/// Whether a program's operation may wait for a name, and can be repeated later. A rename cannot: with any reply, its
/// mount takes for granted that the node has listed its copies of both names.
fn may_give_way(op: &Op) -> bool {
    matches!(op, Op::SetAttr(_)) || op.names().len() == 1
}
