//! The caches of mounts and kernels are never old. There are two mounts of one cluster: one asks again and again, while
//! the other changes the answers.

use baton_tests::harness::load::{Stops, until_once_within};
use baton_tests::harness::{Cluster, Mount, catch, folder, go_first, number_from_env, ran_alone, sh, sh_within, sized};
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::fs::{self, File, Metadata, OpenOptions};
use std::io::{ErrorKind, Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::Barrier;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

pub(super) fn two(cluster: &Cluster) -> (Mount, Mount) {
    (Mount::start(&cluster.addresses()), Mount::start(&cluster.addresses()))
}

/// Asks so often that everything in this directory is cached.
pub(super) fn get_to_know(dir: &Path) {
    for _ in 0..8 {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            let is_file = fs::symlink_metadata(&path).unwrap().is_file();
            let _content = if is_file { fs::read(&path).unwrap() } else { Vec::new() };
            let _nothing = fs::symlink_metadata(dir.join("nothing")).unwrap_err();
        }
        thread::sleep(Duration::from_millis(20));
    }
}

pub(super) fn names(dir: &Path) -> BTreeSet<String> {
    fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
}

/// Every kind of change, each seen by the other mount as soon as it is done.
#[test]
fn changes_by_one_mount_are_seen_by_the_other_despite_its_cache() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.folder("d"), b.path("d"));
    for i in 0..5 {
        fs::write(here.join(format!("f{i}")), format!("first {i}")).unwrap();
    }
    let rounds = number_from_env("BATON_CACHE_ROUNDS", sized(2, 3));
    for round in 0..rounds {
        let (f, g) = (here.join("f0"), there.join("f0"));
        get_to_know(&there);
        fs::write(&f, format!("round {round}, longer than before")).unwrap();
        assert_eq!(fs::read_to_string(&g).unwrap(), format!("round {round}, longer than before"));

        get_to_know(&there);
        let open = File::open(&g).unwrap();
        let mut before = [0; 5];
        open.read_exact_at(&mut before, 0).unwrap();
        OpenOptions::new().write(true).open(&f).unwrap().write_all_at(b"ROUND", 0).unwrap();
        let mut after = [0; 5];
        open.read_exact_at(&mut after, 0).unwrap();
        assert_eq!((&before, &after), (b"round", b"ROUND"), "through a file that was open");

        get_to_know(&there);
        // The same length and the same times as before: only the content tells.
        let times = fs::metadata(&f).unwrap().modified().unwrap();
        let file = OpenOptions::new().write(true).open(&f).unwrap();
        file.write_all_at(b"Round", 0).unwrap();
        file.set_modified(times).unwrap();
        assert!(fs::read_to_string(&g).unwrap().starts_with("Round"));
        let mut last = [0; 5];
        open.read_exact_at(&mut last, 0).unwrap();
        assert_eq!(&last, b"Round");

        get_to_know(&there);
        fs::set_permissions(&f, fs::Permissions::from_mode(0o640)).unwrap();
        assert_eq!(fs::metadata(&g).unwrap().mode() & 0o777, 0o640);
        fs::set_permissions(&f, fs::Permissions::from_mode(0o644)).unwrap();
        assert_eq!(fs::metadata(&g).unwrap().mode() & 0o777, 0o644);

        get_to_know(&there);
        fs::rename(here.join("f1"), here.join("moved")).unwrap();
        assert_eq!(fs::metadata(there.join("f1")).unwrap_err().kind(), ErrorKind::NotFound);
        assert_eq!(fs::read_to_string(there.join("moved")).unwrap(), "first 1");
        fs::rename(here.join("moved"), here.join("f1")).unwrap();
        assert_eq!(names(&there), names(&here));

        get_to_know(&there);
        fs::write(here.join("nothing"), "something").unwrap();
        assert_eq!(fs::read_to_string(there.join("nothing")).unwrap(), "something");
        assert!(names(&there).contains("nothing"));
        fs::remove_file(here.join("nothing")).unwrap();
        assert_eq!(fs::metadata(there.join("nothing")).unwrap_err().kind(), ErrorKind::NotFound);
        assert!(!names(&there).contains("nothing"));

        get_to_know(&there);
        let links = |path: &Path| fs::metadata(path).map(|m: Metadata| m.nlink()).unwrap();
        fs::hard_link(here.join("f2"), here.join("second name")).unwrap();
        assert_eq!(links(&there.join("f2")), 2);
        fs::remove_file(here.join("second name")).unwrap();
        assert_eq!(links(&there.join("f2")), 1);

        // The same the other way round.
        get_to_know(&here);
        fs::write(there.join("f3"), format!("from there, {round}")).unwrap();
        assert_eq!(fs::read_to_string(here.join("f3")).unwrap(), format!("from there, {round}"));
        fs::create_dir(there.join("sub")).unwrap();
        assert!(fs::metadata(here.join("sub")).unwrap().is_dir());
        fs::remove_dir(there.join("sub")).unwrap();
        assert_eq!(fs::metadata(here.join("sub")).unwrap_err().kind(), ErrorKind::NotFound);
    }
    cluster.assert_sound();
}

