//! Builds the index when the store is opened.
//!
//! Only headers are read: damage to a record's data is found when the record is read or scrubbed. In the newest
//! segment, a crash may have torn records that were never acknowledged. So the data is checked there, too. A torn record
//! looks like a damaged one, whose other blocks may be the last good ones. So only a record without any good block is
//! removed. A kill may also have interrupted a deletion, which frees the header first. So data that follows a hole is
//! not reported as damage.
//!
//! The disk may refuse to read a range: it has a bad sector, or a sync has failed there. The store does without the
//! slices in that range. Their segment is neither cut, continued nor removed, because a later start may be able to read
//! them. If they are torn, that start does not see it, but their first read or scrub does. The same holds for a
//! whole segment whose inode or extents the file system cannot read.

use super::error::{SliceError, if_readable};
use super::files::{Files, punch, read_up_to};
use super::index::Index;
use super::location::{ALIGN, Location};
use super::record::{self, HEADER_MAX, Header};
use crate::storage::sync_and_uncache;
use baton_core::types::SliceId;
use baton_proto::sums;
use rustix::fs::{SeekFrom, seek};
use std::collections::{BTreeSet, HashMap};
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// A summary of a store that was opened.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct OpenReport {
    pub slices: usize,
    pub bytes: u64,
    pub segments: usize,
    /// Slices whose records were removed from the newest segment, because their data was torn. If there was no crash
    /// before this start, the disk has damaged them.
    pub cut: Vec<SliceId>,
    /// Such slices that were kept for their good blocks. They count as damaged.
    pub partly_good: BTreeSet<SliceId>,
    /// The bytes that were removed from the newest segment, because their headers were torn or damaged.
    pub cut_without_header: u64,
    /// Ranges without the headers that should be there. The ids of the slices in these ranges are not known.
    pub damaged: Vec<DamagedRange>,
    /// Segments that the file system cannot open, or whose extents it cannot list.
    pub unreadable: Vec<PathBuf>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct DamagedRange {
    pub path: PathBuf,
    pub offset: u64,
    pub len: u64,
}

#[derive(Default)]
pub(super) struct Found {
    pub(super) index: Index,
    pub(super) live: HashMap<u32, u32>,
    /// Old records of slices that were stored again later. A crash came before the removal of these records, or undid
    /// the removal.
    replaced: Vec<Location>,
    /// The newest segment and the end of its last record.
    pub(super) end: Option<(u32, u64)>,
    pub(super) report: OpenReport,
}

pub(super) fn folder(files: &Files) -> Result<Found, SliceError> {
    let mut found = Found::default();
    let segments = files.list()?;
    for segment in &segments {
        let newest = Some(segment) == segments.last();
        scan_segment(files, *segment, newest, &mut found).map_err(SliceError::io("read", &files.path(*segment)))?;
    }
    for location in std::mem::take(&mut found.replaced) {
        found.remove(files, location).map_err(SliceError::io("write to", &files.path(location.segment)))?;
    }
    found.report.slices = found.index.len();
    found.report.bytes = found.index.stats().bytes;
    found.report.segments = found.live.len();
    Ok(found)
}

impl Found {
    /// Removes a record that is in no index, and its segment if nothing else is left in it.
    fn remove(&mut self, files: &Files, location: Location) -> io::Result<()> {
        let file = files.get(location.segment)?;
        punch(&file, location.offset(), record::room(location.len))?;
        let live = self.live.entry(location.segment).or_default();
        *live = live.saturating_sub(1);
        let is_newest = self.end.is_some_and(|(newest, _)| newest == location.segment);
        if *live == 0 && !is_newest {
            self.live.remove(&location.segment);
            files.remove(location.segment)?;
        }
        Ok(())
    }
}

