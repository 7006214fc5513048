//! # The entries of a listing, packed
//!
//! Neighbours in a listing were made one after the other. So most of their attributes are equal, and the others are
//! close. Each entry is a row of numbers, and only its differences from the row before are sent.
//!
//! ```text
//!   cookie  ino  size  uid           changed  steps
//!       12   40   300  1000   -->    x x x x  12 40 300 1000
//!       11   39   300  1000          x x . .  -1 -1
//! ```
//! Invariant: all entries arrive unchanged, and pass the same checks as plain ones.

use crate::bad::{BadMessage, Why};
use crate::field::{Field, at_most, need};
use crate::v1::{self, PackedEntries, answer::Is};
use baton_core::limits::LISTING_MAX;
use baton_core::meta::{Answer, DirEntry};
use baton_core::session::Reply;
use bytes::Bytes;

/// The form in which a listing's entries are sent. An older mount reads only plain ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListingForm {
    Plain,
    Packed,
}

impl ListingForm {
    /// Returns the form that a mount asks for with this message, if that is a greeting.
    pub fn asked_for_in(message: &v1::ToNode) -> Option<ListingForm> {
        let Some(v1::to_node::Is::Hello(hello)) = &message.is else { return None };
        Some(if hello.reads_packed { ListingForm::Packed } else { ListingForm::Plain })
    }
}

/// The numbers of an entry, in the order that `meta.proto` gives.
type Row = [u64; COLUMNS];
const COLUMNS: usize = 22;

pub(crate) fn wire_reply(reply: Reply, form: ListingForm) -> v1::Reply {
    match (reply, form) {
        (Reply::Done(Answer::Listing { entries, end }), ListingForm::Packed) => {
            let listing = v1::Listing { entries: Vec::new(), end, packed: Some(pack(entries)) };
            v1::Reply { is: Some(v1::reply::Is::Done(v1::Answer { is: Some(Is::Listing(listing)) })) }
        }
        (reply, _) => reply.into(),
    }
}

fn pack(entries: Vec<DirEntry>) -> PackedEntries {
    let (mut packed, mut names, mut last) = (PackedEntries::default(), Vec::new(), Row::default());
    for entry in entries {
        names.extend_from_slice(entry.name.as_bytes());
        names.push(0);
        let (row, mut changed) = (row_of(entry), 0);
        for column in (0..COLUMNS).filter(|column| row[*column] != last[*column]) {
            changed |= 1 << column;
            packed.steps.push(row[column].wrapping_sub(last[column]).cast_signed());
        }
        packed.changed.push(changed);
        last = row;
    }
    PackedEntries { names: names.into(), ..packed }
}

pub(crate) fn unpack(PackedEntries { mut names, changed, steps }: PackedEntries) -> Result<Vec<DirEntry>, BadMessage> {
    at_most(changed.len(), LISTING_MAX, "changed")?;
    let (mut entries, mut steps, mut row) = (Vec::with_capacity(changed.len()), steps.into_iter(), Row::default());
    for changed in changed {
        at_most(changed as usize, (1 << COLUMNS) - 1, "changed")?;
        for column in (0..COLUMNS).filter(|column| changed & (1 << column) != 0) {
            row[column] = row[column].wrapping_add_signed(steps.next().ok_or_else(|| Why::Missing.at("steps"))?);
        }
        let len = names.iter().position(|byte| *byte == 0).ok_or_else(|| Why::Missing.at("names"))?;
        let mut name = names.split_to(len + 1);
        name.truncate(len);
        entries.push(need(Some(entry_of(row, name)?), "entry")?);
    }
    match (names.len(), steps.len()) {
        (0, 0) => Ok(entries),
        _ => Err(Why::Order("names or steps are left over").at("changed")),
    }
}

fn row_of(DirEntry { cookie, name: _, ino, kind, attr }: DirEntry) -> Row {
    let attr = attr.map_or(v1::Attr { ino: ino.0, ..v1::Attr::default() }, v1::Attr::from);
    let [atime, mtime, ctime, btime] = [attr.atime, attr.mtime, attr.ctime, attr.btime].map(Option::unwrap_or_default);
    [
        cookie.0,
        ino.0,
        atime.nanos.into(),
        mtime.nanos.into(),
        ctime.nanos.into(),
        btime.nanos.into(),
        attr.size,
        attr.allocated,
        attr.version,
        attr.content,
        atime.secs.cast_unsigned(),
        mtime.secs.cast_unsigned(),
        ctime.secs.cast_unsigned(),
        btime.secs.cast_unsigned(),
        attr.mode.into(),
        attr.nlink.into(),
        attr.uid.into(),
        attr.gid.into(),
        attr.rdev.into(),
        kind.into_wire() as u64,
        attr.kind as u64,
        attr.ino ^ ino.0,
    ]
}

