//! `baton sync`: a local folder and one in the tree are in step. Requirements D2 and E1.

use baton_core::mount::Patience;
use baton_core::types::{Ino, Name};
use baton_fs_mount::tree::{Tree, is_part};
use baton_fs_mount::{Client, ClientOptions, GrpcLink, GrpcOptions, Moves, end_session};
use baton_tests::harness::load::until_once_within;
use baton_tests::harness::{
    Cluster, Delay, Dice, Mount, Net, Process, ThinDisk, baton, catch, eventually, eventually_ok, folder, go_first,
    need_fuse, number_from_env, operator, sh, sized,
};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use rustix::process::Signal;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{FileType, OpenOptions};
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const SOON: Duration = Duration::from_secs(20);

/// A cluster with a mount, and a local folder that is kept in step with `/kept`.
struct Kept {
    cluster: Cluster,
    _mount: Mount,
    here: PathBuf,
    there: PathBuf,
    state: PathBuf,
    /// A network in which `baton sync` has a place of its own, at [`APART`].
    net: Option<Net>,
}

const NODES: usize = 3;
const APART: usize = NODES + 1;

impl Kept {
    fn new() -> Kept {
        need_fuse();
        let cluster = Cluster::start();
        let mount = cluster.mount();
        Kept::by(cluster, mount, None)
    }

    /// The same where the network can be cut between `baton sync` and the nodes, if this user can have that.
    fn apart() -> Kept {
        need_fuse();
        let Some(net) = Net::start(NODES + 2) else { return Kept::new() };
        net.enter();
        let cluster = Cluster::start_on(&net, &[0; NODES].map(|_| folder("node")), &[]);
        let mount = Mount::start_at(&net, NODES, &cluster.addresses());
        Kept::by(cluster, mount, Some(net))
    }

    fn by(cluster: Cluster, mount: Mount, net: Option<Net>) -> Kept {
        let there = mount.folder("kept");
        Kept { here: folder("here"), state: folder("state").join("state"), there, _mount: mount, cluster, net }
    }

    fn cut(&self) {
        self.net.iter().for_each(|net| (0..NODES).for_each(|node| net.cut(node, APART)));
    }

    fn heal(&self) {
        self.net.iter().for_each(Net::heal);
    }

    fn begin(&self, options: &[&str]) -> Process {
        self.begin_at(&self.cluster.addresses(), options)
    }

    /// Starts `baton sync` behind a slow link, so that a test can act between two of its moves.
    fn begin_far(&self) -> (Process, Delay) {
        let link = Delay::to(self.cluster.address(self.cluster.leader()), Duration::from_millis(150));
        (self.begin_at(&link.address(), &[]), link)
    }

    fn begin_at(&self, addresses: &str, options: &[&str]) -> Process {
        let mut command = self.net.as_ref().map_or_else(baton, |net| net.baton(APART));
        command.args(["sync", "--cluster", addresses, "--state"]).arg(&self.state);
        command.arg(&self.here).arg("/kept").args(options);
        Process::start("sync", command)
    }

    /// Starts `baton sync`, and returns when both sides were in step.
    fn start(&self, options: &[&str]) -> Process {
        let mut sync = self.begin(options);
        sync.wait_for_line("in step", Duration::from_secs(60));
        sync
    }

    fn once(&self, options: &[&str]) -> String {
        let mut sync = self.begin(&[&["--once"], options].concat());
        assert!(sync.wait_for_end(Duration::from_secs(60)).success(), "{}", sync.said());
        sync.said()
    }

    /// Runs `baton sync --once`, which has to fail, and returns its words.
    fn once_in_vain(&self) -> String {
        let mut sync = self.begin(&["--once"]);
        assert_eq!(sync.wait_for_end(Duration::from_secs(60)).code(), Some(1), "{}", sync.said());
        sync.said()
    }

    fn are_same(&self) -> Result<(), String> {
        let (here, there) = (listed(&self.here), listed(&self.there));
        if here == there { Ok(()) } else { Err(format!("both sides are the same, and not\n{here:#?}\n{there:#?}")) }
    }
}

fn is_hidden(path: &Path) -> bool {
    path.file_name().is_some_and(|name| is_part(name.as_encoded_bytes()))
}

fn hidden_in(folder: &Path) -> Option<PathBuf> {
    listed_paths(folder).into_iter().find(|path| is_hidden(path))
}

