//! # The handover: the copies that a holder asks its node to list before a return
//!
//! A node lists a copy only under the object's token, and a holder has needed none so far. So the node requests the
//! tokens that it lacks, and answers when they have come. The leader has them at once, as a rule.
//!
//! Invariants:
//! * a copy is listed only if its object is delegated to the mount at the time of the answer;
//! * at most [`OFFERS_MAX`] offers of a mount wait, each for [`TOKENS_WITHIN_US`] at most.

use super::offer::Offer;
use super::{CopyUse, Gate, Here, Outbox};
use crate::limits::OFFERS_MAX;
use crate::node::io::Conn;
use crate::session::ToMount;
use crate::types::{Object, SessionId};
use std::collections::BTreeSet;

/// Half of the time for which a mount waits for the answer.
const TOKENS_WITHIN_US: u64 = 200_000;

impl Gate {
    /// Requests the tokens for a holder's copies, and answers if none of them is missing.
    pub(in crate::node) fn offered(
        &mut self,
        (conn, session, id): (Conn, Option<SessionId>, u64),
        mut objects: Vec<Object>,
        here: &Here,
        out: &mut Outbox,
    ) {
        let Some(session) = session.filter(|session| here.state.may_work_ahead(*session)) else {
            return out.tell(conn, ToMount::Kept { id, objects: Vec::new() });
        };
        out.load.keys += objects.len();
        objects.retain(|object| here.state.holder(object.ino()) == Some(session));
        let mut awaited = Vec::from_iter(objects.iter().map(Object::ino));
        awaited.dedup();
        awaited.retain(|ino| self.tokens.share(*ino, CopyUse::Saves, here.mono()) || self.tokens.is_coming(*ino));
        let objects = BTreeSet::from_iter(objects);
        let mut offer = Offer { conn, session, id, objects, awaited, until: here.mono() + TOKENS_WITHIN_US };
        let waiting = self.offers.iter().filter(|offer| offer.conn == conn).count();
        if offer.poll(&self.tokens, here) || waiting >= OFFERS_MAX {
            self.answer_offer(offer, here, out);
        } else {
            self.offers.push(offer);
        }
    }

    /// Answers the offers whose wait is over.
    pub(in crate::node) fn answer_offers(&mut self, here: &Here, out: &mut Outbox) {
        for offer in Vec::from_iter(self.offers.extract_if(.., |offer| offer.poll(&self.tokens, here))) {
            self.answer_offer(offer, here, out);
        }
    }

    fn answer_offer(&mut self, Offer { conn, session, id, mut objects, .. }: Offer, here: &Here, out: &mut Outbox) {
        objects.retain(|object| {
            here.state.holder(object.ino()) == Some(session)
                && self.can_recall(object, here, |tokens, ino| tokens.holds(ino))
                && self.copies.give(conn, object, CopyUse::Saves, here.mono())
        });
        out.tell(conn, ToMount::Kept { id, objects: Vec::from_iter(objects) });
    }
}
