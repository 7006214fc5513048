//! # memfs: the most that FUSE allows
//!
//! The simplest file system in memory: one lock, one map, no permissions, and a kernel that may keep everything for a
//! second. No FUSE file system can be faster, so benchmarks have this one beside them. This program is no model of
//! anything and keeps nothing. `memfs MOUNTPOINT` serves until it is unmounted.
//!
//! With `--default-permissions`, the kernel checks permissions, as it does for Baton. Older kernels then ask for a
//! directory's attributes after each change there.
//!
//! `memfs MOUNTPOINT HOLD` is a disk that hangs, for tests. While the file HOLD is there, reads of a node's segment
//! files (`*.slices`) get no answer, and the kernel never keeps pages of these files. All else goes on.

use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo, InitFlags,
    KernelConfig, LockOwner, Mode, MountOption, OpenFlags, Owner, RenameFlags, ReplyAttr, ReplyCreate, ReplyData,
    ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyOpen, ReplyStatfs, ReplyWrite, Request, SecurityContext, SetAttr,
    TimeOrNow, WriteFlags,
};
use std::collections::{BTreeMap, HashMap};
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime};

const KEPT: Duration = Duration::from_secs(1);
const GENERATION: Generation = Generation(0);
const ROOT: u64 = 1;

type Entry = (u64, FileType);

struct Node {
    attr: FileAttr,
    data: Vec<u8>,
    entries: BTreeMap<OsString, Entry>,
    /// Whether reads of this file may be held.
    is_segment: bool,
}

struct State {
    nodes: HashMap<u64, Node>,
    /// For each open directory: its entries when the listing began. Offsets count in this list, which no change shifts.
    listings: HashMap<u64, Vec<(OsString, Entry)>>,
    /// The next number of an object or of an open directory.
    next: u64,
}

struct Memfs {
    state: Mutex<State>,
    hold: Option<PathBuf>,
}

type Outcome<T> = Result<T, Errno>;

impl State {
    fn new() -> State {
        let mut state = State { nodes: HashMap::new(), listings: HashMap::new(), next: ROOT };
        state.add(FileType::Directory, 0o755, (0, 0));
        state
    }

    fn add(&mut self, kind: FileType, perm: u16, (uid, gid): (u32, u32)) -> FileAttr {
        let (now, ino) = (SystemTime::now(), self.next);
        self.next += 1;
        let nlink = if kind == FileType::Directory { 2 } else { 1 };
        let attr = FileAttr {
            ino: INodeNo(ino),
            size: 0,
            blocks: 0,
            atime: now,
            mtime: now,
            ctime: now,
            crtime: now,
            kind,
            perm,
            nlink,
            uid,
            gid,
            rdev: 0,
            blksize: 4096,
            flags: 0,
        };
        self.nodes.insert(ino, Node { attr, data: Vec::new(), entries: BTreeMap::new(), is_segment: false });
        attr
    }

    fn node(&mut self, ino: INodeNo) -> Outcome<&mut Node> {
        self.nodes.get_mut(&ino.0).ok_or(Errno::ENOENT)
    }

    fn find(&mut self, dir: INodeNo, name: &OsStr) -> Outcome<Entry> {
        self.node(dir)?.entries.get(name).copied().ok_or(Errno::ENOENT)
    }

    fn lookup(&mut self, dir: INodeNo, name: &OsStr) -> Outcome<FileAttr> {
        let (ino, _) = self.find(dir, name)?;
        Ok(self.node(INodeNo(ino))?.attr)
    }

    fn make(&mut self, owner: Owner, dir: INodeNo, name: &OsStr, kind: FileType, mode: Mode) -> Outcome<FileAttr> {
        if self.node(dir)?.entries.contains_key(name) {
            return Err(Errno::EEXIST);
        }
        let attr = self.add(kind, mode.bits(), (owner.uid, owner.gid));
        self.node(dir)?.entries.insert(name.into(), (attr.ino.0, kind));
        self.node(attr.ino)?.is_segment = name.as_encoded_bytes().ends_with(b".slices");
        Ok(attr)
    }

    /// Removes an object at once, though the kernel may have it open: a benchmark closes its files first.
    fn remove(&mut self, dir: INodeNo, name: &OsStr) -> Outcome<()> {
        let (ino, _) = self.find(dir, name)?;
        if !self.node(INodeNo(ino))?.entries.is_empty() {
            return Err(Errno::ENOTEMPTY);
        }
        self.node(dir)?.entries.remove(name);
        self.nodes.remove(&ino);
        Ok(())
    }

