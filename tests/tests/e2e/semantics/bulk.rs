//! Programs that look at many files ask few questions, and see nothing old.

use super::ahead::{held_file, is_delegated, mount};
use super::{TRIES_FOR, is_linux_at_least};
use baton_tests::harness::load::Stops;
use baton_tests::harness::{
    Cluster, Delay, Mount, Narrow, Place, Up, eventually, eventually_ok, folder, number_from_env, random, sh, sized,
};
use rustix::fs::{OFlags, XattrFlags, getxattr, listxattr, setxattr};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::time::{Duration, Instant};

/// Runs a shell line until it makes fewer than `most` calls. It has to print the same each time.
fn await_few_calls(mount: &Mount, line: &str, prints: &str, most: u64) {
    eventually_ok(TRIES_FOR, || {
        let before = mount.metric("call_seconds_count");
        assert_eq!(sh(mount.dir(), line), prints);
        let calls = mount.metric("call_seconds_count") - before;
        (1..most).contains(&calls).then_some(()).ok_or(format!("{calls} calls are too many"))
    });
}

/// Puts numbered directories with numbered empty files into the cluster.
fn put_tree(place: &Place, dirs: usize, files: usize) {
    place.sh(&format!("for d in $(seq {dirs}); do mkdir $d; (cd $d; seq {files} | xargs touch); done; baton put . $T"));
}

#[test]
fn the_kernel_keeps_the_entries_of_a_listing_until_they_change() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "listed");
    place.sh("seq 1000 | xargs touch; baton put . $T");
    let mount = Mount::start_with(cluster.address(cluster.leader()), &["--metrics", "127.0.0.1:0"]);
    let other = cluster.mount();
    let (here, there) = (mount.dir().join("listed"), other.dir().join("listed"));
    await_few_calls(&mount, "ls -l listed | grep -c ^-", "1000\n", 200);
    let first = || std::fs::read_dir(&here).unwrap().next().unwrap().unwrap().file_name();
    let name = first();
    std::fs::write(there.join(&name), "new").unwrap();
    assert_eq!(here.join(name).metadata().unwrap().len(), 3);
    let name = first();
    std::fs::remove_file(there.join(&name)).unwrap();
    assert!(!here.join(name).exists());
}

#[test]
fn the_kernel_keeps_listed_directories_until_they_change() {
    if !is_linux_at_least([6, 2]) {
        return eprintln!("SKIPPED: Linux before 6.2 keeps no listed directories");
    }
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "listed");
    place.sh("seq 300 | xargs mkdir; baton put . $T");
    let mount = Mount::start_with(cluster.address(cluster.leader()), &["--metrics", "127.0.0.1:0"]);
    let other = cluster.mount();
    let (here, there) = (mount.path("listed"), other.path("listed"));
    for (change, check) in [
        ("mkdir 1/new", "test $(stat -c %h 1) = 3"),
        ("chmod 711 2", "test $(stat -c %a 2) = 711"),
        ("mv 1 2", "test ! -e 1; ls -l 2; test -d 2/1/new"),
    ] {
        await_few_calls(&mount, "stat -c %F listed/* | grep -c directory", "300\n", 100);
        sh(&there, change);
        sh(&here, check);
    }
}

/// `find` reads all names of a directory before it looks at the first file.
#[test]
fn find_asks_the_mount_about_few_files_and_sees_their_changes() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "found");
    place.sh("seq 3000 | xargs touch; baton put . $T");
    let find = |mount: &Mount| sh(&mount.path("found"), "find . -type f -size +0 | sort");
    let mount = eventually_ok(TRIES_FOR, || {
        let mount = Mount::start_with(cluster.address(cluster.leader()), &["--metrics", "127.0.0.1:0"]);
        assert_eq!(find(&mount), "");
        let calls = mount.metric("call_seconds_count");
        if (1..300).contains(&calls) { Ok(mount) } else { Err(format!("{calls} calls are too many")) }
    });
    let other = cluster.mount();
    assert_eq!(find(&mount), "");
    sh(&other.path("found"), "echo new > 1; echo new > new; mv new 1500; rm 3000");
    assert_eq!(sh(&mount.path("found"), "cat 1 1500; test ! -e 3000"), "new\nnew\n");
    assert_eq!(find(&mount), "./1\n./1500\n");
}