fn entry_of(row: Row, name: Bytes) -> Result<v1::DirEntry, BadMessage> {
    let [cookie, ino, a_nanos, m_nanos, c_nanos, b_nanos, size, allocated, version, content, rest @ ..] = row;
    let [a_secs, m_secs, c_secs, b_secs, mode, nlink, uid, gid, rdev, kind, attr_kind, attr_ino] = rest;
    let stamp = |secs: u64, nanos| narrow(nanos).map(|nanos| Some(v1::Stamp { secs: secs.cast_signed(), nanos }));
    let attr = v1::Attr {
        ino: attr_ino ^ ino,
        kind: narrow(attr_kind)?.cast_signed(),
        mode: narrow(mode)?,
        nlink: narrow(nlink)?,
        uid: narrow(uid)?,
        gid: narrow(gid)?,
        rdev: narrow(rdev)?,
        size,
        allocated,
        atime: stamp(a_secs, a_nanos)?,
        mtime: stamp(m_secs, m_nanos)?,
        ctime: stamp(c_secs, c_nanos)?,
        btime: stamp(b_secs, b_nanos)?,
        version,
        content,
    };
    Ok(v1::DirEntry { cookie, name, ino, kind: narrow(kind)?.cast_signed(), attr: (attr_kind != 0).then_some(attr) })
}

fn narrow(got: u64) -> Result<u32, BadMessage> {
    u32::try_from(got).map_err(|_| Why::TooMuch { got, max: u32::MAX.into() }.at("steps"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::{Cookie, Ino, Kind, Name};

    fn entries(count: u64) -> Vec<DirEntry> {
        let name = Name::new(b"a").unwrap();
        let entry =
            |n| DirEntry { cookie: Cookie(n + 11), name: name.clone(), ino: Ino(n + 39), kind: Kind::File, attr: None };
        (0..count).rev().map(entry).collect()
    }

    #[test]
    fn only_differences_are_sent() {
        let (changed, steps) = (vec![1 << 19 | 0b11, 0b11], vec![12, 40, 1, -1, -1]);
        assert_eq!(pack(entries(2)), PackedEntries { names: "a\0a\0".into(), changed, steps });
    }

    /// Other builds rely on this order.
    #[test]
    fn the_columns_are_those_of_the_protocol() {
        let row = [3, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15, 16, 17, 18, 1, 2, 21];
        let entry = entry_of(row, "a".into()).unwrap();
        let of = entry.attr.unwrap();
        let times = [of.atime, of.mtime, of.ctime, of.btime].map(Option::unwrap).map(|time| (time.secs, time.nanos));
        assert_eq!(times, [(10, 2), (11, 3), (12, 4), (13, 5)]);
        assert_eq!([of.size, of.allocated, of.version, of.content], [6, 7, 8, 9]);
        assert_eq!([of.mode, of.nlink, of.uid, of.gid, of.rdev], [14, 15, 16, 17, 18]);
        assert_eq!((entry.cookie, entry.ino, entry.kind, of.kind, of.ino), (3, 1, 1, 2, 21 ^ 1));
        assert_eq!(row_of(entry.try_into().unwrap()), row);
    }

    #[test]
    fn a_listing_in_both_forms_is_refused() {
        let both = v1::Listing { entries: entries(1).into_wire(), end: true, packed: Some(pack(entries(1))) };
        assert_eq!(Answer::try_from(v1::Answer { is: Some(Is::Listing(both)) }).unwrap_err().field, "packed");
    }

    #[test]
    fn parts_that_do_not_fit_together_and_invalid_entries_are_refused() {
        let refused = |damage: fn(&mut PackedEntries)| {
            let mut packed = pack(entries(2));
            damage(&mut packed);
            unpack(packed).unwrap_err().field
        };
        assert_eq!(refused(|packed| packed.steps.truncate(4)), "steps");
        assert_eq!(refused(|packed| packed.steps.push(1)), "changed");
        assert_eq!(refused(|packed| packed.names = "a\0a".into()), "names");
        assert_eq!(refused(|packed| packed.names = "a\0a\0a\0".into()), "changed");
        assert_eq!(refused(|packed| packed.changed[1] |= 1 << COLUMNS), "changed");
        assert_eq!(refused(|packed| *packed = pack(entries(LISTING_MAX as u64 + 1))), "changed");
        assert_eq!(refused(|packed| packed.steps[2] += 1 << 32), "steps");
        assert_eq!(refused(|packed| packed.steps[4] = -40), "entry.ino");
        assert_eq!(refused(|packed| packed.names = "a\0..\0".into()), "entry.name");
    }
}
