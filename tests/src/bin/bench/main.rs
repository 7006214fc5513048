//! # bench: the speed of a file system beside others
//!
//! Runs the same small workloads on several directories, one after the other within each workload, so that all of them
//! meet the same noise. The median of several rounds counts. Only ratios taken in one run mean anything on a shared
//! machine, so each rate stands beside its ratio to the first name's: the median of the rounds' ratios.
//!
//! A name may have two directories, which are two mounts of one tree. Three rows then count errors instead of measuring
//! speed: lines lost and lines out of place when two mounts append to one file, and reads that were stale right after a
//! write on the other mount. If one of them is not 0, the program fails.

mod baton;
mod long_steps;
mod processors;
mod programs;
mod report;
mod workloads;

use baton::{Baton, Distance};
use baton_tests::harness::{Memfs, Up, folder};
use clap::{ArgGroup, Parser};
use long_steps::Large;
use processors::await_quiet;
use report::Column;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};
use workloads::{Place, Sizes, WORKLOADS};

/// Compares file systems on small workloads; the first name is the measure for the others.
#[derive(Parser)]
#[command(group = ArgGroup::new("script").conflicts_with_all(["json", "verbose"]))]
struct Arguments {
    /// How many files, directories or operations a workload takes; the slow ones take a fraction.
    #[arg(long, default_value_t = 1000)]
    n: usize,
    /// How large the file for sequential reading and writing is.
    #[arg(long, default_value_t = 256)]
    size_mib: usize,
    #[arg(long, default_value_t = 3)]
    rounds: usize,
    /// Before each turn, wait this long at most until the machine is quiet.
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    settle: u64,
    /// Print JSON instead of a table.
    #[arg(long)]
    json: bool,
    /// Time tar, cp, git, rm, sqlite3, cc and chmod on a tree of N files, instead of single operations.
    #[arg(long, group = "script")]
    programs: bool,
    /// Time ls, grep, find, git status and dd on files that the other mount has made: N, 30 N and 5 N of them.
    #[arg(long, group = "script")]
    reading: bool,
    /// Time large files that one mount or both write and read. This is meant for `--link`.
    #[arg(long, group = "script")]
    bulk: bool,
    /// Time repeated walks through 20 N files. Compare caches of several sizes with `--with-baton=cache=SIZE`.
    #[arg(long, group = "script")]
    walking: bool,
    /// Time programs that change N existing files, or write beside them: git checkout, sed -i, gzip and others.
    #[arg(long, group = "script")]
    editing: bool,
    /// Time programs on both mounts that work on the same N files at once, like the workers of a queue.
    #[arg(long, group = "script")]
    sharing: bool,
    /// Time PostgreSQL: a new database, and N commits of one client. As root, the server runs as another user.
    #[arg(long, group = "script", conflicts_with = "with_memfs")]
    postgresql: bool,
    /// Time a small program on one mount, while another one works on something large. This starts its own cluster.
    #[arg(long, group = "script", value_name = "LARGE")]
    #[arg(conflicts_with_all = ["with_up", "with_baton", "with_memfs", "with_local", "sets"])]
    beside: Option<Large>,
    /// Show the median and the 99th percentile of one operation's time as well.
    #[arg(long)]
    verbose: bool,
    /// Start `baton up` of this build with two mounts: all in one process, without a network.
    #[arg(long)]
    with_up: bool,
    /// Start three nodes and two mounts of this build, with these options of `baton mount -o`. May be repeated.
    #[arg(long, value_name = "OPTIONS", num_args = 0..=1, require_equals = true, default_missing_value = "")]
    with_baton: Vec<String>,
    /// Put these mounts at a distance from all their nodes. Needs root.
    #[arg(long, value_name = "MILLISECONDS", requires = "with_baton")]
    round_trip: Option<u64>,
    /// Give each of these nodes and mounts a link of this rate to one switch. Needs root.
    #[arg(long, value_name = "MBIT", requires = "with_baton", conflicts_with = "round_trip")]
    link: Option<u32>,
    /// Start an in-memory FUSE file system and measure it too: the most that FUSE allows.
    #[arg(long)]
    with_memfs: bool,
    /// Measure a directory of the local file system too.
    #[arg(long, value_name = "DIR")]
    with_local: Option<PathBuf>,
    /// The directories to measure: a name and a directory, or two that are mounts of one tree.
    #[arg(value_name = "NAME=DIR[,DIR2]", value_parser = parse_set)]
    sets: Vec<Set>,
}

