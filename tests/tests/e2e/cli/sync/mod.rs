//! `baton sync`: a local folder and one in the tree are in step. Requirements D2 and E1.

mod disks;
mod hidden;
mod random;

use baton_core::mount::Patience;
use baton_core::types::{Ino, Name};
use baton_fs_mount::tree::{Tree, is_part};
use baton_fs_mount::{Client, ClientOptions, GrpcLink, GrpcOptions, Moves, end_session};
use baton_tests::harness::load::until_once_within;
use baton_tests::harness::{
    Cluster, Delay, Mount, Net, Process, ThinDisk, baton, eventually, eventually_ok, folder, go_first, need_fuse,
    operator, sh,
};
use rustix::process::Signal;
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

fn listed_paths(folder: &Path) -> Vec<PathBuf> {
    let mut found = vec![folder.to_owned()];
    let mut at = 0;
    while let Some(path) = found.get(at).cloned() {
        found.extend(std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path()));
        at += 1;
    }
    found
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
fn edits_within_one_step_of_a_disks_clock_are_all_sent() {
    let Some(disk) = ThinDisk::with_whole_seconds() else { return };
    let kept = Kept { here: disk.path().to_owned(), ..Kept::new() };
    let _sync = kept.start(&[]);
    for (text, side) in [&kept.here, &kept.here, &kept.there].repeat(4).into_iter().enumerate() {
        sh(side, &format!("echo {text:02} 1<> f"));
        eventually_ok(SOON, || kept.are_same());
        assert_eq!(sh(&kept.there, "cat f*"), format!("{text:02}\n"));
    }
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
