//! The file below the database. Every block that is read is compared with the checksum of the data that was written
//! there.
//!
//! redb has checksums of its pages, but compares them only when a database is opened or when the caller asks for a
//! check. After that, redb trusts the file, and a flipped bit in a branch page can hide keys without an error. So this
//! module keeps the checksum of every block in memory (a thousandth of the file). Each checksum is computed when the
//! file is opened, before redb checks all pages, updated with every write, and compared with every read.

use crate::storage::sync_and_uncache;
use crate::unpoisoned::unpoisoned;
use baton_proto::checksum::{crc32c, crc32c_append};
use redb::{BackendError, StorageBackend};
use std::fs::{File, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::RwLock;

const BLOCK: usize = 4096;
/// The number of bytes that are read at once when the file is opened.
const STRIDE: usize = 1 << 20;

#[derive(Debug)]
pub(super) struct CheckedFile {
    file: File,
    sums: RwLock<Sums>,
}

#[derive(Debug)]
struct Sums {
    len: u64,
    /// The sum of each block. If the last block is not full, the rest of it counts as zeros.
    of: Vec<u32>,
}

impl CheckedFile {
    /// Opens or makes the file, and syncs it. Returns `None` if another process has it open.
    pub(super) fn lock(path: &Path) -> io::Result<Option<File>> {
        let file = File::options().read(true).write(true).create(true).truncate(false).open(path)?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Ok(None),
            outcome => outcome?,
        }
        sync_and_uncache(&file)?;
        Ok(Some(file))
    }

    /// Reads the whole file for its sums.
    pub(super) fn of(file: File) -> io::Result<CheckedFile> {
        let len = file.metadata()?.len();
        let mut of = Vec::with_capacity(blocks(len));
        let mut stride = vec![0; STRIDE];
        for start in (0..len).step_by(STRIDE) {
            let part = &mut stride[..(len - start).min(STRIDE as u64) as usize];
            file.read_exact_at(part, start)?;
            of.extend(part.chunks(BLOCK).map(sum));
        }
        Ok(CheckedFile { file, sums: RwLock::new(Sums { len, of }) })
    }

    #[cfg(test)]
    pub(super) fn at(path: &Path) -> CheckedFile {
        CheckedFile::of(CheckedFile::lock(path).unwrap().unwrap()).unwrap()
    }

    /// Reads the whole blocks around a range, and checks their sums. Also returns the offset of the range in these
    /// blocks.
    fn blocks_around(&self, sums: &Sums, offset: u64, len: usize) -> io::Result<(Vec<u8>, usize)> {
        let first = offset / BLOCK as u64 * BLOCK as u64;
        let mut whole = vec![0; ((offset - first) as usize + len).next_multiple_of(BLOCK)];
        let there = sums.len.saturating_sub(first).min(whole.len() as u64) as usize;
        self.file.read_exact_at(&mut whole[..there], first)?;
        sums.check(first, &whole)?;
        Ok((whole, (offset - first) as usize))
    }
}

impl Sums {
    fn check(&self, offset: u64, whole: &[u8]) -> io::Result<()> {
        let first = offset as usize / BLOCK;
        for (at, block) in whole.chunks(BLOCK).enumerate() {
            if self.of.get(first + at).is_some_and(|known| *known != sum(block)) {
                let why = format!("the block at {} is not what was written there", (first + at) * BLOCK);
                return Err(io::Error::new(io::ErrorKind::InvalidData, why));
            }
        }
        Ok(())
    }

    fn grow_to(&mut self, len: u64) {
        self.len = len;
        self.of.resize(blocks(len), sum(&[0; BLOCK]));
    }
}

fn blocks(len: u64) -> usize {
    len.div_ceil(BLOCK as u64) as usize
}

fn sum(block: &[u8]) -> u32 {
    let sum = crc32c(block);
    if block.len() == BLOCK { sum } else { crc32c_append(sum, &[0; BLOCK][block.len()..]) }
}

