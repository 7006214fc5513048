//! Every kind of fault, one after the other and over and over, under programs that notice none of them. The nodes and
//! mounts are real, each in a network namespace of its own. Afterwards every result that programs were promised must be
//! there, and the system calls that programs on all mounts recorded are judged.
//!
//! 15 seconds by default; `BATON_FULL=1 BATON_CHAOS_SECONDS=3600` for an hour, `BATON_CHAOS_SEED` for another order,
//! `BATON_CHAOS_ONLY=KillLeader` for one thing alone.

use baton_tests::harness::load::{Promised, Stops, assert_kept, longest_between, repeats, under_load, until_killed};
use baton_tests::harness::{
    Cluster, Dice, FalseClock, Mount, Net, SmallDisk, eventually, folder, number_from_env, program, ran_alone, sh,
    sized,
};
use baton_tests::history::{self, Recorders};
use rustix::process::Signal;
use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

const NODES: usize = 3;
/// Places of the network after those of the nodes. The mount at `A` works ahead, and the one at `B` does not.
const A: usize = NODES;
const B: usize = NODES + 1;
/// A mount that is killed. Its program works where others do, and everything that it was promised counts.
const VICTIM: usize = NODES + 2;
/// The shortest and the longest time for which a link is cut.
const CUT_MS: (usize, usize) = (1_000, 6_000);

/// The faults. None lasts so long that a mount loses its session, so programs see no error. That takes 10 s, or 2.6 s
/// for a mount that is silent while others wait for its unsent changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    KillNode,
    KillLeader,
    KillAll,
    FreezeNode,
    FreezeLeader,
    RestartInGoodOrder,
    /// The node loses its disk.
    WipeNode,
    /// Two nodes do not hear each other; the third hears both.
    Bridge,
    OneWay,
    LeaderAmongFollowersUnheard,
    LeaderDeaf,
    /// The leader reaches no node, and mounts reach it.
    IsolateLeader,
    IsolateNode,
    /// One of the mounts reaches nobody.
    CutMount,
    FreezeMount,
    /// A mount that works in the same folder as others, and the leader, are killed in the same moment.
    KillMountAndLeader,
    /// Something else fills the disk of one node, to the brim or nearly so.
    FillDisk,
    /// The date of a node is set to another, and stays so.
    SetDate,
}

const ALL: [Fault; 18] = [
    Fault::KillNode,
    Fault::KillLeader,
    Fault::KillAll,
    Fault::FreezeNode,
    Fault::FreezeLeader,
    Fault::RestartInGoodOrder,
    Fault::WipeNode,
    Fault::Bridge,
    Fault::OneWay,
    Fault::LeaderAmongFollowersUnheard,
    Fault::LeaderDeaf,
    Fault::IsolateLeader,
    Fault::IsolateNode,
    Fault::CutMount,
    Fault::FreezeMount,
    Fault::KillMountAndLeader,
    Fault::FillDisk,
    Fault::SetDate,
];

struct Chaos {
    net: Net,
    cluster: Cluster,
    mounts: [Mount; 2],
    victim: Option<Victim>,
    /// The promises to programs whose mounts were killed.
    promised: Vec<Promised>,
    /// The disk of the last node.
    disk: SmallDisk,
    clocks: Vec<FalseClock>,
    dice: Dice,
    /// Dropped after the mounts: a call that hangs ends with its mount.
    recorders: Recorders,
}

/// A mount that will be killed, and the program that works on it.
struct Victim {
    mount: Mount,
    /// The number by which the recorders know the mount.
    recorded: usize,
    killed: Arc<AtomicBool>,
    works: JoinHandle<Promised>,
}

impl Victim {
    fn start(mount: Mount, number: usize, recorders: &mut Recorders) -> Victim {
        let recorded = recorders.start_on(&mount);
        let (folder, killed) = (mount.path("load"), Arc::new(AtomicBool::new(false)));
        let told = killed.clone();
        let works = std::thread::spawn(move || until_killed(&folder, &format!("victim{number}"), &told));
        Victim { mount, recorded, killed, works }
    }

    fn kill(self, recorders: &mut Recorders) -> Promised {
        self.killed.store(true, Ordering::SeqCst);
        recorders.kill(self.recorded, self.mount);
        self.works.join().expect("no error before its mount was killed")
    }
}

