//! The waits of a small program, while another mount works on something very large.
//!
//! No step of a node may take long, so the program should never wait for more than 0.3 s. The same program runs on the
//! nodes' disk too, which shows whether that disk has stalled.

use baton_core::meta::Op;
use baton_core::meta::ops::{Write, WriteAt, WriteData};
use baton_core::mount::Call;
use baton_core::types::Ino;
use baton_tests::harness::flood::paced_rounds_during;
use baton_tests::harness::{Admin, Api, Cluster, Mount, eventually, folder, sh_within};
use bytes::Bytes;
use clap::ValueEnum;
use rustix::fs::{FallocateFlags, SeekFrom, XattrFlags, copy_file_range, fallocate, listxattr, seek, setxattr};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// The small program makes and syncs a file this often.
const EVERY: Duration = Duration::from_millis(10);
/// The file of many extents is a slice in which one byte in this many was overwritten.
const APART: u64 = 8;
/// The names of this many attributes still fit into the list that Linux allows.
const ATTRIBUTES_MAX: u64 = 8_000;
const FILES_IN_A_FOLDER: u64 = 1_000;
const PATIENCE: Duration = Duration::from_secs(1_200);

/// The large thing on which one mount works.
#[derive(Clone, Copy, ValueEnum)]
pub(crate) enum Large {
    /// A file of N extents.
    Extents,
    /// A directory of N names.
    Names,
    /// A file of N extended attributes, and 8,000 at most.
    Attributes,
    /// A new tree of N files.
    Tree,
}

/// Starts a cluster, and prints a row for each kind of work.
pub(crate) fn measure(large: Large, n: u64) -> io::Result<()> {
    let mut beside = Beside::start();
    println!("{:<32}{:>10}{:>16}{:>16}", "seconds", "the work", "longest wait", "on the disk");
    match large {
        Large::Extents => extents(&beside, n.max(8)),
        Large::Names => names(&beside, n),
        Large::Attributes => attributes(&beside, n.min(ATTRIBUTES_MAX)),
        Large::Tree => tree(&beside, n),
    }?;
    println!("the working mount has {} MiB", beside.large.process().resident() >> 20);
    beside.checking()
}

/// A cluster with one mount for the large work, and one for the small program.
struct Beside {
    large: Mount,
    small: Mount,
    cluster: Cluster,
}

impl Beside {
    fn start() -> Beside {
        let cluster = Cluster::start_for_measuring();
        Beside { large: cluster.mount(), small: cluster.mount(), cluster }
    }

    /// Does some work, and prints how long the small program has waited meanwhile.
    fn during(&self, name: &str, work: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let (mounted, local, began) = (self.small.path("small"), folder("control"), Instant::now());
        fs::create_dir_all(&mounted)?;
        let (local, (mounted, result)) =
            paced_rounds_during(&local, EVERY, || paced_rounds_during(&mounted, EVERY, work));
        result.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
        let [took, mounted, local] = [began.elapsed(), mounted.longest(), local.longest()].map(|of| of.as_secs_f64());
        println!("  {name:<30}{took:>10.2}{mounted:>16.3}{local:>16.3}");
        Ok(())
    }

    /// Measures a check of all nodes' states.
    fn checking(&self) -> io::Result<()> {
        self.during("checking everything", || {
            self.cluster.assert_sound();
            Ok(())
        })
    }

    /// Measures a removal, until the nodes have freed these objects and bytes.
    fn removing(&self, path: &str, objects: u64, bytes: u64) -> io::Result<()> {
        // The small program keeps fewer files than this.
        const SLACK: u64 = 200;
        let status = || eventually("a status", PATIENCE, || Admin::new(self.cluster.address(1)).status());
        let before = status();
        self.during("removing it", || {
            sh_within(PATIENCE, self.large.dir(), &format!("rm -r {path}"));
            eventually("the removed files are freed", PATIENCE, || {
                let now = status();
                let has_fewer_bytes = now.allocated + bytes <= before.allocated + SLACK * 4_096;
                (has_fewer_bytes && now.inodes + objects <= before.inodes + SLACK).then_some(())
            });
            Ok(())
        })
    }

    /// Sends many calls at once, past the kernel.
    fn load(&self, calls: impl FnOnce(&mut Api) -> Result<(), String>) -> io::Result<()> {
        let mut api = Api::connect(&self.cluster.addresses(), 512).map_err(io::Error::other)?;
        calls(&mut api).and_then(|()| api.finish()).map_err(io::Error::other)
    }

