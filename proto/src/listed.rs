//! # The copies that come with a listing
//!
//! A listing's entries already say nearly everything that its copies say. So the copies of the page and of its plain
//! files are not sent as facts, but are made from the entries again. A file is *plain* if this is its newest name, and
//! it has no target and no extended attributes.
//!
//! ```text
//!   entries a b c   facts: page(a b c d), file a, link b, file c   -->   page(d), files 0 and 2, facts: link b
//! ```
//! Invariant: the receiver gets the same facts, though not in the same order.

use crate::bad::{BadMessage, Why};
use crate::field::{Field, need};
use crate::packed::{ListingForm, wire_reply};
use crate::v1::to_mount::{Answered, Listed};
use baton_core::meta::{Answer, DirEntry, Entry, Fact, Inode, Key, Record, Value};
use baton_core::session::{Reply, ToMount};
use baton_core::types::{Cookie, Ino, Object};
use std::cmp::Reverse;

pub(crate) fn wire_answer(id: u64, reply: Reply, facts: Vec<Fact>, form: ListingForm) -> Answered {
    let (listed, facts) = match entries_of(&reply) {
        [] => (None, facts),
        entries => shorten(entries, facts),
    };
    Answered { id, reply: Some(wire_reply(reply, form)), facts: facts.into_wire(), listed }
}

pub(crate) fn read_answer(wire: Answered) -> Result<ToMount, BadMessage> {
    let (reply, mut facts) = (need(wire.reply, "answer.reply")?, need(wire.facts, "answer.facts")?);
    if let Some(listed) = wire.listed {
        restore(listed, entries_of(&reply), &mut facts).map_err(|bad| bad.within("answer.listed"))?;
    }
    Ok(ToMount::Answer { id: wire.id, reply, facts })
}

fn entries_of(reply: &Reply) -> &[DirEntry] {
    if let Reply::Done(Answer::Listing { entries, .. }) = reply { entries } else { &[] }
}

/// Returns the short form of the facts that follow from the entries, and the other facts.
fn shorten(entries: &[DirEntry], facts: Vec<Fact>) -> (Option<Listed>, Vec<Fact>) {
    let is_of_listing = |fact: &&Fact| matches!(fact.record, Record::File(..) | Record::Range { .. });
    let Some(dir) = facts.iter().find(is_of_listing).map(|fact| fact.object.ino()) else { return (None, facts) };
    let (mut listed, mut others) = (Listed { dir: dir.into_wire(), ..Listed::default() }, Vec::new());
    for mut fact in facts {
        if let Some(at) = position_of_file(&fact, dir, entries).filter(|at| listed.files.last() < Some(at)) {
            listed.files.push(at);
        } else if let (None, Record::Range { found, .. }) = (&listed.page, &mut fact.record)
            && found.iter().take(entries.len()).cloned().eq(places(dir, entries))
        {
            found.drain(..entries.len());
            listed.page = fact.into_wire();
        } else {
            others.push(fact);
        }
    }
    (Some(listed), others)
}

fn restore(listed: Listed, entries: &[DirEntry], facts: &mut Vec<Fact>) -> Result<(), BadMessage> {
    let dir = need(listed.dir, "dir")?;
    if !listed.files.is_sorted_by(|a, b| a < b) {
        return Err(Why::Order("the positions do not rise").at("files"));
    }
    facts.reserve(1 + entries.len().min(listed.files.len()));
    if let Some(mut page) = need::<Option<Fact>, _>(listed.page, "page")? {
        let Record::Range { found, .. } = &mut page.record else { return Err(Why::Missing.at("page.range")) };
        found.splice(..0, places(dir, entries));
        facts.push(page);
    }
    for at in listed.files {
        let file = entries.get(at as usize).and_then(|entry| plain_file(dir, entry));
        facts.push(file.ok_or_else(|| Why::Order("a position has no entry with attributes").at("files"))?);
    }
    Ok(())
}

/// Returns the position of the entry from which this fact can be made.
fn position_of_file(fact: &Fact, dir: Ino, entries: &[DirEntry]) -> Option<u32> {
    let Record::File(file, _) = &fact.record else { return None };
    let at = entries.binary_search_by_key(&Reverse(file.cookie), |entry| Reverse(entry.cookie)).ok()?;
    (plain_file(dir, &entries[at])? == *fact).then_some(at as u32)
}

