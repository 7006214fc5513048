//! # Questions that a program is about to ask
//!
//! A program asks one question at a time, and waits for each answer. Three patterns show what it will ask next:
//!
//! * **It looks up neighbours** (`git status`, `make`, `find -size`). After a few names of one page of a directory had
//!   to be fetched, the mount lists that page.
//! * **It goes through a long directory** (`ls -l`), with a listing or with lookups in order. The mount lists the next
//!   pages meanwhile, one at a time. It gets as far ahead as the listing has come, because `find` reads 100,000 names
//!   and then pauses to look at them.
//! * **It walks a tree** (`ls -R`, `du`, `rsync`). When it lists a directory that another listing has just shown, the
//!   mount lists the directories beside and below that one, unless it has them. It goes depth first, in the order of the
//!   listing or of the names, because a full cache cannot keep a guess for long. The guesses go on as the walk
//!   uses them: see [`unused`].
//!
//! The inputs are the questions that copies could not answer, and the node's answers. The outputs are ordinary
//! listings, which bring ordinary copies. So a wrong guess costs time, and never gives a wrong answer. A guess
//! takes no delegation from another mount. Some guesses take the place of a program's question: see [`awaited`].
//! [`missing`] names and [`xattrs`] have patterns and bounds of their own.
//!
//! Invariants:
//! * at most [`UNDER_WAY_MAX`] listings are unanswered;
//! * one question of a program causes at most [`DIRECTORIES_AHEAD`] listings.

mod awaited;
mod missing;
mod unused;
mod xattrs;

use super::arrivals::Arrivals;
use super::copies::Copies;
use super::records::Records;
use super::session::Question;
use super::under_way::NOBODY;
use crate::limits::{LISTING_MAX, PATTERN_US};
use crate::meta::ops::{Lookup, LookupName, ReadDir};
use crate::meta::{Answer, DirEntry, Fact, Query, Record, Value};
use crate::session::Reply;
use crate::types::{Cookie, Errno, Ino, Kind, Name, Object};
use awaited::{Awaited, page_around};
use missing::Missing;
use std::collections::{BTreeMap, VecDeque};
use unused::{DIRECTORIES_AHEAD, Unused};
use xattrs::Xattrs;

const UNDER_WAY_MAX: usize = 32;
/// The fewest directories that are listed ahead of a walk, even if the cache has little room.
const DIRECTORIES_AHEAD_MIN: usize = 4;
/// A directory that is listed ahead counts once for each so many entries of its first page.
const ENTRIES_AHEAD: usize = 256;
/// A walk asks for as many entries at once as have come within this time, or for one page. On a slow link, further
/// ones would hold up the renewal of the lease.
const HOLD_UP_US: u64 = 150_000;
/// The most directories that are remembered for a walk.
const SHOWN_MAX: usize = 16_384;
/// The number of different names of a page after which the page is listed, and the pages for which names are counted.
const NEIGHBOURS: usize = 4;
const PAGES_MAX: usize = 32;
/// In a crowded cache, a page pushes another one out. Names that lie further apart than this may be random. Their page
/// is listed only after more lookups, which take as long as the listing.
const CLOSE: u64 = 128;
const NEIGHBOURS_APART: usize = 64;
/// The pages that are listed ahead of a program in a long directory, at first.
const PAGES_AHEAD: usize = 3;

#[derive(Default)]
pub(super) struct Ahead {
    pub(super) awaited: Awaited,
    pub(super) missing: Missing,
    pub(super) xattrs: Xattrs,
    /// The directories that listings have shown. The most likely one to be listed next is the last.
    shown: Vec<Shown>,
    /// The time of the last listing.
    listed: u64,
    /// The directory of the last listing, and the place at which it ended.
    ended: Option<(Ino, Cookie)>,
    /// The number of pages that have followed each other up to there.
    streak: usize,
    /// The number of directories that may still be listed for the walk.
    credit: usize,
    unused: Unused,
    pages: VecDeque<Page>,
    /// The page that is to be listed now.
    due: Option<Run>,
    /// The page that is being listed.
    running: Option<Run>,
    /// The guesses that have no answer yet: their directories, and the places from which they list.
    under_way: Vec<(Ino, Cookie)>,
    /// The entries that a walk's unanswered guesses will bring, for each directory.
    expected: BTreeMap<Ino, u64>,
    /// The entries that the last listings have brought.
    arrived: Arrivals,
}