fn scan_segment(files: &Files, segment: u32, newest: bool, found: &mut Found) -> io::Result<()> {
    let Some((file, mut walked)) = open_and_walk(files, segment, newest)? else {
        found.report.unreadable.push(files.path(segment));
        found.live.insert(segment, 1);
        return Ok(());
    };
    let (mut live, mut end) = (0, 0);
    for (offset, header) in std::mem::take(&mut walked.records) {
        let location = Location::new(segment, offset, header.len);
        let good = if newest { if_readable(good_blocks(&file, location, &header))? } else { Some(header.sums.len()) };
        let Some(good) = good else {
            walked.cannot_read(offset, record::room(header.len));
            continue;
        };
        if good == header.sums.len() {
            found.report.partly_good.remove(&header.id);
        } else if good > 0 && !found.index.contains_key(&header.id) {
            found.report.partly_good.insert(header.id);
        } else {
            // The record has nothing to keep, or would replace one that was acknowledged.
            found.report.cut.push(header.id);
            punch(&file, offset, record::room(header.len))?;
            continue;
        }
        live += 1;
        if let Some(before) = found.index.insert(header.id, location) {
            found.replaced.push(before);
        }
        end = offset + record::room(header.len);
    }
    // The unreadable ranges count as one record that is never deleted.
    live += u32::from(walked.has_unreadable);
    if newest && !walked.has_unreadable {
        // Bytes between or after records are probably torn. They become zeros, so that they do not look like damage later.
        for (offset, len) in walked.damaged {
            found.report.cut_without_header += len;
            punch(&file, offset, len)?;
        }
        file.set_len(end)?;
        found.end = Some((segment, end));
    } else {
        let path = files.path(segment);
        let ranges = walked.damaged.into_iter();
        found.report.damaged.extend(ranges.map(|(offset, len)| DamagedRange { path: path.clone(), offset, len }));
        if live == 0 {
            return files.remove(segment);
        }
    }
    found.live.insert(segment, live);
    if newest { file.sync_data() } else { Ok(()) }
}

/// Returns `None` if the file system cannot read the segment at all.
fn open_and_walk(files: &Files, segment: u32, newest: bool) -> io::Result<Option<(Arc<File>, Walked)>> {
    let Some(file) = if_readable(files.get(segment))? else { return Ok(None) };
    if newest {
        sync_and_uncache(&file)?;
    }
    Ok(if_readable(walk(&file, segment, newest))?.map(|walked| (file, walked)))
}

#[derive(Default)]
struct Walked {
    records: Vec<(u64, Header)>,
    damaged: Vec<(u64, u64)>,
    has_unreadable: bool,
}

impl Walked {
    fn note_damage(&mut self, at: u64, more: u64) {
        match self.damaged.last_mut() {
            Some((offset, len)) if *offset + *len == at => *len += more,
            _ => self.damaged.push((at, more)),
        }
    }

    fn cannot_read(&mut self, at: u64, len: u64) {
        self.has_unreadable = true;
        self.note_damage(at, len);
    }
}

/// Reads one header after the other. After bytes that are no header, tries page after page until there is a header
/// again.
fn walk(file: &File, segment: u32, newest: bool) -> io::Result<Walked> {
    let size = file.metadata()?.len();
    let mut walked = Walked::default();
    // Whether no header has come since the last hole.
    let (mut at, mut follows_hole) = (0, false);
    while let Some(offset) = next_data(file, at)?.filter(|offset| *offset < size) {
        let bytes = if_readable(read_up_to(file, HEADER_MAX, offset))?;
        let is_data = bytes.as_ref().is_some_and(|bytes| !record::was_header(bytes, segment, offset));
        follows_hole = (follows_hole || offset > at) && is_data;
        at = offset;
        let mut room = ALIGN;
        match bytes.map(|bytes| record::decode(&bytes, segment, at)) {
            Some(record::Found::Record(header)) => {
                room = record::room(header.len);
                walked.records.push((at, header));
            }
            Some(record::Found::Nothing) => {}
            Some(record::Found::Damage) if follows_hole && !newest => {}
            Some(record::Found::Damage) => walked.note_damage(at, ALIGN),
            None => walked.cannot_read(at, ALIGN),
        }
        at += room;
    }
    Ok(walked)
}

/// Returns the first page at or after `at` that is not in a hole.
fn next_data(file: &File, at: u64) -> io::Result<Option<u64>> {
    match seek(file, SeekFrom::Data(at)) {
        Ok(offset) => Ok(Some(at.max(offset / ALIGN * ALIGN))),
        Err(rustix::io::Errno::NXIO) => Ok(None),
        // This file system does not know where its holes are.
        Err(rustix::io::Errno::INVAL) => Ok(Some(at)),
        Err(errno) => Err(errno.into()),
    }
}

/// Returns the number of a record's blocks that match their checksums.
fn good_blocks(file: &File, location: Location, header: &Header) -> io::Result<usize> {
    let data = read_up_to(file, header.len as usize, location.offset() + record::data_start(header.len))?;
    Ok(sums(&data).iter().zip(&header.sums).filter(|(found, stored)| found == stored).count())
}
