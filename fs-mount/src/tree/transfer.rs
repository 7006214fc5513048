//! Transfers whole files. Several requests are in flight at once, and a reader gets the bytes in order.
//!
//! An upload writes to a file with a temporary name, and renames the file when all bytes are stored. The same source
//! gets the same temporary name, so an interrupted upload can be resumed. The cluster carries out the requests in any
//! order, but at most [`WINDOW`] of them are unanswered. So an interrupted file can have gaps only in its last
//! [`WINDOW`] chunks, and these are sent again. An upload with [`Rivals`] locks its file, so that it cannot write there
//! any more once another one has taken over.

use super::room::Taken;
use super::{OpenFile, Tree, Why};
use baton_core::limits::{INLINE_WRITE_MAX, SESSION_LEASE_MS, SLICE_MAX};
use baton_core::meta::ops::{ReadLayout, RenameHow, WriteAt};
use baton_core::meta::{Answer, Layout, PieceSource, Query};
use baton_core::mount::{Call, Done};
use baton_core::types::{self, Attr, Errno, Ino, Kind, Name, Stamp, is_part_name};
use bytes::Bytes;
use std::collections::VecDeque;
use std::hash::{BuildHasher, DefaultHasher, Hash, Hasher, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

/// The size of one request: a whole slice, which is stored without being cut or joined.
const CHUNK: usize = SLICE_MAX;
/// The most requests in flight for one file: enough that disks and network work at the same time.
const WINDOW: usize = 4;
/// The permissions of an incomplete file: only its owner has access.
const PART_MODE: u16 = 0o600;
/// The time within which the lock of a killed upload ends: the lease of its session, an election, and another lease
/// under the new leader.
const LOCK_ENDS_WITHIN: Duration = Duration::from_millis(3 * SESSION_LEASE_MS);
/// The pause between two tries to get that lock.
const LOCK_AGAIN: Duration = Duration::from_millis(200);

/// Progress of [`Tree::store`], in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sent {
    Now(u64),
    /// The bytes were there from an earlier try.
    Before(u64),
}

/// Whether another upload may use the same temporary name at the same time.
#[derive(Clone, Copy)]
pub enum Rivals {
    None,
    /// The function says whether to stop waiting for a rival's lock.
    Possible(fn() -> bool),
}

/// Returns the temporary name of a file during its upload; `becomes` is its final name. The same source always gives
/// the same temporary name.
pub fn part_name(becomes: Option<&Name>, source: impl Hash) -> Name {
    let mut hasher = DefaultHasher::new();
    (becomes.map(Name::as_bytes), source).hash(&mut hasher);
    types::part_name(hasher.finish(), becomes)
}

/// Returns a unique temporary name, for an upload that will not be resumed.
pub fn unique_part_name(becomes: Option<&Name>) -> Name {
    types::part_name(RandomState::new().build_hasher().finish(), becomes)
}

/// Whether the file at a path is incomplete, by its name.
pub fn is_part(path: &[u8]) -> bool {
    is_part_name(path.rsplit(|byte| *byte == b'/').next().unwrap_or(path))
}

type Waiting = Receiver<Result<Done, Errno>>;

impl Tree {
    fn begin(&self, call: Call) -> Waiting {
        let (tell, told) = channel();
        self.client.begin(self.who, call, Box::new(move |outcome, _kept| drop(tell.send(outcome))));
        told
    }

