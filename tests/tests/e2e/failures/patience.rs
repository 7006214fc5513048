//! Mounts whose cluster does not answer: `soft` and `hard`.

use baton_tests::harness::{Cluster, Mount, eventually};
use rustix::process::Signal;
use std::fs;
use std::io::ErrorKind;
use std::thread;
use std::time::{Duration, Instant};

/// A soft mount gives up when its time is over, a hard one says that it waits, and everything goes on when the nodes do.
#[test]
fn without_nodes_a_soft_mount_gives_up_and_a_hard_one_waits() {
    let mut cluster = Cluster::start();
    let mut soft = Mount::start_with(&cluster.addresses(), &["-o", "soft,timeout=1"]);
    let mut hard = Mount::start_with(&cluster.addresses(), &["-o", "timeout=60"]);
    // This mount also gives up if a disk stalls for a second.
    eventually("a write succeeds while the nodes answer", Duration::from_secs(20), || {
        fs::write(soft.path("f"), "x").inspect_err(|error| assert_eq!(error.kind(), ErrorKind::TimedOut)).ok()
    });
    for id in cluster.ids() {
        cluster.process(id).signal(Signal::STOP);
    }
    let began = Instant::now();
    let refused = fs::write(soft.path("g"), "y").unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::TimedOut, "{refused}");
    let took = began.elapsed();
    assert!(took > Duration::from_millis(900) && took < Duration::from_secs(4), "after {took:?}");
    let patient = {
        let path = hard.path("h");
        thread::spawn(move || fs::write(path, "z"))
    };
    let waits = |mount: &mut Mount, words: &str| {
        let patience = Duration::from_secs(10);
        let said = || mount.process().said().contains(words).then_some(());
        eventually(words, patience, said);
    };
    waits(&mut hard, "waiting for ");
    waits(&mut soft, "gave up waiting for ");
    for id in cluster.ids() {
        cluster.process(id).signal(Signal::CONT);
    }
    patient.join().unwrap().unwrap();
    assert_eq!(fs::read_to_string(hard.path("h")).unwrap(), "z");
    let again = || fs::read_to_string(soft.path("f")).ok();
    assert_eq!(eventually("the soft mount", Duration::from_secs(20), again), "x");
}