/// `git status` looks at files without listing their directories.
#[test]
fn lookups_at_a_follower_bring_their_neighbours() {
    let cluster = Cluster::start();
    let writer = cluster.mount_by(&[cluster.leader()]);
    let mut folders = (0..).map(|number| number.to_string());
    eventually_ok(TRIES_FOR, || {
        let dir = folders.next().unwrap();
        sh(&writer.folder(&dir), "seq 2000 | xargs touch; sync .");
        sh(cluster.mount_by(&[cluster.leader()]).dir(), &format!("ls -l {dir}"));
        let mount = Mount::start_with(cluster.address(cluster.follower()), &["-o", "stay", "--metrics", "127.0.0.1:0"]);
        assert_eq!(sh(&mount.path(&dir), "seq 2000 | xargs stat -c %s | uniq"), "0\n");
        let asked = mount.metric("asked_total");
        (1..500).contains(&asked).then_some(()).ok_or(format!("{asked} questions are too many"))
    });
}

/// A frozen holder would lose its unsent changes.
#[test]
fn a_walk_takes_no_delegation_in_a_directory_that_it_leaves_out() {
    let cluster = Cluster::start();
    sh(mount(&cluster.addresses(), "op").dir(), "mkdir -p tree/built tree/walked; touch tree/built/file");
    eventually_ok(TRIES_FOR, || {
        let (holder, walker) = (mount(&cluster.addresses(), "fsync"), cluster.mount());
        let _file = held_file(&cluster, &holder, "tree/built/file", OFlags::empty());
        sh(walker.dir(), "find tree -name built -prune -o -print");
        let is_kept = (0..5).all(|_| is_delegated(&cluster, &holder, "tree/built/file"));
        is_kept.then_some(()).ok_or("the holder has returned the file")
    });
}

/// `BATON_READERS=30` has more mounts read.
#[test]
fn a_change_of_one_listed_file_costs_each_mount_one_recall() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "shared");
    place.sh("seq 100 | xargs touch; baton put . $T");
    let start = |_| Mount::start_with(&cluster.addresses(), &["--metrics", "127.0.0.1:0"]);
    let readers: Vec<Mount> = (0..number_from_env("BATON_READERS", 4)).map(start).collect();
    let recalls = || readers.iter().map(|mount| mount.metric("recalled_total"));
    let all_see = |changed: usize| {
        for mount in &readers {
            assert_eq!(sh(mount.dir(), "find shared -type f -size +0").lines().count(), changed);
        }
    };
    let (writer, mut changed) = (cluster.mount(), 0);
    eventually_ok(TRIES_FOR, || {
        all_see(changed);
        changed += 1;
        let (before, began) = (Vec::from_iter(recalls()), Instant::now());
        std::fs::write(writer.path(&format!("shared/{changed}")), "new").unwrap();
        println!("the change took {:?}", began.elapsed());
        let got = Vec::from_iter(recalls().zip(before).map(|(now, before)| now - before));
        all_see(changed);
        got.iter().all(|got| *got == 1).then_some(()).ok_or(format!("each mount gets one recall, and not {got:?}"))
    });
}

