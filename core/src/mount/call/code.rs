//! The straight-line code of each call.

use super::flow::{Flow, Halt, Step};
use super::{Call, Done};
use crate::limits::{INLINE_WRITE_MAX, READ_MAX, SLICE_MAX};
use crate::meta::locks::{LockKind, LockOwner};
use crate::meta::ops::{
    CancelLock, Create, Fallocate, GetAttr, GetLock, Lock, Lookup, LookupName, Open, ReadLayout, Rename, Seek, SeekFor,
    SliceRef, Unlock, Write, WriteAt, WriteData,
};
use crate::meta::{Answer, Op, Piece, PieceSource, Query};
use crate::mount::io::SlicePart;
use crate::mount::told::Part;
use crate::types::{Attr, Errno, Ino};
use bytes::Bytes;

/// The end of a call. After an open, the machine still has to give out a handle.
pub(crate) enum End {
    Done(Done),
    Opened(Attr),
}

impl End {
    /// Returns the object whose attributes the kernel gets.
    pub(crate) fn shows(&self) -> Option<Ino> {
        match self {
            End::Done(Done::Answer(Answer::Attr(attr))) | End::Opened(attr) => Some(attr.ino),
            End::Done(_) => None,
        }
    }
}

/// Runs a call's code from its first line.
pub(crate) fn run(call: &Call, flow: &mut Flow<'_>) -> Step<End> {
    Ok(match call {
        Call::Ask(query) => End::Done(Done::Answer(ask(flow, query)?)),
        Call::Do(op) => End::Done(Done::Answer(act(flow, op)?)),
        Call::Open { ino, read, write, exec } => End::Opened(open(flow, *ino, *read, *write, *exec)?),
        Call::Create(create) => End::Opened(make(flow, create)?),
        Call::Read { ino, offset, len, .. } => End::Done(Done::Data(read(flow, *ino, *offset, *len)?)),
        &Call::Write { ino, at, ref data, kill_suid, mapped } => {
            End::Done(write(flow, ino, position(at, mapped), data, kill_suid)?)
        }
        Call::Sync { .. } | Call::Close(_) => flow.commit().map(|()| End::Done(Done::Nothing))?,
        Call::Release(_) => End::Done(Done::Nothing),
        &Call::Lock { ino, owner, kind, pid, start, end, exclusive, wait, .. } => {
            let ticket = wait.then_some(flow.call.0);
            End::Done(lock(flow, Lock { ino, owner, kind, pid, start, end, exclusive, ticket })?)
        }
        &Call::Unlock { ino, owner, kind, start, end } => {
            End::Done(Done::Answer(flow.act(Unlock { ino, owner, kind, start, end })?))
        }
        &Call::GetLock { ino, owner, start, end, exclusive } => {
            let by = LockOwner { session: flow.session, owner };
            End::Done(get_lock(flow, GetLock { ino, by, start, end, exclusive })?)
        }
    })
}

fn ask(flow: &mut Flow<'_>, query: &Query) -> Step<Answer> {
    match query {
        Query::Seek(seek) if flow.dirty.is_empty() => self::seek(flow, seek),
        Query::Seek(seek) => seek_beside_dirty_pages(flow, seek),
        query => flow.ask(query.clone()),
    }
}

fn act(flow: &mut Flow<'_>, op: &Op) -> Step<Answer> {
    match op {
        Op::Fallocate(fallocate) => reserve(flow, fallocate),
        Op::Rename(rename) if flow.follows_loss => rename_after_loss(flow, rename),
        op => flow.act(op.clone()),
    }
}

/// Looks up the objects that a rename moves, so that the mount can refuse to publish an incomplete one. The kernel may
/// have looked them up before the loss.
fn rename_after_loss(flow: &mut Flow<'_>, rename: &Rename) -> Step<Answer> {
    for (dir, name) in rename.sources() {
        flow.ask(Lookup { dir, name: LookupName::Name(name.clone()) })?;
    }
    flow.act(rename.clone())
}

/// Finds data or a hole. One answer may not look through all extents; then the next question goes on from there.
/// Earlier extents may have changed by then, as for a program that asks several times.
fn seek(flow: &mut Flow<'_>, seek: &Seek) -> Step<Answer> {
    let mut next = seek.clone();
    loop {
        match flow.ask(next.clone()) {
            Ok(Answer::UpTo(offset)) if offset > next.offset => next.offset = offset,
            // The file is shorter by now.
            Err(Halt::Errno(Errno::ENXIO)) if seek.what == SeekFor::Hole && next != *seek => return Err(Halt::Restart),
            outcome => return outcome,
        }
    }
}

