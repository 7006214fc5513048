//! # The files that listings brought
//!
//! The mount has three copies of a listed file: of its name, its rights and the whole file. Most files are only looked
//! at, so one record stands for all three, in a third of the memory. A file is *singled out* into three ordinary copies
//! as soon as one of them needs a life of its own: when it is recalled or given back, or the file is opened or changed.
//!
//! Invariants:
//! * no object of a file here has an ordinary copy;
//! * the kernel knows such a file only by its listed name, so the name and the rights have the same times.

use super::held::{Held, Times};
use crate::meta::{Entry, Inode, Key, Record, Value};
use crate::types::{HintedMap, Ino, Name, Object, Remains};
use std::cmp::max_by_key;
use std::collections::{BTreeMap, btree_map};
use std::ops::Range;

pub(super) type Place = (Ino, Name);

#[derive(Default)]
pub(super) struct Listed {
    files: HintedMap<Ino, File>,
    names: BTreeMap<Place, Entry>,
    /// The memory that both maps take.
    pub(super) bytes: usize,
    /// Files whose copies have ended. They are freed in steps.
    ended: (Remains<Ino, File>, btree_map::IntoIter<Place, Entry>),
}

struct File {
    place: Place,
    inode: Inode,
    name: Times,
    whole: Times,
}

impl File {
    /// Returns the memory for the file. The nodes of a B-tree that grows at one end are half full.
    fn weight(&self) -> usize {
        let in_maps = 2 * (size_of::<(Ino, u32)>() + size_of::<(Place, Entry)>());
        size_of::<File>() + in_maps + self.place.1.heap_bytes() + self.inode.target.len()
    }

    fn is_at(&self, name: &Object) -> bool {
        matches!(name, Object::Entry(dir, name) if (self.place.0, &self.place.1) == (*dir, name))
    }

    /// Returns the times of the copy that was used last.
    fn latest(&self) -> &Times {
        max_by_key(&self.name, &self.whole, |times| times.used)
    }

    fn objects(&self, ino: Ino) -> [Object; 3] {
        Object::of_listed(self.place.0, &self.place.1, ino)
    }
}

impl Listed {
    pub(super) fn count(&self) -> usize {
        self.files.len()
    }

    /// Adds a file, or notes that it is used. Returns `false` if the file is here under another name, or the name for
    /// another file.
    pub(super) fn add(&mut self, place: Place, entry: Entry, inode: &Inode, times: Times) -> bool {
        let btree_map::Entry::Vacant(name) = self.names.entry(place.clone()) else {
            let same = self.files.get_mut(&entry.ino).filter(|file| file.place == place && file.inode == *inode);
            return same.map(|file| file.whole.used = times.used).is_some();
        };
        let new = || File { place, inode: inode.clone(), name: times, whole: times };
        let (file, is_new) = self.files.get_or_insert(&entry.ino, new);
        if is_new {
            name.insert(entry);
            self.bytes += file.weight();
        }
        is_new
    }

    /// Returns the file with this name, if it came right after that file.
    pub(super) fn next_to(&self, before: Ino, dir: Ino, name: &Name) -> Option<(Ino, &Inode)> {
        let (ino, file) = self.files.next_to(&before)?;
        ((file.place.0, &file.place.1) == (dir, name)).then_some((*ino, &file.inode))
    }

    pub(super) fn entry(&self, dir: Ino, name: &Name) -> Option<&Entry> {
        self.names.get(&(dir, name.clone()))
    }

    pub(super) fn inode(&self, ino: Ino) -> Option<&Inode> {
        self.files.get(&ino).map(|file| &file.inode)
    }

    pub(super) fn inodes(&self, inos: Range<Ino>) -> impl Iterator<Item = (Ino, &Inode)> {
        self.files.range(inos).map(|(ino, file)| (*ino, &file.inode))
    }

    pub(super) fn entries(&self, places: Range<Place>) -> impl DoubleEndedIterator<Item = (&Name, &Entry)> {
        self.names.range(places).map(|((_, name), entry)| (name, entry))
    }

