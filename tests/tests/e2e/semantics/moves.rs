//! Programs find and keep their directories and files when another mount moves them.

use super::ahead::{PATIENCE, mount};
use super::caches::{get_to_know, names, two};
use baton_tests::harness::load::beside;
use baton_tests::harness::{Cluster, Delay, Mount, eventually, folder, is_root, number_from_env, sh, sized, skip};
use rustix::fs::{AtFlags, Mode, OFlags, renameat, statat};
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Renames a directory into the place of one that another mount moved out of the same parent. The program has the old
/// parent locked, so the kernel may not forget the old place in time. Unless root's mount helps, the program then gets
/// ESTALE, and the next try succeeds (docs/semantics).
fn moves_on(from: &Path, to: &Path) {
    let stale = |error: &std::io::Error| error.kind() == ErrorKind::StaleNetworkFileHandle;
    let mut outcome = fs::rename(from, to);
    for _ in 1..5 {
        if !is_root() && outcome.as_ref().is_err_and(stale) {
            outcome = fs::rename(from, to);
        }
    }
    outcome.unwrap_or_else(|error| panic!("{} to {}: {error}", from.display(), to.display()));
}

/// Another mount moves a directory whose old place this mount knew. The directory is found where it is now, whatever is
/// going on in the old place, and a program here moves it on.
#[test]
fn a_directory_that_another_mount_moved_is_found_and_moved_on() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let (here, there) = (a.folder("d"), b.path("d"));
    for dir in ["x", "y", "z"] {
        fs::create_dir(here.join(dir)).unwrap();
    }
    let rounds = number_from_env("BATON_CACHE_MOVES", sized(6, 20));
    let moves = |kind: &str| {
        for round in 0..rounds {
            let [x, y, z] = ["x", "y", "z"].map(|dir| format!("{dir}/{kind}{round}"));
            fs::create_dir(here.join(&x)).unwrap();
            fs::write(here.join(&x).join("f"), "inside").unwrap();
            // The other mount looks at the directory by its name, in a listing with attributes, or at a file in it.
            match round % 3 {
                0 => drop(fs::metadata(there.join(&x)).unwrap()),
                // The listing may not find files that come and go there meanwhile.
                1 => drop(sh(&there, "ls -l x 2>&1 || true")),
                _ => drop(fs::read(there.join(&x).join("f")).unwrap()),
            }
            fs::rename(here.join(&x), here.join(&y)).unwrap();
            if round % 2 == 0 {
                assert!(fs::metadata(there.join(&y)).unwrap().is_dir(), "{kind}");
                fs::create_dir(there.join(&y).join("sub")).unwrap();
            } else {
                fs::rename(there.join(&y), there.join(&z)).unwrap();
                assert_eq!(fs::read_to_string(there.join(&z).join("f")).unwrap(), "inside");
            }
        }
    };
    moves("calm");
    // This rename goes from the old parent to the new one, so the program that looks has both directories locked.
    fs::create_dir(here.join("x/from")).unwrap();
    fs::metadata(there.join("x/from")).unwrap();
    fs::rename(here.join("x/from"), here.join("y/from")).unwrap();
    fs::create_dir(here.join("x/other")).unwrap();
    moves_on(&there.join("x/other"), &there.join("y/from"));
    assert_eq!(fs::read_dir(here.join("y/from")).unwrap().count(), 0);
    let made = AtomicU64::new(0);
    let make = |file: &str| {
        fs::write(there.join(file), "").unwrap();
        fs::remove_file(there.join(file)).unwrap();
        made.fetch_add(1, Ordering::SeqCst);
    };
    beside(&[&|| make("x/file0"), &|| make("x/file1")], || moves("busy"));
    let made = made.into_inner();
    assert!(made > 10, "{made}: it was not busy");
}

