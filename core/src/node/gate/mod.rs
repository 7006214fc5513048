//! # The gate: what this node's mounts may read, cache and change now
//!
//! A mount may answer its programs from *copies* of records, and let its kernel cache them, until its node recalls the
//! copies. A node lends copies of an object only while it holds the object's *token*, and admits a change of the object
//! only while it holds the token exclusively:
//!
//! ```text
//!   question --> answered from the state here, with copies if the tokens are here
//!
//!   command --touches--> objects --tokens--+--> nobody has copies ----------------> admitted, then sent to the leader
//!                                          +--> Recall to who has them --Returned--> -^
//!                                                             \--silent: when its lease is over
//! ```
//! From the moment a command waits until it is applied, no new copies are given out of the objects that it touches.
//! Questions never wait for commands: they are answered from the current state, without a copy. So a mount can always
//! get answers for its programs while it handles a recall. At worst, the recall takes until the entries in the mount's
//! own kernel have expired.
//!
//! * Commands: [`admission`] has those that wait, and [`admit`] decides when they may go on.
//! * Copies: [`copies`] knows who has them, and [`lend`] gives them out.
//! * Tokens: [`tokens`] has those of this node, [`pass`] moves them between the nodes, and [`edges`] makes sure that no
//!   message about them is lost.
//! * Questions: [`questions`] has those that wait, [`quota`] bounds them, and [`answer`] answers them. At a follower,
//!   listings and lookups wait up to 0.1 s for tokens.
//! * Delegations: [`holders`] has mounts return them. Questions wait for that. [`handover`] lists the
//!   copies of a holder's [`offer`], and a [`revocation`] waits for tokens. [`claims`] give commands and listings their turn.
//!   Lookups of [`reserved`] numbers wait for their objects.
//! * [`rows`] lists copies for people.

mod admission;
mod admit;
mod answer;
mod claims;
mod copies;
mod edges;
mod filling;
mod give_way;
mod handover;
mod holders;
mod lend;
mod offer;
mod pass;
mod questions;
mod quota;
mod reserved;
mod revocation;
mod rows;
mod tokens;

pub use copies::CopiesStatus;
pub(super) use copies::CopyUse;
pub(super) use questions::Wants;
#[cfg(test)]
pub(super) use quota::QUESTIONS_BYTES_MAX;
pub use rows::{CopyRow, Kept};
pub use tokens::{PARCEL_MAX, TokenStatus};

use super::here::Here;
use super::io::Conn;
use super::outbox::Outbox;
use super::tree::Tree;
use crate::limits::FORGOTTEN_AT_ONCE;
use crate::session::ToMount;
use crate::token::Row;
use crate::types::{Ino, NodeId, Object};
use admission::Admission;
use claims::Claims;
use copies::{Copies, RECALLED_AT_ONCE};
use holders::Holders;
use offer::Offer;
use questions::Questions;
use quota::Quota;
use reserved::Reserved;
use std::collections::{BTreeMap, BTreeSet};
use tokens::Tokens;

#[derive(Default)]
pub(super) struct Gate {
    copies: Copies,
    admission: Admission,
    tokens: Tokens,
    questions: Questions,
    quota: Quota,
    holders: Holders,
    reserved: Reserved,
    claims: Claims,
    offers: Vec<Offer>,
    /// Commands that were applied in this step. Their mounts get copies with the replies.
    answered: Vec<Answered>,
    /// Mounts that reported that they have no copies, and were given no lease since.
    without_copies: BTreeSet<Conn>,
    /// Mounts that asked for a lease while this node had none itself, and the time on their clocks when they asked.
    without_lease: BTreeMap<Conn, u64>,
}

/// An applied command whose reply was not sent yet.
struct Answered {
    conn: Conn,
    number: u64,
    touched: Vec<Object>,
}

impl Gate {
    pub(super) fn new(seed: u64) -> Gate {
        Gate { questions: Questions::new(seed), ..Gate::default() }
    }

    pub(super) fn status(&self) -> CopiesStatus {
        CopiesStatus {
            given_out: self.copies.given_out(),
            given: self.copies.given,
            recalled: self.copies.recalled,
            waiting: self.admission.count(),
        }
    }

