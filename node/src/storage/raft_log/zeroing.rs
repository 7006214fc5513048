//! # Zeros ahead of short writes
//!
//! The engine extends a log file with `fallocate`. The first write to each such block changes the file's metadata, so
//! its sync also waits for the file system's journal, and takes nearly twice as long. Recycled files have no such
//! blocks, but new files do, and so does the file that a restart has cut. So a run of short writes puts zeros ahead of
//! itself, and one sync pays for many:
//!
//! ```text
//!   | batches | zeros | only allocated |
//!             ^ the next write
//! ```
//! Invariants:
//! * zeros go only after the last batch, and only where the engine has allocated the file;
//! * a run has no more zeros ahead than it has written bytes, so long writes are hardly ever written twice.

use raft_engine::env::{DefaultFileSystem, FileSystem, Permission, WriteExt};
use std::io::{self, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// The longest write that gains more from zeros than they cost.
const SHORT_MAX: usize = 20 << 10;
/// The most zeros that one sync has to wait for. With 512 KiB, such a commit took four times as long as the others.
const AHEAD_MAX: usize = 128 << 10;
/// The zeros of one system call. Longer writes get larger folios, which makes each later sync slower.
static ZEROS: [u8; 16 << 10] = [0; _];

/// The engine's own file system, with a [`Writer`] around each file.
pub(super) struct Zeroing;

pub(super) struct Writer<F> {
    file: F,
    /// The part of the file that is allocated, and has no zeros yet.
    unwritten: Range<usize>,
    /// The bytes that were written since the last long write, up to [`AHEAD_MAX`].
    run: usize,
}

impl<F: Write + Seek> Writer<F> {
    fn new(file: F) -> Writer<F> {
        Writer { file, unwritten: 0..0, run: 0 }
    }

    fn write_zeros(&mut self, len: usize) -> io::Result<()> {
        (0..len).step_by(ZEROS.len()).try_for_each(|done| self.file.write_all(&ZEROS[..ZEROS.len().min(len - done)]))
    }
}

impl<F: Write + Seek> Write for Writer<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.file.write(bytes)?;
        self.run = if len > SHORT_MAX { 0 } else { AHEAD_MAX.min(self.run + len) };
        let end = self.file.stream_position()? as usize;
        if self.unwritten.contains(&end) {
            self.unwritten.start = self.unwritten.end.min(end + self.run);
            // The batch itself is written.
            let _only_slower = self.write_zeros(self.unwritten.start - end);
            self.file.seek(SeekFrom::Start(end as u64))?;
        }
        Ok(len)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl<F: Seek> Seek for Writer<F> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

impl<F: WriteExt> WriteExt for Writer<F> {
    fn truncate(&mut self, len: usize) -> io::Result<()> {
        self.unwritten = 0..0;
        self.file.truncate(len)
    }

    fn allocate(&mut self, offset: usize, len: usize) -> io::Result<()> {
        self.file.allocate(offset, len)?;
        self.unwritten = offset..offset + len;
        Ok(())
    }
}

impl FileSystem for Zeroing {
    type Handle = <DefaultFileSystem as FileSystem>::Handle;
    type Reader = <DefaultFileSystem as FileSystem>::Reader;
    type Writer = Writer<<DefaultFileSystem as FileSystem>::Writer>;

    fn create<P: AsRef<Path>>(&self, path: P) -> io::Result<Self::Handle> {
        DefaultFileSystem.create(path)
    }

    fn open<P: AsRef<Path>>(&self, path: P, permission: Permission) -> io::Result<Self::Handle> {
        DefaultFileSystem.open(path, permission)
    }

    fn delete<P: AsRef<Path>>(&self, path: P) -> io::Result<()> {
        DefaultFileSystem.delete(path)
    }

    fn rename<P: AsRef<Path>>(&self, from: P, to: P) -> io::Result<()> {
        DefaultFileSystem.rename(from, to)
    }

    fn new_reader(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Reader> {
        DefaultFileSystem.new_reader(handle)
    }

    fn new_writer(&self, handle: Arc<Self::Handle>) -> io::Result<Self::Writer> {
        DefaultFileSystem.new_writer(handle).map(Writer::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    /// Returns a writer whose file has only the bytes that were written.
    fn allocated(len: usize) -> Writer<Cursor<Vec<u8>>> {
        Writer { unwritten: 0..len, ..Writer::new(Cursor::default()) }
    }

    #[test]
    fn few_short_writes_reach_new_blocks() {
        let (mut writer, mut sizes) = (allocated(2_001_000), Vec::new());
        for _ in 0..250 {
            writer.write_all(&[1; 8_000]).unwrap();
            sizes.push(writer.file.get_ref().len());
        }
        sizes.dedup();
        assert!(sizes.len() < 20, "{sizes:?}");
        assert!(writer.file.into_inner() == [vec![1; 2_000_000], vec![0; 1_000]].concat());
    }

    #[test]
    fn a_long_write_ends_a_run() {
        let mut writer = allocated(1 << 20);
        for len in [8_000, 100_000, 50] {
            writer.write_all(&vec![1; len]).unwrap();
        }
        assert_eq!(writer.file.get_ref().len(), 108_050 + 50);
    }

    #[test]
    fn a_write_needs_no_room_for_its_zeros() {
        let mut writer = Writer { unwritten: 0..100, ..Writer::new(Cursor::new([9; 5])) };
        writer.write_all(&[1; 3]).unwrap();
        writer.write_all(&[2]).unwrap();
        assert_eq!(writer.file.into_inner(), [1, 1, 1, 2, 0]);
    }

    #[test]
    fn zeros_do_not_extend_a_file_that_was_cut() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut writer = Zeroing.new_writer(Arc::new(Zeroing.create(&file).unwrap())).unwrap();
        writer.allocate(0, 100).unwrap();
        writer.write_all(b"ab").unwrap();
        assert_eq!(writer.unwritten, 4..100);
        writer.truncate(1).unwrap();
        writer.write_all(b"cdefg").unwrap();
        assert_eq!(std::fs::read(&file).unwrap(), b"acdefg");
    }
}