    fn rename(&mut self, dir: INodeNo, name: &OsStr, new_dir: INodeNo, new_name: &OsStr) -> Outcome<()> {
        let moved = self.find(dir, name)?;
        match self.find(new_dir, new_name) {
            Ok(there) if there == moved => return Ok(()),
            Ok(_) => self.remove(new_dir, new_name)?,
            Err(_) => {}
        }
        self.node(dir)?.entries.remove(name);
        self.node(new_dir)?.entries.insert(new_name.into(), moved);
        Ok(())
    }

    /// Returns the entries of an open directory from this offset on. A listing begins anew at offset 0.
    fn list(&mut self, dir: INodeNo, handle: FileHandle, offset: usize) -> Outcome<&[(OsString, Entry)]> {
        if offset == 0 {
            let entries = self.node(dir)?.entries.iter().map(|(name, entry)| (name.clone(), *entry)).collect();
            self.listings.insert(handle.0, entries);
        }
        self.listings.get(&handle.0).and_then(|entries| entries.get(offset..)).ok_or(Errno::EINVAL)
    }

    fn resize(&mut self, ino: INodeNo, size: u64) -> Outcome<()> {
        let node = self.node(ino)?;
        node.data.resize(usize::try_from(size).map_err(|_| Errno::EFBIG)?, 0);
        node.attr.size = size;
        node.attr.blocks = size.div_ceil(512);
        Ok(())
    }

    /// Writes at an offset, or without one at the end.
    fn write(&mut self, ino: INodeNo, offset: Option<u64>, data: &[u8]) -> Outcome<()> {
        let size = self.node(ino)?.attr.size;
        let offset = offset.unwrap_or(size);
        let end = offset + data.len() as u64;
        if size < end {
            self.resize(ino, end)?;
        }
        let node = self.node(ino)?;
        node.data[offset as usize..end as usize].copy_from_slice(data);
        node.attr.mtime = SystemTime::now();
        Ok(())
    }
}

impl Memfs {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the file that holds up reads of this one for as long as it exists, or `None` if they are never held up.
    fn hold(&self, ino: INodeNo) -> Option<&PathBuf> {
        let is_segment = self.state().node(ino).is_ok_and(|node| node.is_segment);
        self.hold.as_ref().filter(|_| is_segment)
    }

    fn open_flags(&self, ino: INodeNo) -> FopenFlags {
        if self.hold(ino).is_some() { FopenFlags::FOPEN_DIRECT_IO } else { FopenFlags::FOPEN_KEEP_CACHE }
    }
}

/// Answers a read when the file `hold` is gone. Other requests do not wait for that.
fn answer_when_gone(hold: PathBuf, reply: ReplyData, data: Vec<u8>) {
    std::thread::spawn(move || {
        while hold.exists() {
            std::thread::sleep(Duration::from_millis(5));
        }
        reply.data(&data);
    });
}

fn moment(time: TimeOrNow) -> SystemTime {
    match time {
        TimeOrNow::Now => SystemTime::now(),
        TimeOrNow::SpecificTime(time) => time,
    }
}

fn entry(reply: ReplyEntry, made: Outcome<FileAttr>) {
    match made {
        Ok(attr) => reply.entry(&KEPT, &attr, GENERATION),
        Err(errno) => reply.error(errno),
    }
}

fn empty(reply: ReplyEmpty, done: Outcome<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(errno) => reply.error(errno),
    }
}

/// Requests without a method here (flush, access, extended attributes) get ENOSYS, and the kernel does not ask again.
impl Filesystem for Memfs {
    fn init(&mut self, _request: &Request, config: &mut KernelConfig) -> std::io::Result<()> {
        let _unknown_to_an_old_kernel = config.add_capabilities(InitFlags::FUSE_PARALLEL_DIROPS);
        let _always_allowed = config.set_max_write(1 << 20);
        Ok(())
    }

    fn lookup(&self, _request: &Request, dir: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(reply, self.state().lookup(dir, name));
    }

    fn getattr(&self, _request: &Request, ino: INodeNo, _fh: Option<FileHandle>, reply: ReplyAttr) {
        match self.state().node(ino) {
            Ok(node) => reply.attr(&KEPT, &node.attr),
            Err(errno) => reply.error(errno),
        }
    }

    fn setattr(
        &self,
        _request: &Request,
        ino: INodeNo,
        changes: SetAttr,
        _fh: Option<FileHandle>,
        _kill_suid: bool,
        reply: ReplyAttr,
    ) {
        let SetAttr { mode, uid, gid, size, atime, mtime, .. } = changes;
        let mut state = self.state();
        if let Some(Err(errno)) = size.map(|size| state.resize(ino, size)) {
            return reply.error(errno);
        }
        let attr = match state.node(ino) {
            Ok(node) => &mut node.attr,
            Err(errno) => return reply.error(errno),
        };
        attr.perm = mode.map_or(attr.perm, |mode| mode.bits());
        attr.uid = uid.unwrap_or(attr.uid);
        attr.gid = gid.unwrap_or(attr.gid);
        attr.atime = atime.map_or(attr.atime, moment);
        attr.mtime = mtime.map_or(attr.mtime, moment);
        attr.ctime = SystemTime::now();
        reply.attr(&KEPT, attr);
    }

