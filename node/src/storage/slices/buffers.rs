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
pub(super) struct Buffer {
    memory: Option<MmapMut>,
    home: Buffers,
}

impl Buffers {
    pub(super) fn new(count: usize) -> io::Result<Buffers> {
        let map = |_| MmapMut::map_anon(BUFFER + HUGE_PAGE).inspect(|memory| _ = memory.advise(Advice::HugePage));
        Ok(Buffers(Arc::new(Mutex::new((0..count).map(map).collect::<io::Result<_>>()?))))
    }

    pub(super) fn take(&self) -> Option<Buffer> {
        let memory = unpoisoned(self.0.lock()).pop()?;
        Some(Buffer { memory: Some(memory), home: Buffers(self.0.clone()) })
    }
}

/// Whether the kernel gives huge pages to a process that asks for them. Many database servers have that switched off.
pub(super) fn has_huge_pages() -> bool {
    let setting = std::fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    setting.is_ok_and(|setting| !setting.contains("[never]"))
}

fn aligned(memory: &[u8]) -> Range<usize> {
    let start = memory.as_ptr().addr().wrapping_neg() % HUGE_PAGE;
    start..start + BUFFER
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        self.memory.as_ref().map_or(&[], |memory| &memory[aligned(memory)])
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        let Some(memory) = &mut self.memory else { return &mut [] };
        let range = aligned(memory);
        &mut memory[range]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        unpoisoned(self.home.0.lock()).extend(self.memory.take());
    }
}
