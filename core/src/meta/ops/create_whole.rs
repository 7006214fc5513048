use crate::limits::INLINE_WRITE_MAX;
use crate::meta::content;
use crate::meta::txn::damaged;
use crate::meta::{Answer, Run, Step, Store, Txn};
use crate::types::{Cred, Errno, Ino, Kind, Name, Stamp};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Creates a regular file with its whole content, so that nobody ever sees it empty or in part. An existing name is
/// refused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateWhole {
    pub dir: Ino,
    pub name: Name,
    /// Permission bits, with the caller's umask already applied.
    pub mode: u16,
    pub mtime: Stamp,
    /// The whole content, short enough to travel inside a command.
    pub data: Bytes,
}

impl Step for CreateWhole {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        if self.data.len() > INLINE_WRITE_MAX {
            return Err(Errno::EINVAL.into());
        }
        let made = txn.make((self.dir, &self.name), cred, (Kind::File, self.mode), |_| {})?;
        let Answer::Attr(made) = made else { return Err(damaged()) };
        let mut inode = txn.inode(made.ino)?;
        if !self.data.is_empty() {
            content::write_inline(txn, made.ino, &mut inode, 0, &self.data)?;
            inode.size = self.data.len() as u64;
            inode.modified(txn.when());
        }
        inode.mtime = self.mtime;
        let inode = txn.put_inode(made.ino, inode)?;
        Ok(Answer::Attr(inode.attr(made.ino)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::testing::{World, attr, fails, name, user};

    #[test]
    fn a_file_is_created_with_its_whole_content_or_not_at_all() {
        let mut world = World::new();
        let mtime = Stamp::new(5, 6);
        let make = |text: &str, data: &'static [u8]| CreateWhole {
            dir: Ino::ROOT,
            name: name(text),
            mode: 0o640,
            mtime,
            data: Bytes::from_static(data),
        };
        let made = attr(world.run(&user(5), make("f", b"content")));
        assert_eq!((made.uid, made.mode, made.size, made.allocated, made.mtime), (5, 0o640, 7, 7, mtime));
        assert_eq!(attr(world.run(&user(5), make("empty", b""))).size, 0);
        assert_eq!(world.run(&user(5), make("f", b"other")), fails(Errno::EEXIST));
        assert_eq!(world.run(&user(5), make("long", &[0; INLINE_WRITE_MAX + 1])), fails(Errno::EINVAL));
        assert_eq!(world.find(Ino::ROOT, "f").unwrap().ino, made.ino);
        assert!(world.find(Ino::ROOT, "long").is_err());
    }
}
