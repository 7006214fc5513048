//! Answers questions from the state here, and lends copies along with the answers.
//!
//! **With a reply.** After a command has made or removed a name, or changed a mode, the kernel that sent it asks for
//! the attributes of the directory and of new objects in it, because it needs them to check permissions. No program can
//! continue in the directory before that. So the mount gets copies of these attributes with the reply, and answers the
//! kernel by itself:
//!
//! ```text
//!   mkdir d/new --> node: applied --Copies(d, d/new, new), Replies--> mount --> kernel
//!                                                                      ^----- GETATTR d, LOOKUP d/new
//! ```
//! **Leases.** A mount may use its copies only while its lease lasts, and the lease lasts only while the leader is sure
//! to lead. The mount renews its lease again and again, and counts it from when it asked. So a new leader need not wait
//! for copies that other nodes gave out: their leases are over. Only a node that leads again must wait for the end of
//! the leases that it gave out itself ([`Admission::closed_until`](super::admission::Admission)).

use super::questions::{Draft, Wants};
use super::{Answered, CopyUse, Gate, Here, Outbox, Tokens};
use crate::meta::{Fact, Fault, Key, Query, Record, Store, Value};
use crate::node::io::Conn;
use crate::session::{Reply, ToMount};
use crate::types::{Cred, Errno, Ino, Kind, Object, SessionId};
use crate::view::{Asking, Blocked};
use std::collections::BTreeSet;

impl Gate {
    /// Answers a question on a node that does not lead, if the node holds everything that the answer rests on, and its
    /// state is new enough. If the mount wants copies, the node requests the tokens that it lacks. If these
    /// can come soon, the error has a draft. The caller may wait for them, and pass the draft in again.
    ///
    /// A guess about the mount's own directory brings the copies that can be lent. Its reply may be out of date.
    pub(in crate::node) fn answer_what_is_held(
        &mut self,
        conn: Conn,
        (cred, query, wants): (&Cred, &Query, Wants),
        draft: Option<Box<Draft>>,
        here: &Here,
        out: &mut Outbox,
    ) -> Result<(Reply, Vec<Fact>), Option<Box<Draft>>> {
        let (now, keep) = (here.mono(), wants != Wants::Answer);
        let is_for_here =
            self.tokens.is_in_tree() && (keep || query.subject().is_some_and(|ino| self.tokens.holds(ino)));
        if !is_for_here || !out.load.has_room() {
            return Err(None);
        }
        self.tokens.is_used(now);
        // No token shows whether the state has all names of a delegated directory. Nobody reads the reply to a guess.
        let is_delegated = here.state.holder(query.subject().ok_or(None)?).is_some();
        if is_delegated && wants != Wants::Copies {
            return Err(None);
        }
        let read_at = (!here.state.has_more()).then(|| here.applied());
        let draft = draft.filter(|draft| read_at.is_some() && draft.read_at == read_at);
        let read =
            || Asking::new(&here.state.read(), self.session_of(conn)).with_all_facts(cred, query, &mut out.load.keys);
        let (reply, mut facts) = draft.map(|draft| (draft.reply, draft.facts)).or_else(read).ok_or(None)?;
        if is_delegated {
            // A listed file's fact would be dropped with its name.
            facts = facts.into_iter().flat_map(|fact| fact.parts()).collect();
        }
        // The mount knows its delegated objects better, so the answer needs no tokens for them.
        facts.retain(|fact| here.state.holder(fact.object.ino()).is_none());
        let mut lacks = Vec::new();
        for object in facts.iter().flat_map(Fact::objects) {
            let ino = object.ino();
            let is_here = if keep { self.tokens.share(ino, CopyUse::of(query), now) } else { self.tokens.holds(ino) };
            if self.admission.is_changing(&object) || !is_here && !self.tokens.is_coming(ino) {
                if is_delegated {
                    continue;
                }
                return Err(None);
            }
            if !is_here || !self.tokens.is_current(ino, here.applied()) {
                lacks.push(ino);
            }
        }
        // Only the leader knows which files without a name may still be opened.
        if matches!(reply, Reply::Failed(Errno::ESTALE)) {
            return Err(None);
        }
        if !lacks.is_empty() || now >= self.copies_last_until(here) {
            return Err(keep.then(|| Box::new(Draft { reply, facts, read_at, lacks })));
        }
        out.load.keys += facts.len();
        let facts = if keep { self.lend(conn, facts, CopyUse::of(query), here) } else { Vec::new() };
        Ok((reply, facts))
    }

    /// Answers a question on the leader, with copies.
    pub(in crate::node) fn answer_with_copies(
        &mut self,
        (conn, session): (Conn, Option<SessionId>),
        (cred, query): (&Cred, &Query),
        here: &Here,
        out: &mut Outbox,
    ) -> Result<(Reply, Vec<Fact>), Blocked> {
        let (reply, facts) = Asking::new(&here.state.read(), session).with_facts(cred, query, &mut out.load.keys)?;
        out.load.keys += facts.len();
        Ok((reply, self.lend(conn, facts, CopyUse::of(query), here)))
    }

