//! The times of whole programs on a tree of files: until a program ends, and until its changes are durable.

use crate::report::quantile;
use crate::workloads::Place;
use std::fmt::Write;
use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Each program's name and its shell line. `$INPUT` lies on the local disk, and `$OTHER` is the other mount.
const PROGRAMS: [(&str, &str); 7] = [
    ("untar", "tar xf $INPUT/tree.tar"),
    ("ls -lR, other mount", "ls -lR $OTHER/tree"),
    ("cp -r", "cp -r tree copy"),
    ("git add, commit", "cd copy; git init -q; git add .; git commit -qm first"),
    ("git clone", "git clone -q $INPUT/tree clone"),
    ("rm -rf", "rm -rf tree"),
    ("sqlite3, 200 commits", "sqlite3 db < $INPUT/commits.sql"),
];

/// Most files are short, and most bytes lie in long ones. 2,500 files have 100 MB.
const SIZES: [usize; 10] = [200, 700, 1_500, 2_600, 4_000, 7_000, 12_000, 22_000, 50_000, 300_000];

pub(crate) struct Programs {
    input: tempfile::TempDir,
    /// The seconds of each round, by file system and program: until the program's end, and until the sync's.
    seconds: Vec<[[Vec<f64>; 2]; PROGRAMS.len()]>,
}

impl Programs {
    pub(crate) fn prepare(files: usize, sets: usize) -> io::Result<Programs> {
        let programs = Programs { input: tempfile::tempdir()?, seconds: vec![Default::default(); sets] };
        let input = programs.input.path();
        for file in 0..files {
            let dir = input.join(format!("tree/d{}/e{}", file / 200, file / 20));
            fs::create_dir_all(&dir)?;
            let lines = (0..).flat_map(|line| format!("this is line {line} of file {file}\n").into_bytes());
            fs::write(dir.join(format!("f{file}")), lines.take(SIZES[file % SIZES.len()]).collect::<Vec<u8>>())?;
        }
        let inserts = "insert into t values (randomblob(200));\n".repeat(199);
        fs::write(input.join("commits.sql"), format!("create table t (v);\n{inserts}"))?;
        fs::write(input.join(".gitconfig"), "[user]\nname = bench\nemail = bench@localhost\n[gc]\nauto = 0\n")?;
        let pack =
            "tar cf tree.tar tree; cd tree; git init -q; git add .; git commit -qm first; git repack -qad --window=0";
        programs.run(pack, input, input)?;
        Ok(programs)
    }

    fn run(&self, line: &str, dir: &Path, other: &Path) -> io::Result<()> {
        let paths =
            [("INPUT", self.input.path()), ("HOME", self.input.path()), ("OTHER", &std::path::absolute(other)?)];
        let status =
            Command::new("sh").args(["-ec", line]).current_dir(dir).envs(paths).stdout(Stdio::null()).status()?;
        status.success().then_some(()).ok_or_else(|| io::Error::other(format!("{line} in {}: {status}", dir.display())))
    }

    /// Runs all programs on one file system, which so bears its own background work.
    pub(crate) fn measure(&mut self, set: usize, place: &Place) -> io::Result<()> {
        for (program, (_, line)) in PROGRAMS.iter().enumerate() {
            let began = Instant::now();
            self.run(line, &place.dir, place.either())?;
            let [ended, synced] = &mut self.seconds[set][program];
            ended.push(began.elapsed().as_secs_f64());
            File::create(place.dir.join("mark"))?.sync_all()?;
            synced.push(began.elapsed().as_secs_f64());
        }
        Ok(())
    }

    /// Returns the medians.
    pub(crate) fn table<'n>(&self, names: impl Iterator<Item = &'n str>) -> String {
        let mut text = format!("{:<24}", "seconds (with a sync)");
        text.extend(names.map(|name| format!("{name:>16}")));
        for (program, (name, _)) in PROGRAMS.iter().enumerate() {
            let _ = write!(text, "\n{name:<24}");
            for set in &self.seconds {
                let [ended, synced] = set[program].each_ref().map(|rounds| quantile(rounds, 0.5));
                let _ = write!(text, "{:>16}", format!("{ended:.2} ({synced:.2})"));
            }
        }
        text
    }
}
