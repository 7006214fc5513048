//! Nobody waits for an operation on something very large. Work on a file of very many extents, on a directory of very
//! many names or on a file of very many attributes holds up no program on another mount.
//!
//! Small by default. `BATON_EXTENTS=1000000 BATON_NAMES=300000` are the sizes that users have.

use baton_core::meta::Op;
use baton_core::meta::ops::{Write, WriteAt, WriteData};
use baton_core::mount::Call;
use baton_core::types::Ino;
use baton_tests::harness::flood::paced_rounds_during;
use baton_tests::harness::{Admin, Api, Cluster, Mount, eventually, folder, number_from_env, sh_within};
use bytes::Bytes;
use rustix::fs::{FallocateFlags, SeekFrom, XattrFlags, copy_file_range, fallocate, seek};
use std::fs::{File, OpenOptions};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The longest that a program on another mount may wait for anything.
const LIMIT: Duration = Duration::from_millis(300);
/// The program on the other mount makes and syncs a small file this often.
const EVERY: Duration = Duration::from_millis(10);
/// The large file is a slice in which one byte in this many was written over, without a hole.
const APART: u64 = 8;
const ATTRIBUTES: usize = 8_000;
/// More files than the other program has at once.
const LITTLE: u64 = 200;
const PATIENCE: Duration = Duration::from_secs(1_200);

fn extents() -> u64 {
    number_from_env("BATON_EXTENTS", 20_000)
}

fn names() -> u64 {
    number_from_env("BATON_NAMES", 5_000)
}

/// Two mounts: one on which large things are done, and one with a program that does little.
struct Beside {
    cluster: Cluster,
    large: Mount,
    little: PathBuf,
    _other: Mount,
    waits: Vec<(String, Duration)>,
}

impl Beside {
    fn start() -> Beside {
        let cluster = Cluster::start();
        let (large, other) = (cluster.mount(), cluster.mount());
        Beside { little: other.folder("little"), cluster, large, _other: other, waits: Vec::new() }
    }

    /// Does something, and sees how long the other program waited meanwhile. If that was too long, it is done once
    /// more, to something that is made anew: the machine may have been busy with other work. The same program runs on
    /// the nodes' disk too, which shows whether that has stalled.
    fn during<T>(&mut self, what: &str, make: impl Fn(&Beside) -> T, act: impl Fn(&Beside, T)) {
        let (mut longest, local) = (Duration::MAX, folder("control"));
        for _ in 0..3 {
            let made = make(self);
            let began = Instant::now();
            let beside_it = || paced_rounds_during(&self.little, EVERY, || act(self, made));
            let (control, (rounds, ())) = paced_rounds_during(&local, EVERY, beside_it);
            let (took, waited, control) = (began.elapsed(), rounds.longest(), control.longest());
            longest = longest.min(waited);
            println!(
                "{what}: {took:.1?}; the other program waited {waited:.1?} at most, and {control:.1?} on the disk"
            );
            if longest < LIMIT {
                break;
            }
        }
        self.waits.push((what.to_owned(), longest));
    }

    fn assert_nobody_waited(self) {
        self.cluster.assert_sound();
        let long: Vec<_> = self.waits.iter().filter(|(_, longest)| *longest >= LIMIT).collect();
        assert!(long.is_empty(), "longer than {LIMIT:?}: {long:.1?}");
    }

    /// Makes a file of very many extents.
    fn file(&self, name: &str) -> PathBuf {
        let path = self.large.path(name);
        let _first_time = std::fs::remove_file(&path);
        let pieces = extents() / 2;
        std::fs::write(&path, vec![b'a'; (pieces * APART) as usize]).unwrap();
        let ino = Ino(path.metadata().unwrap().ino());
        let mut api = Api::connect(&self.cluster.addresses(), 512).unwrap();
        for piece in 0..pieces {
            let (at, data) = (WriteAt::Offset(piece * APART + 3), WriteData::Inline(Bytes::from_static(b"b")));
            api.begin(Call::Do(Op::Write(Write { ino, at, data, kill_suid: false }))).unwrap();
        }
        api.finish().unwrap();
        path
    }

    /// Waits until there are no more objects than these, and no more bytes taken.
    fn freed_to(&self, (inodes, allocated): (u64, u64)) {
        eventually("the removed files are freed", Duration::from_secs(600), || {
            let now = self.takes();
            (now.0 <= inodes && now.1 <= allocated).then_some(())
        });
    }

    /// Returns the number of objects, and the bytes that they take. The other program's files are few and short.
    fn takes(&self) -> (u64, u64) {
        let status = eventually("a status", Duration::from_secs(20), || Admin::new(self.cluster.address(1)).status());
        (status.inodes, status.allocated)
    }
}

fn open(path: &Path) -> File {
    OpenOptions::new().read(true).write(true).open(path).unwrap()
}

fn len() -> u64 {
    extents() / 2 * APART
}

