//! # A node's tokens: which objects it may answer for, and which its mounts may change
//!
//! Every file and directory has one token, which moves along a tree of the nodes by Raymond's algorithm
//! ([`crate::token`]). The root of the tree is the leader, which may use any token at once unless another node has
//! asked for it. The other nodes hold the tokens that their mounts use:
//!
//! ```text
//!   leader (root) ---- hub ---- near     a mount at near asks again and again:     near wants to share the object
//!      |                         |       a mount at near changes what near holds:  near wants the object alone
//!    mounts                    mounts    a mount at near changes anything else:    the command goes to the root
//! ```
//! * **Shared:** the node answers questions about the object from its own state, and lends copies ([`super::lend`]).
//! * **Exclusive:** the node admits commands of its mounts ([`super::admit`]). The leader puts admitted commands into
//!   the log without asking anybody.
//!
//! An object that several nodes change in turn stays at the root, because a node that had to give it up leaves it alone
//! for a while, longer each time ([`Tokens::is_quiet`]).
//!
//! **Leases.** A node may rely on its tokens for as long as the leader said when the node last asked, and at most for
//! as long as the leader is sure to lead. Its mounts' leases end before its own. A node needs no lease to admit
//! commands, because the leader checks in which tree they were admitted.
//!
//! **The commit index** reaches a follower with the next entry or heartbeat. So a token may come with a later index than
//! the node knows to be committed. The node then renews its lease early, and the leader sends the index with its answer.
//!
//! Invariants:
//! * while a mount's lease lasts, its node holds the tokens of all objects that the mount has copies of; or, at the
//!   root, no other node has asked for them in this tree ([`Tokens::hear`]);
//! * a command is proposed only while the node that admitted it holds all objects that it touches exclusively, and
//!   keeps holding them until it has applied the command;
//! * a token is used only when the state here has reached the index that came with it.

mod sweep;

use super::copies::CopyUse;
use super::edges::Edge;
use crate::limits::{SWEPT_AT_ONCE, TOKENS_KEPT};
use crate::node::outbox::Outbox;
use crate::node::tree::Tree;
use crate::protocol::{Parcel, ToPeer, TreeId};
use crate::token::{Mode, Output, Row, Vertex, Wanted};
use crate::types::{Ino, NodeId, Numbers};
use std::collections::{BTreeMap, BTreeSet};

/// The interval at which a node renews its lease, and the time for which it continues after somebody last used the
/// lease.
const RENEW_US: u64 = 150_000;
const ACTIVE_US: u64 = 3_000_000;
/// A node's clock may be slower than the leader's by one part in this many.
const CLOCK_MARGIN: u64 = 10;
/// Above this many tokens, a node asks for no more shared ones. The [`sweep`] makes room before that.
const HOLDS_MAX: usize = TOKENS_KEPT + TOKENS_KEPT / 3;
/// The most messages in one parcel.
pub const PARCEL_MAX: usize = 4_096;
/// For this long, a node does not ask again for an object that it had to give up. Each further loss in a row doubles
/// this time, up to `QUIET_DOUBLINGS` times.
const QUIET_US: u64 = 1_000_000;
const QUIET_DOUBLINGS: u32 = 5;

/// The time from which a node may ask again for an object that it had to give up, and how many times this wait was
/// doubled.
struct Quiet {
    until: u64,
    times: u32,
}

/// The progress of the [`sweep`].
#[derive(Default)]
struct Sweep {
    /// When the last round ended, and the object at which this one continues.
    ended: u64,
    from: Ino,
    /// The files whose copies were recalled to make room, and have not all come back.
    recalled: BTreeSet<Ino>,
}

