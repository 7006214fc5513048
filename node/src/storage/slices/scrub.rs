//! Reads all slices back over time, so that damage is found while there are other replicas.

use super::SliceStore;
use super::direct;
use super::error::{SliceError, damage_unless_starved};
use super::files::{drop_pages, read_up_to};
use super::read::read_record;
use super::record::{self, HEADER_MAX};
use crate::unpoisoned::unpoisoned;
use baton_core::types::SliceId;
use baton_proto::Summed;

/// The position at which a scrub continues. The default is the beginning. A node starts at [`SliceStore::anywhere`],
/// because its process may end before the scrub has read all slices.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubPosition {
    segment: u32,
    offset: u64,
    /// The newest segment when the round began. Without this end, a round would follow steady writes for ever.
    last: Option<u32>,
}

/// The result of one call of [`SliceStore::scrub`].
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Scrubbed {
    /// The position at which to continue, or `None` if the round is over.
    pub next: Option<ScrubPosition>,
    pub slices: usize,
    pub bytes: u64,
    /// Damaged slices, which have to be replaced from another node's replica.
    pub damaged: Vec<SliceId>,
}

impl SliceStore {
    /// Reads slices from the disk, in their order there, until about `budget` bytes were read. Reads at least one
    /// slice. Fails if this process lacks the descriptors or the memory to read one.
    pub fn scrub(&self, from: ScrubPosition, budget: u64) -> Result<Scrubbed, SliceError> {
        let mut scrubbed = Scrubbed::default();
        let last = from.last.or_else(|| unpoisoned(self.index.read()).last_segment());
        let segment_from = |at: ScrubPosition| unpoisoned(self.index.read()).segment_from(at.segment, at.offset);
        let mut next = from;
        while let Some((segment, locations)) = segment_from(next).filter(|(segment, _)| Some(*segment) <= last) {
            for (id, location) in locations {
                if scrubbed.slices > 0 && scrubbed.bytes >= budget {
                    scrubbed.next = Some(ScrubPosition { segment, offset: location.offset(), last });
                    return Ok(scrubbed);
                }
                match self.read_back(id, location.len) {
                    Err(SliceError::Damaged { .. }) => scrubbed.damaged.push(id),
                    Err(unread @ SliceError::Io { .. }) => return Err(unread),
                    _ => {}
                }
                scrubbed.slices += 1;
                scrubbed.bytes += u64::from(location.len);
            }
            next = ScrubPosition { segment: segment + 1, offset: 0, last };
        }
        Ok(scrubbed)
    }

    /// Returns the position of an arbitrary slice.
    pub fn anywhere(&self) -> ScrubPosition {
        let index = unpoisoned(self.index.read());
        // A hash map has another order in every process.
        index.values().next().map_or_else(ScrubPosition::default, |location| ScrubPosition {
            segment: location.segment,
            offset: location.offset(),
            last: None,
        })
    }

    /// Reads a whole slice from the disk, past the page cache. Fails if the slice is shorter than `len`. Any read error
    /// counts as damage, unless this process lacks descriptors or memory.
    pub fn read_back(&self, id: SliceId, len: u32) -> Result<Summed, SliceError> {
        let location = self.locate_range(id, 0, len)?;
        let path = self.files.path(location.segment);
        // The verdict on the disk is final, because the kernel keeps mapped pages and large folios against advice.
        if let Some(read) = direct::read(&path, id, location, 0, location.len, &self.reads) {
            return self.judge(id, location, Ok(read));
        }
        let read = self.files.get(location.segment).and_then(|file| {
            drop_pages(&file, location.offset(), HEADER_MAX as u64 + record::room(location.len));
            read_record(read_up_to, &file, id, location, 0, location.len)
        });
        self.judge(id, location, read.or_else(|error| damage_unless_starved(error).map(Err)))
    }
}
