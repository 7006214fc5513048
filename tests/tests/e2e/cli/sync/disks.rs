//! `baton sync` with a disk that is mounted below its folder.

use baton_tests::harness::{Cluster, Place, Process, catch, eventually, folder, is_root, sh};
use rustix::mount::{UnmountFlags, mount_bind, unmount};
use rustix::process::Signal;
use std::path::PathBuf;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(30);
const MISSING: &str = "media/disk: the disk that was mounted there is missing";

/// A local folder `here` with a mount point, which is kept in step with `/kept`.
struct Kept {
    _cluster: Cluster,
    place: Place,
    at: PathBuf,
    /// The folder that stands for the disk.
    disk: PathBuf,
}

impl Kept {
    fn new() -> Option<Kept> {
        if !is_root() {
            eprintln!("SKIPPED: only root can mount a disk");
            return None;
        }
        let (cluster, disk) = (Cluster::start(), folder("disk"));
        let place = Place::new(&cluster, "kept");
        place.sh("mkdir -p here/media/disk");
        sh(&disk, "mkdir photos; echo 1 > photos/a; echo 2 > b");
        Some(Kept { at: place.here.join("here/media/disk"), _cluster: cluster, place, disk })
    }

    fn plug_in(&self) {
        mount_bind(&self.disk, &self.at).unwrap();
    }

    fn pull_out(&self) {
        unmount(&self.at, UnmountFlags::DETACH).unwrap();
    }

    fn once(&self) -> String {
        self.place.sh(ONCE)
    }

    fn start(&self) -> Process {
        let mut sync = self.place.begin("baton sync here $T --state state");
        sync.wait_for_line("in step", SOON);
        sync
    }

    fn files_in_the_tree(&self) -> String {
        self.place.sh("baton find $T -type f | sed s:$T/:: | sed s:media/disk/:+: | LC_ALL=C sort | xargs")
    }

    fn wait_for_files(&self, files: &str) {
        eventually(files, SOON, || (self.files_in_the_tree().trim() == files).then_some(()));
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        let _was_out = unmount(&self.at, UnmountFlags::DETACH);
    }
}

const ONCE: &str = "baton sync here $T --state state --once";

#[test]
fn files_of_a_missing_disk_stay_in_the_tree_and_the_rest_is_kept_in_step() {
    let Some(kept) = Kept::new() else { return };
    kept.plug_in();
    kept.once();
    kept.pull_out();
    kept.place.sh("echo 3 > here/c; echo 4 > d; baton put d $T/media/disk");
    kept.place.fails(ONCE, 1, MISSING);
    assert_eq!(kept.files_in_the_tree(), "+b +d +photos/a c\n");
    assert_eq!(sh(&kept.at, "ls -A"), "", "nothing is fetched into the bare mount point");

    // Desktops remove the mount point with the disk.
    kept.place.sh("rm -r here/media");
    kept.place.fails(ONCE, 1, MISSING);
    assert_eq!(kept.files_in_the_tree(), "+b +d +photos/a c\n");

    kept.place.sh("mkdir -p here/media/disk");
    kept.plug_in();
    sh(&kept.disk, "rm b");
    kept.once();
    assert_eq!(kept.files_in_the_tree(), "+d +photos/a c\n", "a removal on the disk counts");
    assert_eq!(sh(&kept.disk, "cat d"), "4\n");

    // The message says how to go on without the disk.
    kept.pull_out();
    kept.place.sh("baton mv $T/media/disk $T/saved");
    kept.once();
    assert_eq!(kept.place.sh("cat here/saved/photos/a here/saved/d"), "1\n4\n");
}

#[test]
fn a_disk_that_covers_files_removes_none_of_them() {
    let Some(kept) = Kept::new() else { return };
    sh(&kept.at, "echo below > covered");
    kept.once();
    kept.plug_in();
    assert!(!kept.place.sh(&format!("{ONCE} --dry-run")).contains("removed"));
    kept.once();
    assert_eq!(kept.files_in_the_tree(), "+b +covered +photos/a\n");
}

#[test]
fn a_disk_comes_and_goes_while_it_runs() {
    let Some(kept) = Kept::new() else { return };
    let sync = kept.start();
    kept.plug_in();
    kept.wait_for_files("+b +photos/a");
    kept.pull_out();
    eventually("it says so", SOON, || sync.said().contains(MISSING).then_some(()));
    sh(&kept.disk, "mkdir later; echo 3 > later/c");
    kept.plug_in();
    kept.wait_for_files("+b +later/c +photos/a");
    sh(&kept.at, "rm b");
    kept.wait_for_files("+later/c +photos/a");
    assert_eq!(sync.said().matches("removed").count(), 1, "{}", sync.said());
}

#[test]
fn a_disk_that_goes_while_files_are_fetched_gets_them_when_it_is_back() {
    const FILES: usize = 400;
    let Some(kept) = Kept::new() else { return };
    kept.plug_in();
    kept.once();
    kept.place.sh(&format!("mkdir new; seq {FILES} | split -l 1 - new/n; baton put new/* $T/media/disk"));
    let mut sync = kept.place.begin(ONCE);
    let on_the_disk = || std::fs::read_dir(&kept.disk).unwrap().count() - ["b", "photos"].len();
    catch("the first file is fetched", SOON, || (on_the_disk() > 0).then_some(()));
    kept.pull_out();
    sync.wait_for_end(SOON);
    kept.plug_in();
    assert!(!kept.once().contains("removed"));
    assert_eq!(sh(&kept.disk, "ls n* | wc -l").trim(), FILES.to_string());
}

/// The kernel drops the watches of a file system at its last unmount, and lists the new mount as it did the old one.
#[test]
fn changes_are_heard_of_on_a_disk_that_was_mounted_again_unseen() {
    let Some(kept) = Kept::new() else { return };
    let mount = "mount -o loop image here/media/disk";
    kept.place.sh(&format!("truncate -s 16M image; mkfs.ext4 -q image; {mount}"));
    let sync = kept.start();
    sync.signal(Signal::STOP);
    kept.place.sh(&format!("umount here/media/disk; {mount}"));
    sync.signal(Signal::CONT);
    sh(&kept.at, "echo 1 > a");
    kept.wait_for_files("+a");
}