/// About 27,000 files fit. While the kernel may keep them all, the mount has no room for a page and asks for single files.
/// The delay makes the number of these questions independent of the processor's speed.
#[test]
fn a_directory_larger_than_the_cache_comes_in_bulk() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "many");
    place.sh("mkdir many; cd many; seq 36000 | xargs touch; baton put . $T");
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(2)).address();
    let mount = eventually_ok(TRIES_FOR, || {
        let mount = Mount::start_with(&format!("{far}:/many"), &["-o", "cache=16M,stay", "--metrics", "127.0.0.1:0"]);
        assert_eq!(sh(mount.dir(), "find . -type f -size 0 | wc -l"), "36000\n");
        let (asked, copies) = (mount.metric("asked_total"), mount.metric("copies"));
        assert!(asked > 0 && copies < 3 * 36_000, "{asked} questions brought {copies} copies");
        if asked < 2_000 { Ok(mount) } else { Err(format!("{asked} questions are too many")) }
    });
    place.sh("for name in 1 4000 8000; do baton append $T/$name text; done");
    assert_eq!(sh(mount.dir(), "find . -type f -size +0 | sort"), "./1\n./4000\n./8000\n");
}

/// The cache holds about 29,000 of the 36,000 files. `sleep` stands for a program that works on each directory.
#[test]
fn repeated_walks_beyond_the_cache_fetch_a_part_of_the_tree_and_see_all_changes() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "walked");
    put_tree(&place, 72, 500);
    let mount = Mount::start_with(cluster.address(cluster.leader()), &["-o", "cache=24M", "--metrics", "127.0.0.1:0"]);
    let walk = || sh(&mount.path("walked"), "find . -type d -exec sleep 0.02 ';' -o -size +0 -print | wc -l");
    eventually_ok(TRIES_FOR, || {
        let before = mount.metric("listed_total");
        assert_eq!(walk(), "0\n");
        let listed = mount.metric("listed_total") - before;
        (1..18_000).contains(&listed).then_some(()).ok_or(format!("{listed} entries were fetched"))
    });
    assert!(mount.metric("evicted_total") > 0);
    sh(&cluster.mount().path("walked"), "for dir in *; do echo new > $dir/7; done; sync .");
    assert_eq!(walk(), "72\n");
}

/// Each attempt has a new mount, because a lost lease on a busy machine empties the cache.
#[test]
fn a_listing_after_lookups_fetches_few_entries() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "checked");
    put_tree(&place, 10, 100);
    eventually_ok(TRIES_FOR, || {
        let mount = Mount::start_with(cluster.address(cluster.leader()), &["--metrics", "127.0.0.1:0"]);
        let tree = mount.path("checked");
        sh(&tree, "for dir in $(seq 10); do stat $(seq -f $dir/%g 100); done");
        let guessed = mount.metric("listed_total");
        assert_eq!(sh(&tree, "find . -type f | wc -l"), "1000\n");
        let listed = mount.metric("listed_total") - guessed;
        (guessed >= 900 && listed < 150).then_some(()).ok_or(format!("{listed} entries were fetched after {guessed}"))
    });
}

/// A walk waits for the guesses that are under way, which a lost node never answers.
#[test]
fn walks_beyond_the_cache_see_every_file_while_leaders_are_killed() {
    let mut cluster = Cluster::start();
    let place = Place::new(&cluster, "walked");
    put_tree(&place, 60, 600);
    let mount = Mount::start_with(&cluster.addresses(), &["-o", "cache=16M", "--metrics", "127.0.0.1:0"]);
    let (tree, stop) = (mount.path("walked"), AtomicBool::new(false));
    let calls = || mount.metric("call_seconds_count");
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::SeqCst) {
                assert_eq!(sh(&tree, "find . -type f -size 0 | wc -l"), "36000\n");
            }
        });
        let _stops = Stops(&stop);
        for _ in 0..sized(2, 4) {
            let (leader, before) = (cluster.leader(), calls());
            eventually("the walks go on", TRIES_FOR, || (calls() > before + 100).then_some(()));
            cluster.kill(leader);
            cluster.restart(leader);
        }
    });
}

