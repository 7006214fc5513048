//! A program stores into a mapped page while a `write` to that page is under way, with a real kernel.

use crate::sizes::NoCopies;
use crate::support::{Fs, InMemory};
use baton_core::mount::{Call, Part};
use baton_core::types::Ino;
use baton_fs_mount::fuse::{Caller, Device, Kernel, OnDone, Who};
use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A file system that leaves the writes of programs to the test.
struct HeldWrites {
    files: Arc<InMemory>,
    kernel: OnceLock<Kernel>,
    test: Sender<(Who, Call, OnDone)>,
}

impl Caller for HeldWrites {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        match call {
            Call::Write { mapped: false, .. } => drop(self.test.send((who, call, done))),
            _ => self.files.call(who, call, done),
        }
    }

    fn write_back(&self, ino: Ino, part: Part) {
        self.kernel.wait().write_back(ino, part);
    }

    fn mounted(&self, device: Device) -> std::io::Result<()> {
        Kernel::start(device, NoCopies).map(|kernel| drop(self.kernel.set(kernel)))
    }
}

/// Maps a file, stores into it after the first line of its input, and shows it after the second. Rust would need unsafe code.
const MAPPER: &str = "import mmap, os, sys
mapped = mmap.mmap(os.open(sys.argv[1], os.O_RDWR), 0)
print('mapped'); input()
mapped[7] = ord('!')
print('stored'); input()
print(mapped[:].decode()); mapped.flush()";

/// Writes `new` beside a store into `old text`. Returns the text of the mapping and that of the file.
fn write_beside_store(opening: &OpenOptions) -> [String; 2] {
    let (files, (test, writes)) = (Arc::new(InMemory::new()), channel());
    let caller = Arc::new(HeldWrites { files: files.clone(), kernel: OnceLock::new(), test });
    let [here, elsewhere] = [Fs::of(caller), Fs::of(files.clone())];
    fs::write(elsewhere.path("file"), "old text").unwrap();
    let mut python = Command::new("python3");
    python.args(["-uc", MAPPER]).arg(here.path("file")).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut mapper = python.spawn().unwrap();
    let (mut input, mut said) = (mapper.stdin.take().unwrap(), BufReader::new(mapper.stdout.take().unwrap()).lines());
    assert_eq!(said.next().unwrap().unwrap(), "mapped");
    let mut step = || writeln!(input).and_then(|()| said.next().unwrap()).unwrap();

    let mut file = opening.open(here.path("file")).unwrap();
    let writing = std::thread::spawn(move || file.write_all(b"new").unwrap());
    let (who, write, done) = writes.recv_timeout(Duration::from_secs(30)).unwrap();
    assert_eq!(step(), "stored");
    files.call(who, write, done);
    writing.join().unwrap();
    let mapped = step();
    assert!(mapper.wait().unwrap().success());
    [mapped, fs::read_to_string(elsewhere.path("file")).unwrap()]
}

#[test]
fn a_page_that_was_fetched_during_a_write_does_not_undo_it() {
    assert_eq!(write_beside_store(File::options().write(true)), ["new tex!", "new tex!"]);
}

#[test]
fn a_page_that_was_fetched_during_an_append_does_not_turn_it_into_zeros() {
    assert_eq!(write_beside_store(File::options().append(true)), ["old tex!", "old tex!new"]);
}