/// A change of a directory's mode counts on the other mount at once.
#[test]
fn a_closed_directory_keeps_out_a_user_who_was_in_it_before() {
    if !baton_tests::harness::is_root() {
        eprintln!("SKIPPED: only root can be somebody else");
        return;
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let door = a.folder("door");
    fs::write(door.join("f"), "x").unwrap();
    fs::set_permissions(&door, fs::Permissions::from_mode(0o755)).unwrap();
    let pass = |mount: &Mount| {
        let line = "setpriv --reuid 1234 --regid 1234 --clear-groups cat door/f >/dev/null 2>&1 && echo in || echo out";
        sh(mount.dir(), line).trim().to_owned()
    };
    for _ in 0..3 {
        for _ in 0..6 {
            assert_eq!((pass(&a), pass(&b)), ("in".into(), "in".into()));
        }
        fs::set_permissions(&door, fs::Permissions::from_mode(0o700)).unwrap();
        assert_eq!((pass(&b), pass(&a)), ("out".into(), "out".into()));
        fs::set_permissions(&door, fs::Permissions::from_mode(0o755)).unwrap();
    }
}

/// A kernel lets an owner change the mode of a file, and remove the file from a folder where only owners may. The
/// kernel goes by the owner that it was told with the name.
#[test]
fn a_file_is_its_new_owners_on_every_mount_at_once() {
    if !baton_tests::harness::is_root() {
        return eprintln!("SKIPPED: only root can give files away");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let shared = a.folder("shared");
    fs::set_permissions(&shared, fs::Permissions::from_mode(0o1777)).unwrap();
    let may = |user: u32, line: &str| {
        let line =
            format!("setpriv --reuid {user} --regid {user} --clear-groups {line} 2>/dev/null && echo yes || echo no");
        sh(b.dir(), &line).trim() == "yes"
    };
    for round in 0..number_from_env("BATON_CACHE_ROUNDS", sized(2, 3)) {
        let name = format!("shared/{round}");
        fs::write(a.path(&name), "x").unwrap();
        std::os::unix::fs::chown(a.path(&name), Some(1111), None).unwrap();
        get_to_know(&b.path("shared"));
        assert!(may(1111, &format!("chmod 640 {name}")) && !may(2222, &format!("chmod 640 {name}")));
        get_to_know(&b.path("shared"));
        std::os::unix::fs::chown(a.path(&name), Some(2222), None).unwrap();
        assert!(may(2222, &format!("chmod 644 {name}")), "round {round}: the new owner changes the mode");
        get_to_know(&b.path("shared"));
        std::os::unix::fs::chown(a.path(&name), Some(1111), None).unwrap();
        assert!(!may(2222, &format!("rm -f {name}")) && may(1111, &format!("rm -f {name}")), "round {round}");
    }
}

/// The kernel would remove the capabilities in the name of the writer, who may not do that; and another mount has them cached.
#[test]
fn a_program_that_is_changed_or_given_away_has_no_capabilities_any_more_on_any_mount() {
    use rustix::fs::{XattrFlags, getxattr, setxattr};
    if !baton_tests::harness::is_root() {
        return eprintln!("SKIPPED: only root gives capabilities");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let as_user = "setpriv --reuid 1234 --regid 1234 --clear-groups";
    // CAP_NET_RAW, permitted: what `setcap` would write.
    let capability: Vec<u8> = [0x0200_0000_u32, 1 << 13, 0, 0, 0].iter().flat_map(|word| word.to_le_bytes()).collect();
    let writes = ["printf abc | dd of=f conv=notrunc status=none", "truncate -s 10 f", ": > f", "fallocate -l 5000 f"];
    let users = writes.map(|line| format!("{as_user} sh -ec '{line}'"));
    let roots = writes.map(str::to_owned).into_iter().chain(["chown 5:5 f".to_owned()]);
    for line in users.into_iter().chain(roots) {
        let (f, there) = (a.path("f"), b.path("f"));
        fs::write(&f, vec![1; 100]).unwrap();
        fs::set_permissions(&f, fs::Permissions::from_mode(0o777)).unwrap();
        let has = |path: &Path| getxattr(path, "security.capability", &mut [0; 64][..]);
        setxattr(&f, "security.capability", &capability, XattrFlags::empty()).unwrap();
        for _ in 0..8 {
            assert_eq!((has(&f), has(&there)), (Ok(20), Ok(20)), "before {line}");
        }
        sh(a.dir(), &line);
        let gone = Err(rustix::io::Errno::NODATA);
        assert_eq!((has(&f), has(&there)), (gone, gone), "{line}");
        fs::remove_file(&f).unwrap();
    }
    // A user who may not write takes nothing away.
    let f = a.path("closed");
    fs::write(&f, "closed").unwrap();
    fs::set_permissions(&f, fs::Permissions::from_mode(0o755)).unwrap();
    setxattr(&f, "security.capability", &capability, XattrFlags::empty()).unwrap();
    sh(a.dir(), &format!("! {as_user} truncate -s 10 closed 2>/dev/null"));
    assert_eq!(getxattr(&f, "security.capability", &mut [0; 64][..]), Ok(20));
    cluster.assert_sound();
}

/// One mount replaces a file by rename, over and over. Everybody else always finds one whole version, and never an
/// older one than before.
#[test]
fn a_file_that_is_replaced_is_always_there_and_whole() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (file, spare) = (a.path("f"), a.path("f.new"));
    let version = |n: u64| format!("{n:010}\n").repeat(500);
    fs::write(&file, version(0)).unwrap();
    let (written, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let look = |path: PathBuf| {
        let mut newest = 0;
        let mut times = 0u64;
        while !over.load(Ordering::SeqCst) {
            let at_least = written.load(Ordering::SeqCst);
            let mut text = String::new();
            File::open(&path).and_then(|mut f| f.read_to_string(&mut text)).unwrap();
            let lines: BTreeSet<&str> = text.lines().collect();
            assert_eq!((lines.len(), text.len()), (1, 5_500), "a mixture: {lines:?}");
            let seen: u64 = lines.first().unwrap().parse().unwrap();
            assert!(seen >= at_least.max(newest), "saw {seen} after {}", at_least.max(newest));
            newest = seen;
            times += 1;
            thread::sleep(Duration::from_millis(sized(1, 0)));
        }
        times
    };
    thread::scope(|scope| {
        let lookers: Vec<_> =
            [&a, &b, &b].map(|mount| mount.path("f")).into_iter().map(|path| scope.spawn(|| look(path))).collect();
        let stops = Stops(&over);
        for n in 1..=number_from_env("BATON_CACHE_RENAMES", sized(55, 200)) {
            fs::write(&spare, version(n)).unwrap();
            fs::rename(&spare, &file).unwrap();
            written.store(n, Ordering::SeqCst);
            if n % 50 == 0 {
                thread::sleep(Duration::from_millis(300)); // long enough for everybody to keep it
            }
        }
        drop(stops);
        for looker in lookers {
            assert!(looker.join().unwrap() > 10);
        }
    });
}

/// Exactly one of all who try to make a name succeeds.
#[test]
fn of_all_programs_that_make_a_name_one_succeeds() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let dir = a.folder("race");
    let rounds = number_from_env("BATON_CACHE_RACES", sized(30, 100));
    let dirs = [dir.clone(), b.path("race"), dir, b.path("race")];
    let won: u64 = thread::scope(|scope| {
        let racers = dirs.map(|dir| {
            scope.spawn(move || {
                let make = |n: &u64| OpenOptions::new().write(true).create_new(true).open(dir.join(format!("{n}")));
                (0..rounds).filter(|n| make(n).is_ok()).count() as u64
            })
        });
        racers.into_iter().map(|racer| racer.join().unwrap()).sum()
    });
    assert_eq!(won, rounds);
}

/// A program that opens a file, or makes it if it is not there, follows a link that another mount makes in that moment.
#[test]
fn a_link_that_appears_while_a_file_is_made_is_followed() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.folder("links"), b.path("links"));
    let mut links = 0;
    for round in 0..number_from_env("BATON_CACHE_RACES", sized(30, 100)) {
        let (name, target) = (format!("{round}"), format!("{round}-target"));
        let start = Barrier::new(2);
        thread::scope(|scope| {
            let link = scope.spawn(|| {
                start.wait();
                symlink(&target, here.join(&name))
            });
            start.wait();
            OpenOptions::new().create(true).append(true).open(there.join(&name)).expect("a file, or the link's target");
            links += u64::from(link.join().unwrap().is_ok());
        });
        assert_eq!(here.join(&name).is_symlink(), there.join(&target).exists());
    }
    println!("the link was first {links} times");
}

