//! `flock` and `fcntl` locks on two mounts of one cluster: they exclude, they wait and they end as on a local file system, and they
//! live on when a node dies.

use baton_tests::harness::{
    Cluster, Mount, Process, baton, eventually, folder, number_from_env, program, sh, sh_within, sized, try_sh,
    with_baton,
};
use rustix::process::Signal;
use std::assert_matches;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(240);

pub(super) fn two(cluster: &Cluster) -> (Mount, Mount) {
    (cluster.mount(), cluster.mount_by(&[2, 3]))
}

/// Starts a program that holds an `flock` until it is killed.
fn holder(file: &Path) -> Process {
    let mut command = Command::new("flock");
    // With `-F` there is no child, so the process that is killed is the one that holds the lock.
    command.arg("-F").arg(file).args(["sh", "-c", "echo held; exec sleep 600"]);
    let mut holder = Process::start("holder", command);
    holder.wait_for_line("held", Duration::from_secs(30));
    holder
}

fn is_free(file: &Path) -> bool {
    let outcome = try_sh(Path::new("/"), &format!("flock -n {} true", file.display()));
    assert_matches!(outcome.code, Some(0 | 1));
    outcome.is_ok()
}

/// Has programs in these folders lock a file as `locks/steps.txt` says.
fn go_as_written(folders: &[&Path]) {
    if program("python3").is_none() {
        return;
    }
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/semantics/locks");
    let mut command = Command::new("python3");
    command.arg(scripts.join("steps.py")).arg(scripts.join("steps.txt")).args(folders);
    let output = command.output().unwrap();
    let (said, errors) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    assert!(output.status.success(), "in {folders:?}:\n{said}{errors}");
}

#[test]
fn locks_of_all_kinds_do_on_one_mount_and_between_two_what_they_do_on_a_local_file_system() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    std::thread::scope(|scope| {
        scope.spawn(|| go_as_written(&[&folder("local")]));
        scope.spawn(|| go_as_written(&[&a.folder("one")]));
        go_as_written(&[&a.folder("two"), &b.path("two")]);
    });
    cluster.assert_sound();
}

/// The kernel releases a closed file only after its readahead, and the next open file often has the same owner's number.
#[test]
fn a_range_that_an_open_file_has_locked_is_free_after_its_close_though_the_file_was_opened_again() {
    const PROGRAM: &str = "
import fcntl, os, struct, sys, time
def lock(fd, command, kind, start):
    return struct.unpack('hhqqi', fcntl.fcntl(fd, command, struct.pack('hhqqi', kind, 0, start, 10, 0)))[0]
for name in os.listdir():
    old = os.open(name, os.O_RDONLY)
    lock(old, fcntl.F_OFD_SETLK, fcntl.F_RDLCK, 0)
    os.posix_fadvise(old, 0, 0, os.POSIX_FADV_WILLNEED)
    os.close(old)
    lock(os.open(name, os.O_RDONLY), fcntl.F_OFD_SETLK, fcntl.F_RDLCK, 20)
    other, until = os.open(f'{sys.argv[1]}/{name}', os.O_RDONLY), time.monotonic() + 30
    while lock(other, fcntl.F_OFD_GETLK, fcntl.F_WRLCK, 0) != fcntl.F_UNLCK:
        assert time.monotonic() < until, 'the range stays locked'
        time.sleep(0.01)
    assert lock(other, fcntl.F_OFD_GETLK, fcntl.F_WRLCK, 20) == fcntl.F_RDLCK
";
    if program("python3").is_none() {
        return;
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "for name in $(seq 10); do head -c 2M /dev/zero > $name; done; sync .");
    sh(a.dir(), &format!("python3 -c \"{PROGRAM}\" {}", b.dir().display()));
}

