//! A mount that tries to get beyond its row: out of its folder, to other users' files, or to write at all.

use super::hostile::{Hostile, call, connect, ino, name, read, write};
use super::site::{SOON, Site};
use crate::semantics::ahead::{held_file, is_delegated};
use baton_core::meta::locks::LockKind;
use baton_core::meta::ops::*;
use baton_core::meta::{Answer, Op, Query};
use baton_core::session::{Command, ToNode};
use baton_core::types::{Cookie, Cred, Errno, Ino, SliceId};
use baton_tests::harness::{eventually, go_first, is_root, program, sh, sh_within, skip, try_sh};
use rustix::fs::OFlags;
use std::assert_matches;
use std::fs::{self, File, Permissions};
use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tonic::Code;

/// Returns the commands that change or lock a file by its number.
fn changes_of(ino: Ino, own: Ino) -> Vec<Op> {
    vec![
        write(ino).into(),
        SetAttr { ino, mode: None, uid: None, gid: None, size: Some(0), atime: None, mtime: None, opened: true }.into(),
        Fallocate { ino, offset: 0, len: 1, how: FallocateHow::PunchHole, keep_size: true }.into(),
        CopyRange { from: own, from_offset: 0, to: ino, to_offset: 0, len: 1 }.into(),
        CopyRange { from: ino, from_offset: 0, to: own, to_offset: 0, len: 1 }.into(),
        Lock { ino, owner: 1, kind: LockKind::Flock, pid: 1, start: 0, end: 1, exclusive: true, ticket: None }.into(),
    ]
}

fn list(ino: Ino) -> Query {
    ReadDir { ino, after: Cookie(0), max: 10, attrs: true }.into()
}

#[test]
fn a_mount_cannot_leave_its_folder_at_any_node() {
    let mut site = Site::start(3);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir in out; echo mine > in/f; echo private > out/f");
    let [inside, outside, own, foreign] = ["in", "out", "in/f", "out/f"].map(|path| ino(mount.path(path)));
    let guest = site.guest("eve", "--path /in");
    for id in site.cluster.ids() {
        let mut eve = Hostile::open(site.cluster.address(id), &guest, id);
        let lookup = |dir, name| Query::from(Lookup { dir, name });
        let rename = |dir, new_dir, how| Op::from(Rename { dir, name: name("f"), new_dir, new_name: name("f"), how });
        eve.lease();
        for query in [
            lookup(inside, LookupName::DotDot),
            lookup(foreign, LookupName::Dot),
            lookup(outside, LookupName::Name(name("f"))),
            list(Ino::ROOT),
            read(foreign).into(),
            GetAttr { ino: foreign }.into(),
            ListXattr { ino: foreign }.into(),
            ListRules { only: None }.into(),
        ] {
            assert_eq!(eve.ask(query.clone()), Err(Errno::EACCES), "{query:?}");
        }
        let of_names = [
            Link { ino: foreign, dir: inside, name: name("l") }.into(),
            Link { ino: own, dir: outside, name: name("l") }.into(),
            Unlink { dir: outside, name: name("f") }.into(),
            rename(outside, inside, RenameHow::Replace),
            rename(inside, outside, RenameHow::Exchange),
        ];
        for op in of_names.into_iter().chain(changes_of(foreign, own)) {
            assert_eq!(eve.act(op.clone()), Err(Errno::EACCES), "{op:?}");
        }
        assert_eq!(eve.copies, [], "a refusal has brought copies");
        eve.act(write(own)).and(eve.ask(read(own))).unwrap();
    }
    assert_eq!(sh(mount.dir(), "ls out; cat out/f"), "f\nprivate\n");
    ["Lookup", "ReadLayout", "Link", "Rename"].into_iter().for_each(|what| site.logged("guest eve", what));
    sh(mount.dir(), "ln -s .. in/sub");
    site.shell.fails("baton access set eve --path /in/sub/out", 2, "symbolic link");
    sh(mount.dir(), "rm in/sub");
    site.shell.fails("baton --key eve watch /", 7, "baton access set");
    site.shell.fails("baton --key eve compute count /f", 7, "baton access set");
    assert_eq!(site.shell.sh("baton --key eve ls /../.."), "f\n");
    assert!(!site.shell.try_sh("baton --key eve status --json").out.contains(mount.dir().to_str().unwrap()));
}

