//! Permissions on a real mount: the checks of the kernel, and those of the operations.
//!
//! These tests act as several users, so they need root. Without root they are skipped, and say so.

use crate::sh;
use crate::support::{Fs, InMemory};
use rustix::fs::{XattrFlags, getxattr, setxattr};
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

/// Returns a new mount, if this process can act as other users.
fn as_root() -> Option<Fs> {
    is_root().then(Fs::new)
}

pub(crate) fn is_root() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        eprintln!("SKIPPED: only root can be somebody else");
    }
    is_root
}

/// Whether a script succeeds for a user who is in a group of his own and in `groups`.
pub(crate) fn may(fs: &Fs, user: u32, groups: &[u32], script: &str) -> bool {
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={user}"), format!("--regid={user}")]);
    match groups {
        [] => command.arg("--clear-groups"),
        groups => command.arg(format!("--groups={}", groups.iter().map(u32::to_string).collect::<Vec<_>>().join(","))),
    };
    let output = command.args(["sh", "-ec", script]).current_dir(fs.root()).output().unwrap();
    output.status.success()
}

fn python(fs: &Fs, script: &str, arguments: &[&Path]) -> String {
    let output = Command::new("python3").args(["-c", script]).args(arguments).current_dir(fs.root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn pipes_sockets_and_devices_open_for_those_who_may() {
    let Some(fs) = as_root() else { return };
    sh(&fs, "mkfifo pipe; mknod null c 1 3; chmod 600 pipe null");
    let listen = "import socket,os; s=socket.socket(socket.AF_UNIX); s.bind('socket'); os.chmod('socket',0o600)";
    python(&fs, listen, &[]);
    let connect = "python3 -c \"import socket,errno,sys\n\
        e=socket.socket(socket.AF_UNIX).connect_ex('socket')\nsys.exit(e==errno.EACCES)\"";
    for open in ["exec 3<>pipe", "exec 3>null", connect] {
        assert!(!may(&fs, 1234, &[], open), "{open} by a stranger");
    }
    sh(&fs, "chown 1234 pipe null socket");
    for open in ["exec 3<>pipe", "exec 3>null", connect] {
        assert!(may(&fs, 1234, &[], open), "{open} by the owner");
    }
}

/// Tests `fs.protected_symlinks`, `_hardlinks` and `_regular`, if they are on here.
#[test]
fn users_of_a_shared_folder_are_kept_from_each_others_traps() {
    let Some(fs) = as_root() else { return };
    let is_on = |name: &str| fs::read_to_string(format!("/proc/sys/fs/{name}")).is_ok_and(|text| text.trim() != "0");
    sh(&fs, "mkdir t; chmod 1777 t; echo secret > secret; chmod 600 secret; echo open > open");
    assert!(may(&fs, 1111, &[], "ln -s ../open t/link; echo > t/file; chmod 666 t/file"));
    for (protection, trap) in [
        ("protected_symlinks", "cat t/link"),
        ("protected_hardlinks", "ln secret t/hard"),
        ("protected_regular", "echo x > t/file"),
    ] {
        if is_on(protection) {
            assert!(!may(&fs, 2222, &[], trap), "{protection}: {trap}");
        } else {
            eprintln!("SKIPPED: sysctl fs.{protection} is 0 here");
        }
    }
}

/// The kernel looks up the name again for any user who comes by. If that fails, the kernel takes away what is mounted there.
#[test]
fn a_stranger_detaches_nothing_by_looking() {
    let Some(fs) = as_root() else { return };
    sh(&fs, "mkdir -p closed/below; chmod 700 closed; mount -t tmpfs none closed/below; touch closed/below/there");
    for _ in 0..3 {
        assert!(!may(&fs, 1234, &[], "stat closed/below"));
        assert!(fs.path("closed/below/there").exists());
    }
    sh(&fs, "umount closed/below");
}

#[test]
fn a_program_of_any_name_keeps_its_groups() {
    let Some(fs) = as_root() else { return };
    let name = std::ffi::OsStr::from_bytes(b"caf\xe9");
    let folder = tempfile::tempdir().unwrap();
    fs::set_permissions(folder.path(), Permissions::from_mode(0o755)).unwrap();
    fs::copy("/bin/cat", folder.path().join(name)).unwrap();
    sh(&fs, "echo x > members; chmod 640 members; echo x > others; chmod 604 others; chown 0:4321 members others");
    for (file, member, stranger) in [("members", true, false), ("others", false, true)] {
        let reads = |groups: &str| {
            let user = ["--reuid=1234", "--regid=1234", groups];
            let mut command = Command::new("setpriv");
            let output = command.args(user).arg(folder.path().join(name)).arg(fs.path(file)).output().unwrap();
            output.status.success()
        };
        assert_eq!((reads("--groups=4321"), reads("--clear-groups")), (member, stranger), "{file}");
    }
}

#[test]
fn a_strangers_change_takes_setgid_also_without_group_execute() {
    let Some(fs) = as_root() else { return };
    let changes = ["printf x | dd of=f conv=notrunc status=none", "fallocate -l 4096 f", "truncate -s 10 f", ": > f"];
    for change in changes {
        for (groups, left) in [(&[][..], "666\n"), (&[4321], "2666\n")] {
            sh(&fs, "echo x > f; chown 0:4321 f; chmod 2666 f");
            assert!(may(&fs, 1234, groups, change), "{change}");
            assert_eq!(sh(&fs, "stat -c %a f"), left, "{change} by a user with the groups {groups:?}");
            sh(&fs, "rm f");
        }
    }
}

/// Opens a file by its handle, as NFS servers, backups and fanotify do, through a mount whose kernel never saw the file.
#[test]
fn a_file_is_opened_by_its_handle() {
    const HANDLE: &str = "import ctypes,os,sys\n\
        libc=ctypes.CDLL(None,use_errno=True)\n\
        class Handle(ctypes.Structure): _fields_=[('bytes',ctypes.c_uint),('kind',ctypes.c_int),('data',ctypes.c_ubyte*128)]\n\
        handle=Handle(128); mount=ctypes.c_int()\n\
        assert libc.name_to_handle_at(-100,sys.argv[1].encode(),ctypes.byref(handle),ctypes.byref(mount),0)==0\n\
        other=os.open(sys.argv[2],os.O_RDONLY)\n\
        def opened():\n\
        \x20   fd=libc.open_by_handle_at(other,ctypes.byref(handle),os.O_RDONLY)\n\
        \x20   return fd if fd>=0 else os.strerror(ctypes.get_errno())\n";
    if !is_root() {
        return;
    }
    let memory = Arc::new(InMemory::new());
    let (fs, other) = (Fs::of(memory.clone()), Fs::of(memory));
    sh(&fs, "mkdir -p a/b; echo inside > a/b/f");
    let read = format!("{HANDLE}print(os.read(opened(),100).decode())");
    assert_eq!(python(&fs, &read, &[&fs.path("a/b/f"), other.root()]), "inside");
    let list = format!("{HANDLE}fd=opened(); print(os.listdir(fd), os.readlink(f'/proc/self/fd/{{fd}}')[-4:])");
    assert_eq!(python(&fs, &list, &[&fs.path("a/b"), other.root()]), "['f'] /a/b");
    let stale = format!("{HANDLE}os.unlink(sys.argv[1]); print(opened())");
    assert_eq!(python(&fs, &stale, &[&fs.path("a/b/f"), other.root()]), "Stale file handle");
}

fn can_mount_overlays() -> bool {
    let is_known = fs::read_to_string("/proc/filesystems").is_ok_and(|known| known.contains("\toverlay\n"));
    if !is_known {
        eprintln!("SKIPPED: this kernel has no overlayfs");
    }
    is_known && is_root()
}

/// Runs a script in an overlay of `lower`, whose `upper` and `work` folders are on this mount.
fn in_overlay(fs: &Fs, lower: &Path, options: &str, script: &str) -> String {
    let merged = tempfile::tempdir().unwrap();
    let (lower, at) = (lower.display(), merged.path().display());
    let mount = format!("mount -t overlay none -o lowerdir={lower},upperdir=upper,workdir=work{options} {at}");
    sh(fs, &format!("mkdir -p upper work; unshare -m sh -ec '{mount}; cd {at}; {script}'"))
}

#[test]
fn overlayfs_copies_a_program_up_with_the_privileges_that_no_writer_of_it_lacks() {
    let Some(fs) = can_mount_overlays().then(Fs::new) else { return };
    let folder = tempfile::tempdir().unwrap();
    let lower = folder.path();
    // Each program has an owner, a mode and a capability. The last columns are its mode and its capability afterwards.
    let programs = [
        ("touched", 0, 0o4755, 0o4755, true),
        ("moved", 0, 0o2755, 0o2755, true),
        ("plain", 0, 0o755, 0o755, true),
        ("given", 0, 0o6755, 0o755, false),
        ("writable", 0, 0o6775, 0o775, false),
        ("users", 5, 0o6755, 0o4755, false),
    ];
    // CAP_NET_RAW, as `setcap` writes it.
    let capability = [0x0200_0001_u32, 1 << 13, 0, 0, 0].map(u32::to_le_bytes).concat();
    for (name, owner, mode, ..) in programs {
        let program = lower.join(name);
        fs::write(&program, "program").unwrap();
        chown(&program, Some(owner), Some(6)).unwrap();
        fs::set_permissions(&program, Permissions::from_mode(mode)).unwrap();
        setxattr(&program, "security.capability", &capability, XattrFlags::empty()).unwrap();
    }
    fs::hard_link(lower.join("touched"), lower.join("link")).unwrap();
    for more in ["", ",metacopy=on", ",index=on"] {
        let script = "touch touched plain writable users; mv moved away; mv away moved; chown 7:8 given";
        in_overlay(&fs, lower, more, script);
        for (name, _, _, mode, is_capable) in programs {
            let copy = fs.path("upper").join(name);
            let found = fs::metadata(&copy).unwrap().permissions().mode() & 0o7777;
            let capability = getxattr(&copy, "security.capability", &mut [0; 64][..]);
            assert_eq!((found, capability.is_ok()), (mode, is_capable), "{name}, with the options{more}");
        }
        sh(&fs, "rm -rf upper work");
    }
}

/// The second mount's kernel has never seen the lower file, as after a reboot.
#[test]
fn an_overlay_with_all_its_folders_in_the_tree_moves_to_another_mount() {
    if !can_mount_overlays() {
        return;
    }
    for more in ["", ",index=on", ",metacopy=on"] {
        let tree = Arc::new(InMemory::new());
        let [first, second] = [(); 2].map(|()| Fs::of(tree.clone()));
        let lower = Path::new("lower");
        sh(&first, "mkdir lower; echo old > lower/file; echo same > lower/touched");
        in_overlay(&first, lower, more, "echo new >> file; touch touched");
        let seen = in_overlay(&second, lower, more, "cat file touched file touched; rm file; ls");
        assert_eq!(seen, "old\nnew\nsame\n".repeat(2) + "touched\n", "with the options{more}");
    }
}

/// Containers use such a folder as the layer above their images.
#[test]
fn overlayfs_takes_a_folder_of_the_mount_as_its_upper_one() {
    let Some(fs) = can_mount_overlays().then(Fs::new) else { return };
    let lower = tempfile::tempdir().unwrap();
    fs::create_dir(lower.path().join("dir")).unwrap();
    for name in ["file", "gone", "dir/in", "far"] {
        fs::write(lower.path().join(name), "old\n").unwrap();
    }
    for more in ["", ",userxattr"] {
        let script = "echo new >> file; rm gone; mv far near; rm -r dir; mkdir dir; echo made > dir/made
                      cat file near dir/made; ls . dir";
        let seen = in_overlay(&fs, lower.path(), more, script);
        assert_eq!(seen, "old\nnew\nold\nmade\n.:\ndir\nfile\nnear\n\ndir:\nmade\n", "with the options{more}");
        assert_eq!(fs::read(lower.path().join("file")).unwrap(), b"old\n");
        assert_eq!(sh(&fs, "stat -c '%F %t:%T' upper/gone upper/far"), "character special file 0:0\n".repeat(2));
        sh(&fs, "rm -rf upper work");
    }
}
