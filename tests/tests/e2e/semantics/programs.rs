//! Programs that people use, on two mounts of one tree, while one node after the other is killed and comes back: no program sees
//! an error, and each finds on one mount what it did on the other.
//!
//! Trees have dozens or hundreds of files, and the programs that test file systems (stress-ng, fio) and PostgreSQL work for seconds;
//! `BATON_PROGRAMS=20` has all of them do twenty times as much.

use baton_tests::harness::{
    Shaken, folder, is_root, number_from_env, postgresql, program, sh_within, sized, skip, try_sh,
};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(240);

/// Returns a new folder on the first mount, the same folder on the second, and the guard that keeps both mounted.
fn here(name: &str) -> (PathBuf, PathBuf, Arc<Shaken>) {
    let shaken = Shaken::shared();
    let (a, b) = shaken.folder(name);
    (a, b, shaken)
}

/// Returns how many times as much as usual is to be done.
fn times() -> u64 {
    number_from_env("BATON_PROGRAMS", 1)
}

/// Returns the time limit for a program that does so much more.
fn patience() -> Duration {
    PATIENCE + Duration::from_secs(60) * times() as u32
}

/// Returns the number of files in a [`tree`].
fn files() -> u64 {
    sized(40, 500) * times()
}

/// Makes files of 0 to some thousand bytes in folders of 25, off the mount.
fn tree() -> PathBuf {
    let tree = folder("tree");
    for number in 0..files() as usize {
        let dir = tree.join(format!("d{}/e{}", number / 250, number / 25));
        std::fs::create_dir_all(&dir).unwrap();
        let line = format!("file {number} of the tree\n");
        std::fs::write(dir.join(format!("f{number}")), line.repeat(number * 7 % 90)).unwrap();
    }
    tree
}

#[test]
fn git_commits_clones_checks_and_packs_a_tree() {
    if program("git").is_none() {
        return;
    }
    let ((a, b, _shaken), tree) = (here("git"), tree());
    let git = "git -c user.name=test -c user.email=test@localhost -c init.defaultBranch=main -c gc.auto=0";
    sh_within(
        PATIENCE,
        &a,
        &format!(
            "export HOME=$PWD; mkdir one; cp -r {}/. one; cd one; {git} init -q; {git} add -A; {git} commit -qm first",
            tree.display()
        ),
    );
    // The other mount goes on where the first stopped.
    sh_within(
        PATIENCE,
        &b,
        &format!(
            "export HOME=$PWD; cd one; [ -z \"$({git} status --porcelain)\" ]; echo more >> d0/e1/f26; {git} commit -qam second"
        ),
    );
    let found = sh_within(
        PATIENCE,
        &a,
        &format!(
            "export HOME=$PWD; {git} clone -q one two; cd two; {git} fsck --strict; {git} gc -q; {git} fsck; {git} log --oneline | wc -l; {git} ls-files | wc -l"
        ),
    );
    assert_eq!(found.split_whitespace().collect::<Vec<_>>(), ["2", &files().to_string()]);
    sh_within(PATIENCE, &b, "diff -r -x .git one two");
}

#[test]
fn sqlite_commits_transactions_and_finds_itself_whole() {
    if program("sqlite3").is_none() {
        return;
    }
    let (a, b, _shaken) = here("sqlite");
    let mut lines = String::from("create table t (n integer primary key, text);\n");
    let rows = sized(30, 200);
    let whole = format!("ok\n{rows}|{}\n", rows / 2);
    for n in 1..=rows {
        lines += &format!(
            "begin; insert into t values ({n}, hex(randomblob(200))); update t set text = 'x' || text where n = {n} / 2; commit;\n"
        );
    }
    std::fs::write(a.join("lines.sql"), lines).unwrap();
    let check = "sqlite3 db 'pragma integrity_check; select count(*), sum(text like \"x%\") from t'";
    assert_eq!(sh_within(PATIENCE, &a, &format!("sqlite3 db < lines.sql; {check}")), whole);
    assert_eq!(sh_within(PATIENCE, &b, check), whole);
}