/// A list of all locks ends after 10,000.
#[test]
fn the_locks_of_a_file_are_shown_behind_very_many_others_and_through_a_link() {
    const PROGRAM: &str = "
import fcntl, os, time
for name in range(202):
    file = os.open(str(name), os.O_CREAT | os.O_RDWR)
    for start in range(0, 100, 2):
        fcntl.lockf(file, fcntl.LOCK_EX, 1, start)
os.symlink(str(name), 'last')
print('held', flush=True)
time.sleep(600)
";
    if program("python3").is_none() {
        return;
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let mut command = Command::new("python3");
    command.args(["-c", PROGRAM]).current_dir(a.dir());
    let mut holder = Process::start("holder", command);
    holder.wait_for_line("held", PATIENCE);
    for path in ["201", "last"] {
        let said = sh(b.dir(), &format!("{}baton who {path}", with_baton(&cluster.addresses())));
        assert_eq!(said.matches("holds an exclusive lock").count(), 50, "{path}: {said}");
    }
}

#[test]
fn a_counter_under_flock_is_exact_from_two_mounts() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let times = number_from_env("BATON_LOCK_TIMES", sized(8, 40));
    let (one, other) = (a.dir().display(), b.dir().display());
    let line = format!(
        "echo 0 > {one}/count
         for m in {one} {other} {one} {other}; do
           (cd $m; for i in $(seq {times}); do flock lock -c 'read n < count; echo $((n + 1)) > count'; done) &
         done; wait; cat {other}/count"
    );
    assert_eq!(sh_within(PATIENCE, Path::new("/"), &line).trim(), (4 * times).to_string());
    cluster.assert_sound();
}

#[test]
fn a_database_takes_transactions_from_two_mounts_at_once() {
    if program("sqlite3").is_none() {
        return;
    }
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let times = number_from_env("BATON_LOCK_TIMES", sized(8, 40));
    let write = |mount: &Mount, who: &str| {
        format!(
            "(cd {}; for i in $(seq {times}); do \
               sqlite3 -cmd '.timeout 60000' db \"begin immediate; insert into t values ('{who}', $i); \
               update c set n = n + 1; commit;\"; done)",
            mount.dir().display()
        )
    };
    let lines = format!(
        "cd {}; sqlite3 db 'create table t (who text, i int); create table c (n int); insert into c values (0)'\n{} & {} & wait",
        a.dir().display(),
        write(&a, "a"),
        write(&b, "b"),
    );
    sh_within(PATIENCE, Path::new("/"), &lines);
    let all = sh(b.dir(), "sqlite3 db 'pragma integrity_check; select n from c; select count(*) from t'");
    assert_eq!(all, format!("ok\n{0}\n{0}\n", 2 * times));
}

#[test]
fn a_lock_ends_with_its_process_and_with_its_mount() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "touch f");
    let (on_a, on_b) = (a.path("f"), b.path("f"));
    let mut process = holder(&on_a);
    assert!(!is_free(&on_b) && !is_free(&on_a));
    process.kill();
    eventually("the lock of a process that was killed", Duration::from_secs(5), || is_free(&on_b).then_some(()));
    let _holder = holder(&on_a);
    assert!(!is_free(&on_b));
    let waiter = format!("timeout 60 flock {} echo mine", on_b.display());
    a.kill();
    assert_eq!(sh_within(PATIENCE, Path::new("/"), &waiter).trim(), "mine", "it passes on with the session's lease");
}

#[test]
fn a5_holders_and_waiters_are_shown_in_order() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "touch f");
    let _holder = holder(&a.path("f"));
    let mut waiters = Vec::new();
    for mount in [&b, &a] {
        let mut command = Command::new("flock");
        command.arg("-s").arg(mount.path("f")).arg("true");
        waiters.push(Process::start("waiter", command));
        let shown = || {
            let output = baton().args(["lock", "ls", &cluster.addresses(), "--json"]).output().unwrap();
            assert!(output.status.success(), "{output:?}");
            let found: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
            let locks = found["locks"].as_array().unwrap().clone();
            (locks.len() == 1 + waiters.len()).then_some(locks)
        };
        let locks = eventually("the locks", Duration::from_secs(10), shown);
        let first = (&locks[0]["exclusive"], &locks[0]["waiting"], &locks[0]["kind"]);
        assert_eq!(first, (&true.into(), &false.into(), &"flock".into()), "{locks:?}");
        assert!(locks[1..].iter().all(|lock| lock["waiting"] == true && lock["exclusive"] == false), "{locks:?}");
        let of_b = locks[1]["mount"].as_str().unwrap();
        assert!(of_b.ends_with(b.dir().to_str().unwrap()), "the first waiter keeps its place: {locks:?}");
    }
}

