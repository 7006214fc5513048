use crate::meta::content::{FAR, Span, spans};
use crate::meta::{Answer, Run, Step, Store, Txn};
use crate::types::{Cred, Ino};
use serde::{Deserialize, Serialize};

/// Lists the allocated ranges of a file from an offset on, also those beyond its end. The caller continues at the end of
/// the last range.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRanges {
    pub ino: Ino,
    pub offset: u64,
    /// The most extents to look at. A node may take fewer.
    pub max: u32,
}

impl Step for ListRanges {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let inode = txn.file(self.ino)?;
        let max = (self.max as usize).clamp(1, txn.extents_at_once);
        let found = spans(txn, (self.ino, &inode), self.offset, FAR, max)?;
        // The nodes may have merged extents across the offset since the last step.
        let range = |touching: &[Span]| (touching[0].start.max(self.offset), touching[touching.len() - 1].end);
        let ranges = found.chunk_by(|span, next| span.end == next.start).map(range).collect();
        Ok(Answer::Ranges { ranges, end: found.len() < max })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::ops::{Fallocate, FallocateHow};
    use crate::meta::testing::World;

    #[test]
    fn touching_extents_are_one_range_and_reserved_room_counts() {
        let mut world = World::new();
        let ino = world.file("f");
        world.write(ino, 100, &[1; 50]);
        world.write(ino, 10_000, &[1; 40_000]);
        let reserve = Fallocate { ino, offset: 50_000, len: 9, how: FallocateHow::Allocate, keep_size: true };
        world.run(&Cred::ROOT, reserve).unwrap();
        let from = |offset| world.ask(&Cred::ROOT, ListRanges { ino, offset, max: 99 });
        let all = |ranges: &[_]| Ok(Answer::Ranges { ranges: ranges.to_vec(), end: true });
        assert_eq!(from(0), all(&[(100, 150), (10_000, 50_009)]));
        assert_eq!([10_001, 50_009, u64::MAX].map(from), [all(&[(10_001, 50_009)]), all(&[]), all(&[])]);
    }
}
