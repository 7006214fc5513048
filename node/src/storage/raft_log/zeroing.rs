//! # Zeros after the log's last batch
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
//! A recycled file has another cost. If a write ends within a block that the kernel has not cached, the kernel first reads
//! the old bytes of that block. So such a write fills its last block with zeros.
//!
//! Invariants:
//! * zeros go only after the last batch, and never make a file longer than the engine has;
//! * a run has no more zeros ahead than it has written bytes, so long writes are hardly ever written twice.

use raft_engine::env::{DefaultFileSystem, FileSystem, Handle, Permission, WriteExt};
use std::io::{self, Seek, SeekFrom, Write};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

/// The longest write that gains more from zeros than they cost.
const SHORT_MAX: usize = 20 << 10;
/// The most zeros that one sync has to wait for. With 512 KiB, such a commit took four times as long as the others.
const AHEAD_MAX: usize = 128 << 10;
/// The size of a block in the usual file systems.
const BLOCK: usize = 4 << 10;
/// The zeros of one system call. Longer writes get larger folios, which makes each later sync slower.
static ZEROS: [u8; 16 << 10] = [0; _];

/// The engine's own file system, with a [`Writer`] around each file.
pub(super) struct Zeroing;

pub(super) struct Writer<F> {
    file: F,
    /// The length of the part that the disk had before this writer.
    old_len: usize,
    /// The part of the file that is allocated, and has no zeros yet.
    unwritten: Range<usize>,
    /// The bytes that were written since the last long write, up to [`AHEAD_MAX`].
    run: usize,
}

impl<F: Write + Seek> Writer<F> {
    fn new(file: F, old_len: usize) -> Writer<F> {
        Writer { file, old_len, unwritten: 0..0, run: 0 }
    }

    /// Writes some of these bytes, and leaves no old block partly written. Returns their number.
    fn write_whole_blocks(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let start = self.file.stream_position()? as usize;
        let end = start + bytes.len();
        let (in_last_block, block_end) = (end % BLOCK, end.next_multiple_of(BLOCK));
        // An earlier write has brought its own last block into the cache.
        if !(1..=bytes.len()).contains(&in_last_block) || block_end > self.old_len {
            return self.file.write(bytes);
        }
        // A long write is not worth a copy. Its last block comes with the next call.
        if bytes.len() > SHORT_MAX {
            return self.file.write(&bytes[..bytes.len() - in_last_block]);
        }
        self.file.write_all(&[bytes, &ZEROS[..block_end - end]].concat())?;
        self.file.seek(SeekFrom::Start(end as u64))?;
        Ok(bytes.len())
    }

    fn write_zeros(&mut self, len: usize) -> io::Result<()> {
        (0..len).step_by(ZEROS.len()).try_for_each(|done| self.file.write_all(&ZEROS[..ZEROS.len().min(len - done)]))
    }
}

impl<F: Write + Seek> Write for Writer<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let len = self.write_whole_blocks(bytes)?;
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
        (self.old_len, self.unwritten) = (self.old_len.min(len), 0..0);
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
        let old_len = handle.file_size()?;
        Ok(Writer::new(DefaultFileSystem.new_writer(handle)?, old_len))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    /// Returns a writer whose file has only the bytes that were written.
    fn allocated(len: usize) -> Writer<Cursor<Vec<u8>>> {
        Writer { unwritten: 0..len, ..Writer::new(Cursor::default(), 0) }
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

    /// Returns the bytes that this thread has read from disks.
    fn read_from_disks() -> u64 {
        let counters = std::fs::read_to_string("/proc/thread-self/io").unwrap();
        counters.lines().find_map(|line| line.strip_prefix("read_bytes: ")).unwrap().parse().unwrap()
    }

    #[test]
    fn writes_to_a_recycled_file_read_nothing_from_the_disk() {
        const OLD_LEN: usize = 4 << 20;
        let batches =
            Vec::from_iter([60, 8_000, 132, 100_000, 1, 4_096].repeat(30).into_iter().map(|len| vec![1; len]));
        let mut file = tempfile::NamedTempFile::new().unwrap();
        file.write_all(&vec![9; OLD_LEN]).and_then(|()| file.as_file().sync_all()).unwrap();
        // The first round also brings this test's code into memory.
        let [_, read] = [(); 2].map(|()| {
            let handle = Zeroing.open(&file, Permission::ReadWrite).unwrap();
            let mut writer = Zeroing.new_writer(Arc::new(handle)).unwrap();
            file.as_file().sync_all().unwrap();
            rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
            let before = read_from_disks();
            batches.iter().for_each(|batch| writer.write_all(batch).unwrap());
            read_from_disks() - before
        });
        assert_eq!(read, 0);

        let mut expected = batches.concat();
        expected.resize(expected.len().next_multiple_of(BLOCK), 0);
        expected.resize(OLD_LEN, 9);
        assert!(std::fs::read(&file).unwrap() == expected);
    }

    #[test]
    fn zeros_do_not_extend_a_recycled_file() {
        let mut writer = Writer::new(Cursor::new(vec![9; 100]), 100);
        writer.write_all(&[1; 60]).unwrap();
        assert_eq!(writer.file.into_inner().len(), 100);
    }

    #[test]
    fn a_write_needs_no_room_for_its_zeros() {
        let mut writer = Writer { unwritten: 0..100, ..Writer::new(Cursor::new([9; 5]), 0) };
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
