//! Checks that every file's content behaves like one register of bytes: each read returns exactly what the writes
//! before it left. Files between which bytes were copied are checked together.

use super::data::{self, WriteId};
use super::history::{Act, History, Record, Saw};
use super::linear::{Call, Model, judge};
use baton_core::types::Ino;
use std::collections::BTreeMap;
use std::marker::PhantomData;

pub(super) fn check(history: &History) -> Result<u64, String> {
    let groups = groups(history);
    let mut by_file: BTreeMap<Ino, Vec<&Record>> = BTreeMap::new();
    for record in &history.records {
        if let Some(ino) = record.file()
            && says_something(record)
        {
            by_file.entry(first_of(&groups, ino)).or_default().push(record);
        }
    }
    let mut undecided = 0;
    for (ino, records) in by_file {
        let calls: Vec<Call<&Record>> =
            records.iter().map(|r| Call { began: r.began, ended: r.ended, what: *r }).collect();
        undecided +=
            judge(&format!("the content of inode {ino}"), &Files(PhantomData), &calls, |call| call.what.to_string())?;
    }
    Ok(undecided)
}

/// Links the files between which bytes were copied. The links of each group lead to its first file.
fn groups(history: &History) -> BTreeMap<Ino, Ino> {
    let mut links = BTreeMap::new();
    for record in history.records.iter().filter(|record| says_something(record)) {
        if let Act::Copy { source, ino } = record.act {
            let [one, other] = [source, ino].map(|file| first_of(&links, file));
            links.extend((one != other).then_some((other, one)));
        }
    }
    links
}

fn first_of(links: &BTreeMap<Ino, Ino>, file: Ino) -> Ino {
    links.get(&file).map_or(file, |earlier| first_of(links, *earlier))
}

/// Whether a record can be checked. A failed call did nothing, and a read with an unknown outcome shows nothing.
fn says_something(record: &Record) -> bool {
    match record.saw {
        Saw::Failed(_) => false,
        Saw::Nothing => !reads(record),
        // The object is not a file.
        Saw::Done if reads(record) => false,
        _ => true,
    }
}

fn reads(record: &Record) -> bool {
    matches!(record.act, Act::Read { .. } | Act::Stat { .. })
}

/// A piece of a file: `len` bytes of a write, starting at `at`. Id 0 stands for zeros.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Piece {
    len: u64,
    id: WriteId,
    at: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
struct File {
    pieces: Vec<Piece>,
}

impl File {
    fn size(&self) -> u64 {
        self.pieces.iter().map(|p| p.len).sum()
    }

    fn range(&self, from: u64, to: u64) -> Vec<Piece> {
        let mut taken = Vec::new();
        let mut start = 0;
        for piece in &self.pieces {
            let (a, b) = (from.max(start), to.min(start + piece.len));
            if a < b {
                taken.push(Piece {
                    len: b - a,
                    id: piece.id,
                    at: piece.at + if piece.id == 0 { 0 } else { a - start },
                });
            }
            start += piece.len;
        }
        taken
    }

    /// Replaces the content from `at` on by these pieces. A gap before them becomes zeros.
    fn put(&self, at: u64, pieces: Vec<Piece>) -> File {
        let len: u64 = pieces.iter().map(|p| p.len).sum();
        let mut made = self.range(0, at);
        let have: u64 = made.iter().map(|p| p.len).sum();
        if have < at {
            made.push(Piece { len: at - have, id: 0, at: 0 });
        }
        made.extend(pieces);
        made.extend(self.range(at + len, u64::MAX));
        File { pieces: joined(made) }
    }

    /// Puts copied pieces into the file, unless the call has reported another length.
    fn paste(&self, at: u64, taken: Vec<Piece>, saw: &Saw) -> Option<File> {
        match (taken.iter().map(|p| p.len).sum::<u64>(), saw) {
            (copied, Saw::Copied(seen)) if copied != *seen => None,
            (0, _) => Some(self.clone()),
            _ => Some(self.put(at, taken)),
        }
    }

    fn resize(&self, size: u64) -> File {
        let mut pieces = self.range(0, size);
        let have: u64 = pieces.iter().map(|p| p.len).sum();
        if have < size {
            pieces.push(Piece { len: size - have, id: 0, at: 0 });
        }
        File { pieces: joined(pieces) }
    }

    fn reads_as(&self, offset: u64, len: u64, seen: &[u8]) -> bool {
        let pieces = self.range(offset, offset.saturating_add(len));
        if pieces.iter().map(|p| p.len).sum::<u64>() != seen.len() as u64 {
            return false;
        }
        let mut at = 0;
        pieces.iter().all(|piece| {
            let part = &seen[at..at + piece.len as usize];
            at += piece.len as usize;
            data::are_from(piece.id, piece.at, part)
        })
    }
}