#[test]
fn rsync_copies_a_tree_and_then_only_what_changed() {
    if program("rsync").is_none() {
        return;
    }
    let ((a, b, _shaken), tree) = (here("rsync"), tree());
    let tree = tree.display();
    sh_within(PATIENCE, &a, &format!("rsync -a --checksum {tree}/ copy; diff -r {tree} copy"));
    let changed = sh_within(
        PATIENCE,
        &b,
        &format!(
            "echo more >> {tree}/d0/e1/f26; rm {tree}/d0/e0/f3; rsync -a --delete --itemize-changes {tree}/ copy; diff -r {tree} copy"
        ),
    );
    let changed: Vec<&str> =
        changed.lines().filter(|line| !line.contains(" d0/e0/\n") && !line.starts_with(".d")).collect();
    assert_eq!(changed.len(), 2, "{changed:?}");
    sh_within(PATIENCE, &b, "rsync -a --inplace --append-verify copy/ second; diff -r copy second");
}

#[test]
fn tar_packs_and_unpacks_a_tree() {
    if program("tar").is_none() {
        return;
    }
    let ((a, b, _shaken), tree) = (here("tar"), tree());
    sh_within(PATIENCE, &a, &format!("tar -C {} -cf in.tar .; mkdir in; tar -C in -xf in.tar", tree.display()));
    sh_within(
        PATIENCE,
        &b,
        &format!(
            "diff -r {} in; tar -C in -cf out.tar .; tar -df out.tar -C in; mkdir out; tar -C out -xf out.tar; diff -r in out",
            tree.display()
        ),
    );
}

#[test]
fn an_editor_saves_by_writing_beside_and_renaming_over() {
    let (a, b, _shaken) = here("editor");
    let mut reader = None;
    for round in 0..sized(15, 40) {
        let (file, beside) = (a.join("text"), a.join(".text.swp"));
        let text = format!("round {round}\n").repeat(1 + round * 50);
        {
            use std::io::Write;
            let mut new = std::fs::File::create_new(&beside).unwrap();
            new.write_all(text.as_bytes()).unwrap();
            new.sync_all().unwrap();
        }
        std::fs::rename(&beside, &file).unwrap();
        assert_eq!(std::fs::read_to_string(b.join("text")).unwrap(), text);
        // A program that had the older file open keeps reading the older file.
        let before = reader.replace((std::fs::File::open(b.join("text")).unwrap(), text));
        if let Some((old, text)) = before {
            assert_eq!(std::io::read_to_string(old).unwrap(), text);
        }
    }
    assert_eq!(std::fs::read_dir(&b).unwrap().count(), 1);
}

#[test]
fn cargo_builds_a_crate_on_the_mount() {
    if program("cargo").is_none() {
        return;
    }
    let (a, b, _shaken) = here("cargo");
    let source = "fn main() { println!(\"built {}\", (1..=10).map(|n| n * n).sum::<u32>()); }";
    std::fs::create_dir_all(a.join("tiny/src")).unwrap();
    std::fs::write(
        a.join("tiny/Cargo.toml"),
        "[package]\nname = \"tiny\"\nversion = \"0.1.0\"\nedition = \"2024\"\n[workspace]\n",
    )
    .unwrap();
    std::fs::write(a.join("tiny/src/main.rs"), source).unwrap();
    let build = "cd tiny; CARGO_TARGET_DIR=$PWD/target cargo build --offline --quiet";
    sh_within(PATIENCE, &a, build);
    // The other mount finds nothing to do, and the program runs there.
    let ran = sh_within(
        PATIENCE,
        &b,
        &format!("{build}; target/debug/tiny; find target -newer target/debug/tiny -name '*.o'"),
    );
    assert_eq!(ran, "built 385\n");
}