/// Two mounts that change one directory while each knows the other's names wait for each other a moment at most.
#[test]
fn mounts_that_work_in_one_directory_do_not_lock_each_other_up() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let dir = a.folder("both");
    let dirs = [dir, b.path("both")];
    let rounds = number_from_env("BATON_CACHE_ROUNDS", sized(2, 3));
    for round in 0..rounds {
        for i in 0..20 {
            fs::write(dirs[i % 2].join(format!("{round}-{i}")), "x").unwrap();
        }
        dirs.iter().for_each(|dir| get_to_know(dir));
        let longest = thread::scope(|scope| {
            let workers = [0, 1].map(|me: usize| {
                let dir = &dirs[me];
                scope.spawn(move || {
                    let mut longest = Duration::ZERO;
                    for i in (0..20).filter(|i| i % 2 != me) {
                        let began = Instant::now();
                        fs::rename(dir.join(format!("{round}-{i}")), dir.join(format!("{round}-{i}-moved"))).unwrap();
                        longest = longest.max(began.elapsed());
                    }
                    longest
                })
            });
            workers.into_iter().map(|worker| worker.join().unwrap()).max().unwrap()
        });
        println!("the longest rename took {longest:?}");
        assert!(longest < Duration::from_secs(5), "a rename took {longest:?}");
        let moved = |dir: &PathBuf| names(dir).iter().filter(|name| name.ends_with("-moved")).count() as u64;
        assert_eq!(dirs.each_ref().map(moved), [20 * (round + 1); 2]);
    }
}

