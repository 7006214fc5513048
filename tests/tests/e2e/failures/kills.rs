//! kill -9: of all nodes at once, of one in three, of a disk, of a mount. Programs on the mounts see nothing but a
//! pause, and every result that they were promised is there.

use baton_tests::harness::load::{assert_kept, data, longest_gap, slower_than, under_load, until_once_within};
use baton_tests::harness::{Cluster, Mount, eventually, go_first, number_from_env, sh, sized};
use rustix::process::Signal;
use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Starts a mount that works ahead, and one on which every change waits for the disks.
fn both_kinds(cluster: &Cluster) -> (Mount, Mount) {
    (cluster.mount(), Mount::start_with(&cluster.addresses(), &["-o", "durable=op"]))
}

#[test]
fn all_nodes_killed_at_once_lose_nothing_that_was_answered_for() {
    let mut cluster = Cluster::start();
    let (a, b) = both_kinds(&cluster);
    for round in 1..=number_from_env("BATON_KILL_ROUNDS", sized(1, 3)) {
        let name = format!("round-{round}");
        let folders = [a.folder(&name), b.path(&name)];
        let promised = under_load(&folders, || {
            cluster.kill_all();
            // Longer than a blink, so that both mounts meet a cluster that is not there at all.
            std::thread::sleep(Duration::from_millis(500));
            cluster.ids().into_iter().for_each(|id| cluster.restart(id));
            cluster.leader();
            std::thread::sleep(Duration::from_millis(1500));
        });
        let files = assert_kept(&promised, &folders[1]);
        println!("all killed, round {round}: {files} files kept, longest operation {:?}", longest_gap(&promised));
        let fresh = cluster.mount();
        assert_kept(&promised, &fresh.path(&name));
        cluster.assert_sound();
    }
}

/// Kills one node after the other, and the leader every few times. After each ten kills everything must be there.
/// `BATON_KILLS=1000` takes some three quarters of an hour.
#[test]
fn nodes_killed_one_after_the_other_lose_nothing_that_was_answered_for() {
    let mut cluster = Cluster::start();
    let (a, b) = both_kinds(&cluster);
    let (mut killed, mut leaders, mut longest) = (0, 0, Duration::ZERO);
    let kills = number_from_env("BATON_KILLS", sized(4, 10));
    while killed < kills {
        let name = format!("after-{killed}");
        let folders = [a.folder(&name), b.path(&name)];
        let began = Instant::now();
        let mut events = Vec::new();
        let promised = under_load(&folders, || {
            for _ in 0..10.min(kills - killed) {
                killed += 1;
                let leader = cluster.leader();
                let victim = if killed % 4 == 0 { leader } else { killed % 3 + 1 };
                leaders += u64::from(victim == leader);
                events.push((began.elapsed(), format!("node {victim} killed, node {leader} leads")));
                cluster.kill(victim);
                // The pause lasts from nothing to long after another node leads.
                std::thread::sleep(Duration::from_millis(killed * 379 % 2_000));
                cluster.restart(victim);
                events.push((began.elapsed(), format!("node {victim} started")));
                cluster.wait_caught_up_in_log(victim, Duration::from_secs(60));
                events.push((began.elapsed(), format!("node {victim} caught up")));
            }
        });
        longest = longest.max(longest_gap(&promised));
        for (at, took) in slower_than(&promised, Duration::from_secs(5)) {
            println!("an operation took {took:?} from {:?} on: {events:#?}", at - began);
        }
        assert_kept(&promised, &folders[1]);
        let fresh = cluster.mount();
        assert_kept(&promised, &fresh.path(&name));
        cluster.assert_sound();
        drop(fresh);
        sh(a.dir(), &format!("rm -r {name}"));
        println!("{killed} killed, {leaders} of them leading: longest operation {longest:?}");
    }
}

/// The ways in which the leader is lost.
#[derive(Clone, Copy, Debug)]
enum Loss {
    Killed,
    Frozen,
    /// Together with a mount that works in the same folder as the others.
    KilledWithAMount,
}

/// The shortest of three times is compared with the promise, because this is a test and no benchmark (docs/figures.md
/// has one). But nobody is to lose seconds unnoticed.
#[test]
fn a_leader_that_is_lost_holds_nobody_up_for_long() {
    go_first();
    let mut cluster = Cluster::start();
    let (a, b) = (cluster.mount(), cluster.mount());
    for (loss, within) in [(Loss::Killed, 3), (Loss::Frozen, 3), (Loss::KilledWithAMount, 10)] {
        let lose = |round: usize| {
            let name = format!("{loss:?}-{round}");
            let folders = [a.folder(&name), b.path(&name)];
            let third = matches!(loss, Loss::KilledWithAMount).then(|| cluster.mount());
            let theirs = third.as_ref().map(|third| third.path(&name));
            let (promised, written) = std::thread::scope(|scope| {
                let work = scope.spawn(|| {
                    let write = |folder: &PathBuf, n| std::fs::write(folder.join(format!("t{n}")), b"x");
                    (0..).take_while(|n| theirs.as_ref().is_some_and(|folder| write(folder, *n).is_ok())).count()
                });
                let promised = under_load(&folders, || {
                    std::thread::sleep(Duration::from_secs(1));
                    let leader = cluster.leader();
                    match loss {
                        Loss::Frozen => cluster.process(leader).signal(Signal::STOP),
                        Loss::Killed | Loss::KilledWithAMount => cluster.kill(leader),
                    }
                    third.into_iter().for_each(Mount::kill);
                    std::thread::sleep(Duration::from_secs(4));
                    match loss {
                        Loss::Frozen => cluster.process(leader).signal(Signal::CONT),
                        Loss::Killed | Loss::KilledWithAMount => cluster.restart(leader),
                    }
                    cluster.wait_caught_up_in_log(leader, Duration::from_secs(60));
                });
                (promised, work.join().unwrap())
            });
            assert_eq!(written > 0, matches!(loss, Loss::KilledWithAMount), "{written} files of the third mount");
            assert_kept(&promised, &folders[1]);
            longest_gap(&promised)
        };
        // At the full size, all three rounds run, however short the first one is.
        let gaps = until_once_within(Duration::from_secs(sized(within, 0)), lose);
        println!("the leader {loss:?}: longest operations {gaps:?}");
        let (shortest, longest) = (gaps.iter().min().unwrap(), gaps.iter().max().unwrap());
        assert!(*shortest < Duration::from_secs(within) && *longest < Duration::from_secs(12), "{loss:?}: {gaps:?}");
    }
    cluster.assert_sound();
}