/// Short files share their stream with the questions by which a mount looks for a nearer node, every three seconds.
#[test]
fn a_mount_does_not_leave_its_node_because_of_its_own_traffic() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "busy");
    place.sh("mkdir made; cd made; head -c 7200000 /dev/urandom | split -b 60000; baton put . $T");
    eventually_ok(TRIES_FOR, || {
        let link = Narrow::to(cluster.address(cluster.leader()), 1_000_000).address();
        let mount = Mount::start_with(&link, &["--metrics", "127.0.0.1:0"]);
        assert_eq!(sh(mount.dir(), "echo busy/* | xargs -P 8 -n 15 cat | wc -c"), "7200000\n");
        let stayed = mount.metrics().lines().any(|line| line.ends_with("kind=\"welcome\"} 1"));
        stayed.then_some(()).ok_or("the mount stays at its node")
    });
}

#[test]
fn a_walk_far_from_the_nodes_waits_for_few_of_its_directories() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "tree");
    put_tree(&place, 20, 10);
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(25)).address();
    await_few_questions(&far, 15, |mount| assert_eq!(sh(mount.dir(), "ls -lR tree | grep -c ^-"), "200\n"));
}

#[test]
fn readers_far_from_the_nodes_ask_for_few_of_their_bytes_and_see_changes() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "read");
    let made = "mkdir made; cd made; seq 100 | split -l 1; head -c 24M /dev/urandom > long; baton put . $T >&2";
    let sum = place.sh(&format!("{made}; cat * | cksum"));
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(25)).address();
    let mount = await_few_questions(&far, 40, |mount| assert_eq!(sh(mount.dir(), "cat read/* | cksum"), sum));
    let change = "for f in xab long; do printf y | dd of=$f conv=notrunc,fsync status=none; done; cat * | cksum";
    let changed = sh(&cluster.mount().path("read"), change);
    assert_ne!(changed, sum);
    assert_eq!(sh(mount.dir(), "cat read/* | cksum"), changed);
}

/// Has new mounts at a node run a program, until it waits for fewer than `most` answers. Returns that mount.
fn await_few_questions(address: &str, most: u64, program: impl Fn(&Mount)) -> Mount {
    eventually_ok(TRIES_FOR, || {
        let mount = Mount::start_with(address, &["-o", "stay", "--metrics", "127.0.0.1:0"]);
        program(&mount);
        let asked = mount.metric("asked_total");
        if (1..most).contains(&asked) { Ok(mount) } else { Err(format!("{asked} questions are too many")) }
    })
}

#[test]
fn photos_are_fetched_ahead_and_show_later_changes() {
    read_in_both_orders(100);
}

#[test]
fn short_files_are_fetched_ahead_and_show_later_changes() {
    read_in_both_orders(4);
}

/// Reads 240 of 300 files in the order of their making and of their names, and then all after a change of the next ones.
fn read_in_both_orders(kib: u32) {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "files");
    // Files with neighbouring names are made far apart, whatever order the local folder has.
    let shuffled = "for n in $(seq 0 299); do echo x$((100 + n * 19 % 300)); done";
    place.sh(&format!("head -c {}K /dev/urandom | split -a 3 --numeric-suffixes=100 -b {kib}K", 300 * kib));
    place.sh(&format!("baton put $({shuffled}) $T"));
    let writer = mount(&cluster.addresses(), "op");
    for order in ["ls -i | sort -n | grep -o 'x.*'", "ls"] {
        let names = sh(&writer.path("files"), order);
        let names = Vec::from_iter(names.lines());
        let read = format!("cat {} | cksum", names[..240].join(" "));
        let sum = place.sh(&read);
        let readers = [format!("ls -l > /dev/null; {read}"), read].map(|line| {
            await_few_questions(cluster.address(cluster.leader()), 40, |reader| {
                assert_eq!(sh(&reader.path("files"), &line), sum);
            })
        });
        let next = names[240..245].join(" ");
        let change = format!("for f in {next}; do echo {next} | dd of=$f conv=notrunc status=none; done");
        sh(&writer.path("files"), &change);
        let changed = place.sh(&format!("{change}; cat x* | cksum"));
        readers.iter().for_each(|reader| assert_eq!(sh(&reader.path("files"), "cat x* | cksum"), changed));
    }
}