#[test]
fn a_long_wait_for_a_lock_is_logged_with_its_holder() {
    let cluster = Cluster::start();
    let (a, mut b) = two(&cluster);
    sh(a.dir(), "touch f");
    let mut holder = holder(&a.path("f"));
    let mut command = Command::new("flock");
    command.arg(b.path("f")).args(["echo", "mine"]);
    let mut waiter = Process::start("waiter", command);
    let told = || b.process().said().contains("waiting for a lock that process ").then_some(());
    eventually("the log of the mount that waits", Duration::from_secs(20), told);
    let said = b.process().said();
    let line = said.lines().find(|line| line.contains("waiting for a lock")).unwrap();
    assert!(line.contains(&format!("{} has held for ", a.dir().display())), "{line}");
    holder.kill();
    waiter.wait_for_line("mine", Duration::from_secs(10));
}

#[test]
fn a_program_that_waits_for_a_lock_can_be_stopped() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "touch f");
    let mut process = holder(&a.path("f"));
    for signal in ["INT", "KILL"] {
        let line = format!("timeout -s {signal} 1 flock f echo never");
        let outcome = try_sh(b.dir(), &line);
        assert!(!outcome.is_ok() && outcome.out.is_empty(), "{outcome:?}");
    }
    process.signal(Signal::TERM);
    process.wait_for_end(Duration::from_secs(10));
    // A program that gave up does not stand in the way.
    eventually("a lock that nobody has", Duration::from_secs(10), || is_free(&b.path("f")).then_some(()));
}

#[test]
fn a_second_thread_that_waits_for_a_lock_stops_with_its_process_and_takes_its_signals() {
    const SCRIPT: &str = "
import fcntl, os, select, signal, sys, threading
def wait():
    signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGUSR1])
    fcntl.flock(open(sys.argv[1]), fcntl.LOCK_EX)
signal.signal(signal.SIGUSR1, lambda *_: None)
wakeups = os.pipe2(os.O_NONBLOCK)
signal.set_wakeup_fd(wakeups[1])
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
threading.Thread(target=wait, daemon=True).start()
select.select(wakeups[:1], [], [])
";
    let Some(python) = program("python3") else { return };
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    let _holder = holder(&a.path("f"));
    let mut command = Command::new(python);
    command.args(["-c", SCRIPT]).arg(b.path("f"));
    let mut waiter = Process::start("waiter", command);
    let (within, shell) = (Duration::from_secs(10), with_baton(&cluster.addresses()));
    let waits = || sh(a.dir(), &format!("{shell}baton lock ls")).contains("wait").then_some(());
    eventually("the thread waits", within, waits);

    waiter.signal(Signal::STOP);
    let states = format!("cut -d' ' -f3 /proc/{}/task/*/stat", waiter.id());
    eventually("both threads stop", within, || (sh(a.dir(), &states) == "T\nT\n").then_some(()));
    waiter.signal(Signal::CONT);
    eventually("the thread waits again", within, waits);
    waiter.signal(Signal::USR1);
    assert!(waiter.wait_for_end(within).success(), "{}", waiter.said());
}

#[test]
fn the_main_threads_wait_is_interrupted_by_the_end_of_its_own_child_only() {
    const SCRIPT: &str = r#"
import ctypes, fcntl, signal, subprocess, threading
flock = ctypes.CDLL(None, use_errno=True).flock
def wait(has_child):
    file = open("f")
    if has_child:
        waits = f"while grep -qv -e answer -e fuse /proc/{threading.get_native_id()}/wchan; do sleep 0.1; done"
        subprocess.Popen(["sh", "-c", waits], cwd="/")
    return flock(file.fileno(), fcntl.LOCK_SH) and ctypes.get_errno()
signal.signal(signal.SIGCHLD, lambda *_: None)
held = open("f", "w")
fcntl.flock(held, fcntl.LOCK_EX)
threading.Thread(target=threading.Event().wait, daemon=True).start()
print(wait(True))
threading.Thread(target=wait, args=[True]).start()
threading.Timer(2, fcntl.flock, [held, fcntl.LOCK_UN]).start()
print(wait(False))
"#;
    let Some(_python) = program("python3") else { return };
    let cluster = Cluster::start();
    assert_eq!(sh(cluster.mount().dir(), &format!("python3 -c '{SCRIPT}'")), "4\n0\n", "EINTR, and then the lock");
}

