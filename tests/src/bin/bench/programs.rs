//! The times of whole programs on a tree of files: until a program ends, until its changes are durable, and on the
//! processors of the whole machine.

use crate::baton::Baton;
use crate::processors::busy_seconds;
use crate::report::quantile;
use crate::workloads::{Place, Sizes};
use baton_tests::harness::postgresql;
use std::fmt::Write;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Each program's name and its shell line. `$INPUT` lies on the local disk, and `$OTHER` is the other mount.
pub(crate) type Script = &'static [(&'static str, &'static str)];

pub(crate) const WRITING: Script = &[
    ("untar", "tar xf $INPUT/tree.tar"),
    ("cp -r", "cp -r tree copy"),
    ("ls -lR, other mount", "ls -lR $OTHER/tree"),
    ("cp -r, shared tree", "cp -r tree second"),
    ("git add, commit", "cd copy; git init -q; git add .; git commit -qm first"),
    ("git clone", "git clone -q $INPUT/tree clone"),
    ("rm -rf", "rm -rf tree"),
    ("sqlite3, 200 commits", "sqlite3 db < $INPUT/commits.sql"),
    ("cc, N / 25 files", "for i in $(seq 0 25 $((N - 1))); do echo \"int f$i() {}\" > $i.c; cc -g -w -c $i.c; done"),
    ("chmod -R, other mount", "chmod -R g+w $OTHER/clone"),
];

/// One mount makes the files, and the other one reads them.
pub(crate) const READING: Script = &[
    ("make N files", "mkdir few; cd few; seq $N | split -l 1 -a 7"),
    ("ls -l", "ls -l $OTHER/few"),
    ("ls -l, again", "ls -l $OTHER/few"),
    ("grep -r", "grep -r 1 $OTHER/few"),
    ("N files in a tree", "for d in $(seq 0 10 $((N - 1))); do mkdir -p tree/$d; seq 10 | split -l 1 - tree/$d/; done"),
    ("ls -lR", "ls -lR $OTHER/tree"),
    ("N / 10 missing names", "for d in $(seq 0 10 $((N - 1))); do test ! -e $OTHER/tree/$d/.gitignore; done"),
    ("make N / 20 photos", "mkdir photos; head -c $((10 * N))K /dev/zero | split -b 200K -a 7 - photos/"),
    ("cat the photos", "cat $OTHER/photos/*"),
    ("shuffle the photos", "mkdir shuffled; ls photos | shuf | tar c -C photos -T - | tar x -C shuffled"),
    ("cat them by name", "cat $OTHER/shuffled/*"),
    ("make 30 N files", "mkdir many; cd many; for i in $(seq $((30 * N))); do : > $i; done"),
    ("find -size", "find $OTHER/many -size +1"),
    ("find -size, again", "find $OTHER/many -size +1"),
    ("check out 5 N files", "git clone -q $INPUT/short clone"),
    ("git status", "git -C $OTHER/clone status"),
    ("git status, again", "git -C $OTHER/clone status"),
    ("3 dd, local disk", "for i in 1 2 3; do dd $LARGE of=$(mktemp -p $INPUT) & done; wait"),
    ("uncache one of them", "set $INPUT/tmp.*; dd if=$1 iflag=nocache count=0 status=none"),
    ("dd, writing", "dd $LARGE of=large"),
    ("dd, reading", "dd if=$OTHER/large bs=1M status=none"),
    ("dd from local disk", "set $INPUT/tmp.*; dd if=$1 bs=1M status=none"),
    ("4 dd at once, 64 KiB", "for i in 1 2 3 4; do dd $QUARTER of=part$i & done; wait"),
];

/// Each mount reads only files that the other one has written.
pub(crate) const BULK: Script = &[
    ("one writes", "dd $LARGE of=first"),
    ("the other reads", "dd if=$OTHER/first bs=1M status=none"),
    ("both write", "dd $LARGE of=here & dd $LARGE of=$OTHER/there; wait $!"),
    ("both read", "dd if=there bs=1M status=none & dd if=$OTHER/here bs=1M status=none; wait $!"),
];