    pub(super) fn token_status(&self) -> TokenStatus {
        self.tokens.status()
    }

    /// Returns this node's token records, beginning with this object.
    pub(super) fn token_rows(&self, from: Ino, max: usize) -> Vec<Row<NodeId>> {
        self.tokens.rows(from).take(max).collect()
    }

    /// Takes the shared token of an object, as if a mount had asked about it.
    #[cfg(test)]
    pub(super) fn share(&mut self, ino: Ino, now: u64) -> bool {
        self.tokens.share(ino, CopyUse::Saves, now)
    }

    /// Returns the tree of the nodes, as this node knows it.
    pub(super) fn tree(&self) -> &Tree {
        self.tokens.tree()
    }

    /// Removes the copies that a mount has given back without a recall.
    pub(super) fn gave_back(&mut self, conn: Conn, objects: &[Object], here: &Here) {
        for offer in self.offers.iter_mut().filter(|offer| offer.conn == conn) {
            objects.iter().for_each(|object| _ = offer.objects.remove(object));
        }
        self.copies.gave_back(conn, objects, &*here.state.read());
    }

    /// Handles a mount's report that it has no copies.
    pub(super) fn has_none(&mut self, conn: Conn) {
        self.without_copies.insert(conn);
        self.offers.iter_mut().filter(|offer| offer.conn == conn).for_each(|offer| offer.objects.clear());
        self.without_lease.remove(&conn);
        if self.tokens.is_in_tree() {
            self.copies.empty(conn);
        }
    }

    pub(super) fn mount_lost(&mut self, conn: Conn) {
        self.questions.mount_lost(conn);
        self.offers.retain(|offer| offer.conn != conn);
        self.without_copies.remove(&conn);
        self.without_lease.remove(&conn);
        self.copies.lost(conn);
    }

    pub(super) fn expire(&mut self, here: &Here) {
        self.copies.expire(here.mono(), FORGOTTEN_AT_ONCE);
        self.copies.prune(&*here.state.read());
        self.quota.prune();
    }

    /// Returns the time until which this node's mounts may use copies.
    fn copies_last_until(&self, here: &Here) -> u64 {
        if !here.leads() {
            self.tokens.until
        } else if here.is_settled() {
            here.consensus.lease_until(here.mono())
        } else {
            0
        }
    }

    /// Recalls all copies of this file's or directory's objects from this node's mounts.
    fn recall_all_of(&mut self, ino: Ino, here: &Here, out: &mut Outbox) {
        if self.copies.single_out_all_of(ino, None, &*here.state.read()).is_err() {
            return out.stop("the state store cannot be read");
        }
        let objects = self.copies.given_objects(ino);
        let asked = self.copies.ask_back(&objects, None, here.mono());
        tell_recalls(asked, out);
    }

    /// Recalls the copies of many files with few messages. Their names stay with the mounts.
    fn recall_files(&mut self, files: &[Ino], here: &Here, out: &mut Outbox) {
        for files in files.chunks(RECALLED_AT_ONCE / 2) {
            let objects = Vec::from_iter(files.iter().flat_map(|ino| [Object::Whole(*ino), Object::Rights(*ino)]));
            if self.copies.single_out(&objects, &*here.state.read()).is_err() {
                return out.stop("the state store cannot be read");
            }
            tell_recalls(self.copies.ask_back(&objects, None, here.mono()), out);
        }
    }

    /// Ends an exclusive use of a token. The root also lets go of the token if none of its mounts has a copy.
    fn end_use(&mut self, ino: Ino, here: &Here) {
        self.tokens.end_use(ino);
        if here.leads() && !self.copies.are_given(ino) {
            self.tokens.let_go(ino, here.consensus.committed());
        }
    }
}

fn tell_recalls(asked: BTreeMap<Conn, Vec<Object>>, out: &mut Outbox) {
    for (conn, objects) in asked {
        if !objects.is_empty() {
            out.tell(conn, ToMount::Recall(objects));
        }
    }
}
