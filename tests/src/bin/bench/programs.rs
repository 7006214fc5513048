//! The times of whole programs on a tree of files: until a program ends, until its changes are durable, and on the
//! processors of the whole machine.

use crate::report::quantile;
use crate::workloads::{Place, Sizes};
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
    ("ls -lR, other mount", "ls -lR $OTHER/tree"),
    ("cp -r", "cp -r tree copy"),
    ("git add, commit", "cd copy; git init -q; git add .; git commit -qm first"),
    ("git clone", "git clone -q $INPUT/tree clone"),
    ("rm -rf", "rm -rf tree"),
    ("sqlite3, 200 commits", "sqlite3 db < $INPUT/commits.sql"),
];

/// One mount makes the files, and the other one reads them.
pub(crate) const READING: Script = &[
    ("make N files", "mkdir few; cd few; seq $N | split -l 1 -a 7"),
    ("ls -l", "ls -l $OTHER/few"),
    ("ls -l, again", "ls -l $OTHER/few"),
    ("grep -r", "grep -r 1 $OTHER/few"),
    ("make 30 N files", "mkdir many; cd many; for i in $(seq $((30 * N))); do : > $i; done"),
    ("find -size", "find $OTHER/many -size +1"),
    ("find -size, again", "find $OTHER/many -size +1"),
    ("check out 5 N files", "git clone -q $INPUT/short clone"),
    ("git status", "git -C $OTHER/clone status"),
    ("git status, again", "git -C $OTHER/clone status"),
    ("3 dd, local disk", "for i in 1 2 3; do dd $LARGE of=$(mktemp -p $INPUT) & done; wait"),
    ("dd, writing", "dd $LARGE of=large"),
    ("dd, reading", "dd if=$OTHER/large bs=1M status=none"),
];

/// One client commits to PostgreSQL. The time of a `serving` line includes the server's start and end.
pub(crate) const POSTGRESQL: Script = &[
    ("initdb", "mkdir db; chown $PGUID db; as_server initdb -D db -A trust -U bench --no-locale"),
    ("pgbench -i", "serving pgbench -i -q 2>&1"),
    ("pgbench, N commits", "serving pgbench -n -t $N"),
];

/// The variables and functions of [`POSTGRESQL`]. The server refuses to run as root, and Debian keeps it out of `PATH`.
const SERVER: &str = r#"
    for programs in /usr/lib/postgresql/*/bin; do PATH=$programs:$PATH; done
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

/// Most files are short, and most bytes lie in long ones. 2,500 files have 100 MB.
const SIZES: [usize; 10] = [200, 700, 1_500, 2_600, 4_000, 7_000, 12_000, 22_000, 50_000, 300_000];

pub(crate) struct Programs {
    script: Script,
    sizes: Sizes,
    input: tempfile::TempDir,
    /// The seconds of each round, by file system and program: until its end, until the sync's, and on processors.
    seconds: Vec<Vec<[Vec<f64>; 3]>>,
}

impl Programs {
    pub(crate) fn prepare(script: Script, sizes: Sizes, sets: usize) -> io::Result<Programs> {
        let seconds = vec![vec![Default::default(); script.len()]; sets];
        let programs = Programs { script, sizes, input: tempfile::tempdir()?, seconds };
        let input = programs.input.path();
        fs::write(input.join(".gitconfig"), "[user]\nname = bench\nemail = bench@localhost\n[gc]\nauto = 0\n")?;
        if script == READING {
            programs.run(SHORT_FILES, input, input)?;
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
        let sizes = [("N", self.sizes.n.to_string()), ("LARGE", large)];
        let definitions = if self.script == POSTGRESQL { SERVER } else { "" };
        let status = Command::new("sh")
            .args(["-ec", &format!("{definitions}{line}")])
            .current_dir(dir)
            .envs(paths)
            .envs(sizes)
            .stdout(Stdio::null())
            .status()?;
        status.success().then_some(()).ok_or_else(|| io::Error::other(format!("{line} in {}: {status}", dir.display())))
    }

    /// Runs all programs on one file system, which so bears its own background work.
    pub(crate) fn measure(&mut self, set: usize, place: &Place) -> io::Result<()> {
        for (program, (_, line)) in self.script.iter().enumerate() {
            let (busy_before, began) = (busy_seconds()?, Instant::now());
            self.run(line, &place.dir, place.either())?;
            let [ended, synced, busy] = &mut self.seconds[set][program];
            ended.push(began.elapsed().as_secs_f64());
            File::create(place.dir.join("mark"))?.sync_all()?;
            synced.push(began.elapsed().as_secs_f64());
            busy.push(busy_seconds()? - busy_before);
        }
        self.run("rm -f tmp.*", self.input.path(), self.input.path())
    }

    /// Returns the medians.
    pub(crate) fn table<'n>(&self, names: impl Iterator<Item = &'n str>) -> String {
        let mut text = format!("{:<24}", "seconds (synced) CPU");
        text.extend(names.map(|name| format!("{name:>24}")));
        for (program, (name, _)) in self.script.iter().enumerate() {
            let _ = write!(text, "\n{name:<24}");
            for set in &self.seconds {
                let [ended, synced, busy] = set[program].each_ref().map(|rounds| quantile(rounds, 0.5));
                let _ = write!(text, "{:>24}", format!("{ended:.2} ({synced:.2}) {busy:6.2}"));
            }
        }
        text
    }
}

/// Returns the time for which this machine's processors have worked: for programs, the kernel and interrupts.
fn busy_seconds() -> io::Result<f64> {
    let stat = fs::read_to_string("/proc/stat")?;
    let ticks = stat.split_whitespace().skip(1).map_while(|ticks| ticks.parse::<f64>().ok());
    match Vec::from_iter(ticks)[..] {
        [user, nice, system, _idle, _waiting, hard, soft, ..] => Ok((user + nice + system + hard + soft) / 100.0),
        _ => Err(io::Error::other("/proc/stat has no times")),
    }
}
