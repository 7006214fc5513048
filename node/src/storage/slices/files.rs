//! The segment files of a folder. Only a bounded number of them is open at a time.

use super::error::SliceError;
use super::location::ALIGN;
use crate::storage::sync_folder;
use crate::unpoisoned::unpoisoned;
use rustix::buffer::spare_capacity;
use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
use rustix::io::{Errno, ReadWriteFlags, pread, preadv2, retry_on_intr};
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};

/// The most files that are open at once: far below the 1024 that a process may have open by default.
const OPEN_MAX: usize = 128;

pub(super) struct Files {
    dir: PathBuf,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    /// Each file, with the value of `uses` at its last use.
    files: HashMap<u32, (Arc<File>, u64)>,
    uses: u64,
}

impl Files {
    pub(super) fn new(dir: &Path) -> Files {
        Files { dir: dir.to_owned(), open: Mutex::default() }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn path(&self, segment: u32) -> PathBuf {
        self.dir.join(format!("{segment:08}.slices"))
    }

    /// Returns the numbers of all segments, in order.
    pub(super) fn list(&self) -> Result<Vec<u32>, SliceError> {
        let told = || SliceError::io("list", &self.dir);
        let mut segments = Vec::new();
        for file in fs::read_dir(&self.dir).map_err(told())? {
            let name = file.map_err(told())?.file_name();
            let number = name.to_str().and_then(|name| name.strip_suffix(".slices")?.parse::<u32>().ok());
            segments.extend(number);
        }
        segments.sort_unstable();
        Ok(segments)
    }

    pub(super) fn if_open(&self, segment: u32) -> Option<Arc<File>> {
        let mut open = self.lock();
        open.uses += 1;
        let now = open.uses;
        let (file, used) = open.files.get_mut(&segment)?;
        *used = now;
        Some(file.clone())
    }

    pub(super) fn get(&self, segment: u32) -> io::Result<Arc<File>> {
        if let Some(file) = self.if_open(segment) {
            return Ok(file);
        }
        let file = Arc::new(File::options().read(true).write(true).open(self.path(segment))?);
        self.lock().keep(segment, file.clone());
        Ok(file)
    }

    /// Creates a segment, and makes its name durable.
    pub(super) fn create(&self, segment: u32) -> io::Result<Arc<File>> {
        let file = File::options().read(true).write(true).create(true).truncate(true).open(self.path(segment))?;
        sync_folder(&self.dir)?;
        let file = Arc::new(file);
        self.lock().keep(segment, file.clone());
        Ok(file)
    }

    pub(super) fn remove(&self, segment: u32) -> io::Result<()> {
        self.lock().files.remove(&segment);
        fs::remove_file(self.path(segment))
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        unpoisoned(self.open.lock())
    }
}

impl Open {
    fn keep(&mut self, segment: u32, file: Arc<File>) {
        self.uses += 1;
        self.files.insert(segment, (file, self.uses));
        if self.files.len() > OPEN_MAX {
            let oldest = self.files.iter().min_by_key(|(_, (_, used))| *used).map(|(segment, _)| *segment);
            oldest.map(|segment| self.files.remove(&segment));
        }
    }
}

/// Reads `len` bytes, or fewer if the file ends before that.
pub(super) fn read_up_to(file: &File, len: usize, offset: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::with_capacity(len);
    while bytes.len() < len {
        let at = offset + bytes.len() as u64;
        if retry_on_intr(|| pread(file, spare_capacity(&mut bytes), at))? == 0 {
            break;
        }
    }
    bytes.truncate(len);
    Ok(bytes)
}

/// Reads `len` bytes, or as many of them as the page cache has. Fails on a file system that cannot tell.
pub(super) fn read_cached(file: &File, len: usize, offset: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    let read = preadv2(file, &mut [IoSliceMut::new(&mut bytes)], offset, ReadWriteFlags::NOWAIT)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Asks the kernel to drop a range from its page cache.
pub(super) fn drop_pages(file: &File, offset: u64, len: u64) {
    let _only_advice = fadvise(file, offset, NonZeroU64::new(len), Advice::DontNeed);
}

fn write_zeros(file: &File, offset: u64, len: u64) -> io::Result<()> {
    static ZEROS: [u8; 64 * 1024] = [0; 64 * 1024];
    for at in (0..len).step_by(ZEROS.len()) {
        let some = (len - at).min(ZEROS.len() as u64);
        file.write_all_at(&ZEROS[..some as usize], offset + at)?;
    }
    Ok(())
}

/// Gives a record's range back to the file system, so that the range reads as zeros. The first page, with the header,
/// is freed first, because there is no record without its header. So a crash in between leaves a whole record or none.
pub(super) fn punch(file: &File, offset: u64, len: u64) -> io::Result<()> {
    let first = len.min(ALIGN);
    let hole = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    match fallocate(file, hole, offset, first) {
        Ok(()) => {}
        // A file system without holes frees the room only when the segment is removed.
        Err(Errno::OPNOTSUPP) => return write_zeros(file, offset, len),
        Err(errno) => return Err(errno.into()),
    }
    if len > first {
        fallocate(file, hole, offset + first, len - first)?;
    }
    Ok(())
}