/// A named file system: one directory of it, or one on each of two mounts.
#[derive(Clone)]
struct Set {
    name: String,
    dir: PathBuf,
    other: Option<PathBuf>,
    /// The cluster, if this program has started it.
    baton: Option<Arc<Baton>>,
    /// Whether the whole file system ends with this program, which is much faster than a removal.
    is_temporary: bool,
}

impl Set {
    fn single(name: &str, dir: &Path) -> Set {
        Set { name: name.into(), dir: dir.into(), other: None, baton: None, is_temporary: false }
    }

    fn of_up(up: &Up) -> Set {
        Set { other: Some(up.dir(1).into()), is_temporary: true, ..Set::single("baton up", up.dir(0)) }
    }

    fn of_baton(options: &str, baton: Baton) -> Set {
        let [dir, other] = baton.dirs().map(PathBuf::from);
        let name = if options.is_empty() { "baton" } else { options }.into();
        Set { name, dir, other: Some(other), baton: Some(Arc::new(baton)), is_temporary: true }
    }
}

fn parse_set(text: &str) -> Result<Set, String> {
    let (name, dirs) = text.split_once('=').ok_or("NAME=DIR or NAME=DIR,DIR2 is needed")?;
    let (dir, other) = match dirs.split_once(',') {
        Some((dir, other)) => (dir, Some(PathBuf::from(other))),
        None => (dirs, None),
    };
    if name.is_empty() || dir.is_empty() {
        return Err("neither the name nor the directory may be empty".into());
    }
    Ok(Set { other, ..Set::single(name, dir.as_ref()) })
}

fn main() -> ExitCode {
    match run(Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => {
            eprintln!("bench: lines were lost or out of place, or something was read stale");
            ExitCode::from(1)
        }
        Err(error) => {
            eprintln!("bench: {error}");
            ExitCode::from(2)
        }
    }
}

/// Runs all rounds. Returns whether every file system told the truth.
fn run(arguments: Arguments) -> io::Result<bool> {
    if let Some(large) = arguments.beside {
        return (0..arguments.rounds).try_for_each(|_| long_steps::measure(large, arguments.n as u64)).map(|()| true);
    }
    let distance = arguments.round_trip.map(Duration::from_millis).map(Distance::new).transpose()?;
    let memfs = arguments.with_memfs.then(|| Memfs::start(None));
    let up = arguments.with_up.then(|| Up::start(&folder("up"), 2));
    let mut sets = Vec::from_iter(up.as_ref().map(Set::of_up));
    for options in &arguments.with_baton {
        let baton = match arguments.link {
            Some(mbit) => Baton::start_with_links(options, mbit)?,
            None => Baton::start(options, distance.as_ref()),
        };
        sets.push(Set::of_baton(options, baton));
    }
    sets.extend(arguments.sets);
    sets.extend(arguments.with_local.map(|dir| Set::single("local", &dir)));
    sets.extend(memfs.as_ref().map(|memfs| Set { is_temporary: true, ..Set::single("memfs", memfs.dir()) }));
    if sets.is_empty() {
        return Err(io::Error::other("nothing to measure: give NAME=DIR, or an option like --with-baton"));
    }
    let sizes = Sizes { n: arguments.n.max(4), bytes: arguments.size_mib.max(1) << 20 };
    let settle = Duration::from_secs(arguments.settle);
    let scripts = [
        (arguments.programs, programs::WRITING),
        (arguments.reading, programs::READING),
        (arguments.bulk, programs::BULK),
        (arguments.walking, programs::WALKING),
        (arguments.editing, programs::EDITING),
        (arguments.sharing, programs::SHARING),
        (arguments.postgresql, programs::POSTGRESQL),
    ];
    if let Some((_, script)) = scripts.into_iter().find(|(is_chosen, _)| *is_chosen) {
        return time_programs(&sets, script, sizes, arguments.rounds, settle).map(|()| true);
    }
    let mut columns: Vec<Column> = sets.iter().map(|set| Column::new(&set.name)).collect();
    // The emptied directories stay until the end. A removal takes the parent's names out of the caches for a while, and
    // the next round would measure that.
    let mut emptied = Vec::new();
    for round in 0..arguments.rounds.max(1) {
        emptied.push(one_round(&sets, sizes, round, settle, &mut columns)?);
    }
    let text = if arguments.json { report::json(&columns) } else { report::table(&columns, arguments.verbose) };
    println!("{text}");
    Ok(columns.iter().all(Column::is_true))
}