pub(super) struct Tokens {
    tree: Tree,
    /// Whether this node is in the tree at all.
    in_tree: bool,
    vertex: Vertex<NodeId>,
    edges: BTreeMap<NodeId, Edge>,
    /// The end of this node's lease on its tokens, on its own clock. The root relies on the leader's lease instead.
    pub(super) until: u64,
    asked_at: u64,
    active_until: u64,
    /// The highest index of the tokens that were granted in this step.
    newest_stamp: u64,
    /// The number of exclusive grants that have come for each object, and that waiting commands have not taken yet.
    granted: BTreeMap<Ino, u32>,
    /// The number of requests for exclusive use of each object that no command waits for.
    unwanted: BTreeMap<Ino, u32>,
    /// Objects that were requested for shared use and have not come yet.
    sharing: BTreeSet<Ino>,
    /// Tokens that this node has to give up, each with the mode that it may keep.
    revoking: BTreeMap<Ino, Option<Mode>>,
    /// When each token that is held was last used.
    used: BTreeMap<Ino, u64>,
    quiet: BTreeMap<Ino, Quiet>,
    /// The object at which the search for quiet times that are over continues.
    quiet_from: Ino,
    sweep: Sweep,
    came: u64,
    went: u64,
    refused: u64,
}

/// A node's tokens in numbers, for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenStatus {
    /// The term and the number of the tree; the number is 0 while the leader is alone in its tree.
    pub tree: (u64, u64),
    /// The tree: the parent of each node but the root.
    pub parents: BTreeMap<NodeId, NodeId>,
    pub held: u64,
    /// Objects that have a record here.
    pub known: u64,
    /// The number of tokens that came to this node, and of those that it had to give up, in this tree.
    pub came: u64,
    pub went: u64,
    /// The number of impossible messages from neighbours, which is 0 unless a node is faulty.
    pub refused: u64,
    /// The number of tokens that this node has to give up and still uses.
    pub leaving: u64,
}

impl Default for Tokens {
    /// Returns the state of a node that is in no tree.
    fn default() -> Tokens {
        Tokens::new(NodeId(0), Tree { id: TreeId { term: 0, number: 0 }, seats: BTreeMap::new() }, 0, None)
    }
}

impl Tokens {
    /// Returns a node's state at the beginning of a tree, with nothing held. `root` is the root of the tree, if that is
    /// this node.
    pub(super) fn new(me: NodeId, tree: Tree, incarnation: u64, root: Option<NodeId>) -> Tokens {
        let parent = tree.seats.get(&me).filter(|seat| seat.incarnation == incarnation).map(|seat| seat.parent);
        let in_tree = parent.is_some() || root == Some(me);
        let mut vertex = Vertex::new(parent);
        let below = tree.seats.iter().filter(|(_, seat)| in_tree && seat.parent == me).map(|(node, _)| *node);
        let neighbours: Vec<NodeId> = below.chain(parent).collect();
        for node in &neighbours {
            vertex.edge_added(*node);
        }
        Tokens {
            tree,
            in_tree,
            vertex,
            edges: neighbours.into_iter().map(|node| (node, Edge::default())).collect(),
            until: 0,
            asked_at: 0,
            active_until: 0,
            newest_stamp: 0,
            granted: BTreeMap::new(),
            unwanted: BTreeMap::new(),
            sharing: BTreeSet::new(),
            revoking: BTreeMap::new(),
            used: BTreeMap::new(),
            quiet: BTreeMap::new(),
            quiet_from: Ino(0),
            sweep: Sweep::default(),
            came: 0,
            went: 0,
            refused: 0,
        }
    }

    /// Returns the root's state at the beginning of a tree. An object that no node has asked for yet may be used once
    /// the state has reached the index `at`.
    pub(super) fn root(me: NodeId, tree: Tree, at: u64) -> Tokens {
        let mut tokens = Tokens::new(me, tree, 0, Some(me));
        tokens.vertex.raise_stamp(at);
        tokens
    }

    pub(super) fn tree(&self) -> &Tree {
        &self.tree
    }

    pub(super) fn is_in_tree(&self) -> bool {
        self.in_tree
    }

    /// Whether this node holds the object, and is not about to give it up.
    pub(super) fn holds(&self, ino: Ino) -> bool {
        self.vertex.held(ino).is_some() && !self.revoking.contains_key(&ino)
    }

    /// Whether this node is the root, and nobody holds or wants the token. The root may then give out copies without
    /// taking the token, because it does so when another node first asks ([`Tokens::hear`]).
    pub(super) fn lies_at_root(&self, ino: Ino) -> bool {
        self.in_tree && self.vertex.is_untouched_here(ino)
    }

