//! Many threads that write and sync, with a real kernel and a file system that knows exactly which writes are durable.

use crate::support::{Fs, InMemory};
use baton_core::mount::{Call, Done};
use baton_core::types::{Errno, Ino};
use baton_fs_mount::fuse::{Caller, Kept, MountOptions, OnDone, Who};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const WRITERS: u64 = 16;
const ROUNDS: u64 = 20;
const COMMIT: Duration = Duration::from_millis(10);

/// A file system whose commits take time. A sync joins a commit under way if that has all writes.
struct Committing {
    files: InMemory,
    /// Commits of more writes than this fail.
    writes_max: u64,
    log: Arc<Mutex<Log>>,
}

#[derive(Default)]
struct Log {
    written: u64,
    durable: u64,
    /// The number of syncs that have come from programs.
    heard: u64,
    /// Whether the session has ended. Nothing is left to commit then, and only a sync of the file itself fails.
    has_lost: bool,
    /// The syncs that wait, each with the number of writes before it.
    waiting: Vec<(u64, OnDone)>,
}

impl Caller for Committing {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        let mut log = self.log.lock().unwrap();
        log.written += u64::from(matches!(call, Call::Write { .. }));
        log.heard += u64::from(matches!(call, Call::Sync { .. }) && who.pid != 0);
        if let (Call::Sync { ino }, true) = (&call, log.has_lost) {
            let outcome = if *ino == Ino::NOWHERE { Ok(Done::Nothing) } else { Err(Errno::EIO) };
            return done(outcome, Kept::default());
        }
        if !matches!(call, Call::Sync { .. }) || log.durable == log.written {
            drop(log);
            return self.files.call(who, call, done);
        }
        let (written, writes_max, shared) = (log.written, self.writes_max, self.log.clone());
        log.waiting.push((written, done));
        std::thread::spawn(move || {
            std::thread::sleep(COMMIT);
            let mut log = shared.lock().unwrap();
            log.durable = log.durable.max(written.min(writes_max));
            for (needs, done) in log.waiting.extract_if(.., |(needs, _)| *needs <= written) {
                done(if needs <= writes_max { Ok(Done::Nothing) } else { Err(Errno::EIO) }, Kept::default());
            }
        });
    }

    fn has_lost(&self, _ino: Ino) -> bool {
        self.log.lock().unwrap().has_lost
    }
}

struct Image {
    file: File,
    log: Arc<Mutex<Log>>,
    _fs: Fs,
}

impl Image {
    fn new(writes_max: u64) -> Image {
        let log = Arc::<Mutex<Log>>::default();
        let caller = Committing { files: InMemory::new(), writes_max, log: log.clone() };
        let fs = Fs::with(Arc::new(caller), &MountOptions { parallel_writes: true, ..MountOptions::default() });
        let file = File::create(fs.path("image")).unwrap();
        file.set_len(WRITERS).unwrap();
        Image { file, log, _fs: fs }
    }

    fn write(&self, at: u64) {
        self.file.write_all_at(b"x", at).unwrap();
    }

    /// Syncs, and checks that a success covers the earlier writes of all threads.
    fn sync(&self) -> bool {
        let before = self.log.lock().unwrap().written;
        let is_ok = self.file.sync_data().is_ok();
        let durable = self.log.lock().unwrap().durable;
        assert!(!is_ok || durable >= before, "{durable} of {before} writes are durable");
        is_ok
    }
}

fn in_all_threads(round: impl Fn(u64) + Sync) {
    std::thread::scope(|scope| {
        for me in 0..WRITERS {
            let round = &round;
            scope.spawn(move || (0..ROUNDS).for_each(|_| round(me)));
        }
    });
}

fn any_thread_is_shown_in_fsync() -> bool {
    let mut threads = fs::read_dir("/proc/self/task").unwrap().flatten();
    threads.any(|thread| fs::read(thread.path().join("wchan")).is_ok_and(|name| name.starts_with(b"fuse_fsync")))
}

#[test]
fn writers_to_one_file_share_their_commits() {
    let (image, is_shown) = (Image::new(u64::MAX), AtomicBool::new(false));
    in_all_threads(|me| {
        image.write(me);
        assert!(image.sync());
        if !is_shown.load(Ordering::SeqCst) {
            is_shown.fetch_or(any_thread_is_shown_in_fsync(), Ordering::SeqCst);
        }
    });
    if !is_shown.into_inner() {
        return eprintln!("SKIPPED: this kernel does not show which threads wait in fsync");
    }
    let heard = image.log.lock().unwrap().heard;
    assert!(heard < WRITERS * ROUNDS * 3 / 4, "{heard} syncs had no receipt");
}

/// Both files have the same inode number.
#[test]
fn a_wait_at_another_mount_earns_no_receipt() {
    let [here, there] = [(); 2].map(|()| Image::new(u64::MAX));
    in_all_threads(|me| {
        for _ in 0..me % 4 {
            there.write(me);
            assert!(there.sync());
        }
        // The thread's own write would void its receipt.
        std::thread::scope(|scope| _ = scope.spawn(|| here.write(me)));
        assert!(here.sync());
    });
}

#[test]
fn a_failed_commit_gives_no_receipt() {
    let image = Image::new(WRITERS * ROUNDS / 4 * 3);
    in_all_threads(|me| {
        image.write(me);
        image.sync();
    });
    assert!(!image.sync());
}

#[test]
fn a_receipt_hides_no_loss() {
    let image = Image::new(0);
    image.log.lock().unwrap().has_lost = true;
    in_all_threads(|me| {
        image.write(me);
        assert!((0..20).all(|_| !image.sync()));
    });
}
