//! The copy of one object: its records, and the kernel's knowledge that rests on them.

use super::names::KnownNames;
use super::page::Page;
use crate::meta::{Entry, Inode, Key, Record, Value};
use crate::types::{Ino, Object};

/// The most values that are kept of one object.
const VALUES_MAX: usize = 128;
/// The kernel may keep an answer for this much longer than it was told, because it counts in ticks and rounds up.
pub(super) const KERNEL_ROUNDS_US: u64 = 20_000;

#[derive(Default)]
pub(crate) struct Held {
    values: Vec<(Key, Option<Value>)>,
    /// For a directory: parts of its listing, the oldest first.
    pages: Vec<Page>,
    /// The memory that the records took when the last one came.
    bytes: usize,
    pub(crate) times: Times,
    /// For rights: the names by which the kernel may know their object.
    pub(crate) names: KnownNames,
    /// The kernel has no pages that are older than this copy.
    pub(crate) fresh: bool,
    pub(crate) origin: Origin,
    /// Whether the copy was singled out of a listed file.
    pub(super) was_listed: bool,
}

/// The source of a copy, which tells whether the node has it on its list.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The node gave the copy, or was offered it. So the node has to hear when the copy goes.
    #[default]
    Node,
    /// The mount gave itself this copy of a delegated object, and no node lists it.
    Own,
    /// The node has confirmed that it lists this copy of a delegated object.
    HandedOver,
}

/// The times of a copy, and those for which the kernel may know something of its object.
#[derive(Clone, Copy, Default)]
pub(crate) struct Times {
    pub(crate) since: u64,
    pub(super) used: u64,
    /// The time between the last use of an [evicted](super::eviction) copy and this one; 0 if there was none.
    pub(super) unused_for: u64,
    /// The time until which the kernel may know something of the object.
    pub(crate) until: u64,
    /// The time until which the kernel may know something that it cannot be told to forget.
    pub(crate) sure_until: u64,
}

impl Times {
    pub(super) fn new(now: u64) -> Times {
        Times { since: now, used: now, ..Times::default() }
    }

    /// Notes that a recall before this time has to send the kernel a notice.
    pub(super) fn notify_until(&mut self, until: u64) {
        self.until = self.until.max(until + KERNEL_ROUNDS_US);
    }

    /// Notes attributes that come with a name, and are valid up to `until`. Recalls send a notice up to `notified`.
    pub(super) fn show_with_name(&mut self, until: u64, notified: u64) {
        self.notify_until(notified);
        self.sure_until = self.sure_until.max(until + KERNEL_ROUNDS_US);
    }

    /// Whether the last use was an answer that the kernel could keep, and no mere guess.
    pub(super) fn was_shown(&self) -> bool {
        self.until > self.used
    }

    /// Whether the kernel knows nothing of the object any more.
    pub(crate) fn are_over(&self, now: u64) -> bool {
        self.until.max(self.sure_until) <= now
    }
}

impl Held {
    pub(super) fn of_listed(times: Times) -> Held {
        Held { was_listed: true, ..Held::with(times) }
    }

    fn with(times: Times) -> Held {
        Held { times, ..Held::default() }
    }

    pub(super) fn new(now: u64) -> Held {
        Held::with(Times::new(now))
    }

    pub(super) fn own(now: u64) -> Held {
        Held { origin: Origin::Own, ..Held::new(now) }
    }

    /// A copy without a record, of something that the kernel may know until then.
    pub(crate) fn known_until(until: u64, origin: Origin, now: u64) -> Held {
        Held { origin, ..Held::with(Times { until, ..Times::new(now) }) }
    }

    pub(super) fn value(&self, key: &Key) -> Option<&Option<Value>> {
        self.values.iter().find(|(known, _)| known == key).map(|(_, value)| value)
    }

    pub(super) fn pages(&self) -> &[Page] {
        &self.pages
    }

    /// Drops all records. Returns the memory that they took.
    pub(super) fn forget_records(&mut self) -> usize {
        self.values.clear();
        self.pages.clear();
        std::mem::take(&mut self.bytes)
    }

    /// Drops the parts of a listing that have this place. Returns the memory that they took.
    pub(super) fn forget_page(&mut self, place: &Key) -> usize {
        let freed = self.pages.extract_if(.., |page| page.rest(place).is_some()).map(|page| page.weight()).sum();
        self.bytes -= freed;
        freed
    }

    /// Keeps a record, in place of an older one of the same part. If the records take more than `room` bytes, the
    /// oldest parts of a listing go.
    pub(super) fn keep(&mut self, record: Record, room: usize) {
        if let Record::Value(key, value) = record {
            self.values.retain(|(old, _)| *old != key);
            // Beyond the bound, questions about ever new attributes of one object go to the node.
            if self.values.len() < VALUES_MAX {
                self.values.reserve_exact(1);
                self.values.push((key, value));
            }
        } else if let Some(page) = Page::of(record) {
            self.pages.retain(|old| !page.replaces(old));
            self.pages.push(page);
        }
        self.bytes =
            self.values.iter().map(|(_, value)| weight(value)).chain(self.pages.iter().map(Page::weight)).sum();
        while self.bytes > room && self.pages.len() > 1 {
            self.bytes -= self.pages.remove(0).weight();
        }
    }

    /// Returns the memory that the copy of this object takes. The map's index adds about half of the slot.
    pub(super) fn weight(&self, object: &Object) -> usize {
        let name = if let Object::Entry(_, name) = object { name.heap_bytes() } else { 0 };
        size_of::<(Object, Held)>() * 3 / 2 + name + self.bytes
    }

    /// Returns the object that the name stands for.
    pub(crate) fn found(&self) -> Option<Ino> {
        self.entry().map(|entry| entry.ino)
    }

    pub(super) fn inode(&self) -> Option<&Inode> {
        self.values.iter().find_map(|(_, value)| if let Some(Value::Inode(inode)) = value { Some(inode) } else { None })
    }

    pub(super) fn entry(&self) -> Option<&Entry> {
        self.values.iter().find_map(|(_, value)| if let Some(Value::Entry(entry)) = value { Some(entry) } else { None })
    }
}

fn weight(value: &Option<Value>) -> usize {
    let outside = match value {
        Some(Value::Inode(inode)) => inode.target.len(),
        Some(Value::Xattr(bytes) | Value::XattrNames(bytes)) => bytes.len(),
        _ => 0,
    };
    size_of::<(Key, Option<Value>)>() + outside
}
