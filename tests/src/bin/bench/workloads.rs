//! The workloads, in the order in which they run: some need files or directories that an earlier one left.

use rustix::fs::Advice;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

/// The place to work in: a directory of one mount and, if there is a second mount, the same one there.
pub(crate) struct Place {
    pub(crate) dir: PathBuf,
    pub(crate) other: Option<PathBuf>,
}

impl Place {
    /// Returns the other mount's directory, or this one again.
    pub(crate) fn either(&self) -> &Path {
        self.other.as_deref().unwrap_or(&self.dir)
    }

    /// Returns the directory of the mount that has this turn.
    fn in_turn(&self, turn: usize) -> &Path {
        if turn.is_multiple_of(2) { &self.dir } else { self.either() }
    }
}

#[derive(Clone, Copy)]
pub(crate) struct Sizes {
    pub(crate) n: usize,
    pub(crate) bytes: usize,
}

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    Operations,
    Megabytes,
}

type Run = fn(&Place, Sizes) -> io::Result<Option<Measured>>;

pub(crate) struct Workload {
    pub(crate) name: &'static str,
    pub(crate) unit: Unit,
    /// Counts that must be 0.
    pub(crate) truths: &'static [&'static str],
    pub(crate) run: Run,
}

const fn counts(name: &'static str, run: Run) -> Workload {
    Workload { name, unit: Unit::Operations, truths: &[], run }
}

const fn moves(name: &'static str, run: Run) -> Workload {
    Workload { name, unit: Unit::Megabytes, truths: &[], run }
}

