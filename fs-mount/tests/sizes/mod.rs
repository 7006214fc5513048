//! Cached reads of a file whose size another mount changes, with a real kernel and the worst order of replies.

use crate::support::{Fs, InMemory};
use baton_core::meta::Query;
use baton_core::mount::{Call, Forget, Pages, Part};
use baton_core::types::{Errno, Ino};
use baton_fs_mount::fuse::{Caller, Device, Forgetting, Kept, Kernel, OnDone, Who, status_field};
use rustix::fs::{Advice, AtFlags, Mode, OFlags, StatxFlags, fadvise, open, statx};
use std::fs::{self, File};
use std::io::{Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread::{JoinHandle, spawn};
use std::time::{Duration, Instant};

const PATIENCE: Duration = Duration::from_secs(30);

type Request = (Who, Call, OnDone);

/// A file system that lets the kernel cache pages, and leaves the requests for pages and attributes to the test.
/// Every sync fails.
struct Scripted {
    files: Arc<InMemory>,
    kernel: OnceLock<Kernel>,
    test: Mutex<Option<Sender<Request>>>,
    holds_writes: AtomicBool,
}

impl Caller for Scripted {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        let test = self.test.lock().unwrap().clone();
        match (&call, test) {
            (Call::Ask(Query::GetAttr(get)), _) if get.ino == Ino::ROOT => self.files.call(who, call, done),
            (Call::Read { .. } | Call::Ask(Query::GetAttr(_) | Query::Lookup(_)), Some(test)) => {
                drop(test.send((who, call, done)))
            }
            (Call::Write { .. }, Some(test)) if self.holds_writes.load(Ordering::SeqCst) => {
                drop(test.send((who, call, done)))
            }
            (Call::Sync { .. }, _) => done(Err(Errno::EIO), Kept::default()),
            (Call::Open { write: false, .. }, _) => {
                let cached = move |outcome, kept| done(outcome, Kept { pages: Pages::Fresh, ..kept });
                self.files.call(who, call, Box::new(cached));
            }
            _ => self.files.call(who, call, done),
        }
    }

    fn mounted(&self, device: Device) -> std::io::Result<()> {
        Kernel::start(device, NoCopies).map(|kernel| drop(self.kernel.set(kernel)))
    }
}

pub(crate) struct NoCopies;

impl Forgetting for NoCopies {
    fn begin_to_forget(&self, _ino: Ino, _part: Part) -> Option<Vec<Part>> {
        None
    }

    fn is_written(&self, _ino: Ino) -> bool {
        false
    }

    fn forgot(&self, _what: Forget, _knew: bool) {}
}

/// A file with the text `old text`, which is open for reading and for appending here, and for appending elsewhere.
struct Scene {
    requests: Receiver<Request>,
    caller: Arc<Scripted>,
    reader: Arc<File>,
    here: File,
    elsewhere: File,
    mounts: [Fs; 2],
}

impl Scene {
    fn new() -> Scene {
        let files = Arc::new(InMemory::new());
        let (kernel, test, holds_writes) = Default::default();
        let caller = Arc::new(Scripted { files: files.clone(), kernel, test, holds_writes });
        let mounts = [Fs::of(caller.clone()), Fs::of(files)];
        fs::write(mounts[1].path("file"), "old text").unwrap();
        let reader = Arc::new(File::open(mounts[0].path("file")).unwrap());
        let [here, elsewhere] = mounts.each_ref().map(|fs| File::options().append(true).open(fs.path("file")).unwrap());
        let (test, requests) = channel();
        *caller.test.lock().unwrap() = Some(test);
        Scene { requests, caller, reader, here, elsewhere, mounts }
    }

    fn begin_read(&self, offset: u64) -> JoinHandle<String> {
        let reader = self.reader.clone();
        spawn(move || read(&reader, offset))
    }