/// Finds data or a hole in a file whose mapped pages may have data that the nodes lack.
fn seek_beside_dirty_pages(flow: &mut Flow<'_>, wanted: &Seek) -> Step<Answer> {
    let Answer::Attr(Attr { size, .. }) = flow.ask(GetAttr { ino: wanted.ino })? else { return Err(Errno::EIO.into()) };
    let in_file = |&(from, to): &Part| (from.max(wanted.offset), to.min(size));
    let mut dirty = flow.dirty.iter().map(in_file).filter(|(from, to)| from < to);
    if wanted.what == SeekFor::Data {
        return match (seek(flow, wanted), dirty.next()) {
            (Ok(Answer::Offset(data)), Some((from, _))) => Ok(Answer::Offset(data.min(from))),
            (Err(Halt::Errno(Errno::ENXIO)), Some((from, _))) => Ok(Answer::Offset(from)),
            (outcome, _) => outcome,
        };
    }
    let mut hole = seek(flow, wanted)?;
    for (from, to) in dirty {
        if matches!(hole, Answer::Offset(at) if (from..to).contains(&at)) {
            hole = match seek(flow, &Seek { offset: to, ..*wanted }) {
                // The end of the file counts as a hole.
                Err(Halt::Errno(Errno::ENXIO)) => return Ok(Answer::Offset(to)),
                outcome => outcome?,
            };
        }
    }
    Ok(hole)
}

/// Reserves a range, with further commands if one does not get to the end.
fn reserve(flow: &mut Flow<'_>, fallocate: &Fallocate) -> Step<Answer> {
    let end = fallocate.offset.saturating_add(fallocate.len);
    let mut next = fallocate.clone();
    loop {
        match flow.act(next.clone())? {
            Answer::UpTo(offset) if offset > next.offset && offset < end => {
                (next.offset, next.len) = (offset, end - offset);
            }
            answer => return Ok(answer),
        }
    }
}

/// Locks a range. The call's own number is the ticket, because no two calls of a session have the same one.
fn lock(flow: &mut Flow<'_>, lock: Lock) -> Step<Done> {
    let by = LockOwner { session: flow.session, owner: lock.owner };
    let (ino, owner, ticket) = (lock.ino, lock.owner, flow.call.0);
    match flow.act(lock)? {
        Answer::LockedBy(_) => return Err(Halt::Errno(Errno::EAGAIN)),
        Answer::Queued => {}
        _ => return Ok(Done::Nothing),
    }
    if !flow.grant(ino, by, ticket)? && flow.act(CancelLock { ino, owner, ticket })? == Answer::Queued {
        return Err(Halt::Errno(Errno::EINTR));
    }
    Ok(Done::Nothing)
}

/// Finds the lock that is in the way. The answer names no process if an open file has the lock, or another mount's
/// program.
fn get_lock(flow: &mut Flow<'_>, get: GetLock) -> Step<Done> {
    let session = get.by.session;
    let mut answer = flow.ask(get)?;
    if let Answer::LockedBy(Some(lock)) = &mut answer
        && (lock.kind == LockKind::OpenFile || lock.by.session != session)
    {
        lock.pid = 0;
    }
    Ok(Done::Answer(answer))
}

/// Opens an object. The nodes refuse a file without a name, because it may be freed at any moment. But it stays while
/// this mount has it open. Its user may open it again through `/proc/PID/fd`, and only the kernel checks that open.
fn open(flow: &mut Flow<'_>, ino: Ino, read: bool, write: bool, exec: bool) -> Step<Attr> {
    attr(match flow.ask(Open { ino, read, write, exec }) {
        Err(Halt::Errno(Errno::ESTALE)) if (flow.is_open)(ino) => flow.ask(GetAttr { ino })?,
        outcome => outcome?,
    })
}

fn make(flow: &mut Flow<'_>, create: &Create) -> Step<Attr> {
    attr(flow.act(create.clone())?)
}

fn attr(answer: Answer) -> Step<Attr> {
    match answer {
        Answer::Attr(attr) => Ok(attr),
        _ => Err(Halt::Errno(Errno::EIO)),
    }
}

