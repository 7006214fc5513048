//! Slow links: a transfer that takes long goes through, and is not begun again and again.

use crate::semantics::ahead::held_file;
use baton_tests::harness::{Cluster, Mount, Narrow, Process, baton, eventually_ok, folder, random, sh};
use rustix::fs::OFlags;
use rustix::process::Signal;
use std::fs::File;
use std::io::{ErrorKind, Write};
use std::time::{Duration, Instant};

/// 1.3 Mbit/s: a MiB takes 6.5 s from the mount to its node, and as long from there to the other nodes. Each of these
/// times is longer than anybody waits for a sign of life.
const BYTES_A_SECOND: u32 = 160_000;

#[test]
fn a_write_of_a_mebibyte_goes_over_a_way_that_takes_it_in_seconds() {
    let cluster = Cluster::start_with_narrow_ways(BYTES_A_SECOND);
    let (first, second) = (cluster.way(1, 1), cluster.way(1, 2));
    let bytes: Vec<u8> = (0..1_u32 << 18).flat_map(|word| word.wrapping_mul(0x9E37_79B9).to_le_bytes()).collect();
    let began = Instant::now();
    let writer = Mount::start_with(&first, &["-o", "stay"]);
    std::fs::write(writer.path("file"), &bytes).unwrap();
    writer.sync();
    writer.kill();
    let took = began.elapsed();
    assert!(took > Duration::from_secs(10), "the link is not slow: {took:?}");
    assert!(took < Duration::from_secs(60), "the transfer was restarted: {took:?}");
    assert!(std::fs::read(Mount::start_with(&second, &["-o", "stay"]).path("file")).unwrap() == bytes);
}

/// A mount that ends gives its last changes up after 30 s of silence.
#[test]
fn a_mount_that_ends_sends_its_last_changes_however_long_that_takes() {
    const BYTES: usize = 33 * BYTES_A_SECOND as usize;
    let cluster = Cluster::start();
    let way = Narrow::to(cluster.address(cluster.leader()), BYTES_A_SECOND);
    let mut writer = Mount::start_with(&way.address(), &["-o", "stay"]);
    held_file(&cluster, &writer, "file", OFlags::empty()).write_all(&vec![b'x'; BYTES]).unwrap();
    writer.process().signal(Signal::TERM);
    assert!(writer.process().wait_for_end(Duration::from_secs(120)).success(), "{}", writer.process().said());
    assert_eq!(sh(cluster.mount().dir(), "tr -d . < file | wc -c"), format!("{BYTES}\n"));
}

/// Short files travel with the commands. All of these take longer than a session lasts without a sign of life.
#[test]
fn many_short_files_go_over_a_slow_link_without_the_loss_of_the_session() {
    let cluster = Cluster::start();
    let way = Narrow::to(cluster.address(cluster.leader()), BYTES_A_SECOND);
    let writer = Mount::start_with(&way.address(), &["-o", "stay"]);
    let mut first = held_file(&cluster, &writer, "first", OFlags::empty());
    let (folder, began) = (writer.folder("files"), Instant::now());
    // The files gather behind this slice, and are ready all at once.
    first.write_all(&[0; 300_000]).unwrap();
    (0..100).for_each(|number| std::fs::write(folder.join(number.to_string()), random(number, 30_000)).unwrap());
    writer.sync();
    assert!(began.elapsed() < Duration::from_secs(60), "the files were sent again: {:?}", began.elapsed());
    let reader = cluster.mount();
    assert!(
        (0..100)
            .all(|number| std::fs::read(reader.path(&format!("files/{number}"))).unwrap() == random(number, 30_000))
    );
}

/// If the guesses hold up the renewal of the lease, the mount drops them with all other copies, again and again.
#[test]
fn a_walk_over_a_slow_link_fetches_its_directories_about_once() {
    let cluster = Cluster::start();
    let writer = cluster.mount();
    sh(writer.dir(), "for dir in $(seq 24); do mkdir $dir; (cd $dir; seq -f file-number-%g 500 | xargs touch); done");
    writer.sync();
    drop(writer);
    let [fast, slow] = [u32::MAX, BYTES_A_SECOND * 3 / 4].map(|bytes_a_second| {
        let way = Narrow::to(cluster.address(cluster.leader()), bytes_a_second);
        let reader = Mount::start_with(&way.address(), &["-o", "stay"]);
        assert_eq!(sh(reader.dir(), "find . -type f -empty | wc -l"), "12000\n");
        way.carried()
    });
    assert!(fast < 12_000 * 70, "{fast} bytes: the entries are not packed");
    assert!(slow < 2 * fast, "{slow} bytes over the slow link, and {fast} over the fast one");
}

/// The link would need 200 s for the first writes.
#[test]
fn a_write_does_not_wait_for_the_slices_of_writes_that_have_timed_out() {
    let cluster = Cluster::start();
    let way = Narrow::to(cluster.address(cluster.leader()), BYTES_A_SECOND);
    let writer = Mount::start_with(&way.address(), &["-o", "stay,soft,timeout=4,durable=op"]);
    let files = Vec::from_iter((0..32).map(|number| File::create(writer.path(&number.to_string())).unwrap()));
    std::thread::scope(|scope| {
        for mut file in &files {
            scope.spawn(move || assert_eq!(file.write_all(&[0; 1 << 20]).unwrap_err().kind(), ErrorKind::TimedOut));
        }
    });
    eventually_ok(Duration::from_secs(60), || std::fs::write(writer.path("later"), [0; 70_000]));
}

/// A command gives up after 30 s without an answer.
#[test]
fn put_waits_for_a_slice_however_long_that_takes() {
    const BYTES: u32 = 4_000_000;
    let (cluster, here) = (Cluster::start(), folder("put"));
    let way = Narrow::to(cluster.address(cluster.leader()), BYTES / 34);
    std::fs::write(here.join("film"), random(1, BYTES as usize)).unwrap();
    let mut put = baton();
    put.args(["put", "--cluster", &way.address(), "film", "/"]).current_dir(&here);
    let mut put = Process::start("put", put);
    assert!(put.wait_for_end(Duration::from_secs(120)).success(), "{}", put.said());
    assert!(std::fs::read(cluster.mount().path("film")).unwrap() == random(1, BYTES as usize));
}