impl Chaos {
    fn strike(&mut self, fault: Fault) {
        let leader = self.cluster.leader();
        let node = self.dice.below(NODES) as u64 + 1;
        let others = |id: u64| (0..NODES).filter(move |place| *place as u64 + 1 != id);
        let place = |id: u64| id as usize - 1;
        match fault {
            Fault::KillNode => self.kill(&[node]),
            Fault::KillLeader => self.kill(&[leader]),
            Fault::KillAll => {
                self.cluster.kill_all();
                self.wait(200, 2_000);
                self.cluster.ids().into_iter().for_each(|id| self.cluster.restart(id));
            }
            Fault::FreezeNode => self.freeze(node),
            Fault::FreezeLeader => self.freeze(leader),
            Fault::RestartInGoodOrder => self.cluster.restart_in_good_order(node),
            Fault::WipeNode => {
                // Two others must have everything before a third may lose it.
                self.settle();
                self.cluster.kill(node);
                self.cluster.wipe(node);
                self.wait(200, 2_000);
                self.cluster.restart(node);
                self.cluster.wait_caught_up_in_log(node, Duration::from_secs(60));
                self.cluster.wait_has_its_slices(node, Duration::from_secs(90));
            }
            Fault::Bridge => {
                let between = place(node);
                self.cut_for_a_while(|net| net.cut((between + 1) % NODES, (between + 2) % NODES));
            }
            Fault::OneWay => {
                let from = place(node);
                self.cut_for_a_while(|net| net.cut_one_way(from, (from + 1) % NODES));
            }
            Fault::LeaderAmongFollowersUnheard => {
                self.cut_for_a_while(|net| others(leader).for_each(|other| net.cut_one_way(place(leader), other)));
            }
            Fault::LeaderDeaf => {
                self.cut_for_a_while(|net| others(leader).for_each(|other| net.cut_one_way(other, place(leader))));
            }
            Fault::IsolateLeader => {
                self.cut_for_a_while(|net| others(leader).for_each(|other| net.cut(place(leader), other)));
            }
            Fault::IsolateNode => {
                let all = others(node).chain([A, B, VICTIM]);
                self.cut_for_a_while(|net| all.for_each(|other| net.cut(place(node), other)));
            }
            Fault::CutMount => {
                let mount = self.dice.below(2);
                // A mount with delegations must be heard again within 2.6 s, on a busy machine too.
                let (from_ms, to_ms) = [(300, 1_000), CUT_MS][mount];
                self.net.unplug_while(A + mount, || std::thread::sleep(self.dice.ms(from_ms, to_ms)));
                // Without a message between them, two cuts would be one that lasts too long.
                std::fs::write(self.mounts[mount].path("heard"), "again").unwrap();
                self.mounts[mount].sync();
            }
            Fault::FreezeMount => {
                let mount = self.dice.below(2);
                let pause = self.dice.ms(500, [1_800, 4_000][mount]);
                self.recorders.while_stopped(mount, &mut self.mounts[mount], || std::thread::sleep(pause));
            }
            Fault::KillMountAndLeader => {
                let next = Mount::start_at(&self.net, VICTIM, &self.cluster.addresses());
                let next = Victim::start(next, self.promised.len() + 1, &mut self.recorders);
                self.wait(500, 1_000);
                self.cluster.kill(leader);
                self.promised.extend(self.victim.replace(next).map(|victim| victim.kill(&mut self.recorders)));
                self.wait(500, 3_000);
                self.cluster.restart(leader);
            }
            Fault::FillDisk => {
                let left = [0, 40, 200][self.dice.below(3)];
                self.disk.fill_up_to(left);
                self.wait(1_000, 6_000);
                self.disk.make_room();
            }
            Fault::SetDate => {
                let seconds = [1, 60, 86_400, 10_000_000][self.dice.below(4)] * (self.dice.below(200) as i64 - 100);
                self.clocks[place(node)].is_off_by(seconds);
                self.wait(1_000, 3_000);
            }
        }
    }

    fn wait(&mut self, from_ms: usize, to_ms: usize) {
        std::thread::sleep(self.dice.ms(from_ms, to_ms));
    }

    fn kill(&mut self, nodes: &[u64]) {
        nodes.iter().for_each(|node| self.cluster.kill(*node));
        self.wait(300, 5_000);
        nodes.iter().for_each(|node| self.cluster.restart(*node));
    }

    fn freeze(&mut self, node: u64) {
        self.cluster.process(node).signal(Signal::STOP);
        self.wait(1_000, 7_000);
        self.cluster.process(node).signal(Signal::CONT);
    }

    fn cut_for_a_while(&mut self, cut: impl FnOnce(&Net)) {
        cut(&self.net);
        self.wait(CUT_MS.0, CUT_MS.1);
        self.net.heal();
    }

