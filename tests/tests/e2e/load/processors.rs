//! The nodes of `baton up` leave a processor to a program that works ahead, and get it back afterwards.

use baton_tests::harness::load::beside;
use baton_tests::harness::{Up, catch, eventually, folder};
use rustix::process::Pid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::Write;
use std::time::Duration;

/// Returns the names of a process's threads that may use only one processor, without their numbers.
fn narrowed(process: u32) -> BTreeSet<String> {
    let name = |thread: fs::DirEntry| {
        let id = Pid::from_raw(thread.file_name().to_str()?.parse().ok()?);
        sched_getaffinity(id).ok().filter(|processors| processors.count() == 1)?;
        let name = fs::read_to_string(thread.path().join("comm")).ok()?;
        Some(name.trim_end_matches(|last: char| !last.is_alphabetic()).to_owned())
    };
    fs::read_dir(format!("/proc/{process}/task")).unwrap().flatten().filter_map(name).collect()
}

#[test]
fn on_two_processors_the_nodes_take_one_while_a_program_works_ahead() {
    let (given, mut two) = (sched_getaffinity(None).unwrap(), CpuSet::new());
    (0..CpuSet::MAX_CPU).filter(|one| given.is_set(*one)).take(2).for_each(|one| two.set(one));
    if two.count() < 2 {
        return baton_tests::harness::skip("this machine has only one processor");
    }
    sched_setaffinity(None, &two).unwrap();
    let mut up = Up::start(&folder("processors"), 1);
    let (process, log) = (up.process().id(), File::create(up.dir(0).join("log")).unwrap());
    let of_nodes = BTreeSet::from(["baton-bulk", "baton-log", "baton-node", "baton-store"].map(String::from));
    // The observer has to wake up again after it has rested.
    for _round in 0..2 {
        beside(&[&|| (&log).write_all(b".").unwrap()], || {
            let gave_way = || (narrowed(process) == of_nodes).then_some(());
            catch("only the nodes give way", Duration::from_secs(60), gave_way);
        });
        eventually("the nodes come back", Duration::from_secs(30), || narrowed(process).is_empty().then_some(()));
    }
}