#[test]
fn a_program_that_slept_through_the_loss_of_its_lock_does_not_write_under_it() {
    let cluster = Cluster::start();
    let (mut a, b) = two(&cluster);
    sh(a.dir(), "touch f");
    let go = folder("go").join("go");
    let mut command = Command::new("sh");
    let line = format!(
        "exec 9<>{}; flock 9; echo held; while [ ! -e {} ]; do sleep 0.1; done; \
         if echo late >&9; then echo wrote; else echo refused; fi",
        a.path("f").display(),
        go.display()
    );
    command.args(["-c", &line]);
    let mut late = Process::start("late", command);
    late.wait_for_line("held", Duration::from_secs(30));
    a.process().signal(Signal::STOP);
    sh_within(PATIENCE, b.dir(), "timeout 60 flock f -c 'echo theirs > f'");
    a.process().signal(Signal::CONT);
    std::fs::write(&go, "").unwrap();
    late.wait_for_line("refused", Duration::from_secs(30));
    assert_eq!(sh(b.dir(), "cat f"), "theirs\n");
    // Closed and opened again, the file is as good as any.
    late.wait_for_end(Duration::from_secs(10));
    assert_eq!(sh(a.dir(), "flock f -c 'echo mine > f'; cat f"), "mine\n");
}

#[test]
fn a_standby_goes_on_waiting_for_a_lock_after_its_mount_has_lost_the_session() {
    let cluster = Cluster::start();
    let (mut a, b) = two(&cluster);
    sh(b.dir(), "touch f");
    let active = holder(&b.path("f"));
    let mut command = Command::new("sh");
    // Given a path, `flock` would open the file again after EIO.
    command.args(["-c", "exec 9<>\"$0\"; flock 9 && echo standby >&9 && echo wrote"]).arg(a.path("f"));
    let mut standby = Process::start("standby", command);
    let shows =
        |count| (locks(&["ls", &cluster.addresses()])["locks"].as_array().unwrap().len() == count).then_some(());
    eventually("the waiter", PATIENCE, || shows(2));
    a.process().signal(Signal::STOP);
    eventually("the end of its session", PATIENCE, || shows(1));
    a.process().signal(Signal::CONT);
    eventually("the waiter in the next session", Duration::from_secs(30), || shows(2));
    drop(active);
    standby.wait_for_line("wrote", Duration::from_secs(30));
    assert_eq!(sh(b.dir(), "cat f"), "standby\n");
}

/// Returns the output of `baton lock` with `--json`.
fn locks(args: &[&str]) -> serde_json::Value {
    let output = baton().arg("lock").args(args).arg("--json").output().unwrap();
    assert!(output.status.success(), "{output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[test]
fn a_lock_that_is_broken_passes_on_and_its_holder_writes_no_more() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "echo before > f");
    let inode = sh(a.dir(), "stat -c %i f").trim().to_owned();
    let go = folder("go").join("go");
    let line = format!(
        "exec 9<>{}; flock 9; echo held; while [ ! -e {} ]; do sleep 0.1; done; \
         if echo late >&9; then echo wrote; else echo refused; fi; exec sleep 600",
        a.path("f").display(),
        go.display()
    );
    let mut command = Command::new("sh");
    command.args(["-c", &line]);
    let mut late = Process::start("late", command);
    late.wait_for_line("held", Duration::from_secs(30));
    let mut command = Command::new("flock");
    command.arg(b.path("f")).args(["sh", "-c", &format!("echo theirs > {}; echo got", b.path("f").display())]);
    let mut waiter = Process::start("waiter", command);
    let addresses = cluster.addresses();
    let waits = || (locks(&["ls", &addresses])["locks"].as_array().unwrap().len() == 2).then_some(());
    eventually("the waiter is listed", Duration::from_secs(10), waits);

    let broken = locks(&["break", &addresses, &inode]);
    let broken = broken["broken"].as_array().unwrap();
    let mount = broken[0]["mount"].as_str().unwrap();
    assert!(broken.len() == 1 && mount.ends_with(a.dir().to_str().unwrap()), "{broken:?}");
    waiter.wait_for_line("got", Duration::from_secs(5));
    waiter.wait_for_end(Duration::from_secs(10));
    std::fs::write(&go, "").unwrap();
    late.wait_for_line("refused", Duration::from_secs(30));
    assert!(!try_sh(a.dir(), "echo late > f").is_ok(), "nor does anybody else on its mount while it has the file open");
    assert_eq!(sh(b.dir(), "cat f"), "theirs\n");
    assert_eq!(locks(&["ls", &addresses])["broken"].as_array().unwrap().len(), 1);

    // Closed and opened again, the file is as good as any.
    late.kill();
    let forgotten = || locks(&["ls", &addresses])["broken"].as_array().unwrap().is_empty().then_some(());
    eventually("that nobody has it open", Duration::from_secs(10), forgotten);
    assert_eq!(sh(a.dir(), "flock f -c 'echo mine > f'; cat f"), "mine\n");
    let output = baton().args(["lock", "break", &addresses, &inode]).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success() && said.ends_with("nothing was broken\n"), "{said}");
    let output = baton().args(["lock", "break", &addresses, "999999"]).output().unwrap();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    cluster.assert_sound();
}