/// Stressors of stress-ng's file system class that have nothing to do with this file system, or need something that
/// FUSE does not have. And inotify, which misses events beside fanotify on every file system.
const NOT_OURS: &str =
    "binderfs,procfs,eventfd,bind-mount,ioprio,dnotify,inotify,fiemap,verity,chattr,inode-flags,file-ioctl,handle";

#[test]
fn stress_ng_finds_no_fault() {
    if program("stress-ng").is_none() {
        return;
    }
    let (a, b, _shaken) = here("stress-ng");
    let seconds = sized(2, 6) * times();
    let small = "--chdir-dirs 64 --dentries 100 --dir-dirs 64 --dirdeep-inodes 300 --hdd-bytes 1m --iomix-bytes 1m \
                 --fallocate-bytes 1m --sync-file-bytes 1m";
    // These make thousands of calls, however short their time is.
    let long = sized(",link,symlink,filename", "");
    let stress = |on: &Path, temp: &str| {
        let line = format!(
            "mkdir {temp}; stress-ng --class filesystem --all 1 --exclude {NOT_OURS}{long} {small} --timeout {seconds}s --verify \
             --temp-path {temp} 2>&1; rmdir {temp}"
        );
        let said = sh_within(patience(), on, &line);
        assert!(said.contains("successful run completed") && !said.contains("fail:"), "{said}");
    };
    std::thread::scope(|scope| {
        scope.spawn(|| stress(&a, "one"));
        scope.spawn(|| stress(&b, "two"));
    });
}

/// The ways in which fio reads and writes: its engine, and whether it bypasses the page cache.
const FIO: [(&str, u8); 7] =
    [("psync", 0), ("psync", 1), ("mmap", 0), ("libaio", 0), ("libaio", 1), ("io_uring", 0), ("io_uring", 1)];

#[test]
fn fio_reads_back_what_it_wrote() {
    if program("fio").is_none() {
        return;
    }
    let (a, b, _shaken) = here("fio");
    let mut jobs = format!(
        "[global]\nsize={}k\nbsrange=4k-96k\nrw=randwrite\niodepth=8\nverify=crc32c\nverify_fatal=1\nfallocate=none\n",
        sized(512, 2_048) * times()
    );
    let has_uring = try_sh(&folder("fio"), "fio --name=try --ioengine=io_uring --rw=write --size=4k").is_ok();
    if !has_uring {
        skip("this machine forbids io_uring");
    }
    for (engine, direct) in FIO.into_iter().filter(|(engine, _)| has_uring || *engine != "io_uring") {
        jobs += &format!("[{engine}-{direct}]\nioengine={engine}\ndirect={direct}\n");
    }
    std::fs::write(a.join("jobs"), jobs).unwrap();
    sh_within(patience(), &a, "fio jobs");
    sh_within(patience(), &b, "fio --verify_only jobs");
}

