//! The benchmark runs to its end, tells the truth about a local file system and cleans up. Its results are not tested.

use baton_tests::harness::{Memfs, Net, is_root, postgresql};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

const BENCH: &str = env!("CARGO_BIN_EXE_bench");

fn bench(arguments: &[&str]) -> Output {
    let tiny = ["--n", "8", "--size-mib", "1", "--rounds", "2", "--settle", "0"];
    Command::new(BENCH).args(tiny).args(arguments).output().unwrap()
}

#[test]
fn two_local_directories_are_compared_and_left_clean() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (first, second) = (format!("one={0},{0}", one.path().display()), format!("two={}", two.path().display()));
    let output = bench(&[&first, &second, "--json"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let said: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let columns = said["columns"].as_array().unwrap();
    assert_eq!(columns.len(), 2);
    assert_eq!(columns[0]["workloads"]["append2"]["faults"]["lost"], 0);
    assert_eq!(columns[0]["workloads"]["pingpong"]["faults"]["stale"], 0);
    assert!(columns[0]["workloads"]["stat, other mount"]["rate"].as_f64().unwrap() > 0.0);
    assert!(columns[1]["workloads"]["stat, other mount"].is_null());
    for dir in [one.path(), two.path()] {
        assert_eq!(fs::read_dir(dir).unwrap().count(), 0);
    }
}

#[test]
fn the_table_has_a_row_for_each_workload_and_a_ratio_for_each_other_name() {
    let dir = tempfile::tempdir().unwrap();
    let set = format!("one={}", dir.path().display());
    let output = bench(&[&set, "--with-local", dir.path().to_str().unwrap(), "--verbose"]);
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let said = String::from_utf8(output.stdout).unwrap();
    for word in ["create+fsync", "append2", "lost", "stale", "p99", "local/one", "tree"] {
        assert!(said.contains(word), "{word} is not in:\n{said}");
    }
}

#[test]
fn two_directories_that_are_not_one_tree_are_refused() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let output = bench(&[&format!("x={},{}", one.path().join("none").display(), two.path().display())]);
    assert_eq!(output.status.code(), Some(2));
}

#[test]
fn the_control_lists_every_name_while_a_program_removes_them() {
    let control = Memfs::start(None);
    (0..2_000).for_each(|number| fs::write(control.dir().join(format!("{number:0100}")), "").unwrap());
    fs::read_dir(control.dir()).unwrap().for_each(|entry| fs::remove_file(entry.unwrap().path()).unwrap());
    assert_eq!(fs::read_dir(control.dir()).unwrap().count(), 0);
}

#[test]
fn whole_programs_are_timed() {
    let dir = tempfile::tempdir().unwrap();
    let local = format!("--with-local={}", dir.path().display());
    for (mode, set, row) in [
        ("--programs", "--with-up", "untar"),
        ("--reading", &local, "git status, again"),
        ("--editing", &local, "gzip"),
        ("--sharing", "--with-up", "take jobs"),
    ] {
        let output = bench(&[mode, set]);
        assert!(String::from_utf8_lossy(&output.stdout).contains(row), "{output:?}");
    }
}

/// Returns the first figure of a row in one part of the programs' table.
fn figure(output: &Output, part: &str, row: &str) -> f64 {
    let said = String::from_utf8_lossy(&output.stdout);
    let mut rows = said.lines().skip_while(|line| !line.starts_with(part));
    let figures = rows.find_map(|line| line.trim_start().strip_prefix(row));
    let first = figures.and_then(|figures| figures.split_whitespace().next()?.parse().ok());
    first.unwrap_or_else(|| panic!("no {part} of {row} in {output:?}"))
}

#[test]
fn a_cluster_is_started_and_its_questions_are_counted() {
    let output = bench(&["--reading", "--with-baton=cache=64M", "--with-memfs"]);
    assert!(figure(&output, "other mount's questions", "ls -lR") > 0.0);
}

#[test]
fn the_entries_that_walks_fetch_are_counted() {
    assert!(figure(&bench(&["--walking", "--with-baton"]), "other mount's entries", "du") >= 500.0);
}

#[test]
fn distant_mounts_wait_for_a_round_trip() {
    if is_root() {
        let output = bench(&["--reading", "--with-baton", "--round-trip", "50"]);
        assert!(figure(&output, "seconds", "ls -lR") >= 0.05);
    }
}

#[test]
fn a_limited_link_takes_its_time() {
    if Net::start(1).is_some_and(|net| net.limit(0, 10)) {
        let output = bench(&["--bulk", "--with-baton", "--link", "20"]);
        assert!(figure(&output, "seconds", "the other reads") >= 0.25);
    }
}

#[test]
fn the_waits_beside_large_work_are_timed() {
    let rows =
        [("extents", "copying it"), ("names", "renaming it"), ("attributes", "setting them"), ("tree", "making it")];
    for (large, row) in rows {
        let output = Command::new(BENCH).args(["--beside", large, "--n", "300", "--rounds", "1"]).output().unwrap();
        assert!(output.status.success() && figure(&output, "seconds", row) >= 0.0, "{output:?}");
    }
}

#[test]
fn postgresql_is_timed() {
    if postgresql().is_none() {
        return;
    }
    let dir = tempfile::Builder::new().permissions(Permissions::from_mode(0o755)).tempdir().unwrap();
    let output = bench(&["--postgresql", "--with-local", dir.path().to_str().unwrap()]);
    assert!(String::from_utf8_lossy(&output.stdout).contains("pgbench, N commits"), "{output:?}");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}
