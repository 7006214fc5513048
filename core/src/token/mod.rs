//! # Tokens: the right to change an object, or to rely on a copy of it
//!
//! Every object has one token, which moves along a tree of nodes by Raymond's algorithm (K. Raymond, "A tree-based
//! algorithm for distributed mutual exclusion", 1989), extended by shared copies. The leaves could be mounts as well:
//! this module does not distinguish them. Each vertex knows only its neighbours.
//!
//! ```text
//!              hub           holder: north       An untouched object's token is at the root, here `hub`, and nobody
//!             /   \          copies: -           has a record of it. Now:
//!            /     \
//!        north     south     north: token here, copies {a, b}      south: copy none, asked X of hub,
//!        /   \         \            queue [hub X]                         queue [c X]
//!       a     b         c    a, b: copies, read by programs        c: asked X of south, queue [c X]
//!                            hub:  asked X of north, queue [south X]
//! ```
//!
//! Next, `north` recalls the copies of `a` and `b`. Each ends its programs' use of the copy and answers. Then the token
//! goes to `hub`, `south` and `c`, which may change the object.
//!
//! After every event, a vertex processes its queue:
//!
//! 1. An edge or the owner has not yet ended a use that it was asked to end: wait. After that, answer the recall if one
//!    is unanswered.
//! 2. The head wants to share, and this vertex has a valid copy that the owner does not use exclusively: serve the head
//!    and continue with the next.
//! 3. The token is not here: ask the holder's side, unless that has been done for this mode or a greater one, and wait.
//!    If the head wants to share and a later entry wants exclusive use, ask for both, so that each gets its place in
//!    the holder's queue as early as possible.
//! 4. The owner has the object exclusively and the head wants to share: ask the owner to downgrade.
//! 5. The head wants exclusive use: the owner ends its use, copies are recalled from every edge but the head's, then
//!    the token goes to the head. If other entries remain in the queue, rule 3 asks for the token there.
//!
//! Only the head is ever served. So as soon as somebody waits for exclusive use, no new copy is given out (often called
//! freezing), nobody overtakes, and nobody starves: after a want has been heard all the way to the token, no other
//! vertex is granted exclusive use more than once before it. (One vertex can get copies several times meanwhile,
//! because each request waits in a queue of its own: on 200,000 random trees of up to 50 vertices, the maximum was
//! three. Using what a vertex still holds is not a new grant, and ends with its recall.) Two sharing vertices that both
//! want to change the object do not deadlock: waiting is not using, so the copy of the second one is recalled like any
//! other.
//!
//! **Use and hold.** `want` begins a use, now or when it is granted; `done` ends it. After the last use, the owner
//! still *holds* the object in the granted mode. The owner may keep caches under a shared hold, and unsent changes
//! under an exclusive one, and can use the object again at the cost of one lookup in a map. `Revoke` asks the owner to
//! give up this hold; the vertex answers a recall or gives the token away only after `revoked` (or `downgrade`).
//! Exclusion is between vertices: users of one vertex may overlap if their owner allows it. An owner must be able to
//! end every use without a grant of another want for the same object.
//!
//! **Numbers.** Each grant carries a serial, which exposes repeated and late grants, and a stamp: the Raft index at
//! which the grant describes the object. A vertex that gives something up passes on the numbers that the holder's side
//! cannot know. The root keeps the largest numbers of all objects whose records it has deleted. So the numbers never go
//! back, although records are created and deleted.
//!
//! **Loss.** This module handles no loss of a vertex or of a message. After a vertex was lost, the next tree begins
//! with new vertices.
//!
//! Invariants of all vertices together, at every moment:
//! * there is one token: in one vertex, or on its way between two;
//! * an exclusive holder has the token, and no other vertex holds anything or has a valid copy;
//! * every valid copy is recorded, edge by edge, on the whole path to the token;
//! * a queue has at most two entries for each edge, and two for the vertex itself;
//! * after tidying, an object has no record if nobody uses it, waits for it or was given it.

mod message;
mod neighbours;
mod owner;
mod record;
mod rules;
#[cfg(test)]
mod tests;

pub use message::{Grant, Message, Misuse, Mode, Output, Refusal, Row, Say, Wanted};

use crate::types::Ino;
use record::{Known, Location, Outbox, Record};
use std::collections::BTreeSet;
use std::collections::btree_map::{BTreeMap, Entry};
use std::fmt::Debug;

/// One vertex, with all its objects. `E` names an edge.
#[derive(Clone, Debug)]
pub struct Vertex<E> {
    to_root: Option<E>,
    edges: BTreeSet<E>,
    records: BTreeMap<Ino, Record<E>>,
    /// The number of objects that the owner holds.
    holding: usize,
    /// The largest serial and stamp of the deleted records. Only the root needs them.
    forgotten: Known,
    out: Outbox<E>,
}

impl<E: Copy + Ord + Debug> Vertex<E> {
    /// Creates the root, which has no edge towards itself, or a vertex with its edge towards the root.
    pub fn new(to_root: Option<E>) -> Vertex<E> {
        Vertex {
            to_root,
            edges: to_root.into_iter().collect(),
            records: BTreeMap::new(),
            holding: 0,
            forgotten: Known::default(),
            out: Outbox::new(),
        }
    }

    /// Adds an edge to a new vertex below this one. The new vertex has no tokens or copies yet.
    pub fn edge_added(&mut self, edge: E) {
        self.edges.insert(edge);
    }

