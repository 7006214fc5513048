//! Another mount changes rights or a size, and a notice overtakes each answer to a program, so that the kernel drops it.

use crate::rights::{is_root, may};
use crate::sh;
use crate::sizes::NoCopies;
use crate::support::{Fs, InMemory};
use baton_core::meta::{Answer, Query};
use baton_core::mount::{Call, Done};
use baton_core::types::Ino;
use baton_fs_mount::fuse::{Caller, Device, Kernel, MountOptions, OnDone, Root, Who, status_field};
use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
use rustix::fs::{AtFlags, StatxFlags, copy_file_range, statx};
use rustix::io::Errno;
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// The time for which an answer waits to be overtaken by a write.
const WRITE_WITHIN: Duration = Duration::from_millis(20);

struct Overtaking {
    files: Arc<InMemory>,
    kernel: Arc<OnceLock<Kernel>>,
    /// The calls that the mount has made itself. A notice overtakes two of three, and a write all that it can.
    own_calls: Mutex<Vec<Call>>,
    writes: Arc<AtomicU32>,
}

impl Caller for Overtaking {
    fn call(&self, who: Who, call: Call, done: OnDone) {
        let is_spared = status_field(who.pid, "Name:").is_some_and(|name| name == "baton-stat") && {
            let mut calls = self.own_calls.lock().unwrap();
            calls.push(call.clone());
            calls.len().is_multiple_of(3)
        };
        self.writes.fetch_add(matches!(call, Call::Write { .. }).into(), Ordering::SeqCst);
        let done = match call {
            Call::Ask(_) if is_spared => after_a_write(self.writes.clone(), done),
            Call::Ask(_) => after_a_notice(self.kernel.clone(), done),
            _ => done,
        };
        self.files.call(who, call, done);
    }

    fn mounted(&self, device: Device) -> std::io::Result<()> {
        Kernel::start(device, NoCopies).map(|kernel| drop(self.kernel.set(kernel)))
    }
}

/// Returns a `done` that first sends a notice about each object. It lets the kernel keep listed names for good.
fn after_a_notice(kernel: Arc<OnceLock<Kernel>>, done: OnDone) -> OnDone {
    Box::new(move |outcome, mut kept| {
        let notify = |ino| kernel.get().unwrap().forget_at_once(ino);
        match &outcome {
            Ok(Done::Answer(Answer::Attr(attr))) => notify(attr.ino),
            Ok(Done::Answer(Answer::Listing { entries, .. })) => {
                entries.iter().for_each(|entry| notify(entry.ino));
                kept.entry = Some(Duration::from_secs(u32::MAX.into()));
            }
            _ => {}
        }
        done(outcome, kept);
    })
}

/// Returns a `done` that first waits until a writer has taken a reply, as its next write shows.
fn after_a_write(writes: Arc<AtomicU32>, done: OnDone) -> OnDone {
    Box::new(move |outcome, kept| {
        let (began, before) = (Instant::now(), writes.load(Ordering::SeqCst));
        thread::spawn(move || {
            while writes.load(Ordering::SeqCst) < before + 2 && began.elapsed() < WRITE_WITHIN {
                thread::yield_now();
            }
            done(outcome, kept);
        });
    })
}

/// Returns two mounts of a sub-folder, and the first one's caller. The first one's kernel knows `dir/file`.
fn mounts() -> Option<(Fs, Fs, Arc<Overtaking>)> {
    is_root().then(|| {
        let files = Arc::new(InMemory::new());
        let top = sh(&Fs::of(files.clone()), "mkdir -m 755 top; stat -c %i top").trim().parse().unwrap();
        let options = MountOptions { root: Root(Ino(top)), ..MountOptions::default() };
        let (kernel, own_calls, writes) = Default::default();
        let caller = Arc::new(Overtaking { files: files.clone(), kernel, own_calls, writes });
        let here = Fs::with(caller.clone(), &options);
        sh(&here, "chmod 755 .; mkdir -m 755 dir; touch dir/file; chmod 600 dir/file");
        (here, Fs::with(files, &options), caller)
    })
}

#[test]
fn a_directory_that_another_mount_has_closed_cannot_be_searched() {
    let Some((here, elsewhere, _)) = mounts() else { return };
    for dir in ["dir", "."] {
        for (mode, is_open) in [(700, false), (755, true)] {
            sh(&elsewhere, &format!("chmod {mode} {dir}"));
            assert_eq!(may(&here, 1234, &[], "stat dir/file"), is_open, "{dir} has the mode {mode}");
        }
    }
}