    /// Lends the mount copies of the facts that an answer rests on. Returns those that could be lent.
    fn lend(&mut self, conn: Conn, facts: Vec<Fact>, use_of_them: CopyUse, here: &Here) -> Vec<Fact> {
        let mut lent = Vec::with_capacity(facts.len());
        for fact in facts {
            if self.lend_file(conn, &fact, here) {
                lent.push(fact);
                continue;
            }
            lent.extend(fact.parts().filter(|fact| {
                (use_of_them == CopyUse::Protects || !fact.shrinks())
                    && self.may_lend(&fact.object, here, |tokens, ino| tokens.share(ino, use_of_them, here.mono()))
                    && self.copies.give(conn, &fact.object, use_of_them, here.mono())
            }));
        }
        lent
    }

    /// Lends all copies of a listed file at once, if possible. The root takes no token for a file that no other node
    /// has asked for.
    fn lend_file(&mut self, conn: Conn, fact: &Fact, here: &Here) -> bool {
        let Record::File(file, _) = &fact.record else { return false };
        let has_token = |tokens: &mut Tokens, ino| {
            ino == file.ino && tokens.lies_at_root(ino) || tokens.share(ino, CopyUse::Saves, here.mono())
        };
        fact.objects().all(|object| self.may_lend(&object, here, has_token))
            && self.copies.give_file(conn, fact, here.mono())
    }

    fn may_lend(&mut self, object: &Object, here: &Here, has_token: impl FnOnce(&mut Tokens, Ino) -> bool) -> bool {
        here.state.holder(object.ino()).is_none() && self.can_recall(object, here, has_token)
    }

    /// Whether every later change of an object would wait for a copy that is listed now.
    pub(super) fn can_recall(
        &mut self,
        object: &Object,
        here: &Here,
        has_token: impl FnOnce(&mut Tokens, Ino) -> bool,
    ) -> bool {
        let ino = object.ino();
        has_token(&mut self.tokens, ino)
            && self.tokens.is_current(ino, here.applied())
            && !self.admission.is_changing(object)
    }

    /// Puts copies before the replies that wait to be sent, unless an entry has been applied only in part. A node that
    /// does not lead requests no token for this.
    pub(in crate::node) fn lend_with_replies(&mut self, here: &Here, out: &mut Outbox) {
        let answered = std::mem::take(&mut self.answered);
        if here.state.has_more() {
            return;
        }
        for Answered { conn, number, touched } in answered {
            let Some(at) = out.reply_to(conn, number) else { continue };
            let mut facts = facts_of(&*here.state.read(), &touched).unwrap_or_default();
            facts.retain(|fact| here.leads() || self.tokens.holds(fact.object.ino()));
            // Another command with the same number may have been applied in the place of the one that was admitted here.
            if !touched.iter().all(|object| here.state.may_see(here.principal(conn), object, &mut out.load)) {
                continue;
            }
            let facts = self.lend(conn, facts, CopyUse::Saves, here);
            if !facts.is_empty() {
                out.copies_before(at, conn, number, facts);
            }
        }
    }

    /// Renews a mount's lease on its copies, for as long as this node's own lease lasts. Returns the end of the new
    /// lease.
    pub(in crate::node) fn renew(&mut self, conn: Conn, sent: u64, here: &Here, out: &mut Outbox) -> Option<u64> {
        let now = here.mono();
        self.tokens.is_used(now);
        let until = self.copies_last_until(here);
        if until <= now {
            // The mount gets its lease as soon as this node has one. Without a lease, even its first question would
            // bring no copies.
            self.without_lease.insert(conn, sent);
            if let Some(leader) = here.consensus.other_leader() {
                self.tokens.renew(leader, now, out);
            }
            return None;
        }
        if !self.copies.renew(conn, until) {
            return None;
        }
        self.without_copies.remove(&conn);
        out.tell(
            conn,
            ToMount::Lease { sent, lasts: until - now, date: here.date.now(), delegates: here.state.delegates() },
        );
        Some(until)
    }

    /// Returns the end of the lease on tokens that the leader may give a node.
    pub(in crate::node) fn lease_for_node(&self, here: &Here) -> Option<u64> {
        Some(self.copies_last_until(here)).filter(|until| *until > here.mono())
    }

    /// Handles the copies that a mount has given back after a recall.
    pub(in crate::node) fn returned(&mut self, conn: Conn, objects: &[Object], here: &Here) {
        let now = here.mono();
        for (object, took) in self.copies.returned(conn, objects, now) {
            if let Object::Whole(ino) = object
                && let Ok(Some(Value::Inode(inode))) = here.state.read().get(&Key::Inode(ino))
                && inode.kind == Kind::Directory
            {
                self.copies.shorten_peace(&object, took, now);
            }
        }
    }
}

/// Returns the current facts about these objects, and about the objects that the names among them refer to.
fn facts_of(store: &impl Store, objects: &[Object]) -> Result<Vec<Fact>, Fault> {
    let (mut facts, mut inos) = (Vec::new(), BTreeSet::<Ino>::new());
    for object in objects {
        let Object::Entry(dir, name) = object else {
            inos.insert(object.ino());
            continue;
        };
        let key = Key::Entry(*dir, name.clone());
        let value = store.get(&key)?;
        if let Some(Value::Entry(entry)) = &value {
            inos.insert(entry.ino);
        }
        facts.push(Fact { object: object.clone(), record: Record::Value(key, value) });
    }
    for ino in inos {
        let key = Key::Inode(ino);
        if let Some(Value::Inode(inode)) = store.get(&key)?
            && inode.nlink > 0
        {
            let record = Record::Value(key, Some(Value::Inode(inode)));
            facts.push(Fact { object: Object::Rights(ino), record: record.clone() });
            facts.push(Fact { object: Object::Whole(ino), record });
        }
    }
    Ok(facts)
}