/// A server is stopped without a chance to tidy up while its clients move money, and the next one starts on the other mount.
#[test]
fn postgresql_keeps_what_it_committed() {
    let Some(programs) = postgresql() else { return };
    let (a, b, _shaken) = here("postgresql");
    // The server refuses to run as root.
    let user = if is_root() { "setpriv --reuid=65534 --regid=65534 --clear-groups" } else { "" };
    let run = |on: &Path, lines: &str| {
        let start = "-w -t 200 -D db -l log -o \"-k '$PWD' -c listen_addresses= -c shared_buffers=16MB\" start";
        let before = format!(
            "export PATH={}:$PATH PGHOST=$PWD PGDATABASE=postgres PGUSER=test; start() {{ {user} pg_ctl {start}; }}",
            programs.display()
        );
        sh_within(patience(), on, &format!("{before}\n{lines}"))
    };
    if is_root() {
        std::os::unix::fs::chown(&a, Some(65534), Some(65534)).unwrap();
    }
    std::fs::write(a.join("tables"), TABLES).unwrap();
    std::fs::write(a.join("move"), MOVE).unwrap();
    let seconds = sized(1, 5) * times();
    let init = format!("{user} initdb -k -D db -A trust -U test --no-locale");
    // The small form makes the database off the mount, and leaves out the templates, which are 600 of 1,000 files.
    let copy = format!(
        "(cd {0}; chmod 777 .; {init} --no-sync --wal-segsize=1; echo '{NO_TEMPLATES}' | {user} postgres --single -F -D db postgres)
         (umask 077; {user} cp -r --sparse=never {0}/db db)",
        folder("postgresql").display()
    );
    let init = sized(copy, init);
    let said = run(
        &a,
        &format!(
            "{init}; start; psql -q -f tables
             (until psql -Atc 'select count(*) > 4 from moves' | grep -q t; do sleep 0.5; done
              sleep {seconds}; {user} pg_ctl -D db -m immediate stop) &
             pgbench -n -c 4 -T 1000 -f move 2>&1 || true; wait"
        ),
    );
    let moved = said.lines().find_map(|line| line.strip_prefix("number of transactions actually processed: "));
    let moved: u64 = moved.and_then(|number| number.parse().ok()).unwrap_or_else(|| panic!("{said}"));
    let check = "psql -Atc 'select sum(amount) = (select sum(balance) from accounts), count(*) from moves'";
    let found = run(
        &b,
        &format!("start > started; {check}; {user} pg_ctl -D db stop > stopped; {user} pg_checksums -c db > sums"),
    );
    let kept = found.trim().strip_prefix("t|").and_then(|number| number.parse::<u64>().ok());
    // Each client may have committed one more without hearing of it.
    assert!(moved > 0 && kept.is_some_and(|kept| (moved..=moved + 4).contains(&kept)), "{moved} moved, then {found}");
}

pub(super) const NO_TEMPLATES: &str = "
update pg_database set datistemplate = false
drop database template0
drop database template1
";

const TABLES: &str = "
create table accounts (n integer primary key, balance integer);
insert into accounts select n, 0 from generate_series(1, 1000) n;
create table moves (n integer, amount integer);
";

const MOVE: &str = r"
\set n random(1, 1000)
\set amount random(-100, 100)
begin;
update accounts set balance = balance + :amount where n = :n;
insert into moves values (:n, :amount);
commit;
";

/// Eight packages that lie beside the one that needs them, so that no registry is asked.
#[test]
fn npm_installs_packages_and_node_runs_them() {
    if program("npm").is_none() {
        return;
    }
    let (a, b, _shaken) = here("npm");
    let mut needed = Vec::new();
    for number in 1..=8 {
        let source = a.join(format!("lib{number}/src"));
        std::fs::create_dir_all(&source).unwrap();
        for file in sized(19, 1)..=20 {
            std::fs::write(source.join(format!("f{file}.js")), format!("module.exports = {file} * {number};")).unwrap();
        }
        let about = format!(r#"{{"name": "lib{number}", "version": "1.0.{number}", "main": "src/f20.js"}}"#);
        std::fs::write(source.with_file_name("package.json"), about).unwrap();
        needed.push(format!(r#""lib{number}": "file:../lib{number}""#));
    }
    let app = a.join("app");
    std::fs::create_dir(&app).unwrap();
    let about = format!(r#"{{"name": "app", "version": "1.0.0", "dependencies": {{{}}}}}"#, needed.join(", "));
    std::fs::write(app.join("package.json"), about).unwrap();
    let sum = "let sum = 0; for (let n = 1; n <= 8; n++) sum += require('lib' + n); console.log(sum);";
    std::fs::write(app.join("index.js"), sum).unwrap();
    let npm =
        "cd app; export HOME=$PWD npm_config_update_notifier=false; npm --offline --no-audit --no-fund --install-links";
    assert_eq!(sh_within(PATIENCE, &a, &format!("{npm} install > log; node index.js")), "720\n");
    // `npm ci` removes everything that was installed, and begins anew.
    assert_eq!(sh_within(PATIENCE, &b, &format!("{npm} ci > log; node index.js")), "720\n");
}