/// Eight writers on two mounts append to one file.
#[test]
fn appended_lines_are_all_there_whole_and_in_order() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let times = number_from_env("BATON_CACHE_APPENDS", sized(30, 200));
    let append = |mount: &Mount, who: usize| {
        let path = mount.path("log");
        move || {
            for n in 0..times {
                let mut file = OpenOptions::new().append(true).create(true).open(&path).unwrap();
                file.write_all(format!("writer {who} line {n:06}\n").as_bytes()).unwrap();
            }
        }
    };
    thread::scope(|scope| {
        for who in 0..8 {
            scope.spawn(append(if who % 2 == 0 { &a } else { &b }, who));
        }
    });
    for mount in [&a, &b] {
        let text = fs::read_to_string(mount.path("log")).unwrap();
        for who in 0..8 {
            let prefix = format!("writer {who} line ");
            let lines: Vec<u64> = text.lines().filter_map(|l| l.strip_prefix(&prefix)?.parse().ok()).collect();
            assert_eq!(lines, (0..times).collect::<Vec<_>>(), "writer {who} on {}", mount.dir().display());
        }
        assert_eq!(text.lines().count() as u64, 8 * times);
    }
}

/// Programs on one mount follow a log that grows on another one, while others there ask for its size.
#[test]
fn a_program_that_follows_a_growing_file_reads_no_zeros() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("log"), "the first line\n").unwrap();
    let over = AtomicBool::new(false);
    let positions = [0; 4].map(AtomicU64::new);
    let follow = |position: &AtomicU64| {
        let (log, mut at, mut bytes) = (File::open(b.path("log")).unwrap(), 0, vec![0; 65_536]);
        while !over.load(Ordering::SeqCst) {
            let read = log.read_at(&mut bytes, at).unwrap();
            assert_eq!(bytes[..read].iter().position(|byte| *byte == 0), None, "zeros after byte {at}");
            at += read as u64;
            assert!(at > 0, "the first line is missing");
            position.store(at, Ordering::SeqCst);
        }
    };
    let have_read = |size| positions.iter().all(|at| at.load(Ordering::SeqCst) == size).then_some(());
    thread::scope(|scope| {
        for position in &positions {
            scope.spawn(|| follow(position));
        }
        for _ in 0..4 {
            scope.spawn(|| {
                while !over.load(Ordering::SeqCst) {
                    fs::metadata(b.path("log")).unwrap();
                }
            });
        }
        let _over = Stops(&over);
        let mut log = OpenOptions::new().append(true).open(a.path("log")).unwrap();
        for line in 0..=number_from_env("BATON_CACHE_LINES", sized(200, 1_000)) {
            log.write_all(format!("line {line}, {}\n", "x".repeat(line as usize % 60)).as_bytes()).unwrap();
            // A mount that works ahead could write the whole log before the first read.
            if line % 10 == 0 {
                let size = log.metadata().unwrap().len();
                catch("all followers reach the end of the log", Duration::from_secs(30), || have_read(size));
            }
        }
    });
}