/// A page, and the number of those that are to follow it.
struct Run {
    listing: ReadDir,
    more: usize,
    /// Whether the program goes from old entries to new ones, against the order of a listing.
    is_upwards: bool,
    /// Whether the program looks the names up, and does not list them.
    is_for_lookups: bool,
    /// The number of cookies that a full page probably spans. Removed names leave gaps between them.
    span: u64,
}

impl Run {
    fn for_listing(listing: ReadDir, more: usize) -> Run {
        Run { listing, more, is_upwards: false, is_for_lookups: false, span: LISTING_MAX as u64 }
    }

    fn for_lookups(listing: ReadDir, more: usize) -> Run {
        Run { is_for_lookups: true, ..Run::for_listing(listing, more) }
    }

    /// Starts a directory's newest page at cookie 0, so that the page also answers a listing. Returns `None` for a page
    /// beyond the newest one.
    fn aligned(self, copies: &Copies) -> Option<Run> {
        let ReadDir { ino, after, max, .. } = self.listing;
        let unused = copies.cache.inode(ino).and_then(|dir| after.0.checked_sub(dir.next_cookie.0));
        let Some(unused) = unused else { return Some(self) };
        let max = u64::from(max).saturating_sub(unused.saturating_mul(LISTING_MAX as u64) / self.span) as u32;
        (max > 0).then_some(Run { listing: ReadDir { after: Cookie(0), max, ..self.listing }, ..self })
    }

    /// Returns the next page after this answer.
    fn next(self, entries: &[DirEntry], end: bool) -> Option<Run> {
        let (after, span) = match self.is_upwards {
            true => page_above(self.listing.after, entries)?,
            false => (entries.last().filter(|_| !end)?.cookie, self.span),
        };
        let listing = ReadDir { after, max: LISTING_MAX as u32, ..self.listing };
        Some(Run { listing, more: self.more.checked_sub(1)?, span, ..self })
    }
}

/// Returns the start and the span of the page above these entries, unless they seem to be the newest ones. The span
/// follows from their newer half. It is an eighth shorter, so that no name falls between the pages by chance.
fn page_above(after: Cookie, entries: &[DirEntry]) -> Option<(Cookie, u64)> {
    let (page, half) = (LISTING_MAX as u64, entries.len() / 2);
    let depth = |at: usize| after.0.checked_sub(entries.get(at)?.cookie.0);
    let span = page.max(depth(half)?.saturating_mul(page - page / 8) / (half as u64 + 1));
    (depth(0)? < span / 2).then(|| (Cookie(after.0.saturating_add(span)), span))
}

struct Shown {
    parent: Ino,
    dir: Ino,
    cookie: Cookie,
    name: Name,
    /// Whether its guess is under way. It keeps the place for its subdirectories meanwhile.
    is_guessed: bool,
    /// The number of its entries.
    size: usize,
}

impl Shown {
    fn new(parent: Ino, entry: &DirEntry) -> Shown {
        let size = entry.attr.as_ref().map_or(0, |attr| attr.size as usize);
        Shown { parent, dir: entry.ino, cookie: entry.cookie, name: entry.name.clone(), is_guessed: false, size }
    }
}

/// A part of a directory, and the names in it that were looked up at the node.
struct Page {
    listing: ReadDir,
    /// The time at which the last name was counted.
    counted: u64,
    names: Vec<Cookie>,
    is_listed: bool,
}

