//! A mount that hangs can be ended, and its programs come free.

use baton_fs_mount::fuse::{Connection, status_field};
use baton_tests::harness::load::Stops;
use baton_tests::harness::{Cluster, Mount, Net, Process, Up, baton, eventually, folder, is_root, sh, sized};
use rustix::process::Signal;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const NODES: usize = 3;
const PAGE: u64 = 4096;
/// After this time the mount's lease is over, and its kernel was told to forget pages.
const LEASE: Duration = Duration::from_secs(2);
const FREE: Duration = Duration::from_secs(5);

struct Scene {
    net: Net,
    _cluster: Cluster,
    mount: Mount,
}

impl Scene {
    fn new() -> Option<Scene> {
        Scene::with(&[])
    }

    fn with(options: &[&str]) -> Option<Scene> {
        let net = Net::start(NODES + 1)?;
        net.enter();
        let cluster = Cluster::start_on(&net, &[0; NODES].map(|_| folder("node")), &[]);
        let mount = Mount::start_at_with(&net, NODES, &cluster.addresses(), options);
        Some(Scene { net, _cluster: cluster, mount })
    }

    /// Starts programs that read pages all over a file of which the mount has a copy, until they fail.
    fn readers(&self, how_many: u64) -> Vec<JoinHandle<()>> {
        const SIZE: u64 = 64 << 20;
        let path = self.mount.path("big");
        std::fs::write(&path, vec![7; SIZE as usize]).unwrap();
        self.mount.sync();
        // The mount asks for a copy of a file that is read often.
        for _ in 0..30 {
            let _byte = File::open(&path).unwrap().read_at(&mut [0; 1], 0).unwrap();
            std::thread::sleep(Duration::from_millis(80));
        }
        let read = move |file: File, seed: u64| {
            let mut at = seed;
            while file.read_at(&mut [0; 1], (at >> 33) % (SIZE / PAGE) * PAGE).is_ok() {
                at = at.wrapping_mul(6364136223846793005).wrapping_add(1442695040888963407);
            }
        };
        (0..how_many)
            .map(|seed| {
                let file = File::open(&path).unwrap();
                std::thread::spawn(move || read(file, seed))
            })
            .collect()
    }

    fn cut_off(&self) {
        (0..NODES).for_each(|node| self.net.cut(node, NODES));
        std::thread::sleep(LEASE);
    }

    /// Waits until the process is gone with all its threads.
    fn ends_by(&mut self, signal: Signal) {
        self.mount.process().signal(signal);
        self.mount.process().wait_for_end(FREE);
    }

    fn ends_by_repeated(&mut self, signal: Signal) {
        let process = self.mount.process();
        eventually("the mount ends", FREE, || {
            process.signal(signal);
            (!process.is_running()).then_some(())
        });
    }
}