#[test]
fn a_search_path_asks_few_questions_and_finds_new_names() {
    let cluster = Cluster::start();
    put_tree(&Place::new(&cluster, "path"), 3, 20);
    let search = "for f in $(seq 100); do for d in 1 2 3; do test ! -e $d/$f.h || echo $d/$f; done; done";
    let readers = [cluster.leader(), cluster.follower()].map(|node| {
        await_few_questions(cluster.address(node), 60, |reader| assert_eq!(sh(&reader.path("path"), search), ""))
    });
    // The kernel comes to keep a name that is missed again and again.
    await_few_calls(&readers[0], "for i in $(seq 1000); do test ! -e path/1/1.h; done", "", 200);
    sh(&readers[1].path("path"), "touch 1/1.h; mv 1/2 2/2.h; ln 1/3 3/3.h");
    readers.iter().for_each(|reader| assert_eq!(sh(&reader.path("path"), search), "1/1\n2/2\n3/3\n"));
}

#[test]
fn a_listing_from_before_a_delegation_denies_no_newer_name() {
    let cluster = Cluster::start();
    let (holder, other) = (mount(&cluster.addresses(), "fsync"), mount(&cluster.addresses(), "op"));
    let mut dirs = 0..;
    eventually_ok(TRIES_FOR, || {
        let dir = dirs.next().unwrap().to_string();
        sh(other.dir(), &format!("mkdir {dir}; touch shared"));
        let here = holder.path(&dir);
        sh(&here, "for f in a b c; do ls -l; : > $f; done; ln ../shared d");
        let was_delegated = is_delegated(&cluster, &holder, &dir);
        for recalls in ["chmod u+x shared", "ls -lR; chmod -R u+x ."] {
            sh(other.dir(), recalls);
            sh(&here, "cat a b c d; test ! -e e");
        }
        was_delegated.then_some(()).ok_or("the directory was not delegated")
    });
}

#[test]
fn extended_attributes_come_in_groups_and_show_later_changes() {
    let cluster = Cluster::start();
    let writer = mount(&cluster.addresses(), "op");
    sh(&writer.folder("tagged"), "seq 100 | xargs touch");
    let file = |mount: &Mount, number: u8| mount.path(&format!("tagged/{number}"));
    let set = |number, name: &str, value| setxattr(file(&writer, number), name, &[value], XattrFlags::empty()).unwrap();
    let check = |reader: &Mount, number, names: &[u8], value| {
        let mut bytes = [0; 64];
        let len = listxattr(file(reader, number), &mut bytes).unwrap();
        assert_eq!(&bytes[..len], names);
        assert_eq!((getxattr(file(reader, number), "user.a", &mut bytes), bytes[0]), (Ok(1), value));
    };
    (1..=100).for_each(|number| set(number, "user.a", number));
    let readers = [cluster.leader(), cluster.follower()].map(|node| {
        await_few_questions(cluster.address(node), 50, |reader| {
            (1..=100).for_each(|number| check(reader, number, b"user.a\0", number));
        })
    });
    ["user.a", "user.b"].into_iter().for_each(|name| set(50, name, 0));
    readers.iter().for_each(|reader| check(reader, 50, b"user.a\0user.b\0", 0));
}