#[test]
fn a_directory_in_use_is_moved_on_after_another_mount_has_moved_it() {
    if !is_root() {
        return eprintln!("SKIPPED: only root's mount can open the new parent by its handle");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let [x, y, z] = ["x", "y", "z"].map(|dir| File::open(a.folder(dir)).unwrap());
    for (name, has_successor, target) in [("onward", false, &z), ("back", false, &x), ("rotated", true, &z)] {
        let old = format!("x/{name}");
        let _in_use = File::create(a.folder(&old).join("log")).unwrap();
        fs::rename(b.path(&old), b.path("y/moved")).unwrap();
        if has_successor {
            fs::create_dir(a.path(&old)).unwrap();
        }
        renameat(&y, "moved", target, name).expect(name);
    }
    // The directory takes a name that this kernel knows, and the program names whole paths.
    let _in_use = ["x/next", "y/current"].map(|dir| File::create(a.folder(dir).join("log")).unwrap());
    sh(b.dir(), "rm y/current/log; mv -T x/next y/current");
    fs::rename(a.path("y/current"), a.path("z/last")).unwrap();
    assert_eq!(sh(b.dir(), "echo */*/log").trim(), "x/back/log z/last/log z/onward/log z/rotated/log");
}

#[test]
fn a_directory_in_use_is_moved_on_while_its_new_parent_is_listed() {
    if !is_root() {
        return eprintln!("SKIPPED: only root's mount can open the new parent by its handle");
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let top = a.folder("top");
    let [_, y, z] = ["x", "top/y", "z"].map(|dir| File::open(a.folder(dir)).unwrap());
    let list = || assert_eq!(fs::read_dir(&top).unwrap().count(), 1);
    beside(&[&list, &list], || {
        for name in (0..sized(50, 200)).map(|round| round.to_string()) {
            let _in_use = File::create(a.folder(&format!("x/{name}")).join("log")).unwrap();
            fs::rename(b.path("x").join(&name), b.path("top/y").join(&name)).unwrap();
            // The kernel may keep a listed directory only after the mount has fetched it again.
            (0..50).for_each(|_| list());
            renameat(&y, &name, &z, &name).expect(&name);
        }
    });
}

/// The kernel has looked up the directory that a `rename` replaces, and marks that one as dead afterwards.
#[test]
fn a_directory_that_is_moved_away_just_before_it_is_replaced_keeps_its_files() {
    let cluster = Cluster::start();
    // The recall of the name is still on its way when this mount renames.
    let far = Delay::to(cluster.address(cluster.leader()), Duration::from_millis(20)).address();
    let (a, b) = (Mount::start_with(&far, &["-o", "stay,durable=op"]), mount(&cluster.addresses(), "op"));
    for is_listed_first in [false, true] {
        let mut rounds = 0..;
        let (top, _in_use) = eventually("the kernel takes the directory for dead", PATIENCE, || {
            let top = format!("{is_listed_first}-{}", rounds.next()?);
            sh(b.dir(), &format!("mkdir {top}; cd {top}; mkdir current next; echo kept > current/f"));
            let (here, there) = (a.path(&top), b.path(&top));
            let in_use = File::open(here.join("current")).unwrap();
            fs::metadata(here.join("next")).unwrap();
            std::thread::scope(|scope| {
                scope.spawn(|| fs::rename(there.join("current"), there.join("old")).unwrap());
                std::thread::sleep(Duration::from_millis(5));
                fs::rename(here.join("next"), here.join("current"))
            })
            .ok()?;
            statat(&in_use, "f", AtFlags::empty()).is_err().then_some((here, in_use))
        });
        if is_listed_first {
            assert_eq!(names(&top).len(), 2);
        }
        assert_eq!(sh(&top, "mkdir old/sub; ls old; cat old/f"), "f\nsub\nkept\n");
    }
}

#[test]
fn a_directory_in_use_stays_usable_when_its_old_name_is_taken_again() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "mkdir -p d/current d/next; touch d/current/f");
    let in_use = File::open(a.path("d/current")).unwrap();
    sh(b.dir(), "mv d/current d/old");
    fs::rename(a.path("d/next"), a.path("d/current")).unwrap();
    assert_eq!(sh(a.dir(), "ls d/old"), "f\n");
    statat(&in_use, "f", AtFlags::empty()).unwrap();
}

/// A program asks for the path of its working directory or of its open files, and some programs die if the kernel says that these
/// are gone.
#[test]
fn names_in_use_stay_valid_when_another_mount_touches_them() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let dir = a.folder("d");
    let file = dir.join("f");
    fs::write(&file, "x").unwrap();
    let mut program = Command::new("sleep");
    let mut program = program.arg("600").current_dir(&dir).stdin(File::open(&file).unwrap()).spawn().unwrap();
    let links = ["cwd", "fd/0"].map(|link| PathBuf::from(format!("/proc/{}/{link}", program.id())));
    let mut paths = Vec::new();
    for _ in 0..number_from_env("BATON_CACHE_ROUNDS", sized(2, 3)) {
        get_to_know(a.dir());
        get_to_know(&dir);
        // The folder is not empty, so this fails.
        fs::remove_dir(b.path("d")).unwrap_err();
        fs::rename(b.path("d/f"), b.path("d/g")).unwrap();
        fs::rename(b.path("d/g"), b.path("d/f")).unwrap();
        paths.extend(links.iter().map(|link| fs::read_link(link).unwrap()));
    }
    program.kill().unwrap();
    program.wait().unwrap();
    let gone = |path: &&PathBuf| path.to_string_lossy().ends_with(" (deleted)");
    assert_eq!(paths.iter().find(gone), None, "{paths:?}");
}

/// Containers lay single files over those of a volume, and their runtimes check paths through `O_PATH` descriptors.
#[test]
fn an_unchanged_name_stays_in_the_kernel_when_another_mount_gets_its_directory() {
    if !is_root() {
        return skip("only root mounts");
    }
    let (cluster, local) = (Cluster::start(), folder("over"));
    let (a, b) = (mount(&cluster.addresses(), "op"), mount(&cluster.addresses(), "fsync"));
    sh(a.dir(), &format!("mkdir d; echo below > d/f; touch d/g; echo above > {}/f", local.display()));
    let held = rustix::fs::open(a.path("d/g"), OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).unwrap();
    let script = format!(
        "mount --bind {}/f d/f
         for new in $(seq 10); do cat d/f d/g; : > {}/$new; done
         cat d/f",
        local.display(),
        b.path("d").display()
    );
    assert_eq!(sh(a.dir(), &format!("unshare -m sh -ec '{script}'")), "above\n".repeat(11));
    assert_eq!(fs::read_link(format!("/proc/self/fd/{}", held.as_raw_fd())).unwrap(), a.path("d/g"));
}