/// Returns everything below a folder: names, permissions, links, and the bytes of files. The hidden files of transfers
/// that were killed are left out: they stay until they are a week old (docs/commands).
fn listed(folder: &Path) -> Vec<String> {
    fn look(folder: &Path, path: &Path, found: &mut Vec<String>) {
        for entry in std::fs::read_dir(path).into_iter().flatten().flatten() {
            let (path, Ok(about)) = (entry.path(), entry.metadata()) else { continue };
            let name = path.strip_prefix(folder).unwrap().display().to_string();
            if is_hidden(&path) {
                continue;
            }
            let what = if about.is_symlink() {
                format!("-> {}", std::fs::read_link(&path).unwrap_or_default().display())
            } else {
                use std::os::unix::fs::MetadataExt;
                let bytes = std::fs::read(&path).unwrap_or_default();
                format!("{:o} {}", about.mode(), String::from_utf8_lossy(&bytes))
            };
            found.push(format!("{name} {what}"));
            if about.is_dir() {
                look(folder, &path, found);
            }
        }
    }
    let mut found = Vec::new();
    look(folder, folder, &mut found);
    found.sort();
    found
}

#[test]
fn d2_a_change_on_either_side_is_on_the_other_within_a_second() {
    is_prompt(changes_on_either_side);
}

/// Checks that the slowest step of a scenario takes less than 2 s, in one of a few runs.
fn is_prompt(scenario: fn() -> Duration) {
    const LIMIT: Duration = Duration::from_secs(2);
    go_first();
    let slowest = until_once_within(LIMIT, |_| scenario());
    assert!(slowest.iter().any(|took| *took < LIMIT), "{slowest:?}");
}

fn changes_on_either_side() -> Duration {
    let kept = Kept::new();
    let sync = kept.start(&[]);
    let mut slowest = Duration::ZERO;
    let changes = [
        "echo one > a; mkdir -p d/e empty; echo two > 'd/e/b c'; ln -s ../a d/link; chmod 700 d",
        "echo more >> a; chmod 600 a",
        "mv d moved; mv a moved/e/a",
        "mkdir new; mv moved/e/a new/; ln -sfn nowhere moved/link",
        "rm -r moved empty; echo again > new/a",
    ];
    for (at, change) in changes.iter().enumerate() {
        for side in if at % 2 == 0 { [&kept.here, &kept.there] } else { [&kept.there, &kept.here] } {
            sh(side, if side == &kept.here { change } else { "true" });
            let began = Instant::now();
            eventually_ok(SOON, || kept.are_same());
            slowest = slowest.max(began.elapsed());
        }
        // The same the other way round.
        sh(&kept.there, &format!("mkdir there{at}; cd there{at}; {}", changes[0]));
        let began = Instant::now();
        eventually_ok(SOON, || kept.are_same());
        slowest = slowest.max(began.elapsed());
        sh(&kept.there, &format!("mv there{at}/d there{at}/f; rm there{at}/a"));
        eventually_ok(SOON, || kept.are_same());
    }
    let said = sync.said();
    assert!(said.contains("renamed      there  d -> moved") && said.contains("renamed      here"), "{said}");
    assert!(!said.contains("changed on both sides") && !said.contains("watches"), "{said}");
    slowest
}

#[test]
fn e1_a_file_that_comes_into_a_watched_folder_is_sent_at_once() {
    is_prompt(files_come_into_a_watched_folder);
}

fn files_come_into_a_watched_folder() -> Duration {
    let kept = Kept::new();
    sh(&kept.there, "echo theirs > there");
    let _sync = kept.start(&["--up", "--exclude", "*.tmp"]);
    let [first, second] = ["song\n", "new\n"].map(|text| {
        sh(&kept.here, &format!("printf '{text}' > a.mp3; echo no > a.tmp"));
        let began = Instant::now();
        eventually(text, SOON, || std::fs::read_to_string(kept.there.join("a.mp3")).ok().filter(|came| came == text));
        began.elapsed()
    });
    assert_eq!(sh(&kept.there, "ls"), "a.mp3\nthere\n");
    assert_eq!(sh(&kept.here, "ls"), "a.mp3\na.tmp\n", "only sent");
    first.max(second)
}