impl StorageBackend for CheckedFile {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(unpoisoned(self.sums.read()).len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        let sums = unpoisoned(self.sums.read());
        if offset.is_multiple_of(BLOCK as u64) && out.len().is_multiple_of(BLOCK) {
            self.file.read_exact_at(out, offset)?;
            return Ok(sums.check(offset, out)?);
        }
        if offset + out.len() as u64 > sums.len {
            return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
        }
        let (whole, at) = self.blocks_around(&sums, offset, out.len())?;
        out.copy_from_slice(&whole[at..at + out.len()]);
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        let mut sums = unpoisoned(self.sums.write());
        let end = len / BLOCK as u64 * BLOCK as u64;
        let last = if len < sums.len && len > end {
            let (whole, _) = self.blocks_around(&sums, end, (len - end) as usize)?;
            Some(sum(&whole[..(len - end) as usize]))
        } else {
            None
        };
        self.file.set_len(len)?;
        sums.grow_to(len);
        if let Some(last) = last
            && let Some(known) = sums.of.last_mut()
        {
            *known = last;
        }
        Ok(())
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.file.sync_data()?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        let mut sums = unpoisoned(self.sums.write());
        let (mut whole, at) = if offset.is_multiple_of(BLOCK as u64) && data.len().is_multiple_of(BLOCK) {
            (Vec::new(), 0)
        } else {
            self.blocks_around(&sums, offset, data.len())?
        };
        self.file.write_all_at(data, offset)?;
        let end = offset + data.len() as u64;
        if end > sums.len {
            sums.grow_to(end);
        }
        let written = if whole.is_empty() {
            data
        } else {
            whole[at..at + data.len()].copy_from_slice(data);
            &whole
        };
        let first = offset as usize / BLOCK;
        for (known, block) in sums.of[first..].iter_mut().zip(written.chunks(BLOCK)) {
            *known = sum(block);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    #[test]
    fn written_blocks_are_read_back_and_changed_ones_are_told() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("file");
        let file = CheckedFile::at(&path);
        assert!(CheckedFile::lock(&path).unwrap().is_none(), "it is open");
        file.set_len(10_000).unwrap();
        let mut model = vec![0_u8; 10_000];
        for (number, (offset, len)) in
            [(0, 512), (4096, 4096), (100, 9_000), (8_192, 1_808), (4_000, 200)].iter().enumerate()
        {
            let data = vec![number as u8 + 1; *len];
            file.write(*offset, &data).unwrap();
            model[*offset as usize..*offset as usize + len].copy_from_slice(&data);
        }
        let read = |file: &CheckedFile, offset: u64, len: usize| {
            let mut out = vec![0; len];
            file.read(offset, &mut out).map(|()| out)
        };
        for (offset, len) in [(0, 10_000), (0, 4096), (5, 1), (4096, 4096), (8_192, 1_808), (4_095, 2)] {
            assert_eq!(read(&file, offset, len).unwrap(), model[offset as usize..offset as usize + len]);
        }
        assert!(read(&file, 9_999, 2).is_err());
        file.set_len(9_000).unwrap();
        file.set_len(12_288).unwrap();
        model.truncate(9_000);
        model.resize(12_288, 0);
        assert_eq!(read(&file, 0, 12_288).unwrap(), model);
        File::options().write(true).open(&path).unwrap().write_all_at(&[99], 5_000).unwrap();
        let page = read(&file, 4096, 4096);
        assert_matches!(page, Err(BackendError::Io(why)) if why.kind() == io::ErrorKind::InvalidData);
        assert_eq!(read(&file, 8_192, 4096).unwrap(), model[8_192..]);
        drop(file);
        let file = CheckedFile::at(&path);
        model[5_000] = 99;
        assert_eq!(
            read(&file, 0, 12_288).unwrap(),
            model,
            "the database itself checks the blocks from before the start"
        );
    }
}