    pub(super) fn place(&self, ino: Ino) -> Option<&Place> {
        self.files.get(&ino).map(|file| &file.place)
    }

    /// Whether a file is here under this name.
    pub(super) fn has(&self, name: &Object, ino: Ino) -> bool {
        self.files.get(&ino).is_some_and(|file| file.is_at(name))
    }

    /// Returns the times of the name and of the whole file, if the file is here under this name.
    pub(super) fn both_times(&mut self, name: &Object, ino: Ino) -> Option<[&mut Times; 2]> {
        self.files.get_mut(&ino).filter(|file| file.is_at(name)).map(|file| [&mut file.name, &mut file.whole])
    }

    fn file_of(&self, object: &Object) -> Option<Ino> {
        match object {
            Object::Entry(dir, name) => self.entry(*dir, name).map(|entry| entry.ino),
            Object::Rights(ino) | Object::Whole(ino) => Some(*ino),
        }
    }

    pub(super) fn times(&self, object: &Object) -> Option<&Times> {
        let file = self.files.get(&self.file_of(object)?)?;
        Some(if matches!(object, Object::Whole(_)) { &file.whole } else { &file.name })
    }

    pub(super) fn times_mut(&mut self, object: &Object) -> Option<&mut Times> {
        let ino = self.file_of(object)?;
        let file = self.files.get_mut(&ino)?;
        Some(if matches!(object, Object::Whole(_)) { &mut file.whole } else { &mut file.name })
    }

    /// Removes the file to which an object belongs, and returns its three copies.
    pub(super) fn single_out(&mut self, object: &Object) -> Option<[(Object, Held); 3]> {
        let ino = self.file_of(object)?;
        let (file, entry) = self.take(ino)?;
        let [name, rights, whole] = file.objects(ino);
        let [mut of_name, mut of_rights, mut of_whole] = [file.name, file.name, file.whole].map(Held::of_listed);
        of_name.keep(Record::Value(Key::Entry(file.place.0, file.place.1), Some(Value::Entry(entry))), usize::MAX);
        if file.name.until > 0 {
            of_rights.names.note(&name, file.name.until, 0);
        }
        of_whole.keep(Record::Value(Key::Inode(ino), Some(Value::Inode(file.inode))), usize::MAX);
        Some([(name, of_name), (rights, of_rights), (whole, of_whole)])
    }

    /// Removes a file. Returns its objects and its entry.
    pub(super) fn remove(&mut self, ino: Ino) -> Option<([Object; 3], Entry)> {
        self.take(ino).map(|(file, entry)| (file.objects(ino), entry))
    }

    fn take(&mut self, ino: Ino) -> Option<(File, Entry)> {
        let file = self.files.remove(&ino)?;
        self.bytes -= file.weight();
        let entry = self.names.remove(&file.place)?;
        Some((file, entry))
    }

    /// Returns the files that the kernel knows nothing of, each with the times of its last use.
    pub(super) fn idle(&self, now: u64) -> impl Iterator<Item = (Ino, &Times)> {
        let unknown =
            self.files.unordered().filter(move |(_, file)| file.name.are_over(now) && file.whole.are_over(now));
        unknown.map(|(ino, file)| (*ino, file.latest()))
    }

    pub(super) fn last_use(&self, object: &Object) -> Option<u64> {
        Some(self.files.get(&self.file_of(object)?)?.latest().used)
    }

    pub(super) fn objects(&self, ino: Ino) -> impl Iterator<Item = Object> {
        self.files.get(&ino).into_iter().flat_map(move |file| file.objects(ino))
    }

    pub(super) fn clear(&mut self) {
        let Listed { files, names, ended, .. } = std::mem::take(self);
        self.ended = if files.len() > ended.0.len() { (files.into_remains(), names.into_iter()) } else { ended };
    }

    /// Frees this many of the files whose copies have ended.
    pub(super) fn free_ended(&mut self, files: usize) {
        self.ended.0.free(files);
        self.ended.1.by_ref().take(files).for_each(drop);
    }
}
