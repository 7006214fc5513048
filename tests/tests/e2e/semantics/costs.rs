//! Cached answers cost no message, and no round trip to another region.

use super::TRIES_FOR;
use super::ahead::{self, is_delegated};
use super::caches::{get_to_know, names};
use baton_tests::harness::{
    Cluster, Mount, Place, baton, eventually, eventually_ok, go_first, random, sh, sum_without,
};
use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt;
use std::thread;
use std::time::{Duration, Instant};

/// The mount sends no message for cached answers, and only renews its lease from time to time.
#[test]
fn cached_answers_cost_no_message() {
    let cluster = Cluster::start();
    let a = Mount::start_with(&cluster.addresses(), &["--metrics", "127.0.0.1:0"]);
    // The maker of the files holds them, and asks for the lease on its delegations.
    let (maker, dir) = (cluster.mount(), a.path("d"));
    sh(maker.dir(), "mkdir d; for i in $(seq 20); do printf 'some content' > d/f$i; done");
    // Files that were just changed are not cached for a while.
    thread::sleep(Duration::from_millis(1_200));
    let sent = || sum_without(&a.metrics(), "baton_mount_messages_sent_total", &["renew", "alive"]);
    let look_for_a_while = || -> u64 {
        let began = Instant::now();
        let look = || {
            let mut rounds = 0;
            while began.elapsed() < Duration::from_secs(2) {
                for name in names(&dir) {
                    assert_eq!(fs::read(dir.join(&name)).unwrap(), b"some content");
                    assert!(fs::metadata(dir.join(&name)).unwrap().is_file());
                    fs::metadata(dir.join("nothing")).unwrap_err();
                }
                rounds += 1;
            }
            rounds
        };
        thread::scope(|scope| [(); 3].map(|()| scope.spawn(look)).map(|looks| looks.join().unwrap()).iter().sum())
    };
    eventually_ok(TRIES_FOR, || {
        get_to_know(&dir);
        let before = sent();
        assert!(before > 0, "{}", a.metrics());
        let (rounds, sent) = (look_for_a_while(), sent() - before);
        (rounds > 30 && sent == 0).then_some(()).ok_or(format!("{rounds} rounds took {sent} messages"))
    });
}

/// `ls -l` looks at each entry after the listing. These looks must not go to a node, whichever node the mount has chosen.
#[test]
fn a_listing_with_all_attributes_costs_a_few_messages() {
    go_first();
    const FILES: usize = 1_000;
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "many");
    (0..FILES).for_each(|number| fs::write(place.here.join(format!("file {number}")), "text").unwrap());
    let mut folders = 0..;
    for node in 1..=3 {
        eventually_ok(TRIES_FOR, || {
            // A follower has no tokens of a new folder yet.
            let folder = folders.next().unwrap();
            place.sh(&format!("baton put . /{folder}"));
            let mount = Mount::start_with(cluster.address(node), &["-o", "stay", "--metrics", "127.0.0.1:0"]);
            let sent =
                || sum_without(&mount.metrics(), "baton_mount_messages_sent_total", &["renew", "alive", "gave_back"]);
            let before = sent();
            // For each entry, `ls -l` asks for its attributes and for an extended one.
            assert_eq!(sh(mount.dir(), &format!("ls -l {folder}")).lines().count(), 1 + FILES);
            let asked = sent() - before;
            println!("{asked} messages for {FILES} files at node {node}");
            // A kernel that is slow to use what it got has to ask again.
            (asked < FILES as u64 / 10).then_some(()).ok_or(format!("{asked} messages at node {node} are too many"))
        });
    }
}

