//! The hidden files of `baton sync`, and programs that write to them.

use super::{Kept, SOON, is_hidden, listed_paths};
use baton_tests::harness::{catch, eventually, eventually_ok, sh};
use rustix::process::Signal;
use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

fn hidden_in(folder: &Path) -> Option<PathBuf> {
    listed_paths(folder).into_iter().find(|path| is_hidden(path))
}

/// Leaves a change of `d/f` in the tree under a hidden name. A file is hidden for a moment before it is removed. Over a
/// slow link, that moment is usually long enough to kill the run.
fn with_a_hidden_change() -> Kept {
    let kept = Kept::new();
    eventually("a run is killed before it removes a hidden file", 6 * SOON, || {
        sh(&kept.here, "mkdir -p d; echo old > d/f");
        kept.once(&[]);
        let mut open = OpenOptions::new().append(true).open(kept.there.join("d/f")).unwrap();
        sh(&kept.here, "rm d/f");
        let (mut sync, link) = kept.begin_far();
        catch("the file loses its name", SOON, || (!kept.there.join("d/f").exists()).then_some(()));
        sync.kill();
        eventually("the link has delivered everything", SOON, || link.is_idle().then_some(()));
        open.write_all(b"new\n").and_then(|()| open.sync_all()).unwrap();
        hidden_in(&kept.there)
    });
    kept
}

#[test]
fn a_change_that_a_killed_run_had_hidden_comes_back_though_its_folder_was_renamed() {
    let kept = with_a_hidden_change();
    sh(&kept.there, "mv d e");
    kept.once(&[]);
    assert_eq!(sh(&kept.here, "cat e/f"), "old\nnew\n");
}

#[test]
fn a_hidden_change_comes_back_though_its_folder_was_away_during_the_search() {
    let kept = with_a_hidden_change();
    sh(&kept.there, "mv d ../away");
    let _sync = kept.start(&[]);
    sh(&kept.there, "mv ../away e");
    let is_back = || std::fs::read_to_string(kept.here.join("e/f")).ok().filter(|text| text == "old\nnew\n");
    eventually("the change has its name again", SOON, is_back);
}

/// Changes a file on the first side. A program on the second one renames the hidden file if it sees one, and writes to it.
fn a_program_keeps_the_hidden_file_that_it_takes(sides: fn(&Kept) -> [&PathBuf; 2]) {
    let kept = Kept::new();
    let [from, to] = sides(&kept);
    sh(from, "echo old > f");
    kept.once(&[]);
    sh(from, "echo new > f");
    let (mut sync, _link) = kept.begin_far();
    let has_come = || std::fs::read(to.join("f")).is_ok_and(|text| text == b"new\n");
    let hidden =
        catch("the file is on its way", SOON, || hidden_in(to).map(Some).or_else(|| has_come().then_some(None)));
    sync.signal(Signal::STOP);
    let has_taken = hidden.is_some_and(|hidden| std::fs::rename(hidden, to.join("taken")).is_ok());
    std::fs::write(to.join("taken"), "mine\n").unwrap();
    sync.signal(Signal::CONT);
    sync.wait_for_line("in step", Duration::from_secs(60));
    eventually_ok(SOON, || kept.are_same());
    assert_eq!(sh(from, "cat f taken"), "new\nmine\n", "has taken a hidden file: {has_taken}");
}

#[test]
fn a_fetch_overwrites_nothing_in_a_hidden_file_that_a_program_has_taken() {
    a_program_keeps_the_hidden_file_that_it_takes(|kept| [&kept.there, &kept.here]);
}

#[test]
fn a_short_upload_overwrites_nothing_in_a_hidden_file_that_a_program_has_taken() {
    a_program_keeps_the_hidden_file_that_it_takes(|kept| [&kept.here, &kept.there]);
}

#[test]
fn a_short_late_write_in_the_tree_is_saved_without_a_hidden_file() {
    let (_far, kept) = eventually("a write comes within two seconds of the removal", 6 * SOON, || {
        let kept = Kept::new();
        sh(&kept.here, "echo old > f");
        kept.once(&[]);
        let mut open = OpenOptions::new().append(true).open(kept.there.join("f")).unwrap();
        sh(&kept.here, "rm f");
        let mut had_name = Instant::now();
        let far = kept.begin_far();
        catch("the file has no name", SOON, || {
            let (asked, has_name) = (Instant::now(), open.metadata().unwrap().nlink() > 0);
            had_name = if has_name { asked } else { had_name };
            (!has_name).then_some(())
        });
        let is_written = open.write_all(b"late\n").is_ok();
        drop(open);
        (is_written && had_name.elapsed() < Duration::from_secs(2)).then_some((far, kept))
    });
    let saved = catch("the write is saved", SOON, || listed_paths(&kept.there).into_iter().nth(1));
    assert!(!is_hidden(&saved), "{saved:?}");
    assert_eq!(std::fs::read_to_string(saved).unwrap(), "old\nlate\n");
}
