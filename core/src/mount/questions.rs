//! The way of a question through the machine: the mount answers it by itself, or asks the node.
//!
//! The node's state lags behind the mount's own changes of delegated objects. So a question waits until the changes of
//! its subject are applied, and the mount puts its own attributes of other delegated objects into the answer. A read
//! need not wait for writes: see [`overlay`](super::overlay).

use super::MountMachine;
use super::call::{Call, CallId, Want};
use super::kernel::Kernel;
use super::session::Question;
use super::under_way::{LOADING, NOBODY, READ_AHEAD, RENEWAL};
use crate::meta::ops::{GetAttr, Lookup, LookupName};
use crate::meta::{Answer, Fact, Key, Query, Record, Value};
use crate::session::Reply;
use crate::types::{Cred, Ino, Kind, Name, Object, Version};

impl MountMachine {
    /// Whether a call is a lookup that fails at once, because a delegated directory lacks its name. Such a name is
    /// probably about to be made, so it gets no copy, and the kernel may not keep the answer.
    pub(super) fn misses_new_name(&mut self, cred: &Cred, call: &Call) -> bool {
        let Call::Ask(Query::Lookup(lookup)) = call else { return false };
        let misses = !self.hearing.had_given_up(self.now) && self.delegations.is_first_miss(cred, lookup, self.now);
        if misses {
            self.copies.count_answered();
        }
        misses
    }

    pub(super) fn ask(&mut self, id: CallId, cred: Cred, query: Query) {
        let (now, subject) = (self.now, query.subject());
        let reads_pages = self.calls.get(id).and_then(|running| running.call.reads_pages());
        let records = &self.delegations.records;
        // A read of pages does not wait for a delegation, because a command before that may wait for these pages.
        if subject.is_some_and(|ino| records.holds_up_questions(ino) && (records.holds(ino) || reads_pages.is_none())) {
            return self.park(id);
        }
        if let Some((file, _)) = reads_pages.filter(|(file, _)| self.delegations.records.holds(*file)) {
            // The copy comes first, so that later writes wait for this read.
            self.cover(Object::Whole(file), None);
            self.calls.get_mut(id).into_iter().for_each(|running| running.is_covered(now));
            // Without a copy, the read is repeated for a while. An answer from here would repeat it at once, and for ever.
            if !self.copies.cache.holds(&Object::Whole(file)) {
                return self.ask_after_journal(id, cred, query);
            }
        }
        if let Some(reply) = self.known_layout(&query).or_else(|| self.delegations.known_lock(&query)) {
            return self.go_on(id, |running| running.answered(reply, true, now));
        } else if let Some(reply) = self.copies.answer(&self.delegations.records, &cred, &query, now) {
            self.cover_answer(&query, &reply);
            self.cover_listing(&query, &reply);
            if self.ahead.hit(&query, &reply, &self.copies, now) {
                self.ask_ahead();
            }
            // A rename hands a name's time on. If lookups renewed it, a chain of renames could put the return off for ever.
            let is_leaving = matches!(&query, Query::Lookup(lookup) if self.delegations.is_leaving(lookup.dir));
            return self.go_on(id, |running| running.answered(reply, !is_leaving, now));
        } else if let Some(reply) = self.deny(&cred, &query) {
            return self.go_on(id, |running| running.answered(reply, false, now));
        } else if self.waits_for_guess(&query) || self.list_instead(id, &query) {
            return self.park(id);
        }
        self.ask_after_journal(id, cred, query);
    }

    /// Answers the lookup of a name that its directory's listing lacks. The kernel may not keep this answer.
    fn deny(&mut self, cred: &Cred, query: &Query) -> Option<Reply> {
        let Query::Lookup(Lookup { dir, name: LookupName::Name(name) }) = query else { return None };
        // The listing of a delegated directory does not follow its changes.
        if self.delegations.records.holds(*dir) {
            return None;
        }
        let reply = self.copies.deny(cred, *dir, name, self.now)?;
        if self.copies.have_room_for_guess() {
            let guess = self.ahead.missing.denied_by_listing((*dir, name.clone()), self.now);
            self.guess(guess);
        }
        Some(reply)
    }

    /// Fetches the copy of a rename's target once, if a listing denies that name. Returns whether the copy is on its way.
    pub(super) fn fetch_denied(&mut self, id: CallId, place @ (dir, name): &(Ino, Name)) -> bool {
        let is_first =
            self.calls.get_mut(id).is_some_and(|running| !std::mem::replace(&mut running.sought_target, true));
        if is_first && self.copies.listing_lacks(*dir, name) {
            let guess = self.ahead.missing.fetch(place.clone());
            self.guess(guess);
        }
        self.ahead.missing.is_under_way(place)
    }