    /// Reads short files, all at once and with one query each. Returns `None` for a file that has changed since its
    /// attributes were read, or that has to be opened first.
    pub fn read_short<'f>(&self, found: impl Iterator<Item = &'f Attr>) -> Vec<Option<Vec<Bytes>>> {
        let ask = |found: &'f Attr| {
            let is_short = found.kind == Kind::File && found.size <= INLINE_WRITE_MAX as u64;
            let whole = ReadLayout { ino: found.ino, offset: 0, len: found.size as u32 };
            (found, (is_short && self.surely_reads(found)).then(|| self.begin(Call::Ask(Query::ReadLayout(whole)))))
        };
        let asked: Vec<(&Attr, Option<Waiting>)> = found.map(ask).collect();
        let answers = asked.into_iter().map(|(found, waiting)| match waiting?.recv() {
            Ok(Ok(Done::Answer(Answer::Layout(layout)))) => bytes_in(layout, found),
            _ => None,
        });
        answers.collect()
    }

    /// Whether this user may read a file regardless of the user's groups. If not, the groups may still allow it, and a
    /// node has to decide.
    fn surely_reads(&self, found: &Attr) -> bool {
        let bits = if self.who.uid == found.uid { 0o400 } else { 0o044 };
        self.who.uid == 0 || found.mode & bits == bits
    }

    /// Stores a local file's bytes under a name. An existing file with this name is replaced in one step, when all
    /// bytes are stored.
    pub fn store(
        &self,
        (dir, name): (Ino, &Name),
        (part, rivals): (&Name, Rivals),
        source: impl Read + Seek,
        how: (u16, Stamp),
        sent: impl FnMut(Sent),
    ) -> Result<(), Why> {
        let (file, used) = self.open_part((dir, name), part, rivals)?;
        let stored = self.complete(&file, (dir, name), &used, source, how, sent);
        if stored.is_err() && used != *part {
            let _gone = self.remove(dir, &used, Kind::File);
        }
        stored
    }

    /// Sends the bytes that a part lacks, and gives it its final name.
    fn complete(
        &self,
        file: &OpenFile<'_>,
        (dir, name): (Ino, &Name),
        part: &Name,
        mut source: impl Read + Seek,
        (mode, mtime): (u16, Stamp),
        mut sent: impl FnMut(Sent),
    ) -> Result<(), Why> {
        let found = file.attr.size.saturating_sub((WINDOW * CHUNK) as u64);
        if found > 0 {
            source.seek(SeekFrom::Start(found))?;
            sent(Sent::Before(found));
        }
        file.write_from(found, &mut source, &mut |bytes| sent(Sent::Now(bytes)))?;
        self.set_mode_and_time(file.attr.ino, mode, Some(mtime))?;
        match self.rename((dir, part), (dir, name), RenameHow::Replace) {
            // The same source was sent twice at the same time, and the other transfer was faster.
            Err(Errno::ENOENT) if self.look_in(dir, name).is_ok_and(|there| there.ino == file.attr.ino) => {}
            outcome => outcome?,
        }
        Ok(())
    }

    /// Opens the part of an upload, and returns it with its name. Others can guess that name, so a file of another user
    /// is not resumed, nor is one with further names, or one that another upload still writes. The upload gets a unique
    /// name then.
    fn open_part(&self, (dir, name): (Ino, &Name), part: &Name, rivals: Rivals) -> Result<(OpenFile<'_>, Name), Errno> {
        match self.create_or_open(dir, part, PART_MODE, true) {
            Err(Errno::EEXIST) => {}
            outcome => {
                if let Some(new) = outcome?.take_part((dir, part), rivals)? {
                    return Ok((new, part.clone()));
                }
            }
        }
        // The nodes may give a guest's files to another user, and only a new file shows to which one.
        let unique = unique_part_name(Some(name));
        let new = self.create_or_open(dir, &unique, PART_MODE, true)?;
        let found = self.create_or_open(dir, part, PART_MODE, false).ok();
        let own = found.filter(|found| (found.attr.uid, found.attr.nlink) == (new.attr.uid, 1));
        let Some(taken) = own.and_then(|own| own.take_part((dir, part), rivals).transpose()) else {
            return Ok((new, unique));
        };
        self.remove(dir, &unique, Kind::File)?;
        Ok((taken?, part.clone()))
    }

    /// Creates a file that gets its name when it has all bytes. Fails if the name exists, and leaves nothing behind.
    pub fn store_new(&self, (dir, name): (Ino, &Name), mode: u16, source: impl Read) -> Result<(), Why> {
        let part = unique_part_name(Some(name));
        self.stage((dir, &part), mode, None, source, |_| {})?;
        if let Err(errno) = self.rename((dir, &part), (dir, name), RenameHow::NoReplace) {
            let _gone = self.remove(dir, &part, Kind::File);
            return Err(errno.into());
        }
        Ok(())
    }

    /// Stores bytes under a temporary name, and returns the file. The caller renames it as the last step. After a failure,
    /// no incomplete file is left. If the file is to replace an `old` one, it gets that one's owner and mode.
    pub fn stage(
        &self,
        (dir, part): (Ino, &Name),
        mode: u16,
        old: Option<&Attr>,
        mut source: impl Read,
        mut sent: impl FnMut(u64),
    ) -> Result<Ino, Why> {
        let file = self.create(dir, part, PART_MODE)?;
        let mut store = || {
            file.write_from(0, &mut source, &mut sent)?;
            // Somebody may have closed the old file to others while the bytes came.
            let old = old.filter(|old| old.kind == Kind::File).map(|old| self.attr_of(old.ino).unwrap_or(old.clone()));
            if let Some(old) = &old {
                self.copy_owner(old, file.attr.ino)?;
            }
            self.set_mode_and_time(file.attr.ino, old.map_or(mode, |old| old.mode & 0o777), None)?;
            Ok(file.attr.ino)
        };
        store().inspect_err(|_| _ = self.remove(dir, part, Kind::File))
    }

    /// Takes room for a transfer's next request, or returns `None` if the transfer has to wait for an answer first.
    /// `under_way` is the number of its unanswered requests.
    fn room_for(&self, bytes: usize, under_way: usize) -> Option<Taken<'_>> {
        if under_way == WINDOW { None } else { self.room.take(bytes, under_way == 0) }
    }
}