/// Reads a range as it is at one moment, which is the layout's. If a slice is gone by the time it is fetched, it was
/// replaced after that moment, and everything is read again.
fn read(flow: &mut Flow<'_>, ino: Ino, offset: u64, len: u32) -> Step<Vec<Bytes>> {
    let pieces = layout(flow, ino, offset, len.min(READ_MAX))?;
    let mut fetched = flow.get(parts(&pieces))?.iter();
    let mut bytes = Vec::with_capacity(pieces.len());
    for piece in &pieces {
        bytes.push(match &piece.source {
            PieceSource::Zeros => zeros(piece.len),
            PieceSource::Inline(inline) => inline.clone(),
            PieceSource::Slice { .. } => {
                let part = fetched.next().ok_or(Halt::Errno(Errno::EIO))?;
                if part.len() as u64 != piece.len {
                    return Err(Halt::Restart);
                }
                part.clone()
            }
        });
    }
    Ok(bytes)
}

/// Returns all pieces of a range. One answer may end before the range does, and to return no more would say that the
/// file ends there. All pieces are of one moment, so everything is asked again if the bytes changed between two
/// answers. If the bytes change all the time, each answer is of its own moment at last, as for a program that reads in
/// so many steps.
fn layout(flow: &mut Flow<'_>, ino: Ino, offset: u64, len: u32) -> Step<Vec<Piece>> {
    const PATIENT: u32 = 8;
    let end = offset.saturating_add(len.into());
    let (mut at, mut pieces, mut content) = (offset, Vec::new(), None);
    loop {
        let Answer::Layout(layout) = flow.ask(ReadLayout { ino, offset: at, len: (end - at) as u32 })? else {
            return Err(Halt::Errno(Errno::EIO));
        };
        if content.replace(layout.content).is_some_and(|before| before != layout.content) && flow.restarts < PATIENT {
            return Err(Halt::Restart);
        }
        let before = at;
        at = layout.pieces.iter().fold(at, |at, piece| at.saturating_add(piece.len));
        pieces.extend(layout.pieces);
        if at == before || at >= end.min(layout.size) {
            return Ok(pieces);
        }
    }
}

/// Returns the parts of slices among these pieces.
pub(crate) fn parts(pieces: &[Piece]) -> Vec<SlicePart> {
    pieces
        .iter()
        .filter_map(|piece| match &piece.source {
            PieceSource::Slice { id, at, nodes } => {
                Some(SlicePart { id: *id, at: *at, len: piece.len as u32, nodes: nodes.clone() })
            }
            PieceSource::Zeros | PieceSource::Inline(_) => None,
        })
        .collect()
}

fn zeros(len: u64) -> Bytes {
    static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
    match usize::try_from(len) {
        Ok(len) if len <= ZEROS.len() => Bytes::from_static(&ZEROS[..len]),
        _ => Bytes::from(vec![0; len as usize]),
    }
}

/// Returns the position of a call's write. The kernel may write a mapped page after another mount has cut the file.
pub(super) fn position(at: WriteAt, is_mapped: bool) -> WriteAt {
    match at {
        WriteAt::Offset(offset) if is_mapped => WriteAt::Within(offset),
        at => at,
    }
}

/// Writes data. Short data travels inside the command; longer data becomes slices first. A write of more than one slice
/// takes as many commands, each of which takes effect at its own moment.
fn write(flow: &mut Flow<'_>, ino: Ino, at: WriteAt, data: &Bytes, kill_suid: bool) -> Step<Done> {
    let (mut start, mut written) = (None, 0);
    loop {
        let chunk = data.slice(written..data.len().min(written + SLICE_MAX));
        let at = match at {
            WriteAt::Offset(offset) => WriteAt::Offset(offset + written as u64),
            WriteAt::Within(offset) => WriteAt::Within(offset + written as u64),
            WriteAt::End => WriteAt::End,
            // The whole file changes at one moment, so there can be only one command.
            WriteAt::Whole { .. } if data.len() > SLICE_MAX => return Err(Halt::Errno(Errno::EFBIG)),
            WriteAt::Whole { was } => WriteAt::Whole { was },
        };
        let len = chunk.len();
        let data_of = if len <= INLINE_WRITE_MAX {
            WriteData::Inline(chunk)
        } else {
            let (id, nodes) = flow.put(&chunk)?;
            WriteData::Slice(SliceRef { id, len: len as u32, nodes })
        };
        let Answer::Written { offset, attr } = flow.act(Write { ino, at, data: data_of, kill_suid })? else {
            return Err(Halt::Errno(Errno::EIO));
        };
        written += len;
        let start = *start.get_or_insert(offset);
        if written >= data.len() {
            return Ok(Done::Written { offset: start, len: written as u64, attr });
        }
    }
}
