//! The objects that the journal's entries change, and the bytes that they write.

use crate::types::Ino;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

#[derive(Default)]
pub(super) struct Changed {
    objects: BTreeMap<Ino, Last>,
    /// The writes that are not applied yet and take no further bytes, in their order.
    writes: VecDeque<Written>,
}

/// The positions of an object's last change, and of the last one that is no write.
#[derive(Clone, Copy, Default)]
pub(super) struct Last {
    pub(super) change: u64,
    pub(super) other: u64,
}

pub(super) struct Written {
    pub(super) position: u64,
    pub(super) ino: Ino,
    pub(super) offset: u64,
    pub(super) data: Bytes,
}

impl Changed {
    pub(super) fn note(&mut self, ino: Ino, position: u64, is_write: bool) {
        let last = self.objects.entry(ino).or_default();
        *last = Last { change: position, other: if is_write { last.other } else { position } };
    }

    pub(super) fn keep(&mut self, write: Written) {
        self.writes.push_back(write);
    }

    pub(super) fn last_of(&self, ino: Ino) -> Last {
        self.objects.get(&ino).copied().unwrap_or_default()
    }

    /// Returns the writes to a file since its last other change, each with its offset, the newest first.
    pub(super) fn writes_to(&self, ino: Ino) -> impl Iterator<Item = (u64, &Bytes)> {
        let other = self.last_of(ino).other;
        let since = self.writes.iter().rev().take_while(move |write| write.position > other);
        since.filter(move |write| write.ino == ino).map(|write| (write.offset, &write.data))
    }

    /// Returns the objects with changes after this position.
    pub(super) fn after(&self, position: u64) -> impl Iterator<Item = Ino> {
        self.objects.iter().filter(move |(_, last)| last.change > position).map(|(ino, _)| *ino)
    }

    pub(super) fn forget_writes(&mut self, applied: u64) {
        self.writes.drain(..self.writes.partition_point(|write| write.position <= applied));
    }

    pub(super) fn forget_objects(&mut self, applied: u64) {
        self.objects.retain(|_, last| last.change > applied);
    }
}