/// The position after an append may be wrong (docs/semantics); the size is not.
#[test]
fn the_size_is_right_after_an_append_between_those_of_another_mount() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("log"), "").unwrap();
    let open = |mount: &Mount| OpenOptions::new().read(true).append(true).open(mount.path("log")).unwrap();
    let (mut here, mut there) = (open(&a), open(&b));
    for round in 1..=5 {
        let _known = (here.metadata().unwrap(), fs::metadata(a.path("log")).unwrap());
        there.write_all(b"from there").unwrap();
        here.write_all(b"here").unwrap();
        assert_eq!((here.metadata().unwrap().len(), here.seek(SeekFrom::End(0)).unwrap()), (round * 14, round * 14));
    }
}

/// A mount is stopped while it has copies. The others wait until these are over, and no longer. When the mount goes on,
/// it and its kernel know nothing old.
#[test]
fn a_mount_that_slept_knows_nothing_old() {
    go_first();
    if ran_alone() {
        return;
    }
    let cluster = Cluster::start();
    let (mut a, b) = two(&cluster);
    let (here, there) = (a.folder("d"), b.path("d"));
    let mut sleeps = |round: String, is_writer: bool| {
        if is_writer {
            fs::write(here.join("f"), "old").unwrap();
        }
        get_to_know(&here);
        let kept = File::open(here.join("f")).unwrap();
        a.process().signal(Signal::STOP);
        let began = Instant::now();
        fs::write(there.join("f"), format!("new {round}")).unwrap();
        fs::write(there.join(format!("made {round}")), "").unwrap();
        let took = began.elapsed();
        // If the kernel answers by itself now, it must not answer with overwritten bytes.
        let asked = {
            let path = here.join("f");
            thread::spawn(move || fs::read_to_string(path))
        };
        thread::sleep(Duration::from_millis(300));
        a.process().signal(Signal::CONT);
        assert_eq!(asked.join().unwrap().unwrap(), format!("new {round}"));
        let mut text = String::new();
        (&kept).read_to_string(&mut text).unwrap();
        assert_eq!(text, format!("new {round}"));
        assert!(here.join(format!("made {round}")).exists());
        took
    };
    let limit = Duration::from_secs(3);
    for round in 0..number_from_env("BATON_CACHE_ROUNDS", sized(2, 3)) {
        let took = until_once_within(limit, |attempt| sleeps(format!("{round}.{attempt}"), round == 0));
        assert!(took.iter().any(|took| *took < limit), "writing took {took:?}");
    }
}