    /// Whether the state here has reached the index that came with the token.
    pub(super) fn is_current(&self, ino: Ino, applied: u64) -> bool {
        self.vertex.stamp(ino) <= applied
    }

    /// Whether copies of the object may be given out. If the token is not here, this node requests it for the next
    /// time. A token that the node had to give up lately is requested only for a read that needs a copy.
    pub(super) fn share(&mut self, ino: Ino, use_of_it: CopyUse, now: u64) -> bool {
        if !self.in_tree || self.revoking.contains_key(&ino) {
            return false;
        }
        if self.vertex.held(ino).is_some() {
            self.used.insert(ino, now);
            return true;
        }
        if self.sharing.contains(&ino)
            || use_of_it == CopyUse::Saves && self.is_quiet(ino, now)
            || self.used.len() >= HOLDS_MAX
        {
            return false;
        }
        let is_granted = self.request(ino, Mode::Shared);
        if is_granted {
            self.shared(ino, 1, now);
        } else {
            self.sharing.insert(ino);
        }
        is_granted
    }

    /// Requests a use of a token. Returns whether it is granted at once.
    fn request(&mut self, ino: Ino, mode: Mode) -> bool {
        let Wanted::Granted { stamp, .. } = self.vertex.want(ino, mode) else { return false };
        self.newest_stamp = self.newest_stamp.max(stamp);
        true
    }

    /// Whether the shared token of an object was requested and has not come yet.
    pub(super) fn is_coming(&self, ino: Ino) -> bool {
        self.sharing.contains(&ino)
    }

    /// Takes the shared token of an object for the root's mounts, which have copies of the object from a listing or
    /// from the last tree. The root does so when another node first asks for the object.
    fn hold(&mut self, ino: Ino, now: u64) {
        if self.vertex.held(ino).is_none() && self.request(ino, Mode::Shared) {
            self.shared(ino, 1, now);
        }
    }

    /// Ends shared uses as soon as they have begun. The node keeps holding the object.
    fn shared(&mut self, ino: Ino, users: u32, now: u64) {
        for _ in 0..users {
            let _never = self.vertex.done(ino, Mode::Shared);
        }
        self.used.insert(ino, now);
    }

    fn is_quiet(&self, ino: Ino, now: u64) -> bool {
        self.quiet.get(&ino).is_some_and(|quiet| quiet.until > now)
    }

    /// Requests an exclusive use. Returns whether it has begun at once.
    pub(super) fn want(&mut self, ino: Ino, now: u64) -> bool {
        let is_granted = self.request(ino, Mode::Exclusive);
        if is_granted {
            self.used.insert(ino, now);
        }
        is_granted
    }

    /// Whether an exclusive use that was requested before has begun.
    pub(super) fn take(&mut self, ino: Ino) -> bool {
        let Some(left) = self.granted.get_mut(&ino) else { return false };
        *left -= 1;
        if *left == 0 {
            self.granted.remove(&ino);
        }
        true
    }

    /// Withdraws a request for an exclusive use.
    pub(super) fn withdraw(&mut self, ino: Ino) {
        if self.take(ino) {
            self.end_use(ino);
        } else {
            *self.unwanted.entry(ino).or_default() += 1;
        }
    }

    /// Has a token come here exclusively, without a use that would keep it. Returns whether it is here already.
    pub(super) fn summon(&mut self, ino: Ino, now: u64) -> bool {
        let is_here = self.want(ino, now);
        if is_here {
            self.end_use(ino);
        } else {
            *self.unwanted.entry(ino).or_default() += 1;
        }
        is_here
    }

    /// Has the tokens of these objects come to the root once, so that they leave with an index of at least `stamp`.
    /// Returns the objects whose tokens are not here yet.
    pub(super) fn fetch(&mut self, inos: &Numbers, stamp: u64, now: u64) -> Vec<Ino> {
        self.vertex.raise_stamp(stamp);
        let known = inos.ranges().flat_map(|range| {
            self.vertex.known_from(Ino(range.start)).map(|(ino, _)| ino).take_while(move |ino| ino.0 < range.end)
        });
        let mut away = Vec::from_iter(known);
        away.retain(|ino| !self.summon(*ino, now));
        away
    }

