//! Databases whose processes share their memory through a mapped file. Only one mount at a time may have them open.

use super::locks::two;
use baton_tests::harness::{
    Cluster, Mount, Process, eventually, folder, is_root, program, sh, skip, try_sh, with_baton,
};
use rustix::process::Signal;
use std::fs::File;
use std::io::Write;
use std::process::Command;
use std::time::Duration;

const SOON: Duration = Duration::from_secs(60);

/// A program on a mount that reads its input from the test.
struct Fed {
    process: Process,
    input: File,
}

impl Fed {
    fn start(mount: &Mount, line: &str) -> Fed {
        let here = folder("input");
        sh(&here, "mkfifo pipe");
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("cd {}; exec {line} < {}/pipe", mount.dir().display(), here.display())]);
        let process = Process::start("database", command);
        Fed { process, input: File::options().write(true).open(here.join("pipe")).unwrap() }
    }

    /// Has SQLite carry out a statement, and waits for its end.
    fn run(&mut self, sql: &str) {
        let mark = format!("done after {} bytes", self.process.said().len());
        writeln!(self.input, "{sql};\n.print {mark}").unwrap();
        self.process.wait_for_line(&mark, SOON);
    }

    fn insert(&mut self, value: &str) {
        self.run(&format!("insert into t values ('{value}')"));
    }

    fn end(self) {
        let Fed { mut process, input } = self;
        drop(input);
        assert!(process.wait_for_end(SOON).success(), "{}", process.said());
    }
}

fn wait_for_warning(mount: &mut Mount, words: &str) {
    eventually(&format!("the mount says {words:?}"), SOON, || mount.process().said().contains(words).then_some(()));
}

/// Freezes a mount during work that waits for the end of its session. It has a new one when it answers again.
fn while_frozen(mount: &mut Mount, work: impl FnOnce()) {
    mount.sync();
    mount.process().signal(Signal::STOP);
    work();
    mount.process().signal(Signal::CONT);
    eventually("the mount works again", SOON, || std::fs::write(mount.path("other"), "x").ok());
}

const NEW_TABLE: &str = "mkdir app; sqlite3 app/db 'pragma journal_mode = wal; create table t (v)'";
const ALL_ROWS: &str = "sqlite3 app/db 'pragma integrity_check; select group_concat(v) from t'";

#[test]
fn sqlite_in_wal_mode_is_refused_on_a_second_mount_until_the_last_process_of_the_first_has_ended() {
    let Some(cluster) = program("sqlite3").map(|_| Cluster::start()) else { return };
    let (a, mut b) = two(&cluster);
    sh(a.dir(), NEW_TABLE);
    let [mut first, mut second] = [(); 2].map(|()| Fed::start(&a, "sqlite3 app/db"));
    first.insert("one");
    second.insert("two");
    second.end();
    first.insert("three");
    let refused = try_sh(b.dir(), "sqlite3 app/db \"insert into t values ('beside')\"");
    first.insert("four");
    first.end();
    assert_eq!(sh(b.dir(), ALL_ROWS), "ok\none,two,three,four\n");
    assert!(!refused.is_ok());
    wait_for_warning(&mut b, "another mount has db-shm open");
}

/// The mapped pages die with the mount, so the file has an older index of the log.
#[test]
fn sqlite_in_wal_mode_goes_on_with_all_commits_after_the_death_of_the_first_mount() {
    let Some(cluster) = program("sqlite3").map(|_| Cluster::start()) else { return };
    let (mut a, mut b) = two(&cluster);
    sh(a.dir(), NEW_TABLE);
    let mut first = Fed::start(&a, "sqlite3 app/db");
    first.insert("one");
    let mut reader = Fed::start(&b, &format!("sh -c \"until {ALL_ROWS}; do :; done\""));
    wait_for_warning(&mut b, "another mount has db-shm open");
    first.insert("two");
    a.process().kill();
    reader.process.wait_for_line("one,two", SOON);
    reader.end();
}