/// The other mount walks through 20 N files again and again: in directories of 500, and then in a single one.
pub(crate) const WALKING: Script = &[
    ("make a tree", "for d in $(seq 0 25 $((N - 1))); do mkdir -p tree/$d; seq -f tree/$d/%g 500 | xargs touch; done"),
    ("du", "du $OTHER/tree"),
    ("du, second time", "du $OTHER/tree"),
    ("du, third time", "du $OTHER/tree"),
    ("ls -lR", "ls -lR $OTHER/tree"),
    ("ls -lR, second time", "ls -lR $OTHER/tree"),
    ("make one directory", "mkdir many; cd many; for i in $(seq $((20 * N))); do : > $i; done"),
    ("find -size", "find $OTHER/many -size +1"),
    ("find, second time", "find $OTHER/many -size +1"),
    ("find, third time", "find $OTHER/many -size +1"),
];

/// Programs work in trees of N short files that the other mount has made. Each program has a tree of its own.
/// After a pause, one recall makes the other mount return all of them.
pub(crate) const EDITING: Script = &[
    ("make the trees", "for t in 1 2 3 4 5 6 7; do git clone -qb main $INPUT/edited $OTHER/$t; done"),
    ("pause, recall", "sleep 1; ls -l; sleep 1"),
    ("output beside input", "cd 1; for f in $(git ls-files); do read line < $f; echo $line > $f.o; done"),
    ("git, 10 commits", "cd 2; for i in $(seq 10); do touch a$i 1/b$i 1/c$i; git add .; git commit -qm $i; done"),
    ("git checkout", "git -C 3 checkout -q second"),
    ("sed -i", "sed -i s/^/1/ 4/*/*"),
    ("gzip", "gzip 5/*/*"),
    ("cp over old files", "cp -r $INPUT/edited/* 6"),
    ("append to each", "for f in 7/*/*; do echo line >> $f; done"),
    ("grep -r, other mount", "grep -r line $OTHER/7/*"),
];

/// Programs on both mounts work on the same N files at once.
pub(crate) const SHARING: Script = &[
    ("make the files", "for d in 1 2 3 4; do mkdir $d; seq $N | split -l 1 -a 5 - $d/; done; mkdir 5 a b"),
    ("pause, recall", "sleep 1; ls -l $OTHER; sleep 1"),
    ("take jobs", "both 'mv 1/* $ME 2>&1 || :'; test $(cat [ab]/* | wc -l) = $N"),
    ("rm -f", "both 'rm -f 2/*'"),
    ("replace each file", "both 'for f in 3/*; do echo new > 3/.$ME; mv 3/.$ME $f; done'"),
    ("chmod beside a reader", "for i in 1 2 3; do cat $OTHER/4/*; done & chmod g+w 4/*; wait $!"),
    ("mkdir -p", "both 'mkdir -p $(seq -f 5/%g/below $N)'"),
];

/// The function of [`SHARING`] that runs a line on both mounts.
const BOTH: &str = r#"both() { (cd $OTHER; ME=b; eval "$1") & ME=a; eval "$1"; wait $!; };"#;

/// One client commits to PostgreSQL. The time of a `serving` line includes the server's start and end.
pub(crate) const POSTGRESQL: Script = &[
    ("initdb", "mkdir db; chown $PGUID db; as_server initdb -D db -A trust -U bench --no-locale"),
    ("pgbench -i", "serving pgbench -i -q 2>&1"),
    ("pgbench, N commits", "serving pgbench -n -t $N"),
];

/// The variables and functions of [`POSTGRESQL`]. The server refuses to run as root.
const SERVER: &str = r#"
    export PGUID=$(id -u) PGHOST=@bench.$$ PGUSER=bench PGDATABASE=postgres
    if [ $PGUID = 0 ]; then PGUID=65534 SU="setpriv --reuid=65534 --regid=65534 --clear-groups"; fi
    as_server() { $SU "$@"; }
    serving() {
        trap 'as_server pg_ctl -D db -t 600 stop' EXIT
        as_server pg_ctl -D db -t 600 -l /dev/null -o "-k $PGHOST -c listen_addresses=" start
        "$@"
    }