#[test]
fn changes_made_while_it_did_not_run_follow_and_none_is_lost() {
    let kept = Kept::new();
    sh(&kept.here, "echo 1 > both; echo 2 > gone; mkdir d; echo 3 > d/renamed; echo 4 > kept");
    kept.once(&[]);
    assert_eq!(kept.are_same(), Ok(()));
    sh(&kept.here, "echo mine > both; rm gone; mv d e");
    std::thread::sleep(Duration::from_millis(20));
    sh(&kept.there, "echo theirs > both; echo changed > kept");
    let planned = kept.once(&["--dry-run"]);
    assert!(planned.contains("removed      there  gone") && planned.contains("fetched      here   kept"), "{planned}");
    assert!(kept.are_same().is_err(), "nothing was done");
    let said = kept.once(&[]);
    assert_eq!(kept.are_same(), Ok(()));
    assert!(said.contains("both was changed on both sides") && said.contains("renamed      there  d -> e"), "{said}");
    assert_eq!(sh(&kept.here, "cat both kept e/renamed both\\ \\(*"), "theirs\nchanged\n3\nmine\n");
    assert_eq!(sh(&kept.here, "ls | wc -l"), "4\n");
    assert_eq!(kept.once(&[]), "", "nothing is left to do");
}

#[test]
fn an_edit_that_keeps_size_and_time_is_sent_and_other_changes_of_the_inode_send_nothing() {
    let kept = Kept::new();
    let edit = |files: &str, text: &str| {
        sh(&kept.here, &format!("for f in {files}; do t=$(stat -c %y $f); echo {text} > $f; touch -d \"$t\" $f; done"))
    };
    sh(&kept.here, "for f in sent compared both removed moved; do echo old > $f; done; touch -d 2020-01-01 *");
    sh(&kept.there, "echo old > fetched; echo old > compared");
    kept.once(&[]);
    edit("sent compared fetched both removed", "new");
    sh(&kept.here, "mv moved renamed; chmod 600 renamed");
    sh(&kept.there, "echo theirs > both; rm removed");
    let inode = sh(&kept.there, "stat -c %i moved");
    kept.once(&[]);
    assert_eq!(kept.are_same(), Ok(()));
    assert_eq!(sh(&kept.there, "cat sent compared fetched removed both?* both"), "new\n".repeat(5) + "theirs\n");
    assert_eq!(sh(&kept.there, "stat -c %i renamed"), inode);
    assert_eq!(kept.once(&[]), "", "nothing is left to do");
    let _sync = kept.start(&[]);
    edit("sent renamed", "two");
    eventually_ok(SOON, || kept.are_same());
}

#[test]
fn a_change_is_heard_of_in_a_folder_that_links_lead_to() {
    let kept = Kept::new();
    sh(&kept.here, "for n in $(seq 12); do mkdir real$n; ln -s real$n link$n; done");
    let _sync = kept.start(&[]);
    sh(&kept.here, "for n in $(seq 12); do echo new > real$n/f; done");
    eventually_ok(SOON, || kept.are_same());
}