fn time_programs(
    sets: &[Set],
    script: programs::Script,
    sizes: Sizes,
    rounds: usize,
    settle: Duration,
) -> io::Result<()> {
    // The trees stay until the end, because freeing them would slow the next file system down.
    let (mut programs, mut trees) = (programs::Programs::prepare(script, sizes, sets.len())?, Vec::new());
    for round in 0..rounds.max(1) {
        for at in (0..sets.len()).map(|turn| (turn + round) % sets.len()) {
            let made = Made::new(&sets[at], &format!("bench.{}.{round}.{at}", std::process::id()))?;
            await_quiet(settle)?;
            programs.measure(at, &made.place, sets[at].baton.as_deref())?;
            trees.push(made);
        }
    }
    println!("{}", programs.table(&Vec::from_iter(sets.iter().map(|set| &*set.name))));
    Ok(())
}

/// Runs every workload once, on every file system in turn. Returns the emptied directories.
fn one_round(
    sets: &[Set],
    sizes: Sizes,
    round: usize,
    settle: Duration,
    columns: &mut [Column],
) -> io::Result<Vec<Made>> {
    // Two names may mean one directory, so the name's number is in there as well.
    let name = |i: usize| format!("bench.{}.{round}.{i}", std::process::id());
    let made: Vec<Made> =
        sets.iter().enumerate().map(|(i, set)| Made::new(set, &name(i))).collect::<io::Result<_>>()?;
    for workload in WORKLOADS {
        // Each round begins with another name, because the later ones meet the background work of the earlier ones.
        for at in (0..sets.len()).map(|turn| (turn + round) % sets.len()) {
            let (made, column) = (&made[at], &mut columns[at]);
            await_quiet(settle)?;
            let result = (workload.run)(&made.place, sizes);
            let result =
                result.map_err(|e| io::Error::new(e.kind(), format!("{} on {}: {e}", workload.name, column.name)))?;
            column.add(workload, result);
        }
    }
    made.iter().try_for_each(Made::empty)?;
    Ok(made)
}

/// A directory that is made for one round, and removed when it is dropped, unless its file system is temporary.
struct Made {
    place: Place,
    is_temporary: bool,
}

impl Made {
    fn new(set: &Set, name: &str) -> io::Result<Made> {
        let dir = set.dir.join(name);
        let about = |e: io::Error| io::Error::new(e.kind(), format!("{}: {e}", dir.display()));
        std::fs::create_dir(&dir).map_err(about)?;
        let place = Place { dir, other: set.other.as_ref().map(|other| other.join(name)) };
        let made = Made { place, is_temporary: set.is_temporary };
        if let Some(other) = &made.place.other {
            wait_for(other)?;
        }
        Ok(made)
    }

    fn empty(&self) -> io::Result<()> {
        std::fs::read_dir(&self.place.dir)?.try_for_each(|entry| {
            let path = entry?.path();
            if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) }
        })
    }
}

impl Drop for Made {
    fn drop(&mut self) {
        if !self.is_temporary
            && let Err(error) = std::fs::remove_dir_all(&self.place.dir)
        {
            eprintln!("bench: {} stays: {error}", self.place.dir.display());
        }
    }
}

/// Waits for a new directory to appear on another mount. Some file systems take a while, and that is not measured.
fn wait_for(dir: &Path) -> io::Result<()> {
    let start = Instant::now();
    while !dir.is_dir() {
        if start.elapsed() > Duration::from_secs(10) {
            return Err(io::Error::other(format!("{} is missing: both mounts must show the same tree", dir.display())));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