/// Joins adjacent pieces, so that equal contents are equal states.
fn joined(pieces: Vec<Piece>) -> Vec<Piece> {
    let mut made: Vec<Piece> = Vec::with_capacity(pieces.len());
    for piece in pieces.into_iter().filter(|p| p.len > 0) {
        match made.last_mut() {
            Some(last) if last.id == piece.id && (last.id == 0 || last.at + last.len == piece.at) => {
                last.len += piece.len
            }
            _ => made.push(piece),
        }
    }
    made
}

/// The files of a group that are not empty.
type Group = BTreeMap<Ino, File>;

/// The lifetime is that of the history.
struct Files<'h>(PhantomData<&'h Record>);

impl<'h> Model for Files<'h> {
    type State = Group;
    type What = &'h Record;

    fn start(&self) -> Group {
        Group::new()
    }

    fn apply(&self, group: &Group, record: &&'h Record, _: usize) -> Option<Group> {
        let ino = record.file()?;
        let after = after(group.get(&ino).unwrap_or(&File::default()), group, record)?;
        let others = group.iter().filter(|(other, _)| **other != ino).map(|(other, file)| (*other, file.clone()));
        Some(others.chain((after.size() > 0).then_some((ino, after))).collect())
    }

    fn is_read(&self, record: &&'h Record) -> bool {
        reads(record)
    }
}

/// Returns a file as a call leaves it, if the call can have had its result.
fn after(file: &File, group: &Group, record: &Record) -> Option<File> {
    let size = file.size();
    let after = match &record.act {
        Act::Write { at, len, id, .. } => {
            let offset = at.unwrap_or(size);
            if let Saw::Written { offset: seen, .. } = record.saw
                && seen != offset
            {
                return None;
            }
            file.put(offset, vec![Piece { len: *len, id: *id, at: 0 }])
        }
        &Act::Store { offset, len, id, .. } => file.put(offset, vec![Piece { len, id, at: 0 }]).resize(size),
        Act::Truncate { size, .. } => file.resize(*size),
        Act::Allocate { keep_size: true, .. } => file.clone(),
        Act::Allocate { offset, len, .. } => file.resize(size.max(offset + len)),
        Act::Punch { offset, len, .. } => {
            let end = (offset + len).min(size);
            if *offset < end {
                file.put(*offset, vec![Piece { len: end - offset, id: 0, at: 0 }])
            } else {
                file.clone()
            }
        }
        Act::CopyWithin { from, to, len, .. } => file.paste(*to, file.range(*from, from + len), &record.saw)?,
        Act::Copy { source, .. } => {
            file.paste(0, group.get(source).cloned().unwrap_or_default().pieces, &record.saw)?
        }
        Act::Read { offset, len, .. } => match &record.saw {
            Saw::Bytes(seen) if file.reads_as(*offset, *len, seen) => return Some(file.clone()),
            _ => return None,
        },
        _ => file.clone(),
    };
    match record.saw {
        Saw::Written { size: seen, .. } | Saw::Size(seen) if seen != after.size() => None,
        _ => Some(after),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_must_not_show_a_later_write_to_its_source() {
        let (source, ino) = (Ino(2), Ino(3));
        let write = |id| (Act::Write { ino: source, at: Some(0), len: 4, id }, Saw::Done);
        let may_show = |id| {
            let read = (Act::Read { ino, offset: 0, len: 9 }, Saw::Bytes(data::whole(id, 4).into()));
            let mut history = History::default();
            for ((act, saw), at) in
                [write(7), (Act::Copy { source, ino }, Saw::Copied(4)), write(8), read].into_iter().zip(0..)
            {
                let entry = history.begin(1, 10 * at, act);
                history.end(entry, 10 * at + 1, saw);
            }
            check(&history).is_ok()
        };
        assert_eq!([7, 8].map(may_show), [true, false]);
    }

    #[test]
    fn pieces_are_cut_and_put() {
        let byte = |id, at| (0..=u8::MAX).find(|byte| data::are_from(id, at, &[*byte])).unwrap();
        let file = File::default().put(4, vec![Piece { len: 4, id: 7, at: 0 }]);
        assert_eq!(file.size(), 8);
        let file = file.put(6, vec![Piece { len: 1, id: 9, at: 0 }]);
        let seen = [0, 0, 0, 0, byte(7, 0), byte(7, 1), byte(9, 0), byte(7, 3)];
        assert!(file.reads_as(0, 100, &seen));
        assert!(!file.reads_as(0, 7, &seen));
        assert!(file.resize(5).resize(7).reads_as(4, 9, &[byte(7, 0), 0, 0]));
    }
}