#[test]
#[ignore = "measures waits of 0.3 s: needs a quiet machine"]
fn a_file_of_very_many_extents_holds_nobody_up() {
    let mut beside = Beside::start();
    let file = |name: &'static str| move |beside: &Beside| beside.file(name);
    beside.during("SEEK_HOLE", file("a"), |_, path| {
        assert_eq!(seek(open(&path), SeekFrom::Hole(0)).unwrap(), len());
    });
    beside.during("allocating what is allocated", file("b"), |_, path| {
        fallocate(open(&path), FallocateFlags::empty(), 0, len()).unwrap();
    });
    beside.during("punching a hole", file("c"), |_, path| {
        let file = open(&path);
        fallocate(&file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, 8, len() - 16).unwrap();
        let mut bytes = vec![1; len() as usize];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert!(bytes[8..bytes.len() - 8].iter().all(|byte| *byte == 0));
        assert_eq!(&bytes[..8], b"aaabaaaa");
    });
    beside.during("zeroing", file("d"), |_, path| {
        fallocate(open(&path), FallocateFlags::ZERO_RANGE, 0, len()).unwrap();
    });
    beside.during("truncating to half, and growing again", file("e"), |_, path| {
        let file = open(&path);
        file.set_len(len() / 2).unwrap();
        file.set_len(len()).unwrap();
        let mut byte = [1];
        file.read_exact_at(&mut byte, len() / 2).unwrap();
        assert_eq!(byte, [0], "truncated bytes do not come back");
    });
    beside.during("O_TRUNC, and writing anew", file("f"), |_, path| {
        std::fs::write(&path, vec![b'c'; len() as usize]).unwrap();
    });
    beside.during("writing over it", file("g"), |_, path| {
        open(&path).write_all_at(&vec![b'c'; len() as usize], 0).unwrap();
    });
    beside.during("copying it", file("h"), |beside, path| {
        let (from, to) = (open(&path), File::create(beside.large.path("copy")).unwrap());
        let (mut at, mut there) = (0, 0);
        while at < len() {
            let left = (len() - at) as usize;
            assert!(copy_file_range(&from, Some(&mut at), &to, Some(&mut there), left).unwrap() > 0);
        }
    });
    beside.during("reading it", file("i"), |_, path| {
        assert_eq!(std::fs::read(&path).unwrap().len() as u64, len());
    });
    beside.during("removing it", file("j"), |beside, path| {
        let (inodes, allocated) = beside.takes();
        std::fs::remove_file(path).unwrap();
        beside.freed_to((inodes + LITTLE, allocated - len() + LITTLE * 4_096));
    });
    beside.assert_nobody_waited();
}

#[test]
#[ignore = "measures waits of 0.3 s: needs a quiet machine"]
fn a_directory_of_very_many_names_holds_nobody_up() {
    let mut beside = Beside::start();
    let names = names();
    let folder = |beside: &Beside| {
        let path = beside.large.path("many");
        if !path.exists() {
            let mut api = Api::connect(&beside.cluster.addresses(), 512).unwrap();
            let dir = api.make_dir("many").unwrap();
            (0..names).for_each(|number| api.begin_file(dir, &format!("file-{number}")).unwrap());
            api.finish().unwrap();
        }
        path
    };
    folder(&beside);
    beside.during("listing it", folder, |_, path| {
        assert_eq!(std::fs::read_dir(path).unwrap().count() as u64, names);
    });
    beside.during("listing it with attributes", folder, |beside, _| {
        sh_within(PATIENCE, beside.large.dir(), "ls -l many | wc -l");
    });
    beside.during("renaming it", folder, |beside, path| {
        let elsewhere = beside.large.path("elsewhere");
        std::fs::rename(&path, &elsewhere).unwrap();
        std::fs::rename(&elsewhere, &path).unwrap();
    });
    beside.during("checking everything", folder, |beside, _| {
        beside.cluster.assert_sound();
    });
    beside.during("removing it", folder, |beside, _| {
        let (inodes, allocated) = beside.takes();
        sh_within(PATIENCE, beside.large.dir(), "rm -r many");
        beside.freed_to((inodes - names + LITTLE, allocated + LITTLE * 4_096));
    });
    beside.assert_nobody_waited();
}

#[test]
#[ignore = "measures waits of 0.3 s: needs a quiet machine"]
fn a_file_of_very_many_attributes_holds_nobody_up() {
    let mut beside = Beside::start();
    let path = beside.large.path("file");
    File::create(&path).unwrap();
    let size = number_from_env("BATON_ATTRIBUTE", 200) as usize;
    beside.during(
        "setting them",
        |_| (),
        |_, ()| {
            for number in 0..ATTRIBUTES {
                // The names are short, so that this many fit into the list.
                let name =
                    format!("user.{}{}", (b'!' + (number / 90) as u8) as char, (b'!' + (number % 90) as u8) as char);
                rustix::fs::setxattr(&path, name, &vec![7; size], XattrFlags::empty()).unwrap();
            }
        },
    );
    beside.during(
        "listing them",
        |_| (),
        |_, ()| {
            let mut names = vec![0; 1 << 16];
            for _ in 0..100 {
                assert_eq!(rustix::fs::listxattr(&path, &mut names).unwrap(), ATTRIBUTES * 8);
            }
        },
    );
    beside.during(
        "removing the file",
        |_| (),
        |beside, ()| {
            let (inodes, allocated) = beside.takes();
            let _the_first_time = std::fs::remove_file(&path);
            beside.freed_to((inodes + LITTLE, allocated + LITTLE * 4_096));
        },
    );
    beside.assert_nobody_waited();
}

/// The mount works ahead of the nodes as far as its journal lets it. `BATON_NAMES=1000000` takes five minutes.
#[test]
#[ignore = "measures waits of 0.3 s: needs a quiet machine"]
fn making_very_many_files_holds_nobody_up() {
    const IN_A_FOLDER: u64 = 1_000;
    let mut beside = Beside::start();
    let new_tree = |beside: &Beside| beside.large.folder(&format!("tree-{}", beside.takes().0));
    beside.during("making them", new_tree, |beside, tree| {
        for number in 0..names().div_ceil(IN_A_FOLDER) {
            let folder = tree.join(number.to_string());
            std::fs::create_dir(&folder).unwrap();
            (0..IN_A_FOLDER).for_each(|file| drop(File::create_new(folder.join(file.to_string())).unwrap()));
        }
        beside.large.sync();
    });
    println!("the mount has {} MiB", beside.large.process().resident() >> 20);
    beside.assert_nobody_waited();
}
