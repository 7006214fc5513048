//! Tells writes that a crash tore from writes that the disk lost after their sync.
//!
//! The engine takes any broken batch in its newest file for the end of the log. So the writes are numbered, and a small
//! file beside the log has the number of the last one that was synced. That file is never synced itself, and so costs
//! no wait. After a power cut it may have an older number, or none.
//!
//! Invariant: a number in the file belongs to a write that was on the disk.

use baton_proto::checksum::crc32c;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

pub(super) const FILE: &str = "synced";

pub(super) struct Witness(File);

impl Witness {
    pub(super) fn open(dir: &Path) -> io::Result<Witness> {
        File::options().read(true).write(true).create(true).truncate(false).open(dir.join(FILE)).map(Witness)
    }

    /// Returns the number of a write that was synced, or 0 if the file is empty or damaged.
    pub(super) fn synced(&self) -> u64 {
        let mut record = [0; 12];
        let is_read = self.0.read_exact_at(&mut record, 0).is_ok();
        let number = record.first_chunk().map(|number| u64::from_le_bytes(*number));
        number.filter(|number| is_read && encode(*number) == record).unwrap_or(0)
    }

    pub(super) fn note_synced(&self, number: u64) {
        let _an_older_number_is_true_too = self.0.write_all_at(&encode(number), 0);
    }
}

fn encode(number: u64) -> Vec<u8> {
    let number = number.to_le_bytes();
    [&number[..], &crc32c(&number).to_le_bytes()].concat()
}