    fn ask_after_journal(&mut self, id: CallId, cred: Cred, query: Query) {
        let (overlay, Some(running)) = (self.overlay_for(&query), self.calls.get_mut(id)) else { return };
        running.overlay = overlay;
        if running.overlay.is_some() || !self.journal.wait(id, query.subject()) {
            self.ask_for_program(id, cred, query);
        }
    }

    /// Whether a guess under way will probably answer this question.
    fn waits_for_guess(&mut self, query: &Query) -> bool {
        match query {
            Query::ReadLayout(read) => {
                self.read_ahead.awaits(read) && self.delegations.known_inode(read.ino, &self.copies).is_some()
            }
            query => self.ahead.waits_for_page(query, &self.copies),
        }
    }

    /// Asks for a listing that takes the place of a call's question, if there is one. Returns whether it is under way.
    fn list_instead(&mut self, id: CallId, query: &Query) -> bool {
        let (now, Some(running)) = (self.now, self.calls.get_mut(id)) else { return false };
        if let Some(guess) = &running.guess {
            let is_under_way = self.ahead.is_under_way(guess);
            if !is_under_way {
                self.ahead.awaited.was_in_vain(guess.ino, now);
            }
            return is_under_way;
        }
        let own = &self.delegations.records;
        let Some((guess, is_new)) = self.ahead.instead_of(query, own, &mut self.copies, now) else { return false };
        running.guess = Some(guess.clone());
        if is_new {
            self.copies.count_asked();
            self.guess([guess.into()]);
            self.ask_ahead();
        }
        true
    }

    /// Goes on with a call that has waited for the journal.
    pub(super) fn journal_applied(&mut self, id: CallId) {
        let (now, Some(running)) = (self.now, self.calls.get(id)) else { return };
        match &running.want {
            Some(Want::Ask(query)) => self.ask_for_program(id, running.cred.clone(), query.clone()),
            _ => self.go_on(id, |running| running.replied(Reply::Done(Answer::Done), now)),
        }
    }

    fn ask_for_program(&mut self, id: CallId, cred: Cred, query: Query) {
        let for_pages = self.calls.get(id).is_some_and(|running| running.call.is_for_pages());
        let keep = self.copies.want(&query, for_pages, self.now);
        self.renew_lease();
        self.copies.count_asked();
        self.ahead.missed(&query, &self.copies, self.now);
        let is_delegated = self.holds_subject_of(&query);
        if !is_delegated {
            let guesses = self.ahead.xattrs.missed(&query, &self.copies, self.now);
            self.guess(guesses);
        }
        self.ask_node(id, cred, if keep && !is_delegated { self.copies.whole_page(query) } else { query }, keep);
        self.ask_ahead();
    }

    /// Asks for the copy of a file's inode, if that is missing and the file's layouts keep showing this version.
    fn fetch_copy_for_reader(&mut self, ino: Ino, content: Version) {
        let query = GetAttr { ino }.into();
        if self.copies.caching.guesses
            && self.delegations.known_inode(ino, &self.copies).is_none()
            && self.read_ahead.uncopied.asks_for_copy(ino, content)
            && self.copies.want(&query, false, self.now)
        {
            self.renew_lease();
            self.guess([query]);
        }
    }

    fn holds_subject_of(&self, query: &Query) -> bool {
        query.subject().is_some_and(|ino| self.delegations.records.holds(ino))
    }

    fn ask_ahead(&mut self) {
        while let Some(query) = self.ahead.next(&mut self.copies, self.now) {
            self.guess([query]);
        }
    }

    fn guess(&mut self, queries: impl IntoIterator<Item = Query>) {
        queries.into_iter().for_each(|query| self.ask_node(NOBODY, Cred::ROOT, query, true));
    }

    pub(super) fn ask_node(&mut self, call: CallId, cred: Cred, query: Query, keep: bool) {
        let said = self.copies.says();
        self.session.ask(Question { call, cred, query, keep, said }, self.now, &mut self.out);
    }

