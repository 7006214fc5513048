//! # The records that a query read
//!
//! A node that answers a query can also hand over the records that it read ([`Recording`]). As long as none of these
//! records changes, the same query has the same answer anywhere if it runs over them. Each [`Record`] belongs to the
//! [`Object`] whose copy protects it.

use super::ops::{Lookup, LookupName};
use super::{Entry, Fault, Inode, Key, Query, Store, Value, object_of, xattr};
use crate::types::{Ino, Kind, Object, Version};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;

/// One result of a read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Record {
    Value(Key, Option<Value>),
    /// The result of [`Store::range`] for these arguments.
    Range {
        from: Key,
        to: Key,
        max: u64,
        found: Vec<(Key, Value)>,
    },
    /// A file in a listing: its entry and its inode. The record stands for copies of the name, of the file's rights and
    /// of the whole file.
    File(Entry, Inode),
}

impl Record {
    /// Returns the key that was read, or the first one of a range.
    fn key(&self) -> Option<&Key> {
        match self {
            Record::Value(key, _) | Record::Range { from: key, .. } => Some(key),
            Record::File(..) => None,
        }
    }

    fn is_for_root(&self) -> bool {
        matches!(self, Record::Value(_, Some(Value::XattrNames(names))) if xattr::has_trusted(names))
    }
}

/// A record, and the object that it is part of.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    pub object: Object,
    pub record: Record,
}

impl Fact {
    /// Returns the objects whose copies protect the record.
    pub fn objects(&self) -> impl Iterator<Item = Object> + use<> {
        let file = if let Record::File(entry, _) = &self.record { Some(entry.ino) } else { None };
        let of_file = file.into_iter().flat_map(|ino| [Object::Rights(ino), Object::Whole(ino)]);
        std::iter::once(self.object.clone()).chain(of_file)
    }

    /// Returns the same knowledge as one fact for each object.
    pub fn parts(self) -> impl Iterator<Item = Fact> {
        let (name, file) = match (&self.object, self.record) {
            (Object::Entry(dir, name), Record::File(entry, inode)) => {
                let whole = Record::Value(Key::Inode(entry.ino), Some(Value::Inode(inode)));
                let file = [
                    Fact { object: Object::Rights(entry.ino), record: rights_in(&whole) },
                    Fact { object: Object::Whole(entry.ino), record: whole },
                ];
                (Record::Value(Key::Entry(*dir, name.clone()), Some(Value::Entry(entry))), Some(file))
            }
            (_, record) => (record, None),
        };
        std::iter::once(Fact { object: self.object, record: name }).chain(file.into_iter().flatten())
    }

    /// Whether the record may change although others have a copy of it: a file's allocated size shrinks while covers
    /// lie over its extents.
    pub fn shrinks(&self) -> bool {
        let has_covers = matches!(&self.record, Record::Value(_, Some(Value::Inode(inode))) if inode.covers > 0);
        has_covers && matches!(self.object, Object::Whole(_))
    }

    /// Whether this is a copy of a part of a listing.
    pub(crate) fn is_page(&self) -> bool {
        matches!(self.record, Record::Range { from: Key::Listing(..), .. })
    }

    /// Whether this is a copy of rights whose record no question reads. Lookups read only those of directories.
    pub(crate) fn is_rights_of_file(&self) -> bool {
        let is_file =
            matches!(&self.record, Record::Value(_, Some(Value::Inode(inode))) if inode.kind != Kind::Directory);
        is_file && matches!(self.object, Object::Rights(_))
    }
}

impl Query {
    /// Returns the object that this query is about, if copies can protect the answer. Copies cannot protect the bytes
    /// of files (slices move without notice), or facts that are true only for a moment.
    pub fn about(&self) -> Option<Object> {
        match self {
            Query::Lookup(Lookup { dir, name: LookupName::Name(name) }) => Some(Object::Entry(*dir, name.clone())),
            Query::GetAttr(op) => Some(Object::Whole(op.ino)),
            Query::ReadLink(op) => Some(Object::Whole(op.ino)),
            Query::ReadDir(op) => Some(Object::Whole(op.ino)),
            Query::Open(op) => Some(Object::Whole(op.ino)),
            Query::GetXattr(op) => Some(Object::Whole(op.ino)),
            Query::ListXattr(op) => Some(Object::Whole(op.ino)),
            Query::Lookup(_) | Query::ReadLayout(_) | Query::Seek(_) | Query::ListRanges(_) => None,
            Query::GetTerms(_) => None,
            Query::GetStatFs(_) | Query::GetLock(_) | Query::AwaitsLock(_) | Query::ListRules(_) => None,
        }
    }