    /// Whether a token is still on its way after [`Tokens::fetch`]. In a new tree, all tokens are at the root.
    pub(super) fn is_being_fetched(&self, ino: Ino) -> bool {
        self.unwanted.contains_key(&ino)
    }

    pub(super) fn end_use(&mut self, ino: Ino) {
        let _never = self.vertex.done(ino, Mode::Exclusive);
    }

    /// Lets go of a token that nobody here uses, if it is held at all.
    pub(super) fn let_go(&mut self, ino: Ino, stamp: u64) {
        if !self.revoking.contains_key(&ino) && self.vertex.revoked(ino, stamp).is_ok() {
            self.used.remove(&ino);
        }
    }

    fn gave_up(&mut self, ino: Ino, now: u64) {
        self.went += 1;
        self.used.remove(&ino);
        let times = self.quiet.get(&ino).map_or(0, |before| (before.times + 1).min(QUIET_DOUBLINGS));
        self.quiet.insert(ino, Quiet { until: now + (QUIET_US << times), times });
    }

    /// Forgets quiet times that have been over for as long as they lasted. Each tick looks at some of them.
    fn forget_quiet(&mut self, now: u64) {
        let is_over = |quiet: &Quiet| now >= quiet.until + (QUIET_US << quiet.times);
        let looked = self.quiet.range(self.quiet_from..).take(SWEPT_AT_ONCE);
        let looked: Vec<(Ino, bool)> = looked.map(|(ino, quiet)| (*ino, is_over(quiet))).collect();
        for (ino, _) in looked.iter().filter(|(_, is_over)| *is_over) {
            self.quiet.remove(ino);
        }
        self.quiet_from =
            looked.last().filter(|_| looked.len() == SWEPT_AT_ONCE).map_or(Ino(0), |(last, _)| Ino(last.0 + 1));
    }

    /// Notes that somebody uses this node's lease, so that the node continues to renew it for a while.
    pub(super) fn is_used(&mut self, now: u64) {
        self.active_until = now + ACTIVE_US;
    }

    /// Returns the records of all objects from this one on.
    pub(super) fn rows(&self, from: Ino) -> impl Iterator<Item = Row<NodeId>> {
        self.vertex.rows(from)
    }

    pub(super) fn status(&self) -> TokenStatus {
        TokenStatus {
            tree: (self.tree.id.term, self.tree.id.number),
            parents: self.tree.seats.iter().map(|(node, seat)| (*node, seat.parent)).collect(),
            held: self.vertex.holding() as u64,
            known: self.vertex.records() as u64,
            came: self.came,
            went: self.went,
            refused: self.refused,
            leaving: self.revoking.len() as u64,
        }
    }

    /// Takes the outputs of the token algorithm that were not carried out yet.
    pub(super) fn outputs(&mut self) -> Vec<Output<NodeId>> {
        self.vertex.outputs()
    }

    /// Carries out an output of the token algorithm. Returns whether it is an exclusive grant, for which commands may
    /// wait.
    pub(super) fn carry_out(&mut self, output: Output<NodeId>, now: u64, out: &mut Outbox) -> bool {
        if let Output::Granted { stamp, .. } = output {
            self.newest_stamp = self.newest_stamp.max(stamp);
        }
        match output {
            Output::Send { edge, messages } => {
                let tree = self.tree.id;
                for some in messages.chunks(PARCEL_MAX) {
                    let Some(to) = self.edges.get_mut(&edge) else { break };
                    out.send(edge, ToPeer::Tokens { tree, parcel: to.say(some.to_vec(), now) });
                }
                false
            }
            Output::Granted { object, mode: Mode::Shared, users, .. } => {
                self.came += 1;
                self.sharing.remove(&object);
                self.shared(object, users, now);
                false
            }
            Output::Granted { object, mode: Mode::Exclusive, users, .. } => {
                self.came += 1;
                self.used.insert(object, now);
                *self.granted.entry(object).or_default() += users;
                for _ in 0..self.unwanted.remove(&object).unwrap_or(0) {
                    self.withdraw(object);
                }
                true
            }
            Output::Revoke { object, keep } => {
                self.revoking.insert(object, keep);
                false
            }
        }
    }

