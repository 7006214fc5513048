//! # The writes at the end of the journal, which may still be merged
//!
//! Long writes cost far less than many short ones, so a write that continues its file's last one is merged into it.
//! That moves it ahead of the writes to other files in between. The whole tail then becomes one command, so that the
//! state has all of it or nothing.
//!
//! ```text
//!   a1 a2 b1 b2   ->   [a1 a2] [b1 b2]       two commands
//!   a1 b1 a2 b2   ->   [a1 a2, b1 b2]        one command with joint writes
//! ```

use crate::limits::{COMMANDS_MESSAGE_BYTES, INLINE_WRITE_MAX, JOINT_WRITES_MAX};
use crate::meta::Op;
use crate::meta::ops::{Replay, Write, WriteAt, WriteData};
use crate::types::{Cred, Ino};
use bytes::Bytes;

#[derive(Default)]
pub(super) struct Tail {
    /// The writes in their order. Only neighbours are merged yet.
    writes: Vec<Open>,
    files: Vec<File>,
}

struct File {
    ino: Ino,
    /// The index of the file's last write, and the bytes of all its writes.
    last: usize,
    len: usize,
}

/// A write that may take further bytes.
pub(super) struct Open {
    pub(super) cred: Cred,
    /// The write's data is that of its first piece only.
    pub(super) replay: Replay,
    pub(super) ino: Ino,
    pub(super) offset: u64,
    /// The position of the last piece in the journal, and the time of the first one's call.
    pub(super) position: u64,
    pub(super) since: u64,
    kill_suid: bool,
    len: usize,
    pieces: Vec<Bytes>,
}

impl Open {
    /// Gives the change back if it is no write.
    pub(super) fn new(cred: Cred, replay: Replay, position: u64, since: u64) -> Result<Open, (Cred, Replay)> {
        let Op::Write(Write { ino, at: WriteAt::Offset(offset), data: WriteData::Inline(ref data), kill_suid }) =
            *replay.op
        else {
            return Err((cred, replay));
        };
        let (len, pieces) = (data.len(), vec![data.clone()]);
        Ok(Open { cred, replay, ino, offset, position, since, kill_suid, len, pieces })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn data(&self) -> Bytes {
        if let [one] = &self.pieces[..] { one.clone() } else { self.pieces.concat().into() }
    }

    fn end(&self) -> u64 {
        self.offset + self.len as u64
    }

    fn is_continued_by(&self, next: &Open) -> bool {
        // The file's ctime is the latest of all stamps, and the nodes get only the last one.
        (self.end(), self.kill_suid) == (next.offset, next.kill_suid) && next.replay.stamp >= self.replay.stamp
    }

    fn merge(&mut self, next: Open) {
        let (own, Replay { stamp, outcome, merged, .. }) = (&mut self.replay, next.replay);
        (own.stamp, own.outcome, own.merged) = (stamp, outcome, own.merged + 1 + merged);
        (self.position, self.len) = (next.position, self.len + next.len);
        self.pieces.extend(next.pieces);
    }
}

impl Tail {
    pub(super) fn count(&self) -> usize {
        self.writes.len()
    }

    /// Returns the number of files that have enough bytes for a slice.
    pub(super) fn count_long(&self) -> usize {
        self.files.iter().filter(|file| file.len > INLINE_WRITE_MAX).count()
    }

    /// Whether this write may be the next one. The most bytes are `file_max` for one file, and `joint_max` for several.
    pub(super) fn takes(&self, next: &Open, file_max: usize, joint_max: usize) -> bool {
        let fits = match self.files.iter().find(|file| file.ino == next.ino) {
            Some(file) => self.writes[file.last].is_continued_by(next) && file.len + next.len <= file_max,
            None => self.files.len() < JOINT_WRITES_MAX,
        };
        let bytes = self.files.iter().map(|file| file.len).sum::<usize>() + next.len;
        let has_room = bytes <= joint_max || self.files.iter().all(|file| file.ino == next.ino);
        self.writes.last().is_none_or(|last| fits && has_room && last.cred == next.cred)
    }

    /// Adds a write that the tail [takes](Self::takes). Returns its position, which merged neighbours share.
    pub(super) fn add(&mut self, mut next: Open) -> u64 {
        let (ino, len) = (next.ino, next.len);
        match self.writes.last_mut().filter(|last| last.ino == ino) {
            Some(last) => {
                next.position = last.position;
                last.merge(next);
            }
            None => self.writes.push(next),
        }
        let last = self.writes.len() - 1;
        match self.files.iter_mut().find(|file| file.ino == ino) {
            Some(file) => (file.last, file.len) = (last, file.len + len),
            None => self.files.push(File { ino, last, len }),
        }
        self.writes[last].position
    }

    /// Returns the pieces of the writes to a file, each with its offset, the newest first.
    pub(super) fn writes_to(&self, ino: Ino) -> impl Iterator<Item = (u64, &Bytes)> {
        self.writes.iter().rev().filter(move |write| write.ino == ino).flat_map(|write| {
            write.pieces.iter().rev().scan(write.end(), |offset, piece| {
                *offset -= piece.len() as u64;
                Some((*offset, piece))
            })
        })
    }

    /// Empties the tail. Returns the writes of each command.
    pub(super) fn close(&mut self) -> Vec<Vec<Open>> {
        let Tail { writes, files } = std::mem::take(self);
        // Short writes travel inside their command, and a slow link must carry that in time.
        let inline: usize = files.iter().map(|file| file.len).filter(|len| *len <= INLINE_WRITE_MAX).sum();
        if writes.len() == files.len() || inline > COMMANDS_MESSAGE_BYTES {
            return writes.into_iter().map(|write| vec![write]).collect();
        }
        let mut joint: Vec<Open> = Vec::new();
        for write in writes {
            match joint.iter_mut().find(|first| first.ino == write.ino) {
                Some(first) => first.merge(write),
                None => joint.push(write),
            }
        }
        vec![joint]
    }
}