    pub(super) fn answered(&mut self, id: u64, mut reply: Reply, facts: Vec<Fact>) {
        let (now, Some(asked)) = (self.now, self.session.answered(id, self.now)) else { return };
        let Question { call, ref query, said, .. } = asked;
        if let (RENEWAL, Reply::Done(Answer::Terms(terms))) = (call, &reply) {
            self.copies.is_heard(said);
            return self.delegations.terms_came(*terms, now);
        }
        if call == LOADING {
            self.delegations.page_came(reply, now);
            return self.wake();
        }
        if let (Query::ReadLayout(read), Reply::Done(Answer::Layout(layout))) = (query, &reply) {
            self.read_ahead.saw(layout, &self.copies, now);
            if !asked.keep {
                self.fetch_copy_for_reader(read.ino, layout.content);
            }
        }
        if let (READ_AHEAD, Query::ReadLayout(guess)) = (call, query) {
            return self.layout_came(guess, reply);
        }
        let is_delegated = self.holds_subject_of(query);
        self.copies.listed(&reply, &facts, is_delegated);
        self.ahead.answered(&asked, &reply, &facts, &self.copies, now);
        let kept = !facts.is_empty() && self.with_kernel(|kernel, mount| kernel.take_facts(said, facts, mount));
        if self.lay_over(call, query, &mut reply) && self.delegations.complete(&mut reply) {
            // A delegated directory may have changed since the node's answer.
            let records = &self.delegations.records;
            let is_current = !is_delegated
                && !found(&reply).is_some_and(|ino| records.is_busy(ino))
                && !self.lists_delegated(query, &reply);
            self.cover_answer(query, &reply);
            self.go_on(call, |running| running.answered(reply, kept && is_current, now));
        } else {
            self.delegations.keep_unused(now);
            self.park(call);
        }
        if self.copies.is_nearly_full() {
            self.with_kernel(Kernel::sweep);
        }
        self.ask_ahead();
        if call == NOBODY {
            self.wake();
        }
    }
}

/// The copies that the mount gives itself, so that its kernel may keep delegated objects.
impl MountMachine {
    /// Whether a listing shows anything delegated.
    fn lists_delegated(&self, query: &Query, reply: &Reply) -> bool {
        let Reply::Done(Answer::Listing { entries, .. }) = reply else { return false };
        entries.iter().map(|entry| entry.ino).chain(query.subject()).any(|ino| self.delegations.records.holds(ino))
    }

    fn cover_answer(&mut self, query: &Query, reply: &Reply) {
        if let Query::Lookup(Lookup { dir, name: LookupName::Name(name) }) = query {
            self.cover_name(*dir, name);
            if let Some(ino) = found(reply) {
                self.delegations.hint(*dir, name, ino);
                self.cover(Object::Rights(ino), None);
            }
        }
        if let Some(ino) = found(reply) {
            self.cover(Object::Whole(ino), None);
        }
    }

    /// Covers the files of a listing that the mount has answered by itself.
    fn cover_listing(&mut self, query: &Query, reply: &Reply) {
        let (Query::ReadDir(list), Reply::Done(Answer::Listing { entries, .. })) = (query, reply) else { return };
        if !list.attrs || self.delegations.are_none() || self.copies.is_nearly_full() {
            return;
        }
        let holds_dir = self.delegations.records.holds(list.ino);
        for file in entries.iter().filter(|entry| entry.kind != Kind::Directory) {
            let is_delegated = holds_dir || self.delegations.records.holds(file.ino);
            if !is_delegated || self.copies.cache.is_listed(&Object::Entry(list.ino, file.name.clone()), file.ino) {
                continue;
            }
            self.cover_name(list.ino, &file.name);
            self.cover_object(file.ino);
        }
    }

    pub(super) fn cover_object(&mut self, ino: Ino) {
        self.cover(Object::Rights(ino), None);
        self.cover(Object::Whole(ino), None);
    }

    pub(super) fn cover_name(&mut self, dir: Ino, name: &Name) {
        if self.delegations.records.has_all_names_of(dir) {
            let entry = self.delegations.records.found_by(dir, name).map(Value::Entry);
            self.cover(Object::Entry(dir, name.clone()), Some(Record::Value(Key::Entry(dir, name.clone()), entry)));
        }
    }

    fn cover(&mut self, object: Object, record: Option<Record>) {
        let renews_record = || record.is_some() && self.copies.cache.holds(&object);
        if self.delegations.covers(object.ino()) && !self.kernel.is_leaving(&object) || renews_record() {
            self.delegations.records.is_read(object.ino(), self.now);
            self.copies.take_own(object, record, self.now);
        }
    }
}

/// Returns the object whose attributes an answer shows.
fn found(reply: &Reply) -> Option<Ino> {
    if let Reply::Done(Answer::Attr(attr)) = reply { Some(attr.ino) } else { None }
}