/// A follower admits commands by itself, before the leader has seen their numbers.
#[test]
fn commands_with_false_numbers_bring_no_copies_and_hold_no_tokens() {
    let site = Site::start(3);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir in out; touch out/f");
    let [inside, outside, foreign] = ["in", "out", "out/f"].map(|path| ino(mount.path(path)));
    let follower = site.cluster.address(site.cluster.leader() % 3 + 1);
    let mut eve = Hostile::open(follower, &site.guest("eve", "--path /in"), 1);
    let mkdir = |text| Mkdir { dir: inside, name: name(text), mode: 0o755 };
    eve.act(mkdir("a")).unwrap();
    let send_ahead = |eve: &mut Hostile, number| {
        eve.copies.clear();
        eventually("the follower holds the folder", SOON, || {
            eve.lease();
            eve.ask(GetAttr { ino: inside }).unwrap();
            eve.copies.contains(&inside).then_some(())
        });
        let op =
            Rename { dir: outside, name: name("f"), new_dir: inside, new_name: name("f"), how: RenameHow::Replace }
                .into();
        eve.tell(ToNode::Empty);
        eve.tell(ToNode::Commands(vec![Command { session: eve.session, number, acked: number, cred: Cred::ROOT, op }]));
        eve.lease();
    };
    send_ahead(&mut eve, 3);
    eve.act(mkdir("b")).and(eve.act(mkdir("c"))).unwrap();
    assert!(!eve.copies.contains(&outside) && !eve.copies.contains(&foreign));
    send_ahead(&mut eve, 1 << 30);
    sh_within(SOON, mount.dir(), "touch out/g; rm out/f");
}

#[test]
fn a_handle_works_only_while_one_of_its_names_is_in_the_folder() {
    let site = Site::start(1);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir -p in/d out; echo text > in/d/f");
    let (open, file) = (File::open(mount.path("in/d/f")).unwrap(), ino(mount.path("in/d/f")));
    open.sync_all().unwrap();
    let mut eve = Hostile::open(site.cluster.address(1), &site.guest("eve", "--path /in"), 1);
    // Nobody has a handle of a new file before somebody has looked at it.
    eve.ask(read(file)).unwrap();
    for (line, is_inside) in [
        ("mv in/d out", false),
        ("mv out/d/f in", true),
        ("ln in/f out/a", true),
        ("ln in/f out/b; mv out/a out/c; rm out/c", true),
        ("touch in/new; mv in/new in/f", false),
        ("ln out/b in/g; mv out/b out/e", true),
        ("mv in/g out/g", false),
        ("ln out/g in/h; rm in/h", false),
        ("rm out/e out/g", false),
    ] {
        sh(mount.dir(), line);
        let expected = (!is_inside).then_some(Errno::EACCES);
        assert_eq!((eve.ask(read(file)).err(), eve.act(write(file)).err()), (expected, expected), "after {line}");
    }
    site.cluster.assert_sound();
}

#[test]
fn a_handle_works_at_once_when_a_mount_that_works_ahead_has_brought_its_file_back() {
    let site = Site::start(1);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir in");
    let mut eve = Hostile::open(site.cluster.address(1), &site.guest("eve", "--path /in"), 1);
    for round in 0..4 {
        let names = ["in/first", "out", "in/back"].map(|dir| format!("{dir}{round}/file"));
        let [first, out, back] = names.each_ref().map(|name| mount.path(name));
        let make_directory_of = |file: &Path| fs::create_dir(file.parent().unwrap()).unwrap();
        make_directory_of(&first);
        let (mut file, number) = (File::create(&first).unwrap(), ino(first.clone()));
        file.sync_all().unwrap();
        eve.ask(read(number)).unwrap();
        eventually("the writer has the file again", SOON, || {
            file.write_all(b"more").unwrap();
            is_delegated(&site.cluster, &mount, &names[0]).then_some(())
        });
        [&out, &back].into_iter().for_each(|file| make_directory_of(file));
        fs::rename(&first, &out).unwrap();
        file.sync_all().unwrap();
        // The holder sends the first change at once, and keeps the second one for a moment.
        file.write_all(b"more").unwrap();
        if round % 2 == 0 { fs::rename(&out, &back) } else { fs::hard_link(&out, &back) }.unwrap();
        eve.ask(read(number)).and(eve.act(write(number))).unwrap();
    }
}