    /// Returns the file or directory that the query names.
    pub fn subject(&self) -> Option<Ino> {
        match self {
            Query::Lookup(op) => Some(op.dir),
            Query::ReadLayout(op) => Some(op.ino),
            Query::Seek(op) => Some(op.ino),
            Query::ListRanges(op) => Some(op.ino),
            query => Some(query.about()?.ino()),
        }
    }

    /// Returns the object whose copy protects this record of the query. A lookup of a name needs only the directory's
    /// rights.
    pub fn object_of(&self, key: &Key) -> Option<Object> {
        match (self, key) {
            (Query::Lookup(lookup), Key::Inode(ino)) if lookup.dir == *ino => Some(Object::Rights(*ino)),
            _ => object_of(key),
        }
    }
}

/// A store that remembers what was read from it.
pub struct Recording<'s, S: ?Sized> {
    store: &'s S,
    read: RefCell<Vec<Record>>,
}

impl<'s, S: Store + ?Sized> Recording<'s, S> {
    pub fn new(store: &'s S) -> Recording<'s, S> {
        Recording { store, read: RefCell::default() }
    }

    /// Whether all records that were read belong to objects. The locations of slices are also allowed, although they
    /// change without notice: a reader that does not find a slice at its recorded location asks again.
    pub fn is_all_of_objects(&self) -> bool {
        let of_object = |key: &Key| matches!(key, Key::Slice(_)) || object_of(key).is_some();
        self.read.borrow().iter().filter_map(Record::key).all(of_object)
    }

    /// Returns the records that copies can protect. A kernel checks permissions with the owner and mode that it
    /// received with a name. So a lookup or a listing also returns the rights of the objects found. A read of file
    /// bytes returns the inode alone. So does a list of attributes, if its record has names that only root may see.
    pub fn facts(self, query: &Query) -> Vec<Fact> {
        let read = self.read.into_inner();
        let mut facts: Vec<Fact> = Vec::with_capacity(read.len());
        for record in read {
            if let (Query::ReadDir(_), Some(name)) = (query, facts.last_mut())
                && let Some(file) = listed_file(&name.record, &record)
            {
                name.record = file;
                continue;
            }
            let Some(key) = record.key() else { continue };
            let Some(object) = query.object_of(key) else { continue };
            if matches!(query, Query::ReadLayout(_)) && !matches!(key, Key::Inode(_)) || record.is_for_root() {
                continue;
            }
            let names = matches!(query, Query::Lookup(_) | Query::ReadDir(_)) && matches!(key, Key::Inode(_));
            if let (true, Object::Whole(ino)) = (names, &object) {
                facts.push(Fact { object: Object::Rights(*ino), record: rights_in(&record) });
            }
            facts.push(Fact { object, record });
        }
        facts
    }
}

/// Joins an entry and the inode that was read next, if that is a file of which a mount may have plain copies.
fn listed_file(name: &Record, next: &Record) -> Option<Record> {
    let Record::Value(_, Some(Value::Entry(entry))) = name else { return None };
    let Record::Value(Key::Inode(ino), Some(Value::Inode(inode))) = next else { return None };
    let is_plain = inode.kind != Kind::Directory && inode.covers == 0 && inode.version != Version::DELEGATED;
    (entry.ino == *ino && is_plain).then(|| Record::File(*entry, inode.clone()))
}

/// Returns an inode's record without the target of a symbolic link, which may be long.
fn rights_in(record: &Record) -> Record {
    match record {
        Record::Value(key, Some(Value::Inode(inode))) => {
            let inode = Inode { target: Bytes::new(), ..inode.clone() };
            Record::Value(key.clone(), Some(Value::Inode(inode)))
        }
        record => record.clone(),
    }
}

impl<S: Store + ?Sized> Store for Recording<'_, S> {
    fn get(&self, key: &Key) -> Result<Option<Value>, Fault> {
        let value = self.store.get(key)?;
        self.read.borrow_mut().push(Record::Value(key.clone(), value.clone()));
        Ok(value)
    }

    fn range(&self, from: &Key, to: &Key, max: usize) -> Result<Vec<(Key, Value)>, Fault> {
        let found = self.store.range(from, to, max)?;
        let record = Record::Range { from: from.clone(), to: to.clone(), max: max as u64, found: found.clone() };
        let mut read = self.read.borrow_mut();
        if matches!(from, Key::Listing(..)) {
            // An entry and an inode are read next for each name.
            read.reserve(1 + 2 * found.len());
        }
        read.push(record);
        Ok(found)
    }
}
