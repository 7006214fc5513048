//! `baton sync` under random changes on both sides, cuts of the network, and kills.

use super::{Kept, SOON, is_hidden, listed_paths};
use baton_tests::harness::{Dice, eventually_ok, number_from_env, sized};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{FileType, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Programs that change things at random on both sides, with the texts that have to be there in the end.
struct Programs {
    dice: Dice,
    /// Texts that were written, and neither overwritten nor removed again, each with the path that it was written to.
    written: BTreeMap<String, PathBuf>,
    /// Texts that were written to a file that had lost its name since the `open`.
    late: Vec<String>,
}

impl Programs {
    fn change(&mut self, side: &Path, number: usize) {
        let dice = &mut self.dice;
        let any = somewhere_below(side, dice, |_| true);
        let name = somewhere_below(side, dice, FileType::is_dir).join(["a", "b", "c", "d", "e"][dice.below(5)]);
        match dice.below(10) {
            0..5 => {
                let (text, mut old) = (format!("{number} of {}", side.display()), String::new());
                let outcome = write_over(&name, &text, &mut old);
                println!("{number}: wrote to {} over {old:?}: {outcome:?}", name.display());
                self.written.remove(&old);
                if let Ok(ino) = outcome {
                    if !name.metadata().is_ok_and(|now| now.ino() == ino) {
                        self.late.push(text.clone());
                    }
                    self.written.insert(text, name);
                }
            }
            5 | 6 => _ = std::fs::create_dir(name),
            7 | 8 if any != name => {
                // The exchange stands for a rename, which would put no program's file under a hidden name.
                let replaces = any.is_file() && name.is_file() && !is_hidden(&any);
                let how = if replaces { RenameFlags::EXCHANGE } else { RenameFlags::NOREPLACE };
                let outcome = renameat_with(CWD, &any, CWD, &name, how);
                println!("{number}: renames {} to {}: {outcome:?}", any.display(), name.display());
                if replaces && outcome.is_ok() {
                    self.remove(side, &any, number);
                }
            }
            9 if any.is_file() => self.remove(side, &any, number),
            _ => {}
        }
    }

    /// Gives up the writes to files without a name. `baton sync` holds such a file open for two seconds before it
    /// saves the text, and does not promise that across a kill (docs/commands).
    fn sync_was_killed(&mut self) {
        for text in &self.late {
            self.written.remove(text);
        }
    }

    /// Moves a file out of the folder, and reads it there. After a plain removal nobody could tell which text is gone:
    /// `baton sync` may have put another file in its place just before.
    fn remove(&mut self, side: &Path, path: &Path, number: usize) {
        let outside = side.with_extension(number.to_string());
        let outcome = std::fs::rename(path, &outside);
        let texts = texts_in(&outside);
        println!("{number}: removes {} with {texts:?}: {outcome:?}", path.display());
        self.written.retain(|text, _| !texts.contains(text));
        let _gone = std::fs::remove_file(outside);
    }
}

/// Gives a file another content, as editors do that keep the file. `old` gets the content that it had. Returns the
/// inode.
fn write_over(path: &Path, text: &str, old: &mut String) -> std::io::Result<u64> {
    let mut file = OpenOptions::new().create(true).truncate(false).read(true).write(true).open(path)?;
    file.read_to_string(old)?;
    file.set_len(0)?;
    std::io::Seek::rewind(&mut file)?;
    file.write_all(text.as_bytes())?;
    Ok(file.metadata()?.ino())
}

/// Goes down from a folder at random, by entries of some kinds. To choose among all paths would take a walk of the
/// whole tree for each change, which is thousands of questions while its folders change.
fn somewhere_below(folder: &Path, dice: &mut Dice, is_wanted: fn(&FileType) -> bool) -> PathBuf {
    let entries = std::fs::read_dir(folder).into_iter().flatten().flatten();
    let entries: Vec<_> = entries.filter(|entry| entry.file_type().is_ok_and(|kind| is_wanted(&kind))).collect();
    match entries.get(dice.below(entries.len() + 1)) {
        Some(entry) => somewhere_below(&entry.path(), dice, is_wanted),
        None => folder.to_owned(),
    }
}

fn texts_in(path: &Path) -> BTreeSet<String> {
    listed_paths(path).iter().filter_map(|path| std::fs::read_to_string(path).ok()).collect()
}

/// While both sides change at random, the leader is killed and comes back, `baton sync` is cut off from all nodes, and it is killed itself,
/// the second time while it is cut off.
#[test]
fn random_changes_on_both_sides_end_in_the_same_though_the_network_is_cut_and_nodes_and_sync_are_killed() {
    /// Long enough that connections are given up.
    const CUT: Duration = Duration::from_secs(4);
    let mut kept = Kept::apart();
    let dice = Dice::new(number_from_env("BATON_SYNC_SEED", 1));
    let mut programs = Programs { dice, written: BTreeMap::new(), late: Vec::new() };
    let mut sync = kept.start(&[]);
    let mut killed = None;
    for number in (0..1_000).step_by(sized(2, 1)) {
        let side = if programs.dice.below(2) == 0 { &kept.here } else { &kept.there };
        programs.change(side, number);
        std::thread::sleep(Duration::from_millis(programs.dice.below(10) as u64));
        match number {
            200 | 600 => {
                let leader = kept.cluster.leader();
                kept.cluster.kill(leader);
                killed = Some(leader);
            }
            300 | 700 => kept.cut(),
            400 | 800 => {
                std::thread::sleep(CUT);
                if number == 400 {
                    kept.heal();
                }
                killed.take().into_iter().for_each(|node| kept.cluster.restart(node));
            }
            500 | 900 => {
                sync.kill();
                println!("the killed run said:\n{}", sync.said());
                programs.sync_was_killed();
                kept.heal();
                sync = kept.begin(&[]);
            }
            _ => {}
        }
    }
    eventually_ok(Duration::from_secs(60), || {
        kept.are_same()?;
        let all = texts_in(&kept.here);
        let lost: Vec<_> = programs.written.iter().filter(|(text, _)| !all.contains(*text)).collect();
        lost.is_empty().then_some(()).ok_or_else(|| format!("nothing is lost, and not {lost:?}\n{}", sync.said()))
    });
    println!("{} texts are there, and {} were late", programs.written.len(), programs.late.len());
    assert!(programs.written.len() > 20, "{:?}", programs.written);
    sync.signal(Signal::TERM);
    assert!(sync.wait_for_end(SOON).success(), "{}", sync.said());
    let again = kept.once(&[]);
    // The end may have saved a late write on one side.
    assert!(again.lines().count() <= programs.late.len(), "it stays the same: {again}");
    assert_eq!(kept.are_same(), Ok(()));
}