impl Ahead {
    /// Notes that the copies have answered a program's question. A walk goes on while it lists what was guessed.
    /// Returns whether that has earned further guesses.
    pub(super) fn hit(&mut self, query: &Query, reply: &Reply, copies: &Copies, now: u64) -> bool {
        let (Query::ReadDir(list), Reply::Done(Answer::Listing { entries, .. })) = (query, reply) else { return false };
        self.end_pattern_after_pause(now);
        self.listed = now;
        let enters = list.after == Cookie(0);
        // A crowded cache may have a directory, and lack those below it.
        if copies.is_crowded() {
            if enters {
                self.take_shown(list.ino);
            }
            self.show(list.ino, entries, enters);
            return false;
        }
        let earned = if enters { self.unused.enter(list.ino) } else { 0 };
        self.credit = DIRECTORIES_AHEAD.min(self.credit + earned);
        earned > 0
    }

    fn end_pattern_after_pause(&mut self, now: u64) {
        if now > self.listed + PATTERN_US {
            self.shown.clear();
            (self.credit, self.unused) = Default::default();
        }
    }

    /// Notes that a program's question goes to the node.
    pub(super) fn missed(&mut self, query: &Query, copies: &Copies, now: u64) {
        let Query::ReadDir(ReadDir { ino, after: Cookie(0), .. }) = query else { return };
        self.end_pattern_after_pause(now);
        if let Some(reached) = self.take_shown(*ino).filter(|_| copies.have_room_for_guess()) {
            let is_random = self.go_on_from(&reached) > DIRECTORIES_AHEAD;
            let room = if is_random && copies.is_crowded() { 0 } else { copies.room_ahead() };
            self.credit = (room / ENTRIES_AHEAD).clamp(DIRECTORIES_AHEAD_MIN, DIRECTORIES_AHEAD);
        }
    }

    /// Makes the directories beside this one the next ones, in the order in which the walk has skipped fewer of them.
    /// The skipped ones come after the others. Returns their number.
    fn go_on_from(&mut self, reached: &Shown) -> usize {
        let mut beside = Vec::from_iter(self.shown.extract_if(.., |shown| shown.parent == reached.parent));
        let skipped_by_name = beside.iter().filter(|other| other.name < reached.name).count();
        let skipped_in_listing = beside.iter().filter(|other| other.cookie > reached.cookie).count();
        if skipped_by_name < skipped_in_listing {
            beside.sort_by(|one, other| other.name.cmp(&one.name));
            beside.rotate_right(skipped_by_name);
        } else {
            beside.sort_by_key(|other| other.cookie);
            beside.rotate_right(skipped_in_listing);
        }
        self.shown.append(&mut beside);
        skipped_by_name.min(skipped_in_listing)
    }

    fn take_shown(&mut self, dir: Ino) -> Option<Shown> {
        let at = self.shown.iter().rposition(|shown| shown.dir == dir)?;
        Some(self.shown.remove(at))
    }

    /// Notes an answer of the node. An answer without copies starts no guesses, because these would bring none either.
    pub(super) fn answered(&mut self, asked: &Question, reply: &Reply, facts: &[Fact], copies: &Copies, now: u64) {
        let (call, query) = (asked.call, &asked.query);
        let name = facts.iter().find_map(|fact| match &fact.record {
            Record::Value(_, Some(Value::Entry(entry))) | Record::File(entry, _) => Some(entry.cookie),
            _ => None,
        });
        let run =
            self.running.take_if(|run| call == NOBODY && matches!(query, Query::ReadDir(list) if *list == run.listing));
        let is_for_lookups = run.as_ref().is_some_and(|run| run.is_for_lookups);
        let enters = !is_for_lookups && matches!(query, Query::ReadDir(ReadDir { after: Cookie(0), .. }));
        match (query, reply, name) {
            (Query::Lookup(Lookup { dir, name: LookupName::Name(name) }), ..) if call == NOBODY => {
                self.missing.fetched(&(*dir, name.clone()));
            }
            (Query::Lookup(lookup), Reply::Failed(Errno::ENOENT), _) if !facts.is_empty() => {
                self.looked_in_vain(lookup.dir, copies);
            }
            (Query::GetXattr(_) | Query::ListXattr(_), ..) => self.xattrs.answered(reply, call == NOBODY),
            (Query::Lookup(lookup), _, Some(name)) => self.looked_up(lookup.dir, name, copies, now),
            (Query::ReadDir(list), Reply::Done(Answer::Listing { entries, end }), Some(_)) => {
                self.arrived.note(entries.len() as u64, now);
                // A walk looks up evicted directories. Their page also has those that the walk has passed.
                let may_be_passed = is_for_lookups && copies.is_crowded();
                if !may_be_passed {
                    self.show(list.ino, entries, enters);
                }
                // A single missing page means only that one of its files has changed.
                self.streak = if self.ended == Some((list.ino, list.after)) { self.streak + 1 } else { 0 };
                self.ended = entries.last().map(|last| (list.ino, last.cookie));
                let is_long = call != NOBODY && list.attrs && self.streak > 0 && facts.iter().any(Fact::is_page);
                let begun = is_long.then(|| Run::for_listing(list.clone(), self.pages_ahead(copies)));
                let next = run.or(begun).and_then(|run| run.next(entries, *end));
                self.due = next.filter(|run| !copies.have_beginning(&run.listing)).or(self.due.take());
                self.listed = now;
            }
            _ => {}
        }
        if let (NOBODY, Query::ReadDir(list)) = (call, query) {
            self.under_way.extract_if(.., |place| *place == (list.ino, list.after)).next();
            self.expected.remove(&list.ino);
            if enters {
                self.take_shown(list.ino);
            }
        }
    }