#[test]
fn a_squashed_mount_gains_nothing_by_claiming_other_users() {
    if !is_root() {
        return skip("only root can make other users' files");
    }
    let mut site = Site::start(1);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir -m 700 closed; mkdir -m 777 tmp; echo text | tee roots bobs open closed/f");
    sh(mount.dir(), "chmod 660 roots bobs; chown 1001:1001 bobs; chmod 666 closed/f");
    let [roots, bobs, open, closed, hidden, tmp] =
        ["roots", "bobs", "open", "closed", "closed/f", "tmp"].map(|path| ino(mount.path(path)));
    for (guest, rights, uid) in [("eve", "--no-root", 65_534), ("mallory", "--as-user 1000:1000", 1000)] {
        let mut eve = Hostile::open(site.cluster.address(1), &site.guest(guest, rights), 1);
        for file in [roots, hidden] {
            assert_eq!(eve.ask(read(file)), Err(Errno::EACCES));
            for op in changes_of(file, open).into_iter().chain([Link { ino: file, dir: tmp, name: name("l") }.into()]) {
                assert_eq!(eve.act(op.clone()), Err(Errno::EACCES), "{op:?}");
            }
        }
        assert_eq!(eve.ask(list(closed)), Err(Errno::EACCES));
        assert_eq!(eve.ask(Lookup { dir: closed, name: LookupName::Name(name("f")) }), Err(Errno::EACCES));
        let made = eve.act(Mkdir { dir: tmp, name: name(guest), mode: 0o755 });
        assert_matches!(&made, Ok(Answer::Attr(made)) if (made.uid, made.gid) == (uid, uid));
        sh(mount.dir(), "chmod 4777 open");
        eve.act(write(open)).unwrap();
        assert_eq!(sh(mount.dir(), "stat -c %a open"), "777\n");
        eve.claims = Cred { uid: 1001, gid: 1001, groups: Some(vec![0]) };
        assert_eq!(eve.ask(Open { ino: roots, read: true, write: false, exec: false }), Err(Errno::EACCES));
        assert_eq!(eve.ask(read(bobs)).is_ok(), rights == "--no-root");
        site.logged(&format!("guest {guest}"), "ReadLayout");
    }
}

#[test]
fn a_squashed_mount_is_not_refused_by_a_mode_that_another_mount_has_just_changed() {
    let site = Site::start(1);
    let mount = site.cluster.mount();
    let mut eve = Hostile::open(site.cluster.address(1), &site.guest("eve", "--as-user 4711:4711"), 1);
    for round in 0..40 {
        let dir = mount.folder(&round.to_string());
        let (file, number) = (File::create(dir.join("file")).unwrap(), ino(dir.join("file")));
        file.set_permissions(Permissions::from_mode(0o666)).unwrap();
        let changed = if round % 4 < 2 { file } else { File::open(dir).unwrap() };
        let set_mode = |mode| changed.set_permissions(Permissions::from_mode(mode)).unwrap();
        set_mode(0o700);
        changed.sync_all().unwrap();
        // The holder sends the first change at once, and keeps the second one for a moment.
        [0o500, 0o777].into_iter().for_each(set_mode);
        if round % 2 == 0 { eve.ask(read(number)) } else { eve.act(write(number)) }.unwrap();
    }
}

#[test]
fn the_users_of_a_mount_without_root_work_in_their_private_folders() {
    if !is_root() {
        return skip("only root can act as other users");
    }
    let site = Site::start(1);
    let (own, mount) = (site.cluster.mount(), site.mount("laptop", "--no-root"));
    sh(own.dir(), "mkdir -m 700 home; mkdir -m 770 team; chown 1234 home; chgrp 77 team");
    let work = "setpriv --reuid 1234 --regid 1234 --groups 77 sh -c 'umask 77; echo text > home/f; cp home/f team; cat team/f'";
    assert_eq!(sh(mount.dir(), work), "text\n");
    assert!(try_sh(mount.dir(), "cat home/f").err.contains("Permission denied"));
}

/// An operator's mount would fetch the overwritten bytes too, and a guest may not.
#[test]
fn a_guest_reads_a_file_with_small_overwrites() {
    let site = Site::start(1);
    let (own, guest) = (site.cluster.mount(), site.mount("bob", "--read-only"));
    sh(
        own.dir(),
        "dd if=/dev/urandom of=f bs=1M count=1; for at in 3 9 40; do echo x | dd of=f bs=1k seek=$at conv=notrunc; done",
    );
    assert_eq!(sh(guest.dir(), "cksum f"), sh(own.dir(), "cksum f"));
}

#[test]
fn a_read_only_mount_changes_nothing() {
    let mut site = Site::start(1);
    site.shell.sh("echo text > f; baton put f /");
    let (mount, guest) = (site.mount("bob", "--read-only"), site.guest("eve", ""));
    assert!(try_sh(mount.dir(), "flock -s f cat f; touch g").err.contains("Read-only"));
    let (file, address) = (ino(mount.path("f")), site.cluster.addresses());
    let mut before = Hostile::open(&address, &guest, 1);
    site.shell.sh("baton access set eve --read-only");
    assert!(before.act(write(file)).is_err(), "a session from before the change");
    let mut eve = Hostile::open(&address, &guest, 2);
    for op in changes_of(file, file).into_iter().chain([Unlink { dir: Ino::ROOT, name: name("f") }.into()]) {
        assert_eq!(eve.act(op.clone()), Err(Errno::EROFS), "{op:?}");
    }
    assert!(!eve.puts(SliceId { session: eve.session, number: 1 }, "evil", false));
    assert_eq!(call(&connect(&address, &guest), "Compute/Run"), Code::PermissionDenied);
    assert_eq!(sh(mount.dir(), "cat f"), "text\n");
    site.logged("guest eve", "Unlink");
}