/// The kernel asks for no attributes before a read of a file that is open for writing too.
#[test]
fn short_direct_reads_ask_few_questions_again_after_a_change_and_see_the_next_one() {
    const LEN: usize = 4 << 20;
    let cluster = Cluster::start();
    let (a, mut bytes) = (mount(&cluster.addresses(), "op"), random(1, LEN));
    let b = mount(&cluster.addresses(), "fsync");
    std::fs::write(a.path("table"), &bytes).unwrap();
    let [writer, reader] = [&a, &b].map(|at| File::options().read(true).write(true).open(at.path("table")).unwrap());
    for round in 0..2 {
        bytes[LEN / 2] = round;
        writer.write_all_at(&[round], LEN as u64 / 2).unwrap();
        eventually_ok(TRIES_FOR, || {
            let (before, mut page) = (b.sent("ask"), [0; 4_096]);
            for (at, expected) in (0..).step_by(page.len()).zip(bytes.chunks(page.len())) {
                reader.read_exact_at(&mut page, at).unwrap();
                assert!(page == expected, "at {at}");
            }
            let asked = b.sent("ask") - before;
            (asked < 50).then_some(()).ok_or(format!("{asked} questions are too many"))
        });
    }
}

#[test]
fn random_reads_in_a_small_table_ask_few_questions_and_see_changes() {
    let cluster = Cluster::start();
    let place = Place::new(&cluster, "db");
    place.sh("mkdir made; cd made; head -c 4M /dev/urandom > table; baton put . $T");
    let other = cluster.mount();
    let table = other.path("db/table");
    let read_all = |file: &File| {
        let (expected, mut page) = (std::fs::read(&table).unwrap(), [0; 4096]);
        for at in (0..1_024).map(|step| step * 421 % 1_024 * 4_096) {
            file.read_exact_at(&mut page, at as u64).unwrap();
            assert!(page == expected[at..at + page.len()], "at {at}");
        }
    };
    let (file, _mount) = eventually_ok(TRIES_FOR, || {
        let mount = Mount::start_with(cluster.address(cluster.leader()), &["--metrics", "127.0.0.1:0"]);
        // The kernel keeps no pages of a file that is open for writing.
        let file = File::options().read(true).write(true).open(mount.path("db/table")).unwrap();
        read_all(&file);
        let asked = mount.metric("asked_total");
        if asked < 200 { Ok((file, mount)) } else { Err(format!("{asked} questions are too many")) }
    });
    File::options().write(true).open(&table).unwrap().write_all_at(b"changed", 2 << 20).unwrap();
    read_all(&file);
    drop(file);
}

/// Returns the bytes that a cluster's only node reads from its files during some work.
fn read_by_node(cluster: &mut Cluster, work: impl FnOnce()) -> u64 {
    let counts = format!("/proc/{}/io", cluster.process(1).id());
    let read = || std::fs::read_to_string(&counts).unwrap().split_whitespace().nth(1).unwrap().parse::<u64>().unwrap();
    let before = read();
    work();
    read() - before
}

#[test]
fn a_file_with_many_small_overwrites_is_read_with_few_requests() {
    const SIZE: usize = 2 << 20;
    let mut cluster = Cluster::start_in(&[folder("node")]);
    let (writer, reader, mut bytes) = (cluster.mount(), cluster.mount(), random(1, SIZE));
    std::fs::write(writer.path("file"), &bytes).unwrap();
    let file = File::options().write(true).open(writer.path("file")).unwrap();
    for at in (0..SIZE).step_by(1_024) {
        bytes[at..at + 7].copy_from_slice(b"patched");
        file.write_all_at(b"patched", at as u64).unwrap();
    }
    file.sync_all().unwrap();
    let read = read_by_node(&mut cluster, || assert!(std::fs::read(reader.path("file")).unwrap() == bytes));
    assert!(read < 8 * SIZE as u64, "the node has read {read} bytes");
}