const fn judges(name: &'static str, truths: &'static [&'static str], run: Run) -> Workload {
    Workload { name, unit: Unit::Operations, truths, run }
}

pub(crate) const WORKLOADS: &[Workload] = &[
    counts("create", |p, s| each(s.n, |i| put(&p.dir.join(format!("f{i}")), 1024, false))),
    counts("create+fsync", |p, s| each(s.n / 4, |i| put(&p.dir.join(format!("s{i}")), 1024, true))),
    counts("stat", |p, s| each(s.n, |i| stat(&p.dir, i))),
    counts("stat, again", |p, s| again(s.n, |i| stat(&p.dir, i))),
    counts("read", |p, s| each(s.n, |i| get(&p.dir.join(format!("f{i}")), 1024))),
    counts("read, again", |p, s| again(s.n, |i| get(&p.dir.join(format!("f{i}")), 1024))),
    counts("list", |p, _| each(20, |_| list(&p.dir))),
    counts("stat, other mount", |p, s| elsewhere(p, s.n, stat)),
    counts("read, other mount", |p, s| elsewhere(p, s.n, |dir, i| get(&dir.join(format!("f{i}")), 1024))),
    counts("rename", |p, s| each(s.n, |i| fs::rename(p.dir.join(format!("f{i}")), p.dir.join(format!("r{i}"))))),
    counts("unlink", |p, s| each(s.n, |i| fs::remove_file(p.dir.join(format!("r{i}"))))),
    counts("mkdir", |p, s| each(s.n, |i| fs::create_dir(p.dir.join(format!("d{i}"))))),
    counts("rmdir", |p, s| each(s.n, |i| fs::remove_dir(p.dir.join(format!("d{i}"))))),
    counts("append", |p, s| each(s.n, |i| append(&p.dir.join("log"), &format!("line {i}\n")))),
    judges("append2", &["lost", "bad"], append2),
    judges("pingpong", &["stale"], pingpong),
    counts("append in turn", |p, s| each(s.n / 4, |i| append(&p.in_turn(i).join("log3"), "line\n"))),
    counts("create, both mounts", create2),
    moves("seqwrite+fsync", |p, s| Ok(Some(bulk(s.bytes, || put(&p.dir.join("big"), s.bytes, true))?))),
    moves("seqread", |p, s| Ok(Some(bulk(s.bytes, || get(&p.dir.join("big"), s.bytes))?))),
    moves("seqread, other mount", seqread_elsewhere),
    counts("randread 4K", randread),
    counts("randwrite 4K+fdatasync", randwrite),
    counts("16 writers, one file", |p, s| writers(p, s, |_| "shared".into())),
    counts("16 writers, 16 files", |p, s| writers(p, s, |me| format!("own{me}"))),
    counts("tree (like tar x)", tree),
    counts("ls -lR, other mount", |p, _| walk(p.either())),
    counts("ls -lR, again", |p, _| walk(p.either())),
];

/// The measurements of one run of a workload.
#[derive(Default)]
pub(crate) struct Measured {
    pub(crate) took: Duration,
    pub(crate) each: Vec<Duration>,
    operations: usize,
    bytes: usize,
    pub(crate) faults: Vec<(&'static str, u64)>,
}

impl Measured {
    pub(crate) fn amount(&self, unit: Unit) -> f64 {
        match unit {
            Unit::Operations => self.operations as f64,
            Unit::Megabytes => self.bytes as f64 / 1e6,
        }
    }
}

fn each(n: usize, mut one: impl FnMut(usize) -> io::Result<()>) -> io::Result<Option<Measured>> {
    let start = Instant::now();
    let mut each = Vec::with_capacity(n);
    for i in 0..n {
        let before = Instant::now();
        one(i)?;
        each.push(before.elapsed());
    }
    Ok(Some(Measured { took: start.elapsed(), each, operations: n, ..Measured::default() }))
}

/// Measures operations on the other mount, if there is one.
fn elsewhere(p: &Place, n: usize, one: fn(&Path, usize) -> io::Result<()>) -> io::Result<Option<Measured>> {
    match &p.other {
        Some(dir) => each(n, |i| one(dir, i)),
        None => Ok(None),
    }
}

fn bulk(bytes: usize, work: impl FnOnce() -> io::Result<()>) -> io::Result<Measured> {
    let start = Instant::now();
    work()?;
    let took = start.elapsed();
    Ok(Measured { took, each: vec![took], operations: 1, bytes, ..Measured::default() })
}

const BUFFER: usize = 1 << 20;

fn put(path: &Path, size: usize, sync: bool) -> io::Result<()> {
    let mut file = File::create(path)?;
    let buffer = vec![b'x'; size.min(BUFFER)];
    let mut left = size;
    while left > 0 {
        let now = left.min(buffer.len());
        file.write_all(&buffer[..now])?;
        left -= now;
    }
    if sync { file.sync_all() } else { Ok(()) }
}

fn get(path: &Path, size: usize) -> io::Result<()> {
    let mut file = File::open(path)?;
    let mut buffer = vec![0; size.clamp(1, BUFFER)];
    let mut total = 0;
    loop {
        match file.read(&mut buffer)? {
            0 if total == size => return Ok(()),
            0 => return Err(io::Error::other(format!("{total} bytes instead of {size}"))),
            n => total += n,
        }
    }
}

fn stat(dir: &Path, i: usize) -> io::Result<()> {
    match fs::metadata(dir.join(format!("f{i}")))?.len() {
        1024 => Ok(()),
        len => Err(io::Error::other(format!("{len} bytes instead of 1024"))),
    }
}

/// Looks at the same files for a millisecond each, and for 5 s at most. The kernel asks again for each file about once a
/// second, so a short run would only show whether that moment falls into it.
fn again(n: usize, one: impl Fn(usize) -> io::Result<()>) -> io::Result<Option<Measured>> {
    let lasts = Duration::from_millis(n.min(5_000) as u64);
    let (start, mut operations) = (Instant::now(), 0);
    while start.elapsed() < lasts {
        (0..n).try_for_each(&one)?;
        operations += n;
    }
    Ok(Some(Measured { took: start.elapsed(), operations, ..Measured::default() }))
}

fn list(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        entry?;
    }
    Ok(())
}

fn append(path: &Path, line: &str) -> io::Result<()> {
    OpenOptions::new().append(true).create(true).open(path)?.write_all(line.as_bytes())
}

/// Runs programs at the same time, each with its number, and adds up their operations.
fn at_once(programs: usize, run: impl Fn(usize) -> io::Result<Option<Measured>> + Sync) -> io::Result<Measured> {
    let (start, run) = (Instant::now(), &run);
    let all = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..programs).map(|me| scope.spawn(move || run(me))).collect();
        threads.into_iter().map(|thread| thread.join().expect("a program ends")).collect::<io::Result<Vec<_>>>()
    })?;
    let each: Vec<Duration> = all.into_iter().flatten().flat_map(|measured| measured.each).collect();
    Ok(Measured { took: start.elapsed(), operations: each.len(), each, ..Measured::default() })
}

/// Two mounts append to one file at once: every line must be there, each mount's in its order.
fn append2(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    let n = s.n / 4;
    // MooseFS may answer EEXIST if two mounts create the file at once.
    append(&p.dir.join("log2"), "")?;
    let measured = at_once(2, |me| each(n, |i| append(&p.in_turn(me).join("log2"), &format!("{me} {i}\n"))))?;
    let (lost, bad) = judge_lines(&fs::read(p.dir.join("log2"))?, n as u64);
    Ok(Some(Measured { faults: vec![("lost", lost), ("bad", bad)], ..measured }))
}

/// Two mounts make files in one directory at once.
fn create2(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    fs::create_dir(p.dir.join("both"))?;
    at_once(2, |me| each(s.n / 4, |i| put(&p.in_turn(me).join(format!("both/{me}-{i}")), 1024, false))).map(Some)
}

