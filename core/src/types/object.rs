use super::{Ino, Name};
use serde::{Deserialize, Serialize};

/// An object that a mount can have a copy of. A directory consists of three kinds of object, so that a new file in it
/// invalidates neither the copies of its other names, nor the owner and mode that kernels have cached.
///
/// The order of the variants matters: sorted sets of objects have all their names at the end.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Object {
    /// Attributes, extended attributes, content: a file's bytes, a directory's listing.
    Whole(Ino),
    /// The object's owner and mode.
    Rights(Ino),
    /// The object that a name in a directory refers to, or the fact that there is no such name.
    Entry(Ino, Name),
}

impl Object {
    /// Returns the object that stands for all names of a directory at once. Commands may touch it, and it has no copies.
    pub fn all_names(dir: Ino) -> Object {
        Object::Entry(dir, Name::empty())
    }

    pub fn is_all_names(&self) -> bool {
        matches!(self, Object::Entry(_, name) if name.as_bytes().is_empty())
    }

    /// Returns the ranges in which all objects of a file or directory lie.
    pub fn all_of(ino: Ino) -> [std::ops::Range<Object>; 3] {
        [Object::Whole, Object::Rights, Object::all_names]
            .map(|object| object(ino)..object(Ino(ino.0.saturating_add(1))))
    }

    /// Returns the objects on which an entry of a listing rests: its name, and the rights and the whole of its file.
    pub fn of_listed(dir: Ino, name: &Name, file: Ino) -> [Object; 3] {
        [Object::Entry(dir, name.clone()), Object::Rights(file), Object::Whole(file)]
    }

    /// Returns the inode number of the file or directory.
    pub fn ino(&self) -> Ino {
        match self {
            Object::Whole(ino) | Object::Rights(ino) | Object::Entry(ino, _) => *ino,
        }
    }
}
