use crate::meta::content::{self, SliceRef};
use crate::meta::{Answer, Run, Step, Store, Txn};
use crate::meta::{locks, privileges};
use crate::types::{Cred, Errno, Ino, Version};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Writes at an offset, at the current end of the file, or in place of its whole content.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub ino: Ino,
    pub at: WriteAt,
    pub data: WriteData,
    /// Clears the setuid and setgid bits, because the writer may not keep them.
    pub kill_suid: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteAt {
    Offset(u64),
    End,
    /// Replaces the whole content if its version is still `was`; otherwise the answer is ESTALE. This keeps an editor
    /// from overwriting the changes of others.
    Whole {
        was: Version,
    },
    /// Writes at an offset, and drops the bytes beyond the file's end. A mapped page must not undo a truncation.
    Within(u64),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteData {
    Inline(Bytes),
    Slice(SliceRef),
}

impl Step for Write {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        let mut inode = txn.file(self.ino)?;
        locks::must_not_be_broken(txn, self.ino)?;
        let len = self.len_in(inode.size);
        let (offset, is_whole) = match self.at {
            WriteAt::Offset(offset) | WriteAt::Within(offset) => (offset, false),
            WriteAt::End => (inode.size, false),
            WriteAt::Whole { was } if was != inode.content => return Err(Errno::ESTALE.into()),
            WriteAt::Whole { .. } => (0, true),
        };
        if len == 0 && !is_whole {
            return Ok(Answer::Written { offset, attr: inode.attr(self.ino) });
        }
        let end = content::end_of(offset, len)?;
        if content::is_crowded(&inode) {
            return content::settle(txn, self.ino, inode);
        }
        if is_whole {
            content::truncate(txn, self.ino, &mut inode, 0)?;
        }
        match &self.data {
            WriteData::Inline(_) if len > txn.inline_max as u64 => return Err(Errno::EINVAL.into()),
            WriteData::Inline(bytes) if bytes.is_empty() => {}
            WriteData::Inline(bytes) => {
                content::write_inline(txn, self.ino, &mut inode, offset, &bytes.slice(..len as usize))?
            }
            WriteData::Slice(slice) => {
                content::check_slice(txn, slice)?;
                content::write_slice(txn, self.ino, &mut inode, (offset, end), slice)?;
            }
        }
        inode.size = inode.size.max(end);
        inode.modified(txn.when());
        match self.kill_suid {
            true => privileges::withdraw(txn, self.ino, &mut inode, cred)?,
            false => privileges::withdraw_capability(txn, self.ino, &mut inode)?,
        }
        let inode = txn.put_inode(self.ino, inode)?;
        Ok(Answer::Written { offset, attr: inode.attr(self.ino) })
    }
}

impl Write {
    /// Returns the number of bytes that go into a file of this size.
    pub(crate) fn len_in(&self, size: u64) -> u64 {
        match self.at {
            WriteAt::Within(offset) => self.data.size().min(size.saturating_sub(offset)),
            _ => self.data.size(),
        }
    }
}

impl WriteData {
    /// Returns the number of bytes.
    pub fn size(&self) -> u64 {
        match self {
            WriteData::Inline(bytes) => bytes.len() as u64,
            WriteData::Slice(slice) => u64::from(slice.len),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::testing::{World, attr, fails, slice};
    use crate::types::Version;

    fn write(ino: Ino, at: WriteAt, data: &'static [u8]) -> Write {
        Write { ino, at, data: WriteData::Inline(Bytes::from_static(data)), kill_suid: false }
    }

    #[test]
    fn an_append_goes_to_the_end_and_clears_what_it_must() {
        let mut world = World::new();
        let ino = world.file_of(&Cred::ROOT, "f", 0o6755);
        world.run(&Cred::ROOT, write(ino, WriteAt::Offset(5), b"abc")).unwrap();
        let answer = world.run(&Cred::ROOT, Write { kill_suid: true, ..write(ino, WriteAt::End, b"de") });
        let Ok(Answer::Written { offset: 8, attr }) = answer else { panic!("{answer:?}") };
        assert_eq!((attr.size, attr.allocated, attr.mode, attr.mtime), (10, 5, 0o755, world.now));
        assert_eq!(attr.content, Version(3));
    }

    #[test]
    fn nothing_written_changes_nothing() {
        let mut world = World::new();
        let ino = world.file("f");
        let before = world.attr(ino);
        assert_eq!(attr(world.run(&Cred::ROOT, write(ino, WriteAt::Offset(9), b""))), before);
    }

    #[test]
    fn all_is_replaced_at_once_or_not_at_all() {
        let mut world = World::new();
        let ino = world.file("f");
        world.run(&Cred::ROOT, write(ino, WriteAt::Offset(0), b"as it was")).unwrap();
        let was = world.attr(ino).content;
        world.run(&Cred::ROOT, write(ino, WriteAt::Whole { was }, b"new")).unwrap();
        let after = world.attr(ino);
        assert_eq!((after.size, after.allocated), (3, 3));
        assert_ne!(after.content, was);
        assert_eq!(world.run(&Cred::ROOT, write(ino, WriteAt::Whole { was }, b"late")), fails(Errno::ESTALE));
        assert_eq!(world.attr(ino), after);
        world.run(&Cred::ROOT, write(ino, WriteAt::Whole { was: after.content }, b"")).unwrap();
        assert_eq!((world.attr(ino).size, world.attr(ino).allocated), (0, 0));
        let data = WriteData::Slice(slice(1, 10));
        let was = world.attr(ino).content;
        world.run(&Cred::ROOT, Write { data, ..write(ino, WriteAt::Whole { was }, b"") }).unwrap();
        assert_eq!(world.attr(ino).size, 10);
    }

    #[test]
    fn impossible_writes_are_refused() {
        let mut world = World::new();
        let ino = world.file("f");
        let far = WriteAt::Offset(i64::MAX as u64);
        assert_eq!(world.run(&Cred::ROOT, write(ino, far, b"a")), fails(Errno::EFBIG));
        assert_eq!(world.run(&Cred::ROOT, write(Ino::ROOT, WriteAt::End, b"a")), fails(Errno::EISDIR));
        let put = |slice| Write { data: WriteData::Slice(slice), ..write(ino, WriteAt::End, b"") };
        world.run(&Cred::ROOT, put(slice(1, 10))).unwrap();
        assert_eq!(world.run(&Cred::ROOT, put(slice(1, 11))), fails(Errno::EINVAL));
        let nowhere = SliceRef { nodes: Vec::new(), ..slice(2, 10) };
        assert_eq!(world.run(&Cred::ROOT, put(nowhere)), fails(Errno::EINVAL));
    }

    #[test]
    fn a_write_within_a_file_ends_at_its_end() {
        for data in [WriteData::Inline("12345678".into()), WriteData::Slice(slice(1, 8))] {
            let mut world = World::new();
            let ino = world.file("f");
            world.run(&Cred::ROOT, write(ino, WriteAt::Offset(9), b"z")).unwrap();
            let within = |offset| Write { ino, at: WriteAt::Within(offset), data: data.clone(), kill_suid: false };
            let cut = attr(world.run(&Cred::ROOT, within(6)));
            assert_eq!((cut.size, cut.allocated), (10, 4));
            assert_eq!(attr(world.run(&Cred::ROOT, within(10))), cut);
            assert_eq!(attr(world.run(&Cred::ROOT, within(0))).allocated, 10);
            world.check();
        }
    }
}