#[test]
fn a_mapped_page_that_is_lost_with_the_right_to_write_is_reported() {
    const WRITER: &str = "
import ctypes, mmap, os, time
file = os.open('new', os.O_RDWR)
with mmap.mmap(file, 4096) as pages:
    print('mapped', flush=True)
    while not os.path.exists('go'):
        time.sleep(0.05)
    pages[0] = 1
ctypes.CDLL(None).close(os.dup(file))
os.close(file)";
    let Some(python) = program("python3") else { return };
    let site = Site::start(1);
    let mut mount = site.mount("bob", "");
    sh(mount.dir(), "truncate -s 4096 new; sync new");
    fs::write(site.shell.here.join("writer.py"), WRITER).unwrap();
    std::os::unix::fs::symlink(mount.path("new"), site.shell.here.join("new")).unwrap();
    let mut writer = site.shell.begin(&format!("{} writer.py", python.display()));
    writer.wait_for_line("mapped", SOON);
    let mut probe = File::create(mount.path("probe")).unwrap();
    site.shell.sh("baton access set bob --read-only");
    // A node refuses the slice of a long write with another error.
    let is_read_only = |error: &std::io::Error| error.kind() == std::io::ErrorKind::ReadOnlyFilesystem;
    eventually("the mount knows its rights", SOON, || probe.write(&[1; 200_000]).err().filter(is_read_only));
    site.shell.sh("touch go");
    assert!(!writer.wait_for_end(SOON).success() && writer.said().contains("Input/output error"), "{}", writer.said());
    assert!(mount.process().said().contains("through a mapping cannot be written"));
}

#[test]
fn programs_work_in_a_restricted_mount_while_its_node_is_lost() {
    let mut site = Site::start(3);
    sh(site.cluster.mount().dir(), "mkdir -m 777 in; touch out; sync out");
    let mount = site.mount("laptop", "--path /in --no-root");
    sh(mount.dir(), "mkdir -p a/b; dd if=/dev/urandom of=a/b/f bs=1M count=3; ln a/b/f g; ln g h; rm h; chmod 444 g");
    let (leader, open) = (site.cluster.leader(), std::fs::File::open(mount.path("g")).unwrap());
    site.cluster.kill(leader);
    eventually("another leader", SOON, || (site.cluster.leader() != leader).then_some(()));
    assert_eq!(sh(mount.dir(), "cp g c; mv a d; flock c rm -r d g; ls"), "c\n");
    assert_eq!(std::io::copy(&mut &open, &mut std::io::sink()).unwrap(), 3 << 20);
    site.shell.sh(&format!("baton cat /in/c | cmp - {}", mount.path("c").display()));
}

#[test]
fn a_busy_mount_keeps_its_changes_and_locks_when_it_is_restricted() {
    go_first();
    let site = Site::start(1);
    let (own, mount) = (site.cluster.mount(), site.mount("laptop", ""));
    let (mut file, mut lines) = (held_file(&site.cluster, &mount, "log", OFlags::empty()), 0);
    file.set_len(0).and(file.set_permissions(Permissions::from_mode(0o666))).and(file.lock()).unwrap();
    std::thread::scope(|scope| {
        let restriction = scope.spawn(|| site.shell.sh("baton access set laptop --no-root"));
        while !restriction.is_finished() {
            file.write_all(b"\n").unwrap();
            lines += 1;
        }
    });
    file.write_all(b"\n").and(file.sync_all()).unwrap();
    assert_eq!(fs::metadata(own.path("log")).unwrap().len(), lines + 1);
    assert!(File::open(own.path("log")).unwrap().try_lock().is_err());
}

#[test]
fn a_restricted_mount_gets_no_delegation() {
    let mut site = Site::start(1);
    let mount = site.cluster.mount();
    sh(mount.dir(), "mkdir in out; echo private > out/f");
    let (guest, foreign) = (site.guest("eve", "--path /in"), ino(mount.path("out/f")));
    let wrapped = Forward { op: Box::new(write(foreign).into()), made: None, held: vec![foreign], found: Vec::new() };
    let (small, large) = (Delegate { inos: vec![foreign] }, DelegateLarge { dir: ino(mount.path("out")) });
    for (op, nonce) in [Op::from(Reserve {}), small.into(), large.into(), wrapped.into()].into_iter().zip(1..) {
        let mut eve = Hostile::open(site.cluster.address(1), &guest, nonce);
        assert_eq!(eve.ask(GetTerms {}), Ok(Answer::Terms(Default::default())));
        assert_eq!(eve.act(op), Err(Errno::EPERM));
    }
    site.logged("guest eve", "Reserve");
    assert_eq!(sh(mount.dir(), "cat out/f"), "private\n");
}