/// Returns how many lines are missing, and how many are out of place. Each of two appenders wrote `n` lines.
fn judge_lines(text: &[u8], n: u64) -> (u64, u64) {
    let mut have = [0u64; 2];
    let mut bad = 0;
    for line in String::from_utf8_lossy(text).lines() {
        let next = |who: &usize| line == format!("{who} {}", have[*who]);
        match [0, 1].into_iter().find(next) {
            Some(who) => have[who] += 1,
            None => bad += 1,
        }
    }
    ((2 * n).saturating_sub(have[0] + have[1]), bad)
}

/// Writes on one mount and reads on the other right after it, in turns.
fn pingpong(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    let mut stale = 0;
    let measured = each(s.n / 4, |i| {
        let (writer, reader) = (p.in_turn(i), p.in_turn(i + 1));
        let wrote = format!("{i:08}");
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(writer.join("pp"))?;
        file.write_all_at(wrote.as_bytes(), 0)?;
        drop(file);
        let read = match fs::read(reader.join("pp")) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read?,
        };
        stale += u64::from(read != wrote.as_bytes());
        Ok(())
    })?;
    Ok(measured.map(|m| Measured { faults: vec![("stale", stale)], ..m }))
}

/// Reads the large file on the other mount. This machine's cached pages of it are dropped first, so that the bytes come
/// from the file system.
fn seqread_elsewhere(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    let Some(dir) = &p.other else { return Ok(None) };
    let path = dir.join("big");
    rustix::fs::fadvise(File::open(&path)?, 0, None, Advice::DontNeed)?;
    bulk(s.bytes, || get(&path, s.bytes)).map(Some)
}

/// Random positions in a file, the same in every run (xorshift).
struct Places(u64);

impl Places {
    fn next_below(&mut self, n: u64) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0 % n
    }
}

const PAGE: usize = 4096;

fn randread(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    let file = File::open(p.dir.join("big"))?;
    let (mut places, mut page) = (Places(7), [0; PAGE]);
    each(4 * s.n, |_| file.read_exact_at(&mut page, places.next_below((s.bytes / PAGE) as u64) * PAGE as u64))
}

fn randwrite(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    const SIZE: usize = 16 << 20;
    let path = p.dir.join("rw");
    put(&path, SIZE, true)?;
    let file = OpenOptions::new().write(true).open(&path)?;
    let (mut places, page) = (Places(7), [b'y'; PAGE]);
    each(s.n, |_| {
        file.write_all_at(&page, places.next_below((SIZE / PAGE) as u64) * PAGE as u64)?;
        file.sync_data()
    })
}

/// Sixteen programs write and sync pages at random, each in the file with this name.
fn writers(p: &Place, s: Sizes, name: fn(usize) -> String) -> io::Result<Option<Measured>> {
    const WRITERS: usize = 16;
    const PAGES: u64 = 4_096;
    let writer = |me: usize| {
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(p.dir.join(name(me)))?;
        file.set_len(PAGES * PAGE as u64)?;
        let mut places = Places(me as u64 + 1);
        each(s.n.div_ceil(WRITERS), |_| {
            file.write_all_at(&[b'y'; PAGE], places.next_below(PAGES) * PAGE as u64)?;
            file.sync_data()
        })
    };
    at_once(WRITERS, writer).map(Some)
}

/// Lists the tree and looks at each entry. Each entry counts as one operation.
fn walk(dir: &Path) -> io::Result<Option<Measured>> {
    let (mut dirs, mut operations) = (vec![dir.join("tree")], 0);
    let measured = bulk(0, || {
        while let Some(dir) = dirs.pop() {
            for entry in fs::read_dir(dir)? {
                let entry = entry?;
                operations += 1;
                dirs.extend(entry.metadata()?.is_dir().then(|| entry.path()));
            }
        }
        Ok(())
    })?;
    Ok(Some(Measured { operations, ..measured }))
}

/// Makes directories with files of different sizes, each with its mode and its time set, as unpacking an archive does.
fn tree(p: &Place, s: Sizes) -> io::Result<Option<Measured>> {
    const FILES_A_DIRECTORY: usize = 20;
    const SIZES: [usize; 5] = [300, 1500, 5000, 12_000, 40_000];
    let root = p.dir.join("tree");
    fs::create_dir(&root)?;
    each(s.n, |i| {
        let dir = root.join(format!("d{}", i / FILES_A_DIRECTORY));
        if i % FILES_A_DIRECTORY == 0 {
            fs::create_dir(&dir)?;
        }
        let path = dir.join(format!("f{i}"));
        put(&path, SIZES[i % SIZES.len()], false)?;
        let file = OpenOptions::new().write(true).open(&path)?;
        file.set_permissions(fs::Permissions::from_mode(0o640))?;
        file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1_000_000_000))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_judged() {
        assert_eq!(judge_lines(b"0 0\n1 0\n0 1\n1 1\n", 2), (0, 0));
        assert_eq!(judge_lines(b"0 0\n0 1\n1 1\n", 2), (2, 1));
        assert_eq!(judge_lines(b"0 0\n1 00 1\n1 1\n", 2), (3, 2));
    }
}