    /// Notes the directories of a page. A walk comes to them after those of the pages before. A full cache may have a
    /// page listed again in the middle of a walk, which must not bring back the directories that the walk has passed.
    /// They come back only if the walk `enters` their parent again.
    fn show(&mut self, dir: Ino, entries: &[DirEntry], enters: bool) {
        let is_sibling = |shown: &Shown| shown.parent == dir;
        let mut below = Vec::from_iter(entries.iter().rev().filter(|entry| entry.kind == Kind::Directory));
        if below.is_empty() {
            return;
        }
        if enters {
            self.shown.retain(|shown| !is_sibling(shown));
        }
        let last = self.shown.iter().filter(|shown| is_sibling(shown)).map(|shown| shown.cookie).min();
        below.retain(|entry| last.is_none_or(|last| entry.cookie < last));
        let at = self.shown.iter().position(|shown| is_sibling(shown) || shown.is_guessed && shown.dir == dir);
        let at = at.unwrap_or(self.shown.len());
        self.shown.splice(at..at, below.into_iter().map(|entry| Shown::new(dir, entry)));
        self.shown.drain(..self.shown.len().saturating_sub(SHOWN_MAX));
    }

    fn looked_up(&mut self, dir: Ino, name: Cookie, copies: &Copies, now: u64) {
        let listing = page_around(dir, name, LISTING_MAX as u64);
        self.pages.retain(|page| now <= page.counted + PATTERN_US);
        match self.pages.iter_mut().find(|page| page.listing == listing) {
            Some(page) if page.is_listed || page.names.contains(&name) => {}
            Some(page) => {
                page.names.push(name);
                page.counted = now;
                let is_upwards = page.names.is_sorted();
                let more = if is_upwards || page.names.iter().rev().is_sorted() { PAGES_AHEAD } else { 0 };
                let are_apart = page.names.iter().any(|other| other.0.abs_diff(name.0) > CLOSE);
                page.is_listed =
                    page.names.len() >= if copies.is_crowded() && are_apart { NEIGHBOURS_APART } else { NEIGHBOURS };
                if page.is_listed {
                    self.awaited.saw_neighbours(now + PATTERN_US);
                    self.due = Some(Run { is_upwards, ..Run::for_lookups(listing, more) });
                }
            }
            None => {
                self.pages.push_front(Page { listing, counted: now, names: vec![name], is_listed: false });
                self.pages.truncate(PAGES_MAX);
            }
        }
    }

    fn looked_in_vain(&mut self, dir: Ino, copies: &Copies) {
        let inode = copies.cache.inode(dir).filter(|_| !copies.is_crowded());
        if let Some(listing) = inode.and_then(|inode| self.missing.denied_by_node(dir, inode)) {
            self.due = Some(Run::for_lookups(listing, 0));
        }
    }

