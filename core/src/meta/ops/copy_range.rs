use crate::limits::COPY_MAX;
use crate::meta::content::{self, Span};
use crate::meta::txn::damaged;
use crate::meta::{Answer, Content, Inode, Run, Step, Store, Txn};
use crate::meta::{locks, placement, privileges};
use crate::types::{Cred, Errno, Ino};
use serde::{Deserialize, Serialize};

/// Copies a range between files, or within one. Bytes in slices are not copied: both files refer to the same slices.
/// The answer is EXDEV if the rules store the two files' bytes in different places. The caller then copies by reading
/// and writing, as Linux does automatically.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyRange {
    pub from: Ino,
    pub from_offset: u64,
    pub to: Ino,
    pub to_offset: u64,
    pub len: u64,
}

impl Step for CopyRange {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        self.copy(txn, cred, true)
    }
}

impl CopyRange {
    /// Makes a copy that a program has been told of already. A rule that was set since then cannot refuse it.
    pub(super) fn replay<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        self.copy(txn, cred, false)
    }

    fn copy<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred, heeds_rules: bool) -> Run<Answer> {
        let source = txn.file(self.from)?;
        let mut target = txn.file(self.to)?;
        locks::must_not_be_broken(txn, self.to)?;
        let there = self.len.min(source.size.saturating_sub(self.from_offset));
        if self.from == self.to && overlap(self.from_offset, self.to_offset, there) {
            return Err(Errno::EINVAL.into());
        }
        let len = there.min(COPY_MAX);
        if len == 0 {
            return Ok(Answer::Copied(0));
        }
        content::end_of(self.to_offset, len)?;
        if target.covers > 0 {
            return content::settle(txn, self.to, target);
        }
        let len = self.replaceable(txn, &target, len)?;
        let (spans, copied) = self.taken(txn, &source, len)?;
        let shares = spans.iter().any(|span| matches!(span.content, Content::Slice { .. }));
        if shares && heeds_rules && !placement::lie_alike(txn, self.from, self.to)? {
            return Err(Errno::EXDEV.into());
        }
        let end = self.to_offset + copied;
        content::write_spans(txn, self.to, &mut target, (self.to_offset, end), spans)?;
        target.size = target.size.max(end);
        target.modified(txn.when());
        privileges::withdraw_by_change(txn, self.to, &mut target, cred)?;
        txn.put_inode(self.to, target)?;
        Ok(Answer::Copied(copied))
    }

    /// Returns the part of `len` that one step can copy without replacing too many extents.
    fn replaceable<S: Store + ?Sized>(&self, txn: &Txn<'_, S>, target: &Inode, len: u64) -> Run<u64> {
        let end = self.to_offset + len;
        let found = content::spans(txn, (self.to, target), self.to_offset, end, txn.extents_at_once)?;
        let last = found.last().filter(|_| found.len() == txn.extents_at_once);
        Ok(last.map_or(end, |last| last.end.min(end)) - self.to_offset)
    }

    /// Returns the source's extents, moved to their target offsets, and the number of bytes that they and the holes
    /// between them cover. With very many extents the copy is shorter than `len`.
    fn taken<S: Store + ?Sized>(&self, txn: &Txn<'_, S>, source: &Inode, len: u64) -> Run<(Vec<Span>, u64)> {
        let end = self.from_offset + len;
        let found = content::spans(txn, (self.from, source), self.from_offset, end, txn.extents_at_once)?;
        let copied = match found.last() {
            Some(last) if found.len() == txn.extents_at_once => last.end.min(end) - self.from_offset,
            _ => len,
        };
        let move_there = |span: Span| {
            let mut span = span.clip(self.from_offset, end)?.ok_or_else(damaged)?;
            span.start = span.start - self.from_offset + self.to_offset;
            span.end = span.end - self.from_offset + self.to_offset;
            Ok(span)
        };
        let spans = found.into_iter().map(move_there).collect::<Run<_>>()?;
        Ok((spans, copied))
    }
}

fn overlap(a: u64, b: u64, len: u64) -> bool {
    a.abs_diff(b) < len
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{PlaceSlice, ReadLayout, Write, WriteAt, WriteData};
    use crate::meta::testing::{World, fails, slice};
    use crate::meta::{Piece, PieceSource};
    use crate::types::NodeId;

    #[test]
    fn a_slice_is_shared_and_known_by_its_new_place() {
        let mut world = World::new();
        let (from, to) = (world.file("f"), world.file("g"));
        let data = WriteData::Slice(slice(1, 100));
        world.run(&Cred::ROOT, Write { ino: from, at: WriteAt::Offset(50), data, kill_suid: false }).unwrap();
        let copy = CopyRange { from, from_offset: 0, to, to_offset: 10, len: 80 };
        assert_eq!(world.run(&Cred::ROOT, copy.clone()), Ok(Answer::Copied(80)));
        let nodes = vec![NodeId(2), NodeId(3)];
        world.run(&Cred::ROOT, PlaceSlice { id: slice(1, 1).id, nodes: nodes.clone() }).unwrap();
        let layout = world.ask(&Cred::ROOT, ReadLayout { ino: to, offset: 0, len: 1000 });
        let Ok(Answer::Layout(layout)) = layout else { panic!("{layout:?}") };
        let source = PieceSource::Slice { id: slice(1, 1).id, at: 0, nodes };
        let expected = [Piece { len: 60, source: PieceSource::Zeros }, Piece { len: 30, source }];
        assert_eq!((layout.size, &layout.pieces[..]), (90, &expected[..]));
        assert_eq!((world.attr(to).size, world.attr(to).allocated), (90, 30));
        let past = CopyRange { from_offset: 150, ..copy };
        assert_eq!(world.run(&Cred::ROOT, past), Ok(Answer::Copied(0)));
    }

    #[test]
    fn a_range_is_not_copied_onto_itself() {
        let mut world = World::new();
        let ino = world.file("f");
        world.write(ino, 0, &[1; 100]);
        let copy = CopyRange { from: ino, from_offset: 0, to: ino, to_offset: 50, len: 51 };
        assert_eq!(world.run(&Cred::ROOT, copy.clone()), fails(Errno::EINVAL));
        assert_eq!(world.run(&Cred::ROOT, CopyRange { len: 50, ..copy }), Ok(Answer::Copied(50)));
    }
}