fn come_free(programs: Vec<JoinHandle<()>>) {
    let since = Instant::now();
    while !programs.iter().all(JoinHandle::is_finished) {
        assert!(since.elapsed() < FREE, "programs hang though the mount is gone");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// A thread of the dying mount must not wait in the kernel for a page that is being read: it would keep the device open, and the kernel
/// would never give up the read.
#[test]
fn a_mount_that_hangs_can_be_killed_and_its_programs_come_free() {
    let Some(mut scene) = Scene::new() else { return };
    let readers = scene.readers(100);
    scene.cut_off();
    scene.ends_by(Signal::KILL);
    come_free(readers);
}

#[test]
fn a_mount_that_hangs_ends_when_it_is_told_to_and_its_programs_come_free() {
    let Some(mut scene) = Scene::new() else { return };
    let readers = scene.readers(10);
    scene.cut_off();
    scene.ends_by(Signal::TERM);
    come_free(readers);
    assert!(std::fs::read_dir(scene.mount.dir()).unwrap().next().is_none(), "the mount is still there");
}

#[test]
fn a_mount_ends_when_it_is_told_to_though_its_files_are_in_use_without_its_path() {
    let cluster = Cluster::start();
    let mut mount = cluster.mount();
    let _open = File::create(mount.path("file")).unwrap();
    sh(Path::new("/"), &format!("fusermount3 -uz {}", mount.dir().display()));
    mount.process().signal(Signal::TERM);
    assert!(mount.process().wait_for_end(2 * FREE).success());
    assert!(mount.process().said().contains("programs still use its files"));
}

/// Python maps files for us: a mapping would need unsafe code.
fn maps_and_writes(mount: &Mount) -> Child {
    std::fs::write(mount.path("map"), vec![7; 4 << 20]).unwrap();
    let script = "import mmap,time\n\
        f=open('map','r+b'); m=mmap.mmap(f.fileno(),0)\n\
        for at in range(0,len(m),4096): m[at]=1\n\
        print('mapped',flush=True); time.sleep(600)\n";
    let mut command = Command::new("python3");
    command.args(["-c", script]).current_dir(mount.dir()).stdout(Stdio::piped()).stderr(Stdio::null());
    let mut program = command.spawn().unwrap();
    let mut said = [0; 6];
    program.stdout.as_mut().unwrap().read_exact(&mut said).unwrap();
    assert_eq!(&said, b"mapped");
    program
}

#[test]
fn a_mount_that_is_in_use_ends_with_the_mapped_pages_of_its_programs_or_reports_their_loss() {
    let mut cluster = Cluster::start();
    for has_nodes in [true, false] {
        let mut mount = cluster.mount();
        let mut program = maps_and_writes(&mount);
        mount.sync();
        if !has_nodes {
            cluster.kill_all();
        }
        mount.process().signal(Signal::TERM);
        let has_succeeded = mount.process().wait_for_end(Duration::from_secs(60)).success();
        program.kill().unwrap();
        program.wait().unwrap();
        if !has_nodes {
            cluster.start_all();
        }
        // The kernel may have written the pages by itself, and a busy cluster may stall.
        let bytes = std::fs::read(cluster.mount().path("map")).unwrap();
        let is_whole = bytes.iter().step_by(PAGE as usize).all(|first| *first == 1);
        let said = mount.process().said();
        assert!(if has_succeeded { is_whole } else { said.contains("may be lost") }, "{said}");
        assert!(has_succeeded || !has_nodes || said.contains("waiting for"), "{said}");
    }
}

/// The guard watches a process whose main thread has ended and has left another one, as in a mount that hangs.
#[test]
fn a_guard_aborts_its_own_connection_after_the_mount_has_left_its_path() {
    if !is_root() {
        return;
    }
    let cluster = Cluster::start();
    let mut mount = cluster.mount();
    let (open, connection) = (File::create(mount.path("file")).unwrap(), Connection::at(mount.dir()).unwrap());
    let Connection { path, device, serial: Some(serial) } = connection else { return eprintln!("SKIPPED: no /sys") };
    sh(Path::new("/"), &format!("fusermount3 -uz {}", path.display()));
    let script = "import ctypes,threading,time\n\
        threading.Thread(target=time.sleep,args=[600]).start(); ctypes.CDLL(None).pthread_exit(0)";
    let mut python = Command::new("python3");
    python.args(["-c", script]);
    let stuck = Process::start("stuck", python);
    let is_dead = || status_field(stuck.id(), "State:").filter(|state| state.starts_with('Z'));
    eventually("the main thread ends", 4 * FREE, is_dead);
    let guard = |serial: u64| {
        let guard = format!("{:?} guard-mount {} {device} {path:?} {serial}", baton().get_program(), stuck.id());
        let control = "cd /sys/fs/fuse; mountpoint -q connections || mount -t fusectl none connections";
        sh(Path::new("/"), &format!("unshare --mount sh -c '{control}; {guard}'"));
    };
    guard(serial + 1);
    open.sync_all().expect("that guard belongs to another mount with this device");
    guard(serial);
    mount.process().wait_for_end(2 * FREE);
}

/// The kernel writes changed pages before it forgets them, and nobody answers such a write.
#[test]
fn a_mount_that_hangs_can_be_killed_while_a_program_has_changed_a_mapped_file() {
    for (signal, durable) in [(Signal::KILL, "fsync"), (Signal::TERM, "op"), (Signal::TERM, "fsync")] {
        let Some(mut scene) = Scene::with(&["-o", &format!("durable={durable}")]) else { return };
        let mut program = maps_and_writes(&scene.mount);
        // A write of a mapped page that is under way when the mount is cut off does not end (docs/operations).
        std::thread::sleep(LEASE);
        scene.cut_off();
        if (signal, durable) == (Signal::TERM, "fsync") {
            // The kernel may have written pages just after the cut, and the mount waits for such changes.
            scene.ends_by_repeated(signal);
        } else {
            scene.ends_by(signal);
        }
        program.kill().unwrap();
        program.wait().unwrap();
    }
}

/// Another mount works on the same names and pages, so the kernel is told to forget some at every moment, and the process is killed in the
/// middle of that now and then: only its guard can end the mount then.
#[test]
fn programs_come_free_whenever_their_mount_is_killed() {
    let cluster = Cluster::start();
    let other = cluster.mount();
    let folder = other.folder("busy");
    let stop = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::SeqCst) {
                works(&folder).expect("this mount stays");
            }
        });
        let _stops = Stops(&stop);
        for round in 0..sized(6, 12) {
            let mount = cluster.mount();
            let folder = mount.path("busy");
            // This folder is gone when nothing is mounted any more.
            let works = move || while works(&folder).is_ok() && folder.is_dir() {};
            let programs: Vec<_> = (0..4).map(|_| std::thread::spawn(works.clone())).collect();
            std::thread::sleep(Duration::from_millis(300 + 7 * round));
            mount.kill();
            come_free(programs);
        }
    });
}

/// Makes, reads, renames and removes files on which others work as well. An error means that the mount is gone.
fn works(folder: &Path) -> std::io::Result<()> {
    let fine = |outcome: std::io::Result<()>| match outcome {
        Err(error) if !matches!(error.kind(), ErrorKind::NotFound | ErrorKind::StaleNetworkFileHandle) => Err(error),
        _ => Ok(()),
    };
    let (one, two) = (folder.join("one"), folder.join("two"));
    fine(std::fs::write(&one, [1; 10_000]))?;
    for _ in 0..4 {
        fine(std::fs::read(&one).map(drop))?;
    }
    fine(std::fs::rename(&one, &two))?;
    fine(std::fs::read(&two).map(drop))?;
    fine(std::fs::remove_file(&two))
}

#[test]
fn baton_up_frees_the_locks_of_a_mount_that_was_ended_by_force() {
    if !is_root() {
        return;
    }
    let up = Up::start(&folder("data"), 2);
    let held = File::create(up.dir(0).join("file")).unwrap();
    held.lock().unwrap();
    let wanted = File::open(up.dir(1).join("file")).unwrap();
    assert!(wanted.try_lock().is_err());
    // The open file keeps the mount in its place, but its connection is aborted.
    let _busy = rustix::mount::unmount(up.dir(0), rustix::mount::UnmountFlags::FORCE);
    eventually("the lock is free", Duration::from_secs(30), || wanted.try_lock().ok());
}