    /// Returns the next question to ask ahead, if the cache has room for its answer.
    pub(super) fn next(&mut self, copies: &mut Copies, now: u64) -> Option<Query> {
        if self.under_way.len() >= UNDER_WAY_MAX {
            return None;
        }
        let run = self.due.take().and_then(|run| run.aligned(copies));
        let run = run.filter(|run| !self.is_under_way(&run.listing));
        if !copies.have_room_for_guess() {
            return None;
        }
        let listing = run.as_ref().map(|run| run.listing.clone()).or_else(|| self.next_directory(copies, now))?;
        self.begin_guess(&listing, copies, now);
        self.running = run.or(self.running.take());
        Some(listing.into())
    }

    fn begin_guess(&mut self, listing: &ReadDir, copies: &mut Copies, now: u64) {
        copies.lease.will_be_used(now);
        self.under_way.push((listing.ino, listing.after));
    }

    /// Returns the listing for which a call waits instead of asking its question, and whether it still has to be sent.
    pub(super) fn instead_of(
        &mut self,
        query: &Query,
        own: &Records,
        copies: &mut Copies,
        now: u64,
    ) -> Option<(ReadDir, bool)> {
        if self.under_way.len() >= UNDER_WAY_MAX || !copies.lease.is_valid(now) || !copies.have_room_for_guess() {
            return None;
        }
        let listing = self.awaited.listing_for(query, own, copies, now)?;
        let is_new = !self.is_under_way(&listing);
        if is_new {
            self.begin_guess(&listing, copies, now);
            if !own.holds(listing.ino) && self.awaited.is_walk() {
                self.missed(&listing.clone().into(), copies, now);
            }
        }
        Some((listing, is_new))
    }

    /// Whether a program asks for a page that is being listed. In a long directory, the mount then stays ahead of it.
    pub(super) fn waits_for_page(&mut self, query: &Query, copies: &Copies) -> bool {
        let Query::ReadDir(list) = query else { return false };
        let (place, more) = ((list.ino, list.after), self.pages_ahead(copies));
        if let Some(run) = self.running.as_mut().filter(|run| (run.listing.ino, run.listing.after) == place) {
            run.more = more;
        }
        self.is_under_way(list)
    }

    pub(super) fn is_under_way(&self, page: &ReadDir) -> bool {
        self.under_way.contains(&(page.ino, page.after))
    }

    fn pages_ahead(&self, copies: &Copies) -> usize {
        self.streak.min(copies.room_ahead() / LISTING_MAX).max(PAGES_AHEAD)
    }

    /// Returns the number of entries that a walk may ask for now.
    fn room_on_link(&self, now: u64) -> u64 {
        self.arrived.within(HOLD_UP_US, now).max(LISTING_MAX as u64).saturating_sub(self.expected.values().sum())
    }

    fn next_directory(&mut self, copies: &mut Copies, now: u64) -> Option<ReadDir> {
        while self.credit > 0 {
            let at = self.shown.iter().rposition(|shown| !shown.is_guessed)?;
            let Shown { dir, size, .. } = self.shown[at];
            let entries = (size + 1).next_multiple_of(ENTRIES_AHEAD).min(LISTING_MAX);
            let brings = size.min(entries) as u64;
            if brings > self.room_on_link(now) {
                return None;
            }
            let page = ReadDir { ino: dir, after: Cookie(0), max: entries as u32, attrs: true };
            self.shown[at].is_guessed = !self.is_under_way(&page) && !copies.have_beginning(&page);
            let shown = &self.shown[at];
            // A crowded cache would lose a guess that lies far beyond the directories that it has.
            if shown.is_guessed || copies.is_crowded() {
                self.credit = self.credit.saturating_sub(entries / ENTRIES_AHEAD);
            }
            if shown.is_guessed {
                // The answer brings no copy of a directory that was given back meanwhile.
                for object in Object::of_listed(shown.parent, &shown.name, shown.dir) {
                    copies.cache.use_copy(&object, now);
                }
                self.expected.insert(dir, brings);
                self.unused.add(dir, entries / ENTRIES_AHEAD);
                return Some(page);
            }
            self.shown.remove(at);
        }
        None
    }
}