/// Two regions have a tenth of a second between them. Cached answers cost nobody a round trip.
#[test]
fn cached_answers_are_near_however_far_the_nodes_are() {
    go_first();
    let way = Duration::from_millis(50);
    let (cluster, far) = Cluster::start_apart(way);
    let metrics = ["--metrics", "127.0.0.1:0"];
    let here = Mount::start_with(&[cluster.address(1), cluster.address(2)].join(","), &metrics);
    let there = Mount::start_with(&[cluster.address(3), &far].join(","), &metrics);
    let dir = here.folder("d");
    for i in 0..10 {
        fs::write(dir.join(format!("f{i}")), "content").unwrap();
    }
    // By then each mount has found the leader, wherever it is, and the changed files may be cached again.
    thread::sleep(Duration::from_secs(5));
    for mount in [&here, &there] {
        let dir = mount.path("d");
        let sent = || sum_without(&mount.metrics(), "baton_mount_messages_sent_total", &["renew", "alive"]);
        eventually_ok(TRIES_FOR, || {
            get_to_know(&dir);
            let (began, before) = (Instant::now(), sent());
            for _ in 0..20 {
                assert_eq!(names(&dir).len(), 10);
                for name in names(&dir) {
                    assert_eq!(fs::read(dir.join(&name)).unwrap(), b"content");
                    assert!(fs::metadata(dir.join(&name)).unwrap().is_file());
                }
            }
            let asked = sent() - before;
            println!("20 rounds over 10 files took {:?}", began.elapsed());
            (asked < 5).then_some(()).ok_or(format!("{asked} of 440 questions went to a node"))
        });
    }
    // Each side sees the other's changes.
    fs::write(there.path("d/f0"), "changed").unwrap();
    assert_eq!(fs::read_to_string(dir.join("f0")).unwrap(), "changed");
    fs::write(dir.join("f0"), "changed back").unwrap();
    assert_eq!(fs::read_to_string(there.path("d/f0")).unwrap(), "changed back");
}

/// Mounts of one region share what they know without a round trip to the other region, because the node there holds it.
/// A change costs the one round trip that Raft needs, whoever near the writer has copies.
#[test]
fn mounts_of_one_region_share_what_they_know_without_a_round_trip() {
    go_first();
    let way = Duration::from_millis(50);
    let (mut cluster, far) = Cluster::start_apart(way);
    cluster.lead_from(&[1, 2]);
    let start = || Mount::start_with(cluster.address(3), &["--metrics", "127.0.0.1:0"]);
    let one = start();
    drop(far);
    let dir = one.folder("d");
    for i in 0..10 {
        fs::write(dir.join(format!("f{i}")), "content").unwrap();
    }
    // Only the leader recalls a delegation, so the test begins when the files have been returned for disuse.
    eventually("nothing is delegated", Duration::from_secs(60), || (one.metric("delegated") == 0).then_some(()));
    thread::sleep(Duration::from_secs(5));
    let other = eventually_ok(TRIES_FOR, || {
        let other = start();
        get_to_know(&dir);
        let began = Instant::now();
        for i in 0..10 {
            let path = other.path(&format!("d/f{i}"));
            assert_eq!(fs::read(&path).unwrap(), b"content");
            assert!(fs::metadata(&path).unwrap().is_file());
        }
        let took = began.elapsed();
        println!("10 files that only the other mount of the region had asked for took {took:?}");
        if took < 8 * way { Ok(other) } else { Err(format!("10 files come from the near node, and not in {took:?}")) }
    });
    // The mounts take turns: one writes, and the other one reads.
    get_to_know(&other.path("d"));
    let round = |round: usize| {
        let began = Instant::now();
        let (writer, reader) = if round.is_multiple_of(2) { (&one, &other) } else { (&other, &one) };
        let text = format!("round {round:09}");
        let file = OpenOptions::new().write(true).open(writer.path("d/f0")).unwrap();
        file.write_all_at(text.as_bytes(), 0).unwrap();
        drop(file);
        assert_eq!(fs::read_to_string(reader.path("d/f0")).unwrap(), text);
        began.elapsed()
    };
    (0..10).for_each(|number| _ = round(number));
    eventually_ok(TRIES_FOR, || {
        let mut rounds = Vec::from_iter((0..10).map(round));
        rounds.sort_unstable();
        println!("rounds of writing here and reading there took {rounds:?}");
        // A busy machine makes rounds longer, and none shorter: with two ways there and back, each would take longer.
        (rounds[2] < 4 * way).then_some(()).ok_or(format!("a round takes one way there and back, and not {rounds:?}"))
    });
    let said = baton().args(["token", "ls", cluster.address(3)]).arg(one.path("d/f0")).output().unwrap();
    let said = String::from_utf8_lossy(&said.stdout).into_owned();
    assert!(said.lines().any(|line| line.contains("exclusive") && line.contains("here")), "{said}");
}

