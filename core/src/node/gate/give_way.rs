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
//! Invariant: a program's command gives way only to a return that is here already, so each repetition is progress.

use super::admission::{Stage, Waiting};
use super::{Gate, Here};
use crate::meta::Op;
use crate::meta::ops::GiveWay;
use crate::types::SessionId;
use std::collections::VecDeque;

/// The time for which a command may hold others up. An ordinary recall is over by then.
const GIVES_WAY_US: u64 = 20_000;

impl Gate {
    /// Notes on a follower that others wait for this holder. The leader repeats that with every tick.
    pub(in crate::node) fn reclaimed(&mut self, session: SessionId) {
        self.admission.waiting.get_mut(&session).into_iter().flatten().for_each(|waiting| waiting.is_reclaimed = true);
    }

    /// Replaces the first of a session's waiting commands if it holds other mounts up. Returns whether it did.
    pub(super) fn give_way(&mut self, list: &mut VecDeque<Waiting>, here: &Here) -> bool {
        let (mut list, instead) = (list.iter_mut(), Op::from(GiveWay {}));
        let Some(first) = list.next().filter(|first| here.mono() >= first.since + GIVES_WAY_US) else { return false };
        let is_awaited = if here.leads() { self.holders.is_awaited(first.command.session) } else { first.is_reclaimed };
        let gives_way = is_awaited
            && here.state.knows(&instead)
            && (first.command.op.delegates().is_some()
                || may_give_way(&first.command.op) && list.any(|later| matches!(later.command.op, Op::Return(_))));
        if gives_way {
            self.wants_nothing(first, here);
            (first.command.op, first.stage, first.awaits) = (instead, Stage::TakesTokens, None);
        }
        gives_way
    }
}

/// Whether a program's operation may wait for a name, and can be repeated later. A rename cannot: with any reply, its
/// mount takes for granted that the node has listed its copies of both names.
fn may_give_way(op: &Op) -> bool {
    matches!(op, Op::SetAttr(_)) || op.names().len() == 1
}