#[test]
fn locks_live_on_when_the_leader_dies() {
    let mut cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "touch f");
    let mut process = holder(&a.path("f"));
    let leader = cluster.leader();
    cluster.kill(leader);
    assert!(!is_free(&b.path("f")), "the others know of it");
    process.kill();
    eventually("the lock", Duration::from_secs(20), || is_free(&b.path("f")).then_some(()));
    cluster.restart(leader);
    cluster.wait_caught_up(leader, Duration::from_secs(30));
    cluster.assert_sound();
}

#[test]
fn c3_writers_get_a_lock_in_the_order_of_their_coming_or_time_out_and_readers_need_none() {
    let cluster = Cluster::start();
    let (a, b) = two(&cluster);
    sh(a.dir(), "echo first > f");
    let mut holder = holder(&a.path("f"));
    assert_eq!(sh(b.dir(), "cat f"), "first\n");
    assert_eq!(try_sh(b.dir(), "flock -w 0.2 -E 7 f true").code, Some(7));
    let mut writers = Vec::new();
    for (number, mount) in [&b, &a, &b, &a].into_iter().enumerate() {
        let mut command = Command::new("flock");
        command.arg(mount.path("f")).arg("-c").arg(format!("echo {number} >> '{}'", mount.path("f").display()));
        writers.push(Process::start("writer", command));
        eventually("the writer waits", PATIENCE, || {
            let said = baton().args(["lock", "ls", &cluster.addresses(), "--json"]).output().unwrap().stdout;
            (String::from_utf8_lossy(&said).matches(r#""waiting":true"#).count() == writers.len()).then_some(())
        });
    }
    holder.kill();
    writers.iter_mut().for_each(|writer| assert!(writer.wait_for_end(PATIENCE).success()));
    assert_eq!(sh(b.dir(), "cat f"), "first\n0\n1\n2\n3\n");
}

#[test]
fn a_signal_ends_the_wait_of_a_program_that_the_mount_cannot_see() {
    let (cluster, at) = (Cluster::start(), folder("blind"));
    if !try_sh(&at, "unshare --pid --fork true").is_ok() {
        return eprintln!("skipped: this user cannot make a pid namespace");
    }
    let mut command = Command::new("unshare");
    command.args(["--pid", "--kill-child"]).arg(baton().get_program()).args(["mount", &cluster.addresses()]).arg(&at);
    command.envs(baton().get_envs().filter_map(|(name, value)| Some((name, value?))));
    let mut blind = Process::start("mount", command);
    blind.wait_for_line("ready", PATIENCE);
    // After a failure, the waiter can only end after the holder.
    let mut waiter;
    let _holder = holder(&at.join("f"));
    let mut command = Command::new("flock");
    command.arg(at.join("f")).arg("true");
    waiter = Process::start("waiter", command);
    let (within, list) = (Duration::from_secs(10), format!("{}baton lock ls", with_baton(&cluster.addresses())));
    let locks = eventually("the program waits", within, || Some(sh(&at, &list)).filter(|locks| locks.contains("wait")));
    waiter.signal(Signal::TERM);
    waiter.wait_for_end(within);
    assert!(!locks.contains("unknown"), "{locks}");
    sh(Path::new("/"), &format!("umount -l {}", at.display()));
}
