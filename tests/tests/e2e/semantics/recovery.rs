//! Databases and git commit on a mount that works ahead, and the mount is killed. They recover on the next mount as
//! after a power cut: whole, and with every commit that they had reported. `BATON_RECOVERIES=20` kills more mounts.

use super::programs::NO_TEMPLATES;
use baton_tests::harness::{
    Cluster, Dice, Mount, Process, eventually, folder, is_root, number_from_env, postgresql, program, sh_within,
};
use std::process::Command;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(240);

/// Takes lines for a shell. `commit` prints "committed" after each commit, until its first error. `check` fails on
/// damage, and prints the number of commits.
fn recovers(prepare: &str, commit: &str, check: &str) {
    let (cluster, mut dice) = (Cluster::start(), Dice::new(1));
    let start = || Mount::start_with(&cluster.addresses(), &["-o", "durable=fsync"]);
    let (mut mount, mut before) = (start(), 0);
    sh_within(PATIENCE, &mount.folder("work"), &format!("{prepare}\nsync ."));
    for _ in 0..number_from_env("BATON_RECOVERIES", 1) {
        let mut command = Command::new("sh");
        command.args(["-ec", &format!("cd '{}'\n{commit}", mount.path("work").display())]);
        let mut program = Process::start("program", command);
        let reported = |program: &Process| program.said().matches("committed").count();
        eventually("the program commits", PATIENCE, || (reported(&program) >= 3).then_some(()));
        std::thread::sleep(dice.ms(0, 300));
        assert!(program.is_running(), "{}", program.said());
        mount.process().kill();
        program.wait_for_end(PATIENCE);
        mount = start();
        let found: usize = sh_within(PATIENCE, &mount.path("work"), check).trim().parse().unwrap();
        let sure = before + reported(&program);
        assert!((sure..=sure + 1).contains(&found), "{sure} commits were reported, and {found} are there");
        before = found;
    }
}

#[test]
fn sqlite_recovers() {
    if program("sqlite3").is_none() {
        return;
    }
    // On any disk, a commit is durable only if the removal of its journal is synced too.
    let one = "pragma synchronous = extra; insert into t values (randomblob(9000)); select 'commit' || 'ted';";
    recovers(
        "sqlite3 db 'create table t (x primary key)'",
        &format!("yes \"{one}\" | sqlite3 -bail db"),
        "[ $(sqlite3 db '.timeout 60000' 'begin exclusive; pragma integrity_check') = ok ]; sqlite3 db 'select count(*) from t'",
    );
}

#[test]
fn git_recovers() {
    if program("git").is_none() {
        return;
    }
    let git = "git -c user.name=test -c user.email=test@localhost -c gc.auto=0 -c maintenance.auto=false";
    recovers(
        "git init -q",
        &format!("while :; do date +%N >> f; git add f; {git} commit -qm more; sync .; echo committed; done"),
        "find .git -name '*.lock' -delete; git fsck --strict >&2; git rev-list --count HEAD",
    );
}

#[test]
fn postgresql_recovers() {
    let Some(programs) = postgresql() else { return };
    // The server refuses to run as root.
    let user = if is_root() { "setpriv --reuid=65534 --regid=65534 --clear-groups" } else { "" };
    let (run, local) = (format!("{user} {}", programs.display()), folder("postgresql").display().to_string());
    let server = format!("{run}/postgres --single -D db -c exit_on_error=on -c shared_buffers=2MB postgres");
    recovers(
        &format!(
            "(cd {local}; chmod 777 .; {run}/initdb -k -D db -U test --no-locale --no-sync --wal-segsize=1
              echo '{NO_TEMPLATES}create table t (n serial primary key, x text)' | {server})
             cp -a {local}/db db"
        ),
        &format!("yes \"insert into t (x) values (repeat('x', 1500))\nselect 'commit' || 'ted'\" | {server}"),
        &format!(
            "echo 'select count(*) from t' | {server} | grep -oP 'count = \"\\K\\d+'
             {run}/pg_checksums -c db >&2"
        ),
    );
}