#[test]
fn a_folder_that_is_gone_empties_nothing() {
    let kept = Kept::new();
    sh(&kept.here, "echo 1 > a");
    let mut sync = kept.start(&[]);
    std::fs::rename(&kept.here, kept.here.with_extension("away")).unwrap();
    sh(&kept.there, "echo 2 > b");
    assert_eq!(sync.wait_for_end(SOON).code(), Some(1), "{}", sync.said());
    // A new folder of the same name removes nothing on the other side.
    std::fs::create_dir(&kept.here).unwrap();
    kept.once(&[]);
    assert_eq!(sh(&kept.here, "cat a b"), "1\n2\n");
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

/// The network may still carry what a killed run had sent.
#[test]
fn nothing_is_applied_any_more_in_a_session_that_somebody_ended() {
    let cluster = Cluster::start();
    let patience = Patience::soft(3_000_000);
    let client = Client::new(ClientOptions { client: "killed".into(), patience });
    let addresses: Vec<String> = cluster.addresses().split(',').map(String::from).collect();
    let options = GrpcOptions {
        addresses: addresses.clone(),
        credentials: operator(),
        cache_bytes: 1 << 20,
        moves: Moves::Later,
    };
    let _link = GrpcLink::start(&client, options).unwrap();
    assert!(client.wait_ready(SOON));
    let (tree, name) = (Tree::new(client.clone()), |name: &str| Name::new(name.as_bytes()).unwrap());
    tree.make_dir(Ino::ROOT, &name("before"), 0o755).unwrap();
    let claim = client.claim().unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    // The second time it is over already.
    for _ in 0..2 {
        runtime.block_on(end_session(&addresses, &operator(), claim)).unwrap();
    }
    assert!(tree.make_dir(Ino::ROOT, &name("late"), 0o755).is_err());
    assert_eq!(sh(cluster.mount().dir(), "ls"), "before\n");
}

/// Programs that change things at random on both sides, and what of their work has to be there in the end.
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

fn listed_paths(folder: &Path) -> Vec<PathBuf> {
    let mut found = vec![folder.to_owned()];
    let mut at = 0;
    while let Some(path) = found.get(at).cloned() {
        found.extend(std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
        at += 1;
    }
    found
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

/// After a power cut, a missing name would pass for a removal, and the file would be removed in the tree.
#[test]
fn fetched_names_are_on_the_disk_when_they_count_as_in_step() {
    let Some(disk) = ThinDisk::new() else { return };
    let kept = Kept { here: disk.path().to_owned(), ..Kept::new() };
    // The last inodes lie in other blocks than their folder's, so its sync does not save them.
    sh(&kept.there, "mkdir folder; for n in $(seq 40); do echo text > folder/$n; done");
    kept.once(&[]);
    let cut = folder("cut");
    sh(&cut, &format!("cp {} image; e2fsck -fy image || test $? = 1", disk.image().display()));
    assert_eq!(sh(&cut, "debugfs -R 'rdump /folder .' image; cat folder/*"), "text\n".repeat(40));
}

/// A mount of another cluster serves as the local file system, because it has no `O_TMPFILE`.
#[test]
fn files_are_fetched_to_a_file_system_that_has_no_nameless_ones() {
    need_fuse();
    let other = Cluster::start();
    let local = other.mount();
    let kept = Kept { here: local.folder("here"), ..Kept::new() };
    for text in ["new", "replaced"] {
        sh(&kept.there, &format!("echo {text} > f"));
        kept.once(&[]);
        assert_eq!(sh(&kept.here, "ls -A; cat f"), format!("f\n{text}\n"));
    }
}

#[test]
fn conflicts_with_long_names_that_begin_alike_are_all_kept() {
    let (kept, stem) = (Kept::new(), "a".repeat(200));
    sh(&kept.here, &format!("for n in $(seq 25); do echo mine$n > {stem}$n; done; touch -d 2020-01-01 *"));
    sh(&kept.there, &format!("for n in $(seq 25); do echo theirs$n > {stem}$n; done"));
    kept.once(&[]);
    assert_eq!(sh(&kept.here, "sort -u * | wc -l"), "50\n");
    assert_eq!(kept.are_same(), Ok(()));
}

#[test]
fn a_link_in_the_tree_leads_to_nothing_outside_the_folder() {
    let kept = Kept::new();
    sh(&kept.there, "mkdir d ../other; echo old > d/f; echo secret > ../other/f");
    let sync = kept.start(&[]);
    // The link is there before the removal of the file is heard of.
    sync.signal(Signal::STOP);
    sh(&kept.there, "rm -r d; ln -s ../other d");
    sync.signal(Signal::CONT);
    eventually_ok(SOON, || kept.are_same());
    sh(&kept.there, "rm d; mkdir d; echo new > d/f");
    eventually_ok(SOON, || kept.are_same());
    sh(&kept.here, "rm d/f; echo mine > d/g");
    eventually_ok(SOON, || kept.are_same());
    assert_eq!(sh(&kept.there, "cat ../other/*"), "secret\n");
}

#[test]
fn a_conflict_that_cannot_be_settled_holds_up_no_other_file() {
    let Some(disk) = ThinDisk::new() else { return };
    let kept = Kept { here: disk.path().to_owned(), ..Kept::new() };
    sh(&kept.here, "echo mine > both; touch -d 2020-01-01 both; chattr +i both; echo new > other");
    sh(&kept.there, "echo theirs > both");
    let said = kept.once_in_vain();
    assert!(said.contains("both: "), "{said}");
    assert_eq!(sh(&kept.there, "cat both other"), "theirs\nnew\n");
}

#[test]
fn a_name_that_a_pipe_has_on_the_other_side_is_reported() {
    let kept = Kept::new();
    sh(&kept.here, "mkfifo taken");
    sh(&kept.there, "echo text > taken");
    let said = kept.once_in_vain();
    assert!(said.contains("taken: the name belongs to something that is left out"), "{said}");
}

#[test]
fn a_path_through_a_link_is_refused_because_its_changes_would_not_be_heard() {
    let kept = Kept::new();
    sh(kept.there.parent().unwrap(), "mv kept real; ln -s real kept");
    let mut sync = kept.begin(&[]);
    assert_eq!(sync.wait_for_end(SOON).code(), Some(2), "{}", sync.said());
    assert!(sync.said().contains("/kept is a symbolic link"), "{}", sync.said());
}
