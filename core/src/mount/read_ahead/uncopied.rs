//! # Files that are read without a copy of their inode
//!
//! A kept layout answers only under that copy. A change or a long pause ends the copy, and the kernel asks for no attributes
//! before a direct read. So the mount asks for a new copy by itself, once the file has stayed the same for some reads. A file
//! that is being written gets none, because its writer would have to wait for the recall.

use crate::types::{Ino, Version};
use std::collections::VecDeque;

/// The layouts of one version after which the mount asks for the copy.
const LAYOUTS_FIRST: u64 = 16;
/// A node gives no copy for a second after a recall. So the mount asks again after twice as many layouts, and at least this often.
const LAYOUTS_MAX: u64 = 256;
/// The most files that are remembered.
const FILES_MAX: usize = 16;

#[derive(Default)]
pub(in crate::mount) struct Uncopied(VecDeque<File>);

struct File {
    ino: Ino,
    content: Version,
    layouts: u64,
}

impl Uncopied {
    /// Notes a layout of a file without a copy. Returns whether to ask for that copy now.
    pub(in crate::mount) fn asks_for_copy(&mut self, ino: Ino, content: Version) -> bool {
        let before = self.0.iter().position(|file| file.ino == ino).and_then(|at| self.0.remove(at));
        let layouts = 1 + before.filter(|file| file.content == content).map_or(0, |file| file.layouts);
        self.0.push_front(File { ino, content, layouts });
        self.0.truncate(FILES_MAX);
        layouts >= LAYOUTS_FIRST && (layouts.is_power_of_two() || layouts.is_multiple_of(LAYOUTS_MAX))
    }
}