    fn mkdir(
        &self,
        _request: &Request,
        dir: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        entry(reply, self.state().make(owner, dir, name, FileType::Directory, mode));
    }

    fn unlink(&self, _request: &Request, dir: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        empty(reply, self.state().remove(dir, name));
    }

    fn rmdir(&self, _request: &Request, dir: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        empty(reply, self.state().remove(dir, name));
    }

    fn rename(
        &self,
        _request: &Request,
        dir: INodeNo,
        name: &OsStr,
        new_dir: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _owner: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        match flags.is_empty() {
            true => empty(reply, self.state().rename(dir, name, new_dir, new_name)),
            false => reply.error(Errno::EINVAL),
        }
    }

    fn open(&self, _request: &Request, ino: INodeNo, _flags: OpenFlags, _kill_suid: bool, reply: ReplyOpen) {
        reply.opened(FileHandle(0), self.open_flags(ino));
    }

    fn create(
        &self,
        _request: &Request,
        dir: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _flags: OpenFlags,
        _kill_suid: bool,
        owner: Owner,
        _labels: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let made = self.state().make(owner, dir, name, FileType::RegularFile, mode);
        match made {
            Ok(attr) => reply.created(&KEPT, &attr, GENERATION, FileHandle(0), self.open_flags(attr.ino)),
            Err(errno) => reply.error(errno),
        }
    }

    fn read(
        &self,
        _request: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let hold = self.hold(ino).filter(|hold| hold.exists());
        match self.state().node(ino) {
            Ok(node) => {
                let from = node.data.len().min(offset as usize);
                let to = node.data.len().min(from + size as usize);
                match hold {
                    Some(hold) => answer_when_gone(hold.clone(), reply, node.data[from..to].to_vec()),
                    None => reply.data(&node.data[from..to]),
                }
            }
            Err(errno) => reply.error(errno),
        }
    }

    fn write(
        &self,
        _request: &Request,
        ino: INodeNo,
        _fh: FileHandle,
        offset: u64,
        data: &[u8],
        _write_flags: WriteFlags,
        flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        // The kernel's offset for an append may be out of date if two programs have just created the file.
        let appends = flags.0.cast_unsigned() & rustix::fs::OFlags::APPEND.bits() != 0;
        match self.state().write(ino, (!appends).then_some(offset), data) {
            Ok(()) => reply.written(data.len() as u32),
            Err(errno) => reply.error(errno),
        }
    }

    fn fsync(&self, _request: &Request, _ino: INodeNo, _fh: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        reply.ok();
    }

    fn opendir(&self, _request: &Request, _ino: INodeNo, _flags: OpenFlags, reply: ReplyOpen) {
        let mut state = self.state();
        reply.opened(FileHandle(state.next), FopenFlags::empty());
        state.next += 1;
    }

    fn readdir(&self, _request: &Request, ino: INodeNo, fh: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let mut state = self.state();
        let entries = match state.list(ino, fh, offset as usize) {
            Ok(entries) => entries,
            Err(errno) => return reply.error(errno),
        };
        for (next, (name, (ino, kind))) in (offset + 1..).zip(entries) {
            if reply.add(INodeNo(*ino), next, *kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(&self, _request: &Request, _ino: INodeNo, fh: FileHandle, _flags: OpenFlags, reply: ReplyEmpty) {
        self.state().listings.remove(&fh.0);
        reply.ok();
    }

    fn statfs(&self, _request: &Request, _ino: INodeNo, reply: ReplyStatfs) {
        reply.statfs(1 << 30, 1 << 30, 1 << 30, 1 << 30, 1 << 30, 4096, 255, 4096);
    }
}

fn main() -> ExitCode {
    let mut words = std::env::args_os().skip(1).peekable();
    let checks = words.next_if_eq("--default-permissions").map(|_| MountOption::DefaultPermissions);
    let Some(mountpoint) = words.next() else {
        eprintln!("usage: memfs [--default-permissions] MOUNTPOINT [HOLD]");
        return ExitCode::from(2);
    };
    let memfs = Memfs { state: Mutex::new(State::new()), hold: words.next().map(PathBuf::from) };
    let mut config = Config::default();
    config.mount_options = vec![MountOption::FSName("memfs".into()), MountOption::NoAtime];
    config.mount_options.extend(checks);
    match fuser::mount(memfs, mountpoint, &config) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("memfs: {error}");
            ExitCode::FAILURE
        }
    }
}
