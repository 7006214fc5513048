//! Random system calls on two mounts have the same results as in one local folder.
//!
//! One thread makes all calls, so each has only one right result. It stays with a mount for a while, which then works
//! ahead, and keeps descriptors open on both. `BATON_DIFFERENTIAL_SEEDS` sets the number of runs.

use super::caches::two;
use baton_tests::harness::{Cluster, Dice, is_root, number_from_env, random, sized};
use rustix::fs::{CWD, Mode, OFlags, RenameFlags, open, renameat_with};
use std::fs::{self, File, Metadata, Permissions};
use std::hash::{DefaultHasher, Hasher};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, chown, symlink};
use std::path::Path;

const CALLS: usize = 1_000;

#[derive(Clone, Copy, Debug)]
enum Act {
    Mkdir,
    Rmdir,
    Unlink,
    Link,
    Symlink,
    Rename(RenameFlags),
    Chmod(u32),
    Chown(u32),
    Open(OFlags),
    Stat,
    List,
    Write { at: u64, len: usize },
    Read,
    Truncate(u64),
    Fstat,
}

#[derive(Debug)]
struct Call {
    act: Act,
    paths: [String; 2],
    descriptor: usize,
}

impl Call {
    fn any(dice: &mut Dice) -> Call {
        use Act::*;
        let (at, len) = (dice.pick(&[0, 50, 4_096, 9_000, 100_000]), dice.pick(&[1, 100, 5_000, 70_000]));
        let create = OFlags::RDWR | OFlags::CREATE | dice.pick(&[OFlags::EXCL, OFlags::TRUNC, OFlags::APPEND]);
        let open = Open(dice.pick(&[OFlags::RDONLY, OFlags::RDWR, create]));
        let rename = Rename(dice.pick(&[RenameFlags::empty(), RenameFlags::NOREPLACE, RenameFlags::EXCHANGE]));
        let (mode, owner) = (dice.pick(&[0o700, 0o644]), dice.pick(&[0, 1]));
        let rare = dice.pick(&[Link, Symlink, Chmod(mode), Chown(owner), Truncate(at)]);
        let act = dice.pick(&[Mkdir, Rmdir, Unlink, rename, open, Stat, List, Write { at, len }, Read, Fstat, rare]);
        let mut path =
            || Vec::from_iter((0..dice.pick(&[1, 1, 2, 2, 3])).map(|_| dice.pick(&["a", "b", "c"]))).join("/");
        Call { act, paths: [path(), path()], descriptor: dice.below(3) }
    }

    /// Makes the call, and returns all that it shows.
    fn make(&self, top: &Path, files: &mut [Option<File>; 3]) -> io::Result<String> {
        let [path, other] = self.paths.each_ref().map(|path| top.join(path));
        match (self.act, &mut files[self.descriptor]) {
            (Act::Mkdir, _) => fs::create_dir(path)?,
            (Act::Rmdir, _) => fs::remove_dir(path)?,
            (Act::Unlink, _) => fs::remove_file(path)?,
            (Act::Link, _) => fs::hard_link(path, other)?,
            (Act::Symlink, _) => symlink(&self.paths[1], path)?,
            (Act::Rename(flags), _) => {
                // The kernel can place only one moved directory during a rename (docs/semantics).
                let _any = fs::symlink_metadata(&other);
                renameat_with(CWD, path, CWD, other, flags)?;
            }
            (Act::Chmod(mode), _) => fs::set_permissions(path, Permissions::from_mode(mode))?,
            (Act::Chown(owner), _) => chown(path, Some(owner), None)?,
            (Act::Open(flags), file) => *file = Some(open(path, flags | OFlags::CLOEXEC, Mode::RWXU)?.into()),
            (Act::Stat, _) => return fs::symlink_metadata(path).map(describe),
            (Act::List, _) => return list(path.parent().unwrap()),
            (_, None) => {}
            (Act::Write { at, len }, Some(file)) => file.write_all_at(&random(at + len as u64, len), at)?,
            (Act::Read, Some(file)) => return read(file),
            (Act::Truncate(len), Some(file)) => file.set_len(len)?,
            (Act::Fstat, Some(file)) => return file.metadata().map(describe),
        }
        Ok(String::new())
    }
}

/// Leaves out the size and the link count of a directory, which differ among local file systems too.
fn describe(its: Metadata) -> String {
    format!("{:o} {} {:?}", its.mode(), its.uid(), (!its.is_dir()).then(|| (its.len(), its.nlink())))
}

fn list(dir: &Path) -> io::Result<String> {
    let mut names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(format!("{names:?}"))
}

fn read(file: &File) -> io::Result<String> {
    let (mut bytes, mut hasher) = (vec![0; 300_000], DefaultHasher::new());
    let len = file.read_at(&mut bytes, 0)?;
    hasher.write(&bytes[..len]);
    Ok(format!("{len} bytes, hash {:x}", hasher.finish()))
}

#[test]
fn two_mounts_answer_like_one_local_folder() {
    if !is_root() {
        return eprintln!("SKIPPED: only root can change owners");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    for seed in 0..number_from_env("BATON_DIFFERENTIAL_SEEDS", sized(4, 40)) {
        let (mut dice, local) = (Dice::new(seed), tempfile::tempdir().unwrap());
        let tops = [a.folder(&seed.to_string()), b.path(&seed.to_string())];
        let [mut files, mut local_files]: [[_; 2]; 2] = Default::default();
        let (mut mount, stays) = (0, dice.pick(&[2, 5, 50]));
        for number in 0..CALLS {
            mount ^= usize::from(dice.one_in(stays));
            let call = Call::any(&mut dice);
            let [found, expected] = [(&*tops[mount], &mut files), (local.path(), &mut local_files)]
                .map(|(top, files)| call.make(top, &mut files[mount]).map_err(|error| error.to_string()));
            assert_eq!(found, expected, "seed {seed}, call {number}, on mount {mount}: {call:?}");
        }
    }
}