    /// Returns the tokens that this node has to give up, each with the mode that it may keep.
    pub(super) fn revoking(&self) -> Vec<(Ino, Option<Mode>)> {
        self.revoking.iter().map(|(ino, keep)| (*ino, *keep)).collect()
    }

    /// Keeps only the shared mode of a token, if no command uses it exclusively.
    pub(super) fn downgrade(&mut self, ino: Ino, stamp: u64) {
        if self.vertex.downgrade(ino, stamp).is_ok() {
            self.revoking.remove(&ino);
        }
    }

    /// Gives up a token that another node wants, if nothing here uses it any more.
    pub(super) fn give_up(&mut self, ino: Ino, stamp: u64, now: u64) {
        if self.vertex.revoked(ino, stamp).is_ok() {
            self.revoking.remove(&ino);
            self.gave_up(ino, now);
        }
    }

    /// Confirms to each neighbour everything that this node has heard from it.
    pub(super) fn confirm(&mut self, out: &mut Outbox) {
        let tree = self.tree.id;
        for (node, edge) in &mut self.edges {
            if let Some(parcel) = edge.word() {
                out.send(*node, ToPeer::Tokens { tree, parcel });
            }
        }
    }

    /// Handles a parcel from a neighbour. `holds`: whether the root's own mounts have copies of an object. If so, the
    /// root takes the token before it handles the first request for it. If the root took all these tokens at the
    /// beginning of a tree, everybody would wait for that.
    pub(super) fn hear(&mut self, from: NodeId, parcel: Parcel, now: u64, holds: impl Fn(Ino) -> bool) {
        let Some(edge) = self.edges.get_mut(&from) else { return };
        for message in edge.hear(parcel, now).unwrap_or_default() {
            if holds(message.object) {
                self.hold(message.object, now);
            }
            // An impossible message changes nothing.
            if self.vertex.receive(from, message).is_err() {
                self.refused += 1;
            }
        }
    }

    /// Sends again everything that a neighbour has not confirmed for a while. `lost`: the connection to this neighbour
    /// broke.
    pub(super) fn say_again(&mut self, lost: Option<NodeId>, now: u64, out: &mut Outbox) {
        let tree = self.tree.id;
        for (node, edge) in self.edges.iter_mut().filter(|(node, _)| lost.is_none_or(|lost| lost == **node)) {
            for parcel in edge.again(lost.is_some(), now) {
                out.send(*node, ToPeer::Tokens { tree, parcel });
            }
        }
    }

    /// Tells the leader which neighbours do not confirm this node's messages.
    pub(super) fn report_parted(&self, leader: NodeId, now: u64, out: &mut Outbox) {
        for (neighbour, _) in self.edges.iter().filter(|(_, edge)| edge.is_parted(now)) {
            out.send(leader, ToPeer::Parted { tree: self.tree.id, neighbour: *neighbour });
        }
    }

    /// Asks the leader for a longer lease, if somebody uses the lease.
    pub(super) fn renew(&mut self, leader: NodeId, now: u64, out: &mut Outbox) {
        if self.in_tree && now < self.active_until && now >= self.asked_at + RENEW_US {
            self.ask(leader, now, out);
        }
    }

    /// Asks the leader for its commit index, if a token has just come with a later one than this.
    pub(super) fn catch_up(&mut self, leader: NodeId, committed: u64, now: u64, out: &mut Outbox) {
        if std::mem::take(&mut self.newest_stamp) > committed {
            self.ask(leader, now, out);
        }
    }

    fn ask(&mut self, leader: NodeId, now: u64, out: &mut Outbox) {
        self.asked_at = now;
        out.send(leader, ToPeer::RenewNode { tree: self.tree.id, sent: now });
    }

    /// Extends this node's lease as the leader has answered. The lease counts from when this node asked.
    pub(super) fn renewed(&mut self, sent: u64, lasts: u64) {
        let until = sent.saturating_add(lasts - lasts / CLOCK_MARGIN);
        self.until = self.until.max(until);
    }
}
