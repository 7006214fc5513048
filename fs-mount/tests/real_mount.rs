//! Programs on a real mount, whose file system is in this process.

mod group_commit;
mod long_copies;
mod mixed_writes;
mod refresh;
mod rights;
mod sizes;
mod support;

use baton_core::limits::WAITING_WRITES_BYTES_MAX;
use baton_core::mount::{Call, Part};
use baton_core::types::Ino;
use baton_fs_mount::fuse::{Caller, Kept, MountError, MountOptions, OnDone, Who, mount};
use rustix::fs::{FallocateFlags, RenameFlags, SeekFrom, XattrFlags};
use rustix::mount::UnmountFlags;
use std::assert_matches;
use std::collections::BTreeSet;
use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::{Duration, Instant};
use support::{Fs, InMemory};

fn sh(fs: &Fs, script: &str) -> String {
    let output = Command::new("sh").arg("-ec").arg(script).current_dir(fs.root()).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[test]
fn ordinary_commands_work() {
    let fs = Fs::new();
    sh(&fs, "mkdir -p a/b/c && echo one > a/b/c/f && echo two >> a/b/c/f && ln a/b/c/f g && ln -s a/b/c l");
    assert_eq!(sh(&fs, "cat l/f"), "one\ntwo\n");
    assert_eq!(sh(&fs, "stat -c %h g"), "2\n");
    assert_eq!(sh(&fs, "mv a z && cat z/b/c/f && rm z/b/c/f && cat g"), "one\ntwo\none\ntwo\n");
    assert_eq!(sh(&fs, "umask 027; mkdir m; touch m/f; mkfifo m/p; stat -c %a m m/f m/p"), "750\n640\n640\n");
    assert_eq!(sh(&fs, "touch -d '1969-12-31 23:59:58.25 UTC' g && stat -c %.9Y g"), "-1.750000000\n");
    assert_eq!(sh(&fs, "rm -r z l g m && ls -A"), "");
}

#[test]
fn a_program_is_executed_from_the_mount() {
    let fs = Fs::new();
    fs::write(fs.path("script"), "#!/bin/sh\necho ran $1\n").unwrap();
    fs::set_permissions(fs.path("script"), fs::Permissions::from_mode(0o755)).unwrap();
    assert_eq!(sh(&fs, "./script well"), "ran well\n");
    assert_eq!(sh(&fs, "cp /bin/true binary && ./binary && echo $?"), "0\n");
    assert_eq!(sh(&fs, "chmod 644 binary; ./binary 2>/dev/null || echo $?"), "126\n");
}

#[test]
fn a_listing_shows_every_entry_once() {
    let fs = Fs::new();
    const N: usize = 10_000;
    for i in 0..N {
        File::create(fs.path(&format!("file-{i}"))).unwrap();
    }
    let names: Vec<_> = fs::read_dir(fs.root()).unwrap().map(|e| e.unwrap().file_name()).collect();
    assert_eq!(names.len(), N);
    assert_eq!(names.into_iter().collect::<BTreeSet<_>>().len(), N);
    assert_eq!(sh(&fs, "ls -la | wc -l").trim(), (N + 3).to_string());
}

#[test]
fn a_listing_goes_on_where_it_was_whatever_is_removed() {
    let fs = Fs::new();
    for i in 0..3000 {
        File::create(fs.path(&format!("f{i}"))).unwrap();
    }
    let mut seen = BTreeSet::new();
    for (i, entry) in fs::read_dir(fs.root()).unwrap().enumerate() {
        let entry = entry.unwrap();
        assert!(seen.insert(entry.file_name()));
        if i % 2 == 0 {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    assert_eq!(seen.len(), 3000);
}

#[test]
fn a_listing_shows_no_new_names_and_the_next_one_shows_all() {
    const N: usize = 3_000;
    let fs = Fs::new();
    (0..N).for_each(|i| drop(File::create(fs.path(&format!("f{i}"))).unwrap()));
    let mut dir = rustix::fs::Dir::read_from(File::open(fs.root()).unwrap()).unwrap();
    let mut met = Vec::new();
    let mut middle = None;
    while let Some(entry) = dir.read() {
        let entry = entry.unwrap();
        let name = entry.file_name().to_str().unwrap().to_owned();
        if name.starts_with('.') {
            continue;
        }
        fs::rename(fs.path(&name), fs.path(&format!("{name}.bak"))).unwrap();
        File::create(fs.path(&format!("{name}.copy"))).unwrap();
        met.push(name);
        if met.len() == N / 2 {
            middle = Some(entry.offset());
        }
        assert!(met.len() <= N, "it meets {:?}", met.last());
    }
    assert_eq!(met.iter().collect::<BTreeSet<_>>().len(), N);
    dir.seek(middle.unwrap()).unwrap();
    assert_eq!(
        dir.read().map(|entry| entry.unwrap().file_name().to_owned()),
        None,
        "the other entries were renamed meanwhile"
    );
    dir.rewind();
    assert_eq!(dir.count(), 2 * N + 2);
}

#[test]
fn renames_keep_or_exchange_when_told() {
    let fs = Fs::new();
    fs::write(fs.path("a"), "a").unwrap();
    fs::write(fs.path("b"), "b").unwrap();
    let dir = File::open(fs.root()).unwrap();
    let rename = |flags| rustix::fs::renameat_with(&dir, "a", &dir, "b", flags);
    assert_eq!(rename(RenameFlags::NOREPLACE), Err(rustix::io::Errno::EXIST));
    rename(RenameFlags::EXCHANGE).unwrap();
    assert_eq!(fs::read(fs.path("a")).unwrap(), b"b");
    rename(RenameFlags::empty()).unwrap();
    assert_eq!(fs::read(fs.path("b")).unwrap(), b"b");
    assert!(!fs.path("a").exists());
    rustix::fs::renameat_with(&dir, "b", &dir, "a", RenameFlags::WHITEOUT).unwrap();
    assert_eq!(fs::read(fs.path("a")).unwrap(), b"b");
    let left = fs::symlink_metadata(fs.path("b")).unwrap();
    assert_eq!((left.file_type().is_char_device(), left.rdev()), (true, 0));
}

#[test]
fn extended_attributes_are_kept() {
    let fs = Fs::new();
    let path = fs.path("f");
    fs::write(&path, "").unwrap();
    rustix::fs::setxattr(&path, "user.a", b"value", XattrFlags::CREATE).unwrap();
    assert_eq!(rustix::fs::setxattr(&path, "user.a", b"", XattrFlags::CREATE), Err(rustix::io::Errno::EXIST));
    let mut room = [0u8; 64];
    assert_eq!(rustix::fs::getxattr_query(&path, "user.a"), Ok(5));
    assert_eq!(rustix::fs::getxattr(&path, "user.a", &mut room[..3]), Err(rustix::io::Errno::RANGE));
    assert_eq!(rustix::fs::getxattr(&path, "user.a", &mut room), Ok(5));
    assert_eq!(&room[..5], b"value");
    let len = rustix::fs::listxattr(&path, &mut room).unwrap();
    assert_eq!(&room[..len], b"user.a\0");
    rustix::fs::removexattr(&path, "user.a").unwrap();
    assert_eq!(rustix::fs::getxattr(&path, "user.a", &mut room), Err(rustix::io::Errno::NODATA));
}

#[test]
fn holes_are_made_and_found_in_whole_blocks() {
    let fs = Fs::new();
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(fs.path("f")).unwrap();
    file.write_all_at(&[1; 100], 0).unwrap();
    file.write_all_at(&[2; 100], (1 << 20) + 1_000).unwrap();
    assert_eq!(rustix::fs::seek(&file, SeekFrom::Hole(0)), Ok(4096));
    assert_eq!(rustix::fs::seek(&file, SeekFrom::Data(4096)), Ok(1 << 20));
    assert_eq!(rustix::fs::seek(&file, SeekFrom::Hole(1 << 20)), Ok((1 << 20) + 1_100), "the end is a hole");
    let punch = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
    rustix::fs::fallocate(&file, punch, 0, 4096).unwrap();
    assert_eq!(rustix::fs::seek(&file, SeekFrom::Hole(0)), Ok(0));
    rustix::fs::fallocate(&file, FallocateFlags::empty(), 1 << 20, 1 << 20).unwrap();
    assert_eq!(file.metadata().unwrap().len(), 2 << 20);
    assert_eq!(rustix::fs::seek(&file, SeekFrom::Hole(1 << 20)), Ok((1 << 20) + 4096), "so is a reserved block");
    let mut page = [9; 4096];
    file.read_exact_at(&mut page, 0).unwrap();
    assert_eq!(page, [0; 4096]);
}

#[test]
fn a_range_is_copied() {
    let fs = Fs::new();
    let bytes: Vec<u8> = (0..3_000_000u32).map(|i| (i / 7) as u8).collect();
    fs::write(fs.path("from"), &bytes).unwrap();
    let (from, to) = (File::open(fs.path("from")).unwrap(), File::create(fs.path("to")).unwrap());
    let (mut at, mut to_at) = (10, 5);
    while at < bytes.len() as u64 {
        assert_ne!(rustix::fs::copy_file_range(&from, Some(&mut at), &to, Some(&mut to_at), 1 << 30).unwrap(), 0);
    }
    let copied = fs::read(fs.path("to")).unwrap();
    assert!(copied[..5] == [0; 5] && copied[5..] == bytes[10..]);
}

#[test]
fn large_writes_come_back_and_appends_go_to_the_end() {
    let fs = Fs::new();
    let bytes: Vec<u8> = (0..5_000_001u32).map(|i| (i / 3) as u8).collect();
    fs::write(fs.path("f"), &bytes).unwrap();
    assert!(fs::read(fs.path("f")).unwrap() == bytes);
    let mut one = OpenOptions::new().append(true).create(true).open(fs.path("log")).unwrap();
    let mut two = OpenOptions::new().append(true).open(fs.path("log")).unwrap();
    for _ in 0..10 {
        one.write_all(b"one\n").unwrap();
        two.write_all(b"two\n").unwrap();
    }
    assert_eq!(fs::read_to_string(fs.path("log")).unwrap(), "one\ntwo\n".repeat(10));
}

#[test]
fn a_removed_file_lives_while_it_is_open() {
    let fs = Fs::new();
    let mut file = OpenOptions::new().read(true).write(true).create_new(true).open(fs.path("f")).unwrap();
    file.write_all(b"still here").unwrap();
    fs::remove_file(fs.path("f")).unwrap();
    assert_eq!(file.metadata().unwrap().nlink(), 0);
    file.set_len(5).unwrap();
    let mut text = String::new();
    file.read_to_string(&mut text).unwrap();
    let mut page = [0; 10];
    assert_eq!(file.read_at(&mut page, 0).unwrap(), 5);
    assert_eq!(&page[..5], b"still");
}

/// Python maps files for us: a mapping would need unsafe code.
#[test]
fn mapped_files_are_read_and_written() {
    let fs = Fs::new();
    let script = "import mmap,os\n\
        f=open('f','w+b',buffering=0); f.write(b'a'*10000)\n\
        m=mmap.mmap(f.fileno(),10000); assert m[9999]==97; m[5000:5005]=b'hello'; m.flush()\n\
        assert os.pread(f.fileno(),5,5000)==b'hello'\n\
        os.pwrite(f.fileno(),b'world',5000); assert m[5000:5005]==b'world'\n\
        m[0]=98; m.close(); assert os.pread(f.fileno(),1,0)==b'b'\n";
    fs::write(fs.path("map.py"), script).unwrap();
    sh(&fs, "python3 map.py");
}

#[test]
fn long_names_and_bad_targets_are_refused() {
    let fs = Fs::new();
    File::create(fs.path(&"n".repeat(255))).unwrap();
    let long = File::create(fs.path(&"n".repeat(256))).unwrap_err();
    assert_eq!(long.raw_os_error(), Some(36));
    assert_eq!(symlink("", fs.path("l")).unwrap_err().raw_os_error(), Some(2));
}

#[test]
fn a_mount_point_is_used_once_and_given_back() {
    let fs = Fs::new();
    let root = fs.root().to_owned();
    let again = mount(Arc::new(Nobody), &root, &MountOptions { nonempty: true, ..Default::default() }, 1);
    assert_matches!(again, Err(MountError::AlreadyMounted { .. }));
    let open = File::create(fs.path("open")).unwrap();
    assert_matches!(fs.mounted.unmount(), Err(MountError::Busy(_)));
    assert!(fs.path("open").exists());
    drop(open);
    // The kernel may close a file a moment after close(2) returned.
    while let Err(error) = fs.mounted.unmount() {
        assert_matches!(error, MountError::Busy(_));
        std::thread::yield_now();
    }
    fs.mounted.join().unwrap();
    assert_eq!(fs::read_dir(&root).unwrap().count(), 0);
}

#[test]
fn unmounting_from_outside_ends_the_wait() {
    let fs = Fs::new();
    let path = fs.root().to_owned();
    std::thread::scope(|scope| {
        let waiter = scope.spawn(|| fs.mounted.join());
        assert!(Command::new("umount").arg(&path).status().unwrap().success());
        waiter.join().unwrap().unwrap();
    });
}

struct Nobody;

impl baton_fs_mount::fuse::Caller for Nobody {
    fn call(
        &self,
        _who: baton_fs_mount::fuse::Who,
        _call: baton_core::mount::Call,
        done: baton_fs_mount::fuse::OnDone,
    ) {
        done(Err(baton_core::types::Errno::EIO), Kept::default());
    }
}

/// A file system that answers no write before `nodes_come`.
struct WithoutNodes {
    files: InMemory,
    waiting: Mutex<Option<Vec<(Who, Call, OnDone)>>>,
}

impl WithoutNodes {
    fn new() -> Arc<WithoutNodes> {
        Arc::new(WithoutNodes { files: InMemory::new(), waiting: Mutex::new(Some(Vec::new())) })
    }

    fn bytes_waiting(&self) -> usize {
        let waiting = self.waiting.lock().unwrap();
        let len = |call: &Call| if let Call::Write { data, .. } = call { data.len() } else { 0 };
        waiting.iter().flatten().map(|(_, call, _)| len(call)).sum()
    }

    /// Waits until the waiting writes take all the memory that they may.
    fn wait_until_full(&self) {
        let began = Instant::now();
        while self.bytes_waiting() + (1 << 20) <= WAITING_WRITES_BYTES_MAX {
            assert!(began.elapsed() < Duration::from_secs(60), "{} bytes wait", self.bytes_waiting());
            sleep(Duration::from_millis(10));
        }
    }

    fn nodes_come(&self) {
        let waiting = self.waiting.lock().unwrap().take();
        waiting.into_iter().flatten().for_each(|(who, call, done)| self.files.call(who, call, done));
    }
}

impl Caller for WithoutNodes {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        if let (Call::Write { .. }, Some(waiting)) = (&call, &mut *self.waiting.lock().unwrap()) {
            return waiting.push((who, call, done));
        }
        self.files.call(who, call, done);
    }
}

/// Starts programs that write a MiB each: more of them than there is room for.
fn flood(fs: &Fs) -> Vec<JoinHandle<std::io::Result<()>>> {
    let files: Vec<File> = (0..100).map(|i| File::create(fs.path(&format!("f{i}"))).unwrap()).collect();
    let write = |(i, file): (usize, File)| spawn(move || file.write_all_at(&vec![i as u8; 1 << 20], 0));
    files.into_iter().enumerate().map(write).collect()
}

#[test]
fn writes_wait_in_bounded_memory_until_a_node_is_there() {
    let mount = WithoutNodes::new();
    let fs = Fs::of(mount.clone());
    let programs = flood(&fs);
    mount.wait_until_full();
    sleep(Duration::from_millis(500));
    assert!(mount.bytes_waiting() <= WAITING_WRITES_BYTES_MAX, "{} bytes wait", mount.bytes_waiting());
    mount.nodes_come();
    programs.into_iter().for_each(|program| program.join().unwrap().unwrap());
    (0..100).for_each(|i| assert!(fs::read(fs.path(&format!("f{i}"))).unwrap() == vec![i as u8; 1 << 20], "file {i}"));
}

/// A file system whose notices about pages end only when all writes of a [`flood`] have come.
struct LateNotices(InMemory, Mutex<usize>);

impl Caller for LateNotices {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        if let Call::Write { data, .. } = &call {
            *self.1.lock().unwrap() += data.len();
        }
        self.0.call(who, call, done);
    }

    fn keeps_pages(&self, _ino: Ino) -> bool {
        true
    }

    fn write_back(&self, _ino: Ino, _part: Part) {
        let began = Instant::now();
        while *self.1.lock().unwrap() < 99 << 20 {
            assert!(began.elapsed() < Duration::from_secs(60), "the other writes do not come");
            sleep(Duration::from_millis(10));
        }
    }
}

/// A real notice waits for the request that writes a changed page.
#[test]
fn requests_are_read_while_many_writes_wait_for_their_notices() {
    let fs = Fs::of(Arc::new(LateNotices(InMemory::new(), Mutex::default())));
    flood(&fs).into_iter().for_each(|program| program.join().unwrap().unwrap());
}

#[test]
fn a_mount_that_is_full_of_writes_ends_when_the_kernel_gives_it_up() {
    let mount = WithoutNodes::new();
    let fs = Fs::of(mount.clone());
    let programs = flood(&fs);
    mount.wait_until_full();
    // Programs have files open, so the mount stays at its path. But the kernel waits for no answer any more.
    let _busy = rustix::mount::unmount(fs.root(), UnmountFlags::FORCE);
    programs.into_iter().for_each(|program| assert!(program.join().unwrap().is_err()));
    fs.mounted.join().unwrap();
    let _gone_already = rustix::mount::unmount(fs.root(), UnmountFlags::DETACH);
}