    /// Waits until every node is there and has everything.
    fn settle(&self) {
        self.cluster.leader();
        for id in self.cluster.ids() {
            self.cluster.wait_caught_up_in_log(id, Duration::from_secs(60));
        }
        let short = || self.cluster.status(self.cluster.leader()).slices_short.filter(|short| *short == 0);
        eventually("every slice has its replicas", Duration::from_secs(60), short);
    }
}

/// Counts in a file under an exclusive lock until told to stop. Returns how often it counted.
fn counts(file: &Path, stop: &AtomicBool) -> u64 {
    let file = OpenOptions::new().read(true).write(true).create(true).truncate(false).open(file).unwrap();
    let mut counted = 0;
    while !stop.load(Ordering::SeqCst) {
        rustix::fs::flock(&file, rustix::fs::FlockOperation::LockExclusive).unwrap();
        let mut number = [0; 8];
        let read = file.read_at(&mut number, 0).unwrap();
        assert!(read == 0 || read == 8, "{read} bytes of a number");
        file.write_all_at(&(u64::from_le_bytes(number) + 1).to_le_bytes(), 0).unwrap();
        file.sync_all().unwrap();
        rustix::fs::flock(&file, rustix::fs::FlockOperation::Unlock).unwrap();
        counted += 1;
        std::thread::sleep(Duration::from_millis(sized(200, 20)));
    }
    counted
}

/// The counter keeps its size, so git notices its change only by its times. Old files go, because git looks at
/// each file, and the time limit of a commit is to find hangs.
const GIT: &str = "set -e; n=$(($(cat n) + 1)); for i in 1 2 3; do echo $n $i > f$i-$n; done; echo $n > n; \
                   rm -f f?-$((n - 100)); git add -A; git -c gc.auto=0 commit -qm $n; \
                   test $(git show HEAD:n) = $n || { git ls-files --debug n; cat n; stat n .git/index; false; }";
const SQLITE: &str = "sqlite3 -cmd '.timeout 60000' t.db 'insert into t values(1)'";