/// Returns the entries as the state has them in the directory's listing.
fn places(dir: Ino, entries: &[DirEntry]) -> impl Iterator<Item = (Key, Value)> {
    entries.iter().map(move |entry| (Key::Listing(dir, Reverse(entry.cookie)), Value::Listing(entry.name.clone())))
}

fn plain_file(dir: Ino, &DirEntry { cookie, ref name, ino, kind, ref attr }: &DirEntry) -> Option<Fact> {
    let attr = attr.as_ref()?;
    let inode = Inode {
        kind: attr.kind,
        mode: attr.mode,
        uid: attr.uid,
        gid: attr.gid,
        nlink: attr.nlink,
        rdev: attr.rdev,
        size: attr.size,
        allocated: attr.allocated,
        covers: 0,
        atime: attr.atime,
        mtime: attr.mtime,
        ctime: attr.ctime,
        btime: attr.btime,
        version: attr.version,
        content: attr.content,
        parent: dir,
        place: cookie,
        next_cookie: Cookie::FIRST,
        target: Default::default(),
        xattr_names: 0,
    };
    Some(Fact { object: Object::Entry(dir, name.clone()), record: Record::File(Entry { ino, kind, cookie }, inode) })
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::ops::{Link, Mkdir, Mknod, ReadDir, Symlink};
    use baton_core::meta::{Memory, Op, Query, Recording, Step, Txn, format};
    use baton_core::types::{Cred, Kind, Name, Owner, Stamp};
    use prost::Message;

    const FILES: usize = 100;

    /// Lists a directory of plain files, whose newest names are a directory, a symbolic link and a hard link.
    fn listing(max: usize) -> (Reply, Vec<Fact>) {
        let (dir, name) = (Ino::ROOT, |text: &str| Name::new(text.as_bytes()).unwrap());
        let file = |n: usize| Mknod { dir, name: name(&n.to_string()), kind: Kind::File, mode: 0o644, rdev: 0 }.into();
        let others: [Op; 3] = [
            Link { ino: Ino(2), dir, name: name("hard") }.into(),
            Symlink { dir, name: name("soft"), target: "0".into() }.into(),
            Mkdir { dir, name: name("below"), mode: 0o755 }.into(),
        ];
        let (mut state, now) = (Memory::default(), Stamp::new(1_800_000_000, 123_456_789));
        state.apply(format(now, Owner::ROOT));
        for op in (0..FILES).map(file).chain(others) {
            let mut txn = Txn::new(&state, now);
            op.run(&mut txn, &Cred::ROOT).unwrap();
            state.apply(txn.into_changes());
        }
        let query = Query::from(ReadDir { ino: dir, after: Cookie(0), max: max as u32, attrs: true });
        let recording = Recording::new(&state);
        let answer = query.run(&mut Txn::new(&recording, now), &Cred::ROOT).unwrap();
        (Reply::Done(answer), recording.facts(&query))
    }

    #[test]
    fn any_choice_of_a_listings_copies_arrives() {
        let sorted = |mut facts: Vec<Fact>| {
            facts.sort_by_cached_key(|fact| format!("{fact:?}"));
            facts
        };
        for (max, step) in [1, 10, 2 * FILES].into_iter().flat_map(|max| (1..5).map(move |step| (max, step))) {
            let (reply, facts) = listing(max);
            let facts = Vec::from_iter(facts.into_iter().step_by(step));
            for form in [ListingForm::Plain, ListingForm::Packed] {
                let Ok(ToMount::Answer { id: 7, reply: came, facts: with }) =
                    read_answer(wire_answer(7, reply.clone(), facts.clone(), form))
                else {
                    panic!("the answer is refused");
                };
                assert_eq!((&came, sorted(with)), (&reply, sorted(facts.clone())));
            }
        }
    }

    #[test]
    fn the_copies_of_plain_files_add_little_to_a_listing() {
        let (reply, facts) = listing(2 * FILES);
        let [with, without] = [facts, Vec::new()].map(|facts| wire_answer(1, reply.clone(), facts, ListingForm::Plain));
        assert!(with.encoded_len() < without.encoded_len() * 6 / 5, "{} bytes", with.encoded_len());
    }

    #[test]
    fn positions_that_repeat_or_lie_outside_are_refused() {
        for files in [vec![4, 4], vec![10]] {
            let (reply, facts) = listing(10);
            let mut wire = wire_answer(1, reply, facts, ListingForm::Plain);
            wire.listed.as_mut().unwrap().files = files;
            assert!(read_answer(wire).is_err());
        }
    }
}
