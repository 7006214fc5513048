//! The copy of one object: its records, and the kernel's knowledge that rests on them.

use crate::meta::{Entry, Inode, Record, Value};
use crate::types::{Ino, Object};

/// The most records that are kept of one object.
const RECORDS_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct Held {
    records: Vec<Record>,
    /// The memory that the records took when the last one came.
    bytes: usize,
    pub(crate) since: u64,
    pub(super) used: u64,
    pub(crate) kernel: Known,
    /// Whether the mount gave itself this copy of a delegated object, so that no node lists it.
    pub(crate) is_own: bool,
}

/// The times for which the kernel may know something of an object.
#[derive(Default)]
pub(crate) struct Known {
    /// The time until which the kernel may know something of the object.
    pub(crate) until: u64,
    /// The time until which the kernel may know something that it cannot be told to forget.
    pub(crate) sure_until: u64,
    /// The time of the last answer to a lookup of this name.
    pub(crate) answered: u64,
    /// For rights: the names by which the kernel may know their object.
    pub(crate) names: Vec<Object>,
    /// The kernel has no pages that are older than this copy.
    pub(crate) fresh: bool,
}

impl Known {
    pub(crate) fn is_over(&self, now: u64) -> bool {
        self.until.max(self.sure_until) <= now
    }
}

impl Held {
    pub(super) fn new(now: u64) -> Held {
        Held { since: now, used: now, ..Held::default() }
    }

    pub(super) fn own(now: u64) -> Held {
        Held { is_own: true, ..Held::new(now) }
    }

    /// A copy without a record, of something that the kernel may know until then.
    pub(crate) fn known_until(until: u64, now: u64) -> Held {
        Held { kernel: Known { until, ..Known::default() }, ..Held::new(now) }
    }

    pub(super) fn records(&self) -> &[Record] {
        &self.records
    }

    pub(crate) fn forget_records(&mut self) {
        self.records.clear();
    }

    /// Keeps a record, in place of an older one of the same part.
    pub(super) fn keep(&mut self, record: Record) {
        let place = |r: &Record| match (r, &record) {
            (Record::Value(a, _), Record::Value(b, _)) => a == b,
            (Record::Range { from: a, max: m, .. }, Record::Range { from: b, max: n, .. }) => (a, m) == (b, n),
            _ => false,
        };
        // The oldest part of a long listing makes room for the next one.
        let is_full = self.records.len() >= RECORDS_MAX;
        let oldest = || self.records.iter().position(|record| is_full && matches!(record, Record::Range { .. }));
        match self.records.iter().position(place).or_else(oldest) {
            Some(at) => drop(self.records.remove(at)),
            // Questions about ever new attributes of one object go to the node.
            None if is_full => return,
            None => self.records.reserve_exact(1),
        }
        self.records.push(record);
        self.bytes = self.records.iter().map(weight).sum();
    }

    /// Returns the memory that the copy of this object takes. The nodes of a B-tree are two thirds full.
    pub(super) fn weight(&self, object: &Object) -> usize {
        let name = if let Object::Entry(_, name) = object { 2 * name.as_bytes().len() } else { 0 };
        size_of::<(Object, Held)>() * 3 / 2 + name + self.bytes
    }

    /// Returns the object that the name stands for.
    pub(crate) fn found(&self) -> Option<Ino> {
        self.entry().map(|entry| entry.ino)
    }

    pub(super) fn inode(&self) -> Option<&Inode> {
        self.records.iter().find_map(|record| match record {
            Record::Value(_, Some(Value::Inode(inode))) => Some(inode),
            _ => None,
        })
    }

    pub(super) fn entry(&self) -> Option<&Entry> {
        self.records.iter().find_map(|record| match record {
            Record::Value(_, Some(Value::Entry(entry))) => Some(entry),
            _ => None,
        })
    }
}

fn weight(record: &Record) -> usize {
    /// The memory for a usual name of a listing.
    const NAME: usize = 48;
    let outside = match record {
        Record::Range { found, .. } => size_of_val(&found[..]) + found.len() * NAME,
        Record::Value(_, Some(Value::Inode(inode))) => inode.target.len(),
        Record::Value(_, Some(Value::Xattr(bytes) | Value::XattrNames(bytes))) => bytes.len(),
        Record::Value(..) => 0,
    };
    size_of::<Record>() + outside
}
