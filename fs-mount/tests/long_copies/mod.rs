//! Copies that take several commands, with a real kernel.

use crate::sh;
use crate::support::{Fs, InMemory};
use baton_core::limits::COPY_MAX;
use baton_core::meta::Op;
use baton_core::mount::Call;
use baton_core::types::Errno;
use baton_fs_mount::fuse::{Caller, Kept, OnDone, Who};
use rustix::fs::copy_file_range;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Mutex};

#[test]
fn one_call_copies_a_long_file_of_many_pieces() {
    const LEN: usize = 40 << 20;
    let fs = Fs::new();
    let (from, to) = (File::create_new(fs.path("from")).unwrap(), File::create(fs.path("to")).unwrap());
    (0..2_000).for_each(|piece| from.write_all_at(&[piece as u8; 10], piece * 100).unwrap());
    from.write_all_at(b"end", LEN as u64 - 3).unwrap();
    assert_eq!(copy_file_range(&from, None, &to, None, 2 * LEN), Ok(LEN));
    assert!(fs::read(fs.path("to")).unwrap() == fs::read(fs.path("from")).unwrap());
}

/// A file system that disturbs the second command of a copy: it fails, or it waits for a signal to its program.
struct Disturbing {
    files: InMemory,
    fails: bool,
    waiting: Mutex<Option<(Who, Call, OnDone)>>,
}

impl Caller for Disturbing {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        match &call {
            Call::Do(Op::CopyRange(copy)) if copy.from_offset == COPY_MAX && self.fails => {
                done(Err(Errno::EXDEV), Kept::default());
            }
            Call::Do(Op::CopyRange(copy)) if copy.from_offset == COPY_MAX => {
                *self.waiting.lock().unwrap() = Some((who, call, done));
                kill_process(Pid::from_raw(who.pid as i32).unwrap(), Signal::USR1).unwrap();
            }
            _ => self.files.call(who, call, done),
        }
    }

    fn interrupt(&self, _request: u64) -> bool {
        let waiting = self.waiting.lock().unwrap().take();
        waiting.into_iter().for_each(|(who, call, done)| self.files.call(who, call, done));
        false
    }
}

#[test]
fn a_signal_ends_a_copy_with_its_count_so_far_and_the_kernel_makes_a_refused_one_by_itself() {
    let script = "truncate -s 48M from; : > to; python3 -c \"import os, signal
signal.signal(signal.SIGUSR1, lambda *_: None)
print(os.copy_file_range(os.open('from', os.O_RDONLY), os.open('to', os.O_WRONLY), 1 << 30))\"";
    for (fails, commands) in [(false, 2), (true, 3)] {
        let fs = Fs::of(Arc::new(Disturbing { files: InMemory::new(), fails, waiting: Mutex::default() }));
        assert_eq!(sh(&fs, script), format!("{}\n", commands * COPY_MAX));
    }
}