/// The only questions of a holder are the renewals of its lease on the delegations, four in a second.
#[test]
fn a_holder_looks_at_its_own_files_without_a_message() {
    go_first();
    let cluster = Cluster::start();
    let a = ahead::mount(&cluster.addresses(), "fsync");
    let sent = || sum_without(&a.metrics(), "baton_mount_messages_sent_total", &["renew", "alive"]);
    // The first files are made before the mount has a lease, and on a busy machine the lease may run out.
    let mut tries = 0;
    eventually_ok(TRIES_FOR, || {
        tries += 1;
        let dir = a.folder(&tries.to_string());
        (0..50).for_each(|number| fs::write(dir.join(number.to_string()), "text").unwrap());
        a.sync();
        let (began, before) = (Instant::now(), sent());
        assert_eq!(names(&dir).iter().map(|name| fs::metadata(dir.join(name)).unwrap().len()).sum::<u64>(), 200);
        (0..50).for_each(|number| assert_eq!(fs::read(dir.join(number.to_string())).unwrap(), b"text"));
        (50..100).for_each(|number| _ = fs::metadata(dir.join(number.to_string())).unwrap_err());
        let (asked, renewals) = (sent() - before, began.elapsed().as_millis() as u64 / 250 + 1);
        if asked <= renewals { Ok(()) } else { Err(format!("{asked} messages in the time of {renewals} renewals")) }
    });
}

#[test]
fn a_file_stays_in_its_writers_kernel_when_another_mount_reads_it() {
    go_first();
    let cluster = Cluster::start();
    let follower = cluster.ids().into_iter().find(|id| *id != cluster.leader()).unwrap();
    for (node, len) in [(cluster.leader(), 10_000), (cluster.leader(), 4 << 20), (follower, 2 << 20)] {
        keeps_pages(&cluster, &ahead::mount(cluster.address(node), "fsync,stay"), len);
    }
}

fn keeps_pages(cluster: &Cluster, a: &Mount, len: usize) {
    let (b, bytes) = (cluster.mount(), random(1, len));
    let reads = || a.calls("Read");
    // The first file is made before the mount has a lease, and on a busy machine a lease may run out.
    let mut tries = 0;
    eventually_ok(TRIES_FOR, || {
        tries += 1;
        let name = format!("{len}.{tries}");
        fs::write(a.path(&name), &bytes).unwrap();
        if !is_delegated(cluster, a, &name) {
            return Err("the new file is not delegated");
        }
        assert!(fs::read(a.path(&name)).unwrap() == bytes);
        let before = reads();
        assert!(fs::read(b.path(&name)).unwrap() == bytes && fs::read(a.path(&name)).unwrap() == bytes);
        let has_kept_pages = reads() == before;
        OpenOptions::new().write(true).open(b.path(&name)).unwrap().write_all_at(b"new", 0).unwrap();
        assert!(fs::read(a.path(&name)).unwrap().starts_with(b"new"));
        has_kept_pages.then_some(()).ok_or("the kernel has read the file again")
    });
}

/// One look of another mount must not make a program wait for the log with each of its next changes.
#[test]
fn a_program_that_renames_all_files_gets_them_back_after_another_mounts_look() {
    go_first();
    let cluster = Cluster::start();
    let (a, b) = (ahead::mount(&cluster.addresses(), "fsync"), cluster.mount());
    // On a busy machine a lease may run out.
    let mut tries = 0;
    eventually("the last file is delegated", Duration::from_secs(60), || {
        tries += 1;
        let dir = a.folder(&tries.to_string());
        (0..100).for_each(|number| fs::write(dir.join(number.to_string()), "text").unwrap());
        sh(b.dir(), &format!("ls -l {tries}"));
        (0..99).for_each(|number| fs::rename(dir.join(number.to_string()), dir.join(format!("{number}.old"))).unwrap());
        is_delegated(&cluster, &a, &format!("{tries}/99")).then_some(())
    });
    assert_eq!(names(&b.path(&tries.to_string())), names(&a.path(&tries.to_string())));
    cluster.assert_sound();
}

#[test]
fn the_kernel_keeps_the_target_of_a_link_and_sees_its_replacement() {
    let cluster = Cluster::start();
    let (a, b) = (ahead::mount(&cluster.addresses(), "fsync"), cluster.mount());
    sh(b.dir(), "mkdir v1 version2; echo one > v1/file; echo two > version2/file; ln -s v1 current");
    (0..200).for_each(|_| assert_eq!(fs::read(a.path("current/file")).unwrap(), b"one\n"));
    assert!((1..10).contains(&a.calls("ReadLink")), "{}", a.metrics());
    sh(b.dir(), "ln -s version2 next; mv -T next current");
    assert_eq!(fs::read(a.path("current/file")).unwrap(), b"two\n");
}
