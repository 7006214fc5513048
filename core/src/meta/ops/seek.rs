use crate::meta::content::spans;
use crate::meta::{Answer, Content, Run, Step, Store, Txn};
use crate::types::{Cred, Errno, Ino};
use serde::{Deserialize, Serialize};

/// Finds the next data or the next hole, for SEEK_DATA and SEEK_HOLE. One step looks at a limited number of extents;
/// `UpTo` tells the caller where to continue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seek {
    pub ino: Ino,
    pub offset: u64,
    pub what: SeekFor,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SeekFor {
    Data,
    Hole,
}

/// The unit of data and holes, as on a local disk. `qemu-img` loses the data in a sector that begins with a hole.
const BLOCK: u64 = 4_096;

fn block_of(offset: u64) -> u64 {
    offset - offset % BLOCK
}

/// Allocated ranges that were never written count as holes, as in ext4. A block with more extents than one step can see
/// counts as data.
impl Step for Seek {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, _cred: &Cred) -> Run<Answer> {
        let inode = txn.file(self.ino)?;
        if self.offset >= inode.size {
            return Err(Errno::ENXIO.into());
        }
        let (first, most) = (block_of(self.offset), txn.extents_at_once);
        let found = spans(txn, (self.ino, &inode), first, inode.size, most)?;
        let seen = found.get(most - 1).map(|last| last.end).filter(|end| *end < inode.size);
        let mut data = found.iter().filter(|span| span.content != Content::Zero);
        let at = |block: u64| Answer::Offset(block.clamp(self.offset, inode.size));
        if self.what == SeekFor::Data {
            return match (data.next(), seen.map(block_of)) {
                (Some(span), _) => Ok(at(block_of(span.start))),
                (None, Some(next)) => Ok(if next > first { Answer::UpTo(next) } else { at(first) }),
                (None, None) => Err(Errno::ENXIO.into()),
            };
        }
        let mut hole = first;
        for span in data {
            if block_of(span.start) > hole {
                return Ok(at(hole));
            }
            hole = span.end.next_multiple_of(BLOCK);
        }
        if seen.is_none_or(|seen| block_of(seen) > hole) {
            return Ok(at(hole));
        }
        // The end of the file counts as a hole.
        let next = hole.max(first + BLOCK);
        Ok(if next < inode.size { Answer::UpTo(next) } else { at(next) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::Stop;
    use crate::meta::ops::{Fallocate, FallocateHow};
    use crate::meta::testing::World;
    use crate::types::Stamp;
    use proptest::prelude::*;

    const BLOCKS: u64 = 8;
    const SIZE: u64 = BLOCKS * BLOCK - 100;

    /// Searches to the end, with this many extents in each step.
    fn find(world: &World, mut seek: Seek, extents_at_once: usize) -> Option<u64> {
        loop {
            let mut txn = Txn::new(&world.store, Stamp::default());
            txn.extents_at_once = extents_at_once;
            match seek.run(&mut txn, &Cred::ROOT) {
                Ok(Answer::Offset(found)) => return Some(found),
                Ok(Answer::UpTo(next)) if next > seek.offset => seek.offset = next,
                Err(Stop::Errno(Errno::ENXIO)) => return None,
                other => panic!("{other:?}"),
            }
        }
    }

    proptest! {
        #[test]
        fn data_and_holes_are_whole_blocks(
            pieces in prop::collection::vec((0..SIZE - 2_000, 1..2_000u64, any::<bool>()), 0..12),
            offset in 0..SIZE,
        ) {
            let (mut world, mut has_data) = (World::new(), [false; BLOCKS as usize]);
            let ino = world.file("f");
            let reserve = |offset, len| Fallocate { ino, offset, len, how: FallocateHow::Allocate, keep_size: false };
            world.run(&Cred::ROOT, reserve(SIZE - 1, 1)).unwrap();
            for (start, len, is_data) in pieces {
                if is_data {
                    world.write(ino, start, &vec![1; len as usize]);
                    has_data[(start / BLOCK) as usize..=((start + len - 1) / BLOCK) as usize].fill(true);
                } else {
                    world.run(&Cred::ROOT, reserve(start, len)).unwrap();
                }
            }
            let next = |is_data| (offset..SIZE).find(|at| has_data[(at / BLOCK) as usize] == is_data);
            let (data, hole) = (next(true), next(false).or(Some(SIZE)));
            let both = |most| [SeekFor::Data, SeekFor::Hole].map(|what| find(&world, Seek { ino, offset, what }, most));
            prop_assert_eq!(both(100), [data, hole]);

            // Short steps may take a hole for data, but never the other way round.
            for [short_data, short_hole] in [1, 2, 3].map(both) {
                let is_edge = |at: u64| at.is_multiple_of(BLOCK) || at == offset || at == SIZE;
                prop_assert!(short_data.into_iter().chain(short_hole).all(is_edge));
                prop_assert!(short_data.unwrap_or(SIZE) <= data.unwrap_or(SIZE));
                prop_assert!(short_hole.is_some_and(|at| at == SIZE || !has_data[(at / BLOCK) as usize]));
            }
        }
    }
}