#[test]
fn a_holder_asks_for_few_of_its_own_files_and_reads_its_later_changes() {
    let cluster = Cluster::start();
    let mount = Mount::start_with(&cluster.addresses(), &["--metrics", "127.0.0.1:0"]);
    let dir = mount.folder("own");
    eventually_ok(TRIES_FOR, || {
        sh(&dir, "rm -f x*; seq 300 | split -l 1; sync .");
        let before = mount.metric("asked_total");
        assert_eq!(sh(&dir, "cat x* | cksum"), sh(&dir, "seq 300 | cksum"));
        let asked = mount.metric("asked_total") - before;
        if asked < 50 { Ok(()) } else { Err(format!("{asked} questions are too many")) }
    });
    assert_eq!(sh(&dir, "printf y | dd of=xab conv=notrunc status=none; cat xaa xab xac"), "1\ny\n3\n");
}

#[test]
fn writers_to_one_file_do_not_wait_for_each_other() {
    let cluster = Cluster::start();
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(25)).address();
    let mount = Mount::start_with(&far, &["-o", "parallel_writes,durable=op,stay", "--metrics", "127.0.0.1:0"]);
    let file = &File::create(mount.path("image")).unwrap();
    file.set_len(8).unwrap();
    eventually_ok(TRIES_FOR, || {
        let at_once = std::thread::scope(|scope| {
            let writers =
                Vec::from_iter((0..8).map(|me| scope.spawn(move || file.write_all_at(&[me], me.into()).unwrap())));
            let looks = std::iter::repeat_with(|| mount.metric("calls_waiting"));
            looks.take_while(|_| writers.iter().any(|writer| !writer.is_finished())).max()
        });
        (at_once > Some(4)).then_some(()).ok_or(format!("most writes are under way at once, and not {at_once:?}"))
    });
    assert_eq!(std::fs::read(mount.path("image")).unwrap(), [0, 1, 2, 3, 4, 5, 6, 7]);
}

#[test]
fn a_killed_mount_loses_no_synced_write_of_many_writers_to_one_file() {
    let cluster = Cluster::start();
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(5)).address();
    let mut mount = Mount::start_with(&far, &["-o", "parallel_writes,stay", "--metrics", "127.0.0.1:0"]);
    let (file, synced) = (&held_file(&cluster, &mount, "image", OFlags::empty()), [const { AtomicU8::new(0) }; 16]);
    // A held file is open for appending.
    rustix::fs::fcntl_setfl(file, OFlags::empty()).unwrap();
    file.write_all_at(&[0; 16], 0).unwrap();
    std::thread::scope(|scope| {
        for (at, synced) in (0..).zip(&synced) {
            let saves = move |round: &u8| file.write_all_at(&[*round], at).and_then(|()| file.sync_data()).is_ok();
            scope.spawn(move || (1..=255).take_while(saves).for_each(|round| synced.store(round, Ordering::SeqCst)));
        }
        eventually("ten rounds", TRIES_FOR, || synced.iter().all(|one| one.load(Ordering::SeqCst) >= 10).then_some(()));
        mount.process().kill();
    });
    let (found, synced) = (std::fs::read(cluster.mount().path("image")).unwrap(), synced.map(AtomicU8::into_inner));
    assert!((0..16).all(|at| found[at] >= synced[at]), "found {found:?}, synced {synced:?}");
}

#[test]
fn a_mount_of_up_sees_a_change_just_ahead_of_its_reads_in_a_large_file() {
    let up = Up::start(&folder("up"), 2);
    sh(up.dir(0), "head -c 24M /dev/urandom > large; truncate -s 1G large; sync large");
    let open = |mount| File::options().read(true).write(true).open(up.dir(mount).join("large")).unwrap();
    let (writer, reader) = (open(0), open(1));
    let mut expected = vec![0; 24 << 20];
    writer.read_exact_at(&mut expected, 0).unwrap();
    let mut piece = vec![0; 100_000];
    for at in (0..20 << 20).step_by(piece.len()) {
        if at == 10_000_000 {
            expected[12 << 20..][..3].copy_from_slice(b"new");
            writer.write_all_at(b"new", 12 << 20).unwrap();
        }
        reader.read_exact_at(&mut piece, at as u64).unwrap();
        assert!(expected[at..].starts_with(&piece), "at {at}");
    }
}