/// Kills the node with which the mounts work, under load. Its disk is lost, the node is rebuilt, and then another one is killed.
fn one_of_three(which: &str, pick: impl Fn(&Cluster) -> u64) {
    let mut cluster = Cluster::start();
    let victim = pick(&cluster);
    // A mount begins at the first address it is given.
    let mut order = cluster.ids();
    order.sort_by_key(|id| *id != victim);
    let (a, b) = (cluster.mount_by(&order), cluster.mount_by(&order));
    let folders = [a.folder("load"), b.path("load")];
    let started = Instant::now();
    let promised = under_load(&folders, || {
        let hang_on_it = cluster.status(victim).mounts.into_iter().filter(|mount| mount.node == victim);
        assert!(hang_on_it.count() > 0, "no mount uses the {which} any more");
        cluster.kill(victim);
        std::thread::sleep(Duration::from_secs(4));
    });
    let (gap, ran) = (longest_gap(&promised), started.elapsed());
    println!("the {which} killed: longest operation {gap:?} in {ran:?}");
    assert!(gap < Duration::from_secs(10), "the others served again only after {gap:?}");
    assert_kept(&promised, &folders[0]);

    cluster.wipe(victim);
    cluster.restart(victim);
    let started = Instant::now();
    cluster.wait_caught_up(victim, Duration::from_secs(60));
    println!("the {which}, its disk lost, was full again after {:?}", started.elapsed());
    cluster.assert_sound();

    let other = cluster.ids().into_iter().find(|id| *id != victim).unwrap();
    cluster.kill(other);
    // This mount knows only the rebuilt node, so nothing comes from another one's cache.
    let through = cluster.mount_by(&[victim]);
    assert_kept(&promised, &through.path("load"));
    std::fs::write(through.path("load/after"), "written").unwrap();
    assert_eq!(std::fs::read(a.path("load/after")).unwrap(), b"written");
}

#[test]
fn a_killed_leader_is_replaced_and_rebuilt_from_nothing() {
    one_of_three("leader", Cluster::leader);
}

#[test]
fn a_killed_follower_is_left_by_its_mounts_and_rebuilt_from_nothing() {
    one_of_three("follower", Cluster::follower);
}

#[test]
fn a_new_mount_outlives_the_only_node_that_it_was_given() {
    let mut cluster = Cluster::start();
    let leader = cluster.leader();
    let mount = Mount::start_with(cluster.address(leader), &["-o", "soft,timeout=30"]);
    cluster.kill(leader);
    sh(mount.dir(), "echo after > file; sync file");
}

#[test]
fn dead_addresses_do_not_cost_a_mount_a_second_each() {
    let cluster = Cluster::start();
    let dead = String::from_iter((1..=30).map(|host| format!("127.0.0.{host}:1,")));
    Mount::begin(&(dead + &cluster.addresses())).process().wait_for_line("ready", Duration::from_secs(20));
}

#[test]
fn a_killed_mount_ends_after_its_lease_and_what_it_held_open_is_reaped() {
    let cluster = Cluster::start();
    let (a, b) = (cluster.mount(), cluster.mount());
    let names: Vec<String> = (0..20).map(|n| format!("held-{n}")).collect();
    let held: Vec<File> = names
        .iter()
        .map(|name| {
            std::fs::write(a.path(name), data(name, 3)).unwrap();
            File::open(a.path(name)).unwrap()
        })
        .collect();
    for name in &names {
        std::fs::remove_file(b.path(name)).unwrap();
    }
    std::thread::sleep(Duration::from_secs(3));
    let inodes = || cluster.status(cluster.leader()).inodes;
    let with_held = inodes();
    assert_eq!(std::io::read_to_string(&held[0]).unwrap().into_bytes(), data(&names[0], 3), "open files stay readable");
    a.kill();
    drop(held);
    let started = Instant::now();
    eventually("the killed mount's session ends", Duration::from_secs(30), || {
        (cluster.status(cluster.leader()).mounts.len() == 1).then_some(())
    });
    println!("the killed mount's session ended after {:?}", started.elapsed());
    eventually("the mount's open orphans are freed", Duration::from_secs(20), || {
        (inodes() + names.len() as u64 <= with_held).then_some(())
    });
    cluster.assert_sound();
    sh(b.dir(), "echo on > f; [ $(cat f) = on ]; rm f");
}
