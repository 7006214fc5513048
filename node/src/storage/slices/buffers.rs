//! The aligned memory for direct I/O.
//!
//! It lies in huge pages if the kernel has them. A disk gets each small page as a piece of its own, and a virtual disk
//! then takes nearly twice as long (docs/figures). Only the pages that were used take memory.

use crate::unpoisoned::unpoisoned;
use baton_core::limits::SLICE_MAX;
use memmap2::{Advice, MmapMut};
use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex};

const HUGE_PAGE: usize = 2 * 1024 * 1024;
/// The length of a buffer. The longest record fits.
pub(super) const BUFFER: usize = SLICE_MAX + HUGE_PAGE;

/// A fixed number of buffers. The one that came back last is taken first.
pub(super) struct Buffers(Arc<Mutex<Vec<MmapMut>>>);

/// A buffer that goes back when it is dropped. It still has the bytes of its last use.
pub(crate) struct Buffer {
    memory: Option<MmapMut>,
    used: Range<usize>,
    home: Buffers,
}

impl Buffers {
    pub(super) fn new(count: usize) -> io::Result<Buffers> {
        let map = |_| MmapMut::map_anon(BUFFER + HUGE_PAGE).inspect(|memory| _ = memory.advise(Advice::HugePage));
        Ok(Buffers(Arc::new(Mutex::new((0..count).map(map).collect::<io::Result<_>>()?))))
    }

    pub(super) fn take(&self) -> Option<Buffer> {
        let memory = unpoisoned(self.0.lock()).pop()?;
        let start = memory.as_ptr().addr().wrapping_neg() % HUGE_PAGE;
        Some(Buffer { memory: Some(memory), used: start..start + BUFFER, home: Buffers(self.0.clone()) })
    }
}

impl Buffer {
    /// Returns this buffer without its first bytes, and with this length.
    pub(super) fn narrowed(mut self, skipped: usize, len: usize) -> Buffer {
        self.used = self.used.start + skipped..self.used.start + skipped + len;
        self
    }
}

/// Whether the kernel gives huge pages to a process that asks for them. Many database servers have that switched off.
pub(super) fn has_huge_pages() -> bool {
    let setting = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    setting.is_ok_and(|setting| !setting.contains("[never]"))
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.memory.as_ref().map_or(&[], |memory| &memory[self.used.clone()])
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        self.memory.as_mut().map_or(&mut [], |memory| &mut memory[self.used.clone()])
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        unpoisoned(self.home.0.lock()).extend(self.memory.take());
    }
}