    /// Has the kernel ask for the size in a request whose thread makes no use of it.
    fn begin_lookup(&self) -> JoinHandle<()> {
        let path = self.mounts[0].path("file");
        spawn(move || drop(open(path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap()))
    }

    fn next(&self) -> Request {
        self.requests.recv_timeout(PATIENCE).unwrap()
    }

    /// Answers a request, and returns its thread.
    fn answer(&self, (who, call, done): Request) -> u32 {
        self.caller.files.call(who, call, done);
        who.pid
    }

    /// Answers all requests until a thread has ended, and calls `before` for each.
    fn finish<T>(&self, thread: JoinHandle<T>, mut before: impl FnMut(Who)) -> T {
        wait_until(|| {
            for request in self.requests.try_iter() {
                before(request.0);
                self.answer(request);
            }
            thread.is_finished()
        });
        thread.join().unwrap()
    }

    fn overtaken_read(&self, on_stat: impl FnMut()) -> String {
        self.overtake(self.begin_read(0), on_stat)
    }

    /// Finishes a read while a notice overtakes each reply to the reader. `on_stat` runs when the mount itself asks.
    fn overtake<T>(&self, read: JoinHandle<T>, mut on_stat: impl FnMut()) -> T {
        let (ino, mut reader) = (Ino(self.elsewhere.metadata().unwrap().ino()), None);
        self.finish(read, |who| match *reader.get_or_insert(who.pid) == who.pid {
            true => self.caller.kernel.get().unwrap().forget_at_once(ino),
            false => on_stat(),
        })
    }
}

fn read(file: &File, offset: u64) -> String {
    let mut bytes = [0; 100];
    let len = file.read_at(&mut bytes, offset).unwrap();
    String::from_utf8_lossy(&bytes[..len]).into_owned()
}

fn append(mut file: &File, text: &str) {
    file.write_all(text.as_bytes()).unwrap();
}

#[track_caller]
fn wait_until(mut is_so: impl FnMut() -> bool) {
    let began = Instant::now();
    while !is_so() {
        assert!(began.elapsed() < PATIENCE);
        std::thread::sleep(Duration::from_micros(100));
    }
}

fn has_state(thread: u32, letter: char) -> bool {
    status_field(thread, "State:").is_some_and(|state| state.starts_with(letter))
}

#[test]
fn a_read_ends_where_another_mount_has_cut_the_file() {
    let scene = Scene::new();
    scene.elsewhere.set_len(3).unwrap();
    assert_eq!(scene.overtaken_read(|| ()), "old");
}

/// The simulator's kernel relies on this.
#[test]
fn a_write_waits_for_the_read_of_its_own_page_only() {
    assert_eq!([0, 1 << 20].map(passes_the_read_of_the_first_page), [false, true]);
}

/// Whether a write at this offset reaches the mount while the kernel waits for the file's first page.
fn passes_the_read_of_the_first_page(offset: u64) -> bool {
    let scene = Scene::new();
    let path = scene.mounts[0].path("file");
    let here = scene.finish(spawn(move || File::options().write(true).open(path).unwrap()), drop);
    scene.caller.holds_writes.store(true, Ordering::SeqCst);
    let read = scene.begin_read(0);
    scene.answer(scene.next());
    let (page, (tell, told)) = (scene.next(), channel());
    assert!(matches!(page.1, Call::Read { .. }));
    let writer = spawn(move || {
        tell.send(rustix::thread::gettid()).unwrap();
        here.write_all_at(b"!", offset).unwrap();
    });
    let (thread, mut has_passed) = (told.recv().unwrap().as_raw_pid(), false);
    wait_until(|| {
        for request in scene.requests.try_iter() {
            has_passed |= matches!(request.1, Call::Write { .. });
            scene.answer(request);
        }
        has_passed || fs::read_to_string(format!("/proc/{thread}/wchan")).is_ok_and(|waits| waits.contains("folio"))
    });
    scene.answer(page);
    scene.finish(read, drop);
    scene.finish(writer, drop);
    has_passed
}

/// A seek that waited for one certain size would make the file grow beyond its old one.
#[test]
fn a_seek_finds_the_end_of_a_file_that_another_mount_has_cut_and_goes_on_writing() {
    let scene = Scene::new();
    scene.elsewhere.set_len(40).unwrap();
    scene.finish(scene.begin_lookup(), drop);
    scene.elsewhere.set_len(3).unwrap();
    let mut reader = scene.reader.clone();
    let seek = spawn(move || reader.seek(SeekFrom::End(0)).unwrap());
    let end = scene.overtake(seek, || append(&scene.elsewhere, "x"));
    assert!((3..40).contains(&end), "{end}");
}

#[test]
fn a_read_has_the_bytes_that_another_mount_has_appended() {
    let scene = Scene::new();
    append(&scene.elsewhere, " and more");
    assert_eq!(scene.overtaken_read(|| ()), "old text and more");
}

/// The file gets its old size again, so only the append's offset shows that the kernel is wrong.
#[test]
fn an_append_to_the_kernels_old_size_shows_no_zeros() {
    let scene = Scene::new();
    scene.elsewhere.set_len(4).unwrap();
    append(&scene.here, "news");
    assert_eq!(scene.overtaken_read(|| ()), "old news");
}

/// One thread writes and reads, because the mount relies on a write's size as soon as the writer asks again.
#[test]
fn a_read_has_the_bytes_of_a_write_whose_sync_has_failed() {
    let scene = Scene::new();
    let (path, reader) = (scene.mounts[0].path("file"), scene.reader.clone());
    let program = spawn(move || {
        let file = File::options().append(true).custom_flags(OFlags::SYNC.bits() as i32).open(path).unwrap();
        assert_eq!(rustix::io::write(&file, b"s"), Err(rustix::io::Errno::IO));
        read(&reader, 0)
    });
    assert_eq!(scene.overtake(program, || ()), "old texts");
}

#[test]
fn a_page_is_read_again_if_its_file_grows_while_it_waits() {
    let (scene, mut more) = (Scene::new(), Some("er"));
    scene.elsewhere.set_len(3).unwrap();
    assert_eq!(scene.overtaken_read(|| append(&scene.elsewhere, more.take().unwrap_or(""))), "older");
}

#[test]
fn a_size_that_the_kernel_has_costs_no_request() {
    let scene = Scene::new();
    append(&scene.here, "s");
    assert_eq!(scene.overtaken_read(|| panic!("the mount has asked")), "old texts");
}

#[test]
fn the_size_does_not_grow_while_a_thread_is_about_to_clear_a_page() {
    let scene = Scene::new();
    let read = scene.begin_read(0);
    scene.answer(scene.next());
    let page = scene.next();

    append(&scene.elsewhere, " 1");
    let first = scene.begin_lookup();
    let clears = scene.answer(scene.next());
    wait_until(|| has_state(clears, 'D'));

    append(&scene.elsewhere, " 2");
    let (second, request) = (scene.begin_lookup(), scene.next());
    wait_until(|| has_state(request.0.pid, 'S'));
    assert!(has_state(scene.answer(request), 'S'), "the reply has woken its thread");

    scene.answer(page);
    // The read began before both appends, and some kernels keep to the size of that moment.
    let text = scene.finish(read, drop);
    assert!(["old text", "old text 1", "old text 1 2"].contains(&&*text), "{text:?}");
    [first, second].into_iter().for_each(|lookup| scene.finish(lookup, drop));
    assert_eq!(scene.finish(scene.begin_read(0), drop), "old text 1 2");
}

#[test]
fn fstat_shows_each_new_size_while_a_page_is_being_read() {
    for size in [12, 4] {
        let scene = Scene::new();
        let read = scene.begin_read(0);
        scene.answer(scene.next());
        let page = scene.next();

        scene.elsewhere.set_len(size).unwrap();
        let reader = scene.reader.clone();
        let stat = spawn(move || reader.metadata().unwrap().len());
        scene.answer(scene.next());
        scene.answer(page);
        assert_eq!(scene.finish(stat, drop), size);
        assert!(scene.finish(read, drop).starts_with("old "));
    }
}

#[test]
fn a_late_append_is_undone_before_a_thread_clears_a_held_page() {
    if !rustix::process::geteuid().is_root() {
        return eprintln!("SKIPPED: only root sees that a thread waits to clear a page");
    }
    let scene = Scene::new();
    let cached_size =
        || statx(&scene.here, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::SIZE).unwrap().stx_size;
    fadvise(&scene.reader, 0, None, Advice::Random).unwrap();
    append(&scene.here, &"x".repeat(4992));
    scene.finish(scene.begin_lookup(), drop);

    // An append and the reads of both pages are under way when another mount cuts the file.
    scene.caller.holds_writes.store(true, Ordering::SeqCst);
    let here = scene.here.try_clone().unwrap();
    let (writer, write) = (spawn(move || (append(&here, "!"), here)), scene.next());
    let [(read, first_page), (read_beyond, second_page)] = [0, 4096].map(|offset| {
        let read = scene.begin_read(offset);
        scene.answer(scene.next());
        (read, scene.next())
    });
    scene.elsewhere.set_len(3).unwrap();
    let writes = scene.answer(write);
    wait_until(|| has_state(writes, 'D') || writer.is_finished());
    if cached_size() == 5001 {
        [first_page, second_page].into_iter().for_each(|page| _ = scene.answer(page));
        assert_eq!([read, read_beyond].map(|read| scene.finish(read, drop)), ["old!", ""]);
        scene.finish(writer, drop);
        return eprintln!("SKIPPED in part: unlike in Linux 6.12, a writer raises the size before it waits for pages");
    }

    // A thread takes the new size and waits for the first page. Then the writer gets the second one.
    let lookup = scene.begin_lookup();
    let clears = scene.answer(scene.next());
    wait_until(|| has_state(clears, 'D'));
    let reads_beyond = scene.answer(second_page);
    wait_until(|| cached_size() == 5001);

    append(&scene.elsewhere, " new");
    scene.answer(first_page);
    let mut later = Vec::new();
    wait_until(|| {
        for request in scene.requests.try_iter() {
            match request.0.pid == reads_beyond {
                true => later.push(request),
                false => _ = scene.answer(request),
            }
        }
        cached_size() != 5001
    });
    assert_eq!(cached_size(), 4, "the thread clears bytes that readers can see");
    later.into_iter().for_each(|request| _ = scene.answer(request));
    assert!(["old!", "old! new"].contains(&&*scene.finish(read, drop)));
    scene.finish(lookup, drop);
    // That reader may have found its page before the writer dropped it, and the size afterwards (docs/semantics).
    scene.finish(read_beyond, drop);
    scene.finish(writer, drop);
}
