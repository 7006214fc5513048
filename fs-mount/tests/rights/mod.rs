//! Permissions on a real mount: the checks of the kernel, and those of the operations.
//!
//! These tests act as several users, so they need root. Without root they are skipped, and say so.

use crate::sh;
use crate::support::{Fs, InMemory};
use rustix::fs::XattrFlags;
use std::fs::{self, Permissions};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::PermissionsExt;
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

/// Returns a new mount, if this process can mount an overlay on it.
fn for_overlays() -> Option<Fs> {
    if !fs::read_to_string("/proc/filesystems").is_ok_and(|known| known.contains("\toverlay\n")) {
        eprintln!("SKIPPED: this kernel has no overlayfs");
        return None;
    }
    as_root()
}

#[test]
fn a_program_keeps_its_privileges_when_overlayfs_copies_it_up_and_loses_them_with_a_new_owner() {
    let Some(fs) = for_overlays() else { return };
    let folder = tempfile::tempdir().unwrap();
    let lower = folder.path().join("lower");
    fs::create_dir(&lower).unwrap();
    let programs = [("touched", 0o4755), ("moved", 0o2755), ("capable", 0o755), ("given", 0o6755)];
    // CAP_NET_RAW, as `setcap` writes it.
    let capability = [0x0200_0001_u32, 1 << 13, 0, 0, 0].map(u32::to_le_bytes).concat();
    for (name, mode) in programs {
        fs::write(lower.join(name), "program").unwrap();
        std::os::unix::fs::chown(lower.join(name), Some(5), Some(6)).unwrap();
        fs::set_permissions(lower.join(name), Permissions::from_mode(mode)).unwrap();
        rustix::fs::setxattr(lower.join(name), "security.capability", &capability, XattrFlags::empty()).unwrap();
    }
    for more in ["", ",metacopy=on"] {
        let script = format!(
            "d={}; mkdir -p $d/merged upper work
             unshare -m sh -ec \"mount -t overlay none -o lowerdir=$d/lower,upperdir=upper,workdir=work{more} $d/merged
             cd $d/merged; touch touched capable; mv moved away; chown 7:8 given; stat -c '%a %u' touched away capable given\"",
            folder.path().display()
        );
        assert_eq!(sh(&fs, &script), "4755 5\n2755 5\n755 5\n755 7\n", "with the options{more}");
        let is_capable =
            |name| rustix::fs::getxattr(fs.path("upper").join(name), "security.capability", &mut [0; 64][..]).is_ok();
        assert_eq!(["touched", "away", "capable", "given"].map(is_capable), [true, true, true, false]);
        sh(&fs, "rm -rf upper work");
    }
}

/// Containers use such a folder as the layer above their images.
#[test]
fn overlayfs_takes_a_folder_of_the_mount_as_its_upper_one() {
    let Some(fs) = for_overlays() else { return };
    let folder = tempfile::tempdir().unwrap();
    for more in ["", ",userxattr"] {
        let script = format!(
            "d={}; mkdir -p $d/lower/dir $d/merged upper work
             echo old > $d/lower/file; echo gone > $d/lower/gone; echo in > $d/lower/dir/in; echo far > $d/lower/far
             mount -t overlay none -o lowerdir=$d/lower,upperdir=upper,workdir=work{more} $d/merged
             cd $d/merged
             echo new >> file; rm gone; mv far near; rm -r dir; mkdir dir; echo made > dir/made
             cat file near dir/made; ls . dir
             cd /; umount $d/merged; cat $d/lower/file; rm -rf $d/lower",
            folder.path().display()
        );
        assert_eq!(
            sh(&fs, &script),
            "old\nnew\nfar\nmade\n.:\ndir\nfile\nnear\n\ndir:\nmade\nold\n",
            "with the options{more}"
        );
        assert_eq!(sh(&fs, "stat -c '%F %t:%T' upper/gone upper/far"), "character special file 0:0\n".repeat(2));
        sh(&fs, "rm -rf upper work");
    }
}