/// The leader dies while both mounts have copies. Everybody sees every change that the next leader lets in.
#[test]
fn copies_end_with_the_leader_who_gave_them_out() {
    let mut cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.folder("d"), b.path("d"));
    fs::write(here.join("f"), "0").unwrap();
    for round in 1..=number_from_env("BATON_CACHE_KILLS", 2) {
        get_to_know(&here);
        get_to_know(&there);
        let leader = cluster.leader();
        cluster.kill(leader);
        fs::write(there.join("f"), round.to_string()).unwrap();
        assert_eq!(fs::read_to_string(here.join("f")).unwrap(), round.to_string());
        assert_eq!(fs::metadata(here.join("f")).unwrap().len(), round.to_string().len() as u64);
        cluster.restart(leader);
        cluster.wait_caught_up(leader, Duration::from_secs(30));
    }
    cluster.assert_sound();
}

/// Programs that people use, on two mounts in turn.
#[test]
fn a_tree_that_is_copied_here_is_the_same_there() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let from = folder("tree");
    sh(
        &from,
        "mkdir -p x/y/z; for i in $(seq 40); do echo $i > x/y/f$i; ln -s ../f$i x/y/z/l$i; done; chmod 700 x/y/z",
    );
    for round in 0..sized(2, 3) {
        let (one, other) = if round % 2 == 0 { (&a, &b) } else { (&b, &a) };
        let line = format!(
            "rm -rf {one}/t; cp -a {from} {one}/t; diff -r --no-dereference {from} {other}/t; (cd {other} && find t | sort) > {from}.o; \
             (cd {one} && find t | sort) > {from}.a; diff {from}.o {from}.a; ls -lR {other}/t > /dev/null",
            one = one.dir().display(),
            other = other.dir().display(),
            from = from.display()
        );
        sh_within(Duration::from_secs(60), Path::new("/"), &line);
    }
}

/// `sendfile`, `splice` and mappings go through the kernel's pages, also of files that are open for direct I/O.
#[test]
fn the_kernels_pages_show_what_the_other_mount_wrote() {
    const PAGE: usize = 4096;
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    fs::write(a.path("f"), vec![b'0'; 16 * PAGE]).unwrap();
    let open = |mount: &Mount| OpenOptions::new().read(true).write(true).open(mount.path("f")).unwrap();
    let (here, there) = (open(&a), open(&b));
    let (folder, rounds) = (folder("sent"), number_from_env("BATON_CACHE_SENDS", sized(30, 100)));
    let send = |at: u64| {
        let (sent, mut from) = (folder.join("sent"), at);
        assert_eq!(rustix::fs::sendfile(File::create(&sent).unwrap(), &here, Some(&mut from), PAGE).unwrap(), PAGE);
        fs::read(sent).unwrap()
    };
    for round in 0..rounds {
        let (byte, at) = (b'a' + (round % 26) as u8, round % 3 * PAGE as u64);
        there.write_all_at(&[byte; PAGE], at).unwrap();
        assert!(send(at).iter().all(|got| *got == byte), "an old page in round {round}");
        if round == rounds / 2 {
            thread::sleep(Duration::from_millis(1_500)); // from then on there are copies
        }
    }
}

/// The kernel forgets a long file in many steps, and each step makes it drop the answer with the new modification time.
#[test]
fn a_mount_that_was_stopped_reads_no_old_page() {
    const LEN: usize = 4 << 20;
    if ran_alone() {
        return;
    }
    let cluster = Cluster::start();
    let (mut a, b) = two(&cluster);
    let mut bytes = vec![0; LEN];
    let here = File::create(a.path("f")).unwrap();
    here.write_all_at(&bytes, 0).and_then(|()| here.sync_all()).unwrap();
    drop(here);
    let (reader, there) = (File::open(a.path("f")).unwrap(), OpenOptions::new().write(true).open(b.path("f")).unwrap());
    for round in 1..=3 {
        reader.read_exact_at(&mut bytes, 0).unwrap();
        a.process().signal(Signal::STOP);
        let written = there.write_all_at(&[round], LEN as u64 - 1);
        a.process().signal(Signal::CONT);
        written.and_then(|()| reader.read_exact_at(&mut bytes[..1], LEN as u64 - 1)).unwrap();
        assert_eq!(bytes[0], round);
    }
}