    /// Begins a use, now or later. An operation calls this once for each object, with the greatest mode that it will
    /// need.
    pub fn want(&mut self, object: Ino, mode: Mode) -> Wanted {
        self.with(object, |record, out| record.want(mode, object, out))
    }

    /// Raises the stamp of the objects that have no record. Only the root calls this.
    pub fn raise_stamp(&mut self, stamp: u64) {
        self.forgotten.at_least(Known { serial: 0, stamp });
    }

    /// Ends one use.
    pub fn done(&mut self, object: Ino, mode: Mode) -> Result<(), Misuse> {
        self.records.get_mut(&object).ok_or(Misuse::NotUsed(object))?.done(mode, object)
    }

    /// Reduces the owner's hold on an object to a shared one. All changes by the owner are committed at `stamp`.
    pub fn downgrade(&mut self, object: Ino, stamp: u64) -> Result<(), Misuse> {
        self.with(object, |record, out| record.downgrade(stamp, object, out))
    }

    /// Ends the owner's hold on an object, whether this was requested or not. The users have finished, the caches are
    /// dropped, and all changes by the owner are committed at `stamp`.
    pub fn revoked(&mut self, object: Ino, stamp: u64) -> Result<(), Misuse> {
        self.with(object, |record, out| record.revoked(stamp, object, out))
    }

    /// Handles a message from the vertex beyond an edge. An impossible message is refused and changes nothing.
    pub fn receive(&mut self, edge: E, message: Message) -> Result<(), Refusal> {
        if !self.edges.contains(&edge) {
            return Err(Refusal::NoSuchEdge);
        }
        let (to_root, Message { object, say }) = (self.to_root, message);
        self.with(object, |record, out| record.hear(edge, to_root, say, object, out))
    }

    /// Drops the object's copy, or gives its token back towards the root, if nobody here or below uses it. Returns
    /// whether there was anything to give up.
    pub fn tidy(&mut self, object: Ino) -> bool {
        let to_root = self.to_root;
        self.with(object, |record, out| record.tidy(to_root, object, out))
    }

    /// Returns all outputs since the last call: grants and revocations in their order, then one `Send` for each edge.
    pub fn outputs(&mut self) -> Vec<Output<E>> {
        self.out.take()
    }

    /// Returns the mode in which the owner holds an object: the greatest one that was granted and not given back.
    pub fn held(&self, object: Ino) -> Option<Mode> {
        self.records.get(&object)?.held
    }

    /// Returns the index that the state must have reached before the object is used here.
    pub fn stamp(&self, object: Ino) -> u64 {
        let untouched = if self.to_root.is_none() { self.forgotten } else { Known::default() };
        self.records.get(&object).map_or(untouched, |record| record.known).stamp
    }

    /// Returns the edge towards the object's token, or `None` if the token is here.
    pub fn holder(&self, object: Ino) -> Option<E> {
        let holder = self.records.get(&object).map_or(Location::from(self.to_root), |record| record.holder);
        match holder {
            Location::Here => None,
            Location::Beyond(edge) => Some(edge),
        }
    }

    /// Whether this vertex is the root, and has no record of an object.
    pub fn is_untouched_here(&self, object: Ino) -> bool {
        self.to_root.is_none() && !self.records.contains_key(&object)
    }

    /// The number of objects that the owner holds.
    pub fn holding(&self) -> usize {
        self.holding
    }

    /// Returns the objects that have a record, starting at this one, each with the mode that the owner holds.
    pub fn known_from(&self, from: Ino) -> impl Iterator<Item = (Ino, Option<Mode>)> {
        self.records.range(from..).map(|(object, record)| (*object, record.held))
    }

    /// Returns the records in the order of their objects, starting at this object.
    pub fn rows(&self, from: Ino) -> impl Iterator<Item = Row<E>> {
        self.records.range(from..).map(|(object, record)| {
            let edge = |location: Location<E>| if let Location::Beyond(edge) = location { Some(edge) } else { None };
            Row {
                object: *object,
                towards: edge(record.holder),
                held: record.held,
                copies: record.copies.iter().copied().collect(),
                queue: record.queue.iter().map(|waiting| (edge(waiting.who), waiting.mode)).collect(),
            }
        })
    }

    /// Returns the number of objects that have a record.
    pub fn records(&self) -> usize {
        self.records.len()
    }

    /// Applies an event to an object's record. The record is created if necessary, and deleted if it says nothing
    /// afterwards.
    fn with<T>(&mut self, object: Ino, event: impl FnOnce(&mut Record<E>, &mut Outbox<E>) -> T) -> T {
        let root = Location::from(self.to_root);
        match self.records.entry(object) {
            Entry::Occupied(mut kept) => {
                self.holding -= usize::from(kept.get().held.is_some());
                let outcome = event(kept.get_mut(), &mut self.out);
                self.holding += usize::from(kept.get().held.is_some());
                if kept.get().is_untouched(root) {
                    self.forgotten.at_least(kept.remove().known);
                }
                outcome
            }
            Entry::Vacant(free) => {
                let known = if root == Location::Here { self.forgotten } else { Known::default() };
                let mut record = Record::untouched(root, known);
                let outcome = event(&mut record, &mut self.out);
                self.holding += usize::from(record.held.is_some());
                if record.is_untouched(root) {
                    self.forgotten.at_least(record.known);
                } else {
                    free.insert(record);
                }
                outcome
            }
        }
    }
}