#[test]
fn a_written_file_opens_by_its_new_mode_and_group() {
    let Some((here, elsewhere, _)) = mounts() else { return };
    for (change, group) in [("chmod 640", 0), ("chgrp 4321", 4321)] {
        sh(&elsewhere, &format!("echo >> dir/file; {change} dir/file"));
        assert!(may(&here, 1234, &[group], "cat dir/file"), "{change}");
    }
}

#[test]
fn a_new_owner_changes_the_mode_also_after_a_listing() {
    let Some((here, elsewhere, _)) = mounts() else { return };
    for (owner, before) in [(1111, "pass"), (2222, "os.listdir('dir')")] {
        sh(&elsewhere, &format!("echo >> dir/file; chown {owner} dir/file"));
        // The program `chmod` would ask for the attributes first.
        let script = format!("python3 -Ic \"import os; {before}; os.chmod('dir/file', 0o600)\"");
        assert!(may(&here, owner, &[], &script), "{before}");
    }
}

#[test]
fn only_the_first_look_after_a_change_elsewhere_costs_a_refresh() {
    let Some((here, elsewhere, caller)) = mounts() else { return };
    let refreshes = |script| {
        sh(&here, script);
        caller.own_calls.lock().unwrap().drain(..).count() > 0
    };
    assert!(!refreshes(
        "chmod 750 dir; chown 5 dir/file; echo >> dir/file; cp dir/file copy; fallocate -l 9 copy; cat copy"
    ));
    sh(&elsewhere, "chmod 755 dir");
    assert!(refreshes("cat dir/file"));
    assert!(!refreshes("cat dir/file"));
}

/// A virus scanner holds each `open` until it has looked at the object. It may be the program that waits for the refresh.
#[test]
fn a_refresh_opens_nothing() {
    let Some((here, elsewhere, caller)) = mounts() else { return };
    let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
    inotify::add_watch(&events, here.root(), WatchFlags::OPEN).unwrap();
    sh(&elsewhere, "chmod 700 dir");
    here.path("dir/file").metadata().unwrap();
    assert!(!caller.own_calls.lock().unwrap().is_empty(), "there was no refresh");
    assert_eq!(rustix::io::read(&events, &mut [0; 256]), Err(Errno::AGAIN));
}

#[test]
fn a_writer_here_keeps_neither_rights_nor_a_size_from_the_kernel() {
    let Some((here, elsewhere, _)) = mounts() else { return };
    let file = File::options().write(true).open(here.path("dir/file")).unwrap();
    thread::scope(|scope| {
        let program = scope.spawn(|| {
            sh(&elsewhere, "echo >> dir/file; chmod 644 dir/file");
            assert!(may(&here, 1234, &[], ": < dir/file"));
            sh(&elsewhere, "truncate -s 9 dir/file");
            assert_eq!(file.metadata().unwrap().len(), 9);
            let cached = statx(&file, "", AtFlags::EMPTY_PATH | AtFlags::STATX_DONT_SYNC, StatxFlags::SIZE);
            assert_eq!(cached.unwrap().stx_size, 9);
        });
        while !program.is_finished() {
            file.write_all_at(b"x", 0).unwrap();
        }
    });
}

/// A lookup could wait for the program, and a guest may not be allowed to open its top folder.
#[test]
fn a_refresh_asks_only_for_attributes_even_if_the_kernel_has_lost_the_object() {
    let Some((here, elsewhere, caller)) = mounts() else { return };
    sh(&elsewhere, "mv dir moved; chmod 700 moved");
    sh(&here, "test ! -e dir");
    assert!(!may(&here, 1234, &[], "stat moved/file"));
    let calls = caller.own_calls.lock().unwrap().clone();
    assert!(!calls.is_empty() && calls.iter().all(|call| matches!(call, Call::Ask(Query::GetAttr(_)))), "{calls:?}");
}

#[test]
fn a_copy_has_all_that_was_appended_before_its_open_or_fstat() {
    let Some((here, elsewhere, _)) = mounts() else { return };
    let target = File::create(here.path("copy")).unwrap();
    let copy = |source: &File| copy_file_range(source, Some(&mut 0), &target, Some(&mut 0), 100).unwrap();
    sh(&elsewhere, "printf one >> dir/file");
    sh(&here, "printf two >> dir/file");
    let source = File::open(here.path("dir/file")).unwrap();
    assert_eq!(copy(&source), 6);
    sh(&elsewhere, "printf three >> dir/file");
    assert_eq!((source.metadata().unwrap().len(), copy(&source)), (11, 11));
}