#[test]
fn every_promised_result_outlives_everything_that_goes_wrong() {
    if ran_alone() {
        return;
    }
    let Some(net) = Net::start(NODES + 3) else { return };
    net.enter();
    let Some(disk) = SmallDisk::new(sized(500, 3_000)) else { return };
    let clocks: Vec<FalseClock> = (0..NODES).map_while(|_| FalseClock::new()).collect();
    assert!(clocks.iter().all(FalseClock::is_believed));
    let folders = [folder("node"), folder("node"), disk.path().join("node")];
    let cluster = Cluster::start_on(&net, &folders, &clocks);
    let addresses = cluster.addresses();
    let mounts = [Mount::start_at(&net, A, &addresses), Mount::start_at_with(&net, B, &addresses, &["-odurable=op"])];
    let seed = number_from_env("BATON_CHAOS_SEED", 1);
    let runs_for = Duration::from_secs(number_from_env("BATON_CHAOS_SECONDS", sized(15, 30)));
    let loads: [PathBuf; 2] = [mounts[0].folder("load"), mounts[1].path("load")];
    let counters = [mounts[0].path("counter"), mounts[1].path("counter")];
    let (git, db) = (mounts[0].folder("git"), mounts[0].folder("db"));
    let has_git = program("git").is_some();
    let has_sqlite = program("sqlite3").is_some();
    if has_git {
        sh(&git, "git init -q .; git config user.email a@b; git config user.name n; echo 0 > n");
    }
    if has_sqlite {
        sh(&db, "sqlite3 t.db 'create table t(i integer)'");
    }
    let mut recorders = Recorders::default();
    for (number, mount) in mounts.iter().enumerate() {
        assert_eq!(recorders.start_on(mount), number, "known to them by the same number as here");
    }
    let victim = Some(Victim::start(Mount::start_at(&net, VICTIM, &addresses), 0, &mut recorders));
    let promised = Vec::new();
    let mut chaos = Chaos { net, cluster, mounts, victim, promised, disk, clocks, dice: Dice::new(seed), recorders };
    let only = std::env::var("BATON_CHAOS_ONLY").ok();
    let stop = AtomicBool::new(false);
    let (counted, committed, inserted) = (AtomicU64::new(0), AtomicU64::new(0), AtomicU64::new(0));
    let mut struck: Vec<(Fault, Instant)> = Vec::new();
    let (began, origin) = (Instant::now(), history::now());
    let mut promised = std::thread::scope(|scope| {
        let count = |counter| _ = counted.fetch_add(counts(counter, &stop), Ordering::SeqCst);
        let mut programs = Vec::from_iter(counters.iter().map(|counter| scope.spawn(move || count(counter))));
        if has_git {
            programs.push(scope.spawn(|| println!("longest commit: {:.2?}", repeats(&git, GIT, &stop, &committed))));
        }
        if has_sqlite {
            programs.push(scope.spawn(|| println!("longest insert: {:.2?}", repeats(&db, SQLITE, &stop, &inserted))));
        }
        let _stops = Stops(&stop);
        under_load(&loads, || {
            let mut order: Vec<Fault> = Vec::new();
            while began.elapsed() < runs_for {
                // The test shows the ends of the logs when it fails, so it must fail soon after a program.
                assert!(!programs.iter().any(|program| program.is_finished()), "a program has failed");
                if order.is_empty() {
                    order.extend(
                        ALL.into_iter()
                            .filter(|fault| only.as_ref().is_none_or(|only| *only == format!("{fault:?}")))
                            .filter(|fault| *fault != Fault::SetDate || !chaos.clocks.is_empty()),
                    );
                }
                let fault = order.swap_remove(chaos.dice.below(order.len()));
                println!("{:>6.1} s: {fault:?}", began.elapsed().as_secs_f64());
                struck.push((fault, Instant::now()));
                let since = history::now();
                chaos.strike(fault);
                chaos.cluster.leader();
                chaos.recorders.cluster_was_disturbed(since);
                chaos.wait(300, 1_500);
            }
        })
    });
    promised.append(&mut chaos.promised);
    promised.extend(chaos.victim.take().map(|victim| victim.kill(&mut chaos.recorders)));
    chaos.settle();
    let files = assert_kept(&promised, &loads[1]);
    let fresh = Mount::start_at(&chaos.net, VICTIM, &chaos.cluster.addresses());
    assert_kept(&promised, &fresh.path("load"));
    let judged = chaos.recorders.finish(&fresh);
    let number = std::fs::read(fresh.path("counter")).unwrap();
    let counted = counted.into_inner();
    assert_eq!(u64::from_le_bytes(number.try_into().unwrap()), counted, "each count under the lock is there once");
    let (committed, inserted) = (committed.into_inner(), inserted.into_inner());
    if has_git {
        let found = sh(
            &fresh.path("git"),
            "git fsck --strict --no-progress && git --no-optional-locks status --porcelain && git rev-list --count HEAD",
        );
        assert_eq!(sh(&fresh.path("git"), "cat n"), format!("{committed}\n"), "each commit has counted once");
        let traces = "git log -3 -p n; git show :n; git ls-files --debug n; od -c n; stat n .git/index";
        assert_eq!(found.trim(), committed.to_string(), "git:\n{}", sh(&fresh.path("git"), traces));
    }
    if has_sqlite {
        let found = sh(&fresh.path("db"), "sqlite3 t.db 'select count(*) from t; pragma integrity_check'");
        assert_eq!(found, format!("{inserted}\nok\n"), "sqlite");
    }
    chaos.cluster.assert_sound();
    eventually("a deep check finds nothing", Duration::from_secs(60), || chaos.cluster.deep_check(&[]).ok());
    println!("seed {seed}: {files} files kept, {counted} counts, {committed} commits, {inserted} inserts");
    println!("  {judged}");
    let [from, to] =
        [judged.longest.during.start, judged.longest.during.end].map(|at| at.saturating_sub(origin) as f64 / 1e9);
    println!("  that call lasted from {from:.1} s to {to:.1} s in the list of faults");
    let of_the_dead: Vec<usize> = promised.iter().skip(loads.len()).map(Promised::lines).collect();
    println!("  lines that programs on mounts that were killed wrote before: {of_the_dead:?}");
    assert!(of_the_dead.iter().sum::<usize>() > 0, "they wrote nothing");
    let mut longest: BTreeMap<Fault, (u64, Duration)> = BTreeMap::new();
    for (at, (fault, from)) in struck.iter().enumerate() {
        let to = struck.get(at + 1).map(|(_, next)| *next);
        let (times, gap) = longest.entry(*fault).or_default();
        *times += 1;
        *gap = (*gap).max(longest_between(&promised, Some(*from), to));
    }
    for (fault, (times, gap)) in longest {
        println!("  {:<28} {times:>4} times, longest operation {gap:.2?}", format!("{fault:?}"));
    }
}