impl OpenFile<'_> {
    /// Locks a part against rivals. Returns `None` if a rival goes on with it, or has completed it meanwhile.
    fn take_part(mut self, (dir, part): (Ino, &Name), rivals: Rivals) -> Result<Option<Self>, Errno> {
        let (Rivals::Possible(stops), began) = (rivals, Instant::now()) else { return Ok(Some(self)) };
        while !self.try_lock()? {
            if stops() || began.elapsed() >= LOCK_ENDS_WITHIN {
                return Ok(None);
            }
            std::thread::sleep(LOCK_AGAIN);
        }
        match self.tree.look_in(dir, part) {
            Ok(there) if there.ino == self.attr.ino => self.attr = there,
            Ok(_) | Err(Errno::ENOENT) => return Ok(None),
            Err(errno) => return Err(errno),
        }
        Ok(Some(self))
    }

    /// Writes all bytes of the source to the file, from `offset` on, and truncates the file after them.
    fn write_from(&self, offset: u64, source: &mut impl Read, sent: &mut impl FnMut(u64)) -> Result<(), Why> {
        let mut under_way: VecDeque<(Taken<'_>, u64, Waiting)> = VecDeque::new();
        let mut at = offset;
        let mut is_all = false;
        while !is_all || !under_way.is_empty() {
            let room = if is_all { None } else { self.tree.room_for(CHUNK, under_way.len()) };
            let Some(mut room) = room else {
                if let Some((_room, len, waiting)) = under_way.pop_front() {
                    waiting.recv().unwrap_or(Err(Errno::EIO))?;
                    sent(len);
                }
                continue;
            };
            let data = next_chunk(source)?;
            is_all = data.len() < CHUNK;
            if data.is_empty() {
                continue;
            }
            room.keep(data.len());
            let len = data.len() as u64;
            let (ino, to) = (self.attr.ino, WriteAt::Offset(at));
            let call = Call::Write { ino, at: to, data, kill_suid: false, mapped: false };
            under_way.push_back((room, len, self.tree.begin(call)));
            at += len;
        }
        if self.attr.size > at {
            self.tree.cut(self.attr.ino, at)?;
        }
        Ok(())
    }

    /// Writes the file's bytes from `offset` on to `into`, in order. A file may change between two requests:
    /// [`Self::is_unchanged`] tells whether that happened.
    pub fn read_into(&self, offset: u64, into: &mut impl Write, mut got: impl FnMut(u64)) -> Result<u64, Why> {
        let (mut next, mut total) = (offset, 0);
        let mut under_way: VecDeque<(Taken<'_>, Waiting)> = VecDeque::new();
        loop {
            // After the length that the file had when it was opened, one request at a time checks whether the file has
            // grown.
            while under_way.is_empty() || next < self.attr.size {
                let Some(room) = self.tree.room_for(CHUNK, under_way.len()) else { break };
                let call = Call::Read { ino: self.attr.ino, offset: next, len: CHUNK as u32, pages: false };
                under_way.push_back((room, self.tree.begin(call)));
                next += CHUNK as u64;
            }
            let Some((_room, waiting)) = under_way.pop_front() else { return Ok(total) };
            let Done::Data(pieces) = waiting.recv().unwrap_or(Err(Errno::EIO))? else { return Err(Errno::EIO.into()) };
            let mut len = 0;
            for piece in &pieces {
                into.write_all(piece)?;
                len += piece.len();
            }
            total += len as u64;
            got(len as u64);
            if len < CHUNK {
                return Ok(total);
            }
        }
    }

    /// Reads a range with one request. The caller answers for its memory, so a slow one holds up no transfer.
    pub fn read_at(&self, offset: u64, len: u32) -> Result<Vec<Bytes>, Errno> {
        match self.tree.call(Call::Read { ino: self.attr.ino, offset, len, pages: false })? {
            Done::Data(pieces) => Ok(pieces),
            _ => Err(Errno::EIO),
        }
    }

    /// Whether the file still has the content that it had when it was opened.
    pub fn is_unchanged(&self) -> Result<bool, Errno> {
        Ok(self.tree.attr_of(self.attr.ino)?.content == self.attr.content)
    }
}

/// Returns all bytes of a file, if the answer has them and the file is unchanged.
fn bytes_in(layout: Layout, found: &Attr) -> Option<Vec<Bytes>> {
    let bytes = layout.pieces.into_iter().map(|piece| match piece.source {
        PieceSource::Inline(bytes) => Some(bytes),
        PieceSource::Zeros | PieceSource::Slice { .. } => None,
    });
    let bytes = bytes.collect::<Option<Vec<Bytes>>>()?;
    let len: usize = bytes.iter().map(Bytes::len).sum();
    (layout.content == found.content && len as u64 == found.size).then_some(bytes)
}

/// Returns the next bytes of a source: a whole chunk, except at the end.
fn next_chunk(source: &mut impl Read) -> io::Result<Bytes> {
    let mut chunk = Vec::new();
    source.take(CHUNK as u64).read_to_end(&mut chunk)?;
    Ok(chunk.into())
}