#[test]
fn sqlite_in_wal_mode_commits_nothing_on_a_mount_that_has_lost_the_database_with_its_session() {
    let Some(cluster) = program("sqlite3").map(|_| Cluster::start()) else { return };
    let (mut a, b) = two(&cluster);
    sh(a.dir(), NEW_TABLE);
    let mut first = Fed::start(&a, "sqlite3 app/db");
    first.insert("one");
    let mut second =
        Fed::start(&b, &format!("sh -c \"until {ALL_ROWS} < /dev/null; do :; done; exec sqlite3 app/db\""));
    while_frozen(&mut a, || second.insert("two"));
    writeln!(first.input, "insert into t values ('late');").unwrap();
    drop(first.input);
    assert!(!first.process.wait_for_end(SOON).success(), "{}", first.process.said());
    second.insert("three");
    second.end();
    assert_eq!(sh(a.dir(), ALL_ROWS), "ok\none,two,three\n");
}

#[test]
fn read_only_mounts_share_a_database_in_wal_mode() {
    let Some(cluster) = program("sqlite3").map(|_| Cluster::start()) else { return };
    let writer = cluster.mount();
    sh(writer.dir(), NEW_TABLE);
    sh(writer.dir(), "sqlite3 app/db '.filectrl persist_wal 1' \"insert into t values ('one')\"");
    let [a, b] = [(); 2].map(|()| Mount::start_with(&cluster.addresses(), &["-o", "ro"]));
    let mut first = Fed::start(&a, "sqlite3 app/db");
    first.run("select v from t");
    assert_eq!(sh(b.dir(), ALL_ROWS), "ok\none\n");
    first.end();
}

/// Opens a new LMDB database on the first mount, and then with this line on the second, where it has to wait.
fn load_beside(a: &Mount, b: &mut Mount, line: &str) -> [Fed; 2] {
    sh(a.dir(), "mkdir db");
    let first = Fed::start(a, LOAD);
    eventually("the database is open", SOON, || a.path("db/data.mdb").metadata().ok().filter(|data| data.len() > 0));
    // This kernel may then know the names from a listing, and look none of them up.
    sh(b.dir(), "for i in 1 2 3; do ls -l db; done");
    let mut second = Fed::start(b, line);
    writeln!(second.input, "second\n2").unwrap();
    wait_for_warning(b, "another mount has lock.mdb open");
    [first, second]
}

const LOAD: &str = "mdb_load -T db";
const ALL_KEYS: &str = "mdb_dump -p db | grep '^ '";

#[test]
fn lmdb_waits_on_a_second_mount_until_the_first_has_closed_the_database() {
    let Some(cluster) = program("mdb_load").map(|_| Cluster::start()) else { return };
    let (a, mut b) = two(&cluster);
    let [mut first, second] = load_beside(&a, &mut b, LOAD);
    let locks = sh(a.dir(), &(with_baton(&cluster.addresses()) + "baton lock ls"));
    assert!(locks.contains("exclusive database"), "{locks}");
    writeln!(first.input, "first\n1").unwrap();
    first.end();
    second.end();
    assert_eq!(sh(a.dir(), ALL_KEYS), " first\n 1\n second\n 2\n");
}

#[test]
fn a_reader_of_lmdb_that_has_waited_finds_the_pages_that_were_added_meanwhile() {
    if !is_root() {
        return skip("only root's mounts refresh a size in the kernel");
    }
    let Some(cluster) = program("mdb_load").map(|_| Cluster::start()) else { return };
    let (a, mut b) = two(&cluster);
    let [mut writer, mut reader] = load_beside(&a, &mut b, "mdb_dump -p db");
    (0..200).for_each(|key| writeln!(writer.input, "{key}\n{key:01000}").unwrap());
    writer.end();
    reader.process.wait_for_line(" 199", SOON);
    reader.end();
}

#[test]
fn lmdb_commits_nothing_on_a_mount_that_has_lost_the_database_with_its_session() {
    let Some(cluster) = program("mdb_load").map(|_| Cluster::start()) else { return };
    let (mut a, mut b) = two(&cluster);
    let [Fed { mut process, mut input }, second] = load_beside(&a, &mut b, LOAD);
    while_frozen(&mut a, || second.end());
    writeln!(input, "first\n1").unwrap();
    drop(input);
    process.wait_for_end(SOON);
    assert_eq!(sh(b.dir(), ALL_KEYS), " second\n 2\n");
    assert!(process.said().contains("Input/output error"), "{}", process.said());
}