"#;

/// Makes the repository of 5 N short files, a hundred in each directory.
const SHORT_FILES: &str = "git init -q short; cd short
    for d in $(seq $(((N + 19) / 20))); do mkdir $d; seq 100 | split -l 1 - $d/; done; git add .; git commit -qm first";

/// Makes the repository of N short files, which differ between its two branches.
const TWO_BRANCHES: &str = "git init -qb main edited; cd edited
    for d in $(seq $(((N + 99) / 100))); do mkdir $d; seq 100 | split -l 1 - $d/; done; git add .; git commit -qm first
    git checkout -qb second; sed -i s/^/2/ */*; git commit -qam second; git repack -qad";

/// Most files are short, and most bytes lie in long ones. 2,500 files have 100 MB.
const SIZES: [usize; 10] = [200, 700, 1_500, 2_600, 4_000, 7_000, 12_000, 22_000, 50_000, 300_000];

pub(crate) struct Programs {
    script: Script,
    sizes: Sizes,
    input: tempfile::TempDir,
    /// The shell lines that come before each program.
    definitions: String,
    /// The cost in each round, by file system and program.
    costs: Vec<Vec<Vec<Cost>>>,
}

#[derive(Clone)]
struct Cost {
    ended: f64,
    synced: f64,
    busy: f64,
    questions: Option<f64>,
    entries: Option<f64>,
}

type Measure = fn(&Cost) -> Option<f64>;

/// The parts of the table: a title, the number of decimals, and the measure.
const PARTS: [(&str, usize, Measure); 5] = [
    ("seconds", 2, |cost| Some(cost.ended)),
    ("seconds until synced", 2, |cost| Some(cost.synced)),
    ("processor seconds", 2, |cost| Some(cost.busy)),
    ("other mount's questions", 0, |cost| cost.questions),
    ("other mount's entries", 0, |cost| cost.entries),
];

impl Programs {
    pub(crate) fn prepare(script: Script, sizes: Sizes, sets: usize) -> io::Result<Programs> {
        let mut definitions = String::new();
        if script == POSTGRESQL {
            let server = postgresql().ok_or_else(|| io::Error::other("PostgreSQL is not installed"))?;
            definitions = format!("PATH='{}':$PATH{SERVER}", server.display());
        } else if script == SHARING {
            definitions = BOTH.into();
        }
        let costs = vec![vec![Vec::new(); script.len()]; sets];
        let programs = Programs { script, sizes, input: tempfile::tempdir()?, definitions, costs };
        let input = programs.input.path();
        fs::write(input.join(".gitconfig"), "[user]\nname = bench\nemail = bench@localhost\n[gc]\nauto = 0\n")?;
        if script == READING {
            programs.run(SHORT_FILES, input, input)?;
        } else if script == EDITING {
            programs.run(TWO_BRANCHES, input, input)?;
        } else if script == WRITING {
            programs.make_tree(input)?;
        }
        Ok(programs)
    }

    fn make_tree(&self, input: &Path) -> io::Result<()> {
        for file in 0..self.sizes.n {
            let dir = input.join(format!("tree/d{}/e{}", file / 200, file / 20));
            fs::create_dir_all(&dir)?;
            let lines = (0..).flat_map(|line| format!("this is line {line} of file {file}\n").into_bytes());
            fs::write(dir.join(format!("f{file}")), lines.take(SIZES[file % SIZES.len()]).collect::<Vec<u8>>())?;
        }
        let inserts = "insert into t values (randomblob(200));\n".repeat(199);
        fs::write(input.join("commits.sql"), format!("create table t (v);\n{inserts}"))?;
        let pack =
            "tar cf tree.tar tree; cd tree; git init -q; git add .; git commit -qm first; git repack -qad --window=0";
        self.run(pack, input, input)
    }

    fn run(&self, line: &str, dir: &Path, other: &Path) -> io::Result<()> {
        let paths =
            [("INPUT", self.input.path()), ("HOME", self.input.path()), ("OTHER", &std::path::absolute(other)?)];
        let large = format!("if=/dev/zero bs=1M count={} conv=fsync status=none", self.sizes.bytes >> 20);
        let quarter = format!("if=/dev/zero bs=64k count={} conv=fsync status=none", self.sizes.bytes >> 18);
        let sizes = [("N", self.sizes.n.to_string()), ("LARGE", large), ("QUARTER", quarter)];
        let status = Command::new("sh")
            .args(["-ec", &format!("{}{line}", self.definitions)])
            .current_dir(dir)
            .envs(paths)
            .envs(sizes)
            .stdout(Stdio::null())
            .status()?;
        status.success().then_some(()).ok_or_else(|| io::Error::other(format!("{line} in {}: {status}", dir.display())))
    }

    /// Runs all programs on one file system, which so bears its own background work.
    pub(crate) fn measure(&mut self, set: usize, place: &Place, baton: Option<&Baton>) -> io::Result<()> {
        for (program, (_, line)) in self.script.iter().enumerate() {
            let (traffic_before, busy_before, began) = (baton.map(Baton::traffic), busy_seconds()?, Instant::now());
            self.run(line, &place.dir, place.either())?;
            let ended = began.elapsed().as_secs_f64();
            File::create(place.dir.join("mark"))?.sync_all()?;
            let (synced, busy) = (began.elapsed().as_secs_f64(), busy_seconds()? - busy_before);
            let traffic = baton.map(Baton::traffic).zip(traffic_before);
            let [questions, entries] = [0, 1].map(|at| traffic.map(|(after, before)| (after[at] - before[at]) as f64));
            self.costs[set][program].push(Cost { ended, synced, busy, questions, entries });
        }
        self.run("rm -f tmp.*", self.input.path(), self.input.path())
    }

    /// Returns the medians. Beside each but the first stands the first file system's cost as a multiple of this one's.
    pub(crate) fn table(&self, names: &[&str]) -> String {
        let mut text = String::new();
        for (title, decimals, measure) in PARTS {
            if !self.costs.iter().flatten().flatten().any(|cost| measure(cost).is_some()) {
                continue;
            }
            let _ = write!(text, "\n{title:<24}");
            text.extend(names.iter().map(|name| format!("{name:>18}")));
            for (program, (name, _)) in self.script.iter().enumerate() {
                let rounds = |set: usize| Vec::from_iter(self.costs[set][program].iter().filter_map(measure));
                let _ = write!(text, "\n  {name:<22}");
                for set in 0..names.len() {
                    let first = (set > 0).then(|| rounds(0));
                    let _ = write!(text, "{:>18}", cell(&rounds(set), &first.unwrap_or_default(), decimals));
                }
            }
            text.push('\n');
        }
        text
    }
}

/// Returns the median of some rounds, and that of their ratios to the same rounds of the first file system.
fn cell(rounds: &[f64], first: &[f64], decimals: usize) -> String {
    let ratios = first.iter().zip(rounds).map(|(first, own)| first / own).filter(|ratio| ratio.is_finite());
    match (quantile(rounds, 0.5), Vec::from_iter(ratios)) {
        _ if rounds.is_empty() => "-".into(),
        (median, ratios) if ratios.is_empty() => format!("{median:.decimals$}"),
        (median, ratios) => format!("{median:.decimals$} ({:.2}x)", quantile(&ratios, 0.5)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_compares_the_costs_of_the_same_round() {
        assert_eq!(cell(&[1.0, 4.0, 2.0], &[3.0, 4.0, 8.0], 1), "2.0 (3.00x)");
        assert_eq!(cell(&[0.0], &[1.0], 0), "0");
        assert_eq!(cell(&[], &[1.0], 0), "-");
    }
}