    /// Makes a file in which every other extent is a single byte.
    fn scattered_file(&self, name: &str, len: u64) -> io::Result<PathBuf> {
        let path = self.large.path(name);
        fs::write(&path, vec![b'a'; len as usize])?;
        let ino = Ino(path.metadata()?.ino());
        self.load(|api| {
            (0..len / APART).try_for_each(|piece| {
                let (at, data) = (WriteAt::Offset(piece * APART + 3), WriteData::Inline(Bytes::from_static(b"b")));
                api.begin(Call::Do(Op::Write(Write { ino, at, data, kill_suid: false })))
            })
        })?;
        Ok(path)
    }
}

fn check(is_right: bool) -> io::Result<()> {
    is_right.then_some(()).ok_or_else(|| io::Error::other("the result is wrong"))
}

fn read_at(file: &File, at: u64, len: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![1; len as usize];
    file.read_exact_at(&mut bytes, at).map(|()| bytes)
}

fn extents(beside: &Beside, count: u64) -> io::Result<()> {
    let len = count / 2 * APART;
    let on_new_file = |name: &str, work: &dyn Fn(&File) -> io::Result<()>| {
        let file = OpenOptions::new().read(true).write(true).open(beside.scattered_file(name, len)?)?;
        beside.during(name, || work(&file))
    };
    on_new_file("SEEK_HOLE", &|file| check(seek(file, SeekFrom::Hole(0))? == len))?;
    on_new_file("reading it", &|file| check(read_at(file, 0, len)? == b"aaabaaaa".repeat((len / APART) as usize)))?;
    on_new_file("allocating it again", &|file| Ok(fallocate(file, FallocateFlags::empty(), 0, len)?))?;
    on_new_file("zeroing it", &|file| Ok(fallocate(file, FallocateFlags::ZERO_RANGE, 0, len)?))?;
    on_new_file("punching a hole", &|file| {
        fallocate(file, FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, APART, len - 2 * APART)?;
        let hole = vec![0; (len - 2 * APART) as usize];
        check(read_at(file, 0, len)? == [b"aaabaaaa", &hole[..], b"aaabaaaa"].concat())
    })?;
    on_new_file("halving it, and growing it", &|file| {
        file.set_len(len / 2)?;
        file.set_len(len)?;
        check(read_at(file, len / 2, 1)? == [0])
    })?;
    on_new_file("overwriting it", &|file| file.write_all_at(&vec![b'c'; len as usize], 0))?;
    on_new_file("emptying it, and writing it", &|file| {
        file.set_len(0)?;
        file.write_all_at(&vec![b'c'; len as usize], 0)
    })?;
    on_new_file("copying it", &|file| {
        let (copy, mut at, mut there) = (File::create(beside.large.path("copy"))?, 0, 0);
        while at < len {
            let left = (len - at) as usize;
            check(copy_file_range(file, Some(&mut at), &copy, Some(&mut there), left)? > 0)?;
        }
        Ok(())
    })?;
    beside.scattered_file("last", len)?;
    beside.removing("last", 1, len)
}

fn names(beside: &Beside, count: u64) -> io::Result<()> {
    beside.load(|api| {
        let dir = api.make_dir("many")?;
        (0..count).try_for_each(|number| api.begin_file(dir, &format!("file-{number}")))
    })?;
    let (path, elsewhere) = (beside.large.path("many"), beside.large.path("elsewhere"));
    beside.during("listing it", || check(fs::read_dir(&path)?.count() as u64 == count))?;
    beside.during("listing it with attributes", || {
        fs::read_dir(&path)?.try_for_each(|entry| check(entry?.metadata()?.is_file()))
    })?;
    beside.during("renaming it", || fs::rename(&path, &elsewhere).and_then(|()| fs::rename(&elsewhere, &path)))?;
    beside.checking()?;
    beside.removing("many", count, 0)
}

fn attributes(beside: &Beside, count: u64) -> io::Result<()> {
    let path = beside.large.path("file");
    File::create(&path)?;
    let letter = |digit: u64| char::from(b'!' + digit as u8);
    let name = |number: u64| format!("user.{}{}", letter(number / 90), letter(number % 90));
    beside.during("setting them", || {
        (0..count).try_for_each(|number| Ok(setxattr(&path, name(number), &[7; 200], XattrFlags::empty())?))
    })?;
    beside.during("listing them 100 times", || {
        let mut names = vec![0; 1 << 16];
        (0..100).try_for_each(|_| check(listxattr(&path, &mut names)? as u64 == count * 8))
    })?;
    beside.removing("file", 1, 0)
}

/// The mount works ahead of the nodes as far as its journal lets it.
fn tree(beside: &Beside, files: u64) -> io::Result<()> {
    let root = beside.large.folder("tree");
    beside.during("making it", || {
        for file in 0..files {
            let folder = root.join((file / FILES_IN_A_FOLDER).to_string());
            if file % FILES_IN_A_FOLDER == 0 {
                fs::create_dir(&folder)?;
            }
            File::create_new(folder.join(file.to_string()))?;
        }
        File::open(&root)?.sync_all()
    })
}
