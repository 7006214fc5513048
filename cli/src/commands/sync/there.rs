//! The folder in the tree, and the transfer of files between it and the local one.

use super::aside::names_beside;
use super::here::Here;
use super::hidden::{Hidden, in_folder, last_of, staged};
use super::journal::Session;
use super::late::{HELD_FOR, HELD_MAX};
use super::location::{Brought, Discard, Location, Outcome, Overtaken, errno};
use super::plan::{Below, Body, Side, Thing, parent, take_all};
use super::rules::Rules;
use crate::cluster::Connected;
use crate::commands::watch::bytes;
use crate::poison::unpoisoned;
use baton_core::limits::INLINE_WRITE_MAX;
use baton_core::meta::DirEntry;
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Attr, Errno, Ino, Kind, Name, Stamp};
use baton_fs_mount::tree::{LeftOpen, OpenFile, Rivals, Tree, TreePath, Why, part_name};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::io::{self, Read, Seek};
use std::os::unix::fs::PermissionsExt;
use std::sync::{Mutex, MutexGuard, RwLock};
use std::time::{Duration, Instant, SystemTime};

/// The maximum number of folders that are listed at the same time.
const LISTED_AT_ONCE: usize = 16;

pub(super) struct There {
    connected: Connected,
    root: TreePath,
    root_ino: Ino,
    /// The inodes of folders, by path. If somebody renamed a folder a moment ago, work in it goes on at its new path.
    folders: RwLock<BTreeMap<Below, Ino>>,
    /// Files that were replaced or removed a moment ago, with their names. [`late`](super::late) has the same for local
    /// files.
    late: Mutex<Vec<(Instant, Below, LeftOpen)>>,
}

impl There {
    pub(super) fn new(connected: Connected, root: TreePath, root_ino: Ino) -> There {
        There { connected, root, root_ino, folders: RwLock::default(), late: Mutex::default() }
    }

    /// Returns the path of the folder in the tree.
    pub(super) fn path(&self) -> Vec<u8> {
        bytes(&self.root)
    }

    fn tree(&self) -> &Tree {
        &self.connected.tree
    }

    /// Returns this process's session with the cluster, if there is one now.
    pub(super) fn session(&self) -> Option<Session> {
        self.connected.claim().map(|(session, nonce)| (session.0, nonce))
    }

    /// Waits until no earlier change of this process can still happen. One that was not answered in time may still be
    /// under way. The cluster applies the changes of a process in their order, so the answer to one more change is
    /// enough.
    pub(super) fn wait_for_changes(&self) -> Result<(), Why> {
        let (dir, name) = self.location(&staged(b"none"))?;
        match self.tree().remove(dir, &name, Kind::File) {
            Err(Errno::ENOENT) => Ok(()),
            outcome => Ok(outcome?),
        }
    }

    fn late(&self) -> MutexGuard<'_, Vec<(Instant, Below, LeftOpen)>> {
        unpoisoned(self.late.lock())
    }

    /// Gives new names to files that programs wrote to after the files were replaced or removed: those that are due, or
    /// `all`. Returns the old names, each with the new one.
    pub(super) fn keep_late(&self, all: bool) -> Result<Vec<(Below, Below)>, Why> {
        let due: Vec<_> = self.late().extract_if(.., |(since, ..)| all || since.elapsed() >= HELD_FOR).collect();
        let (mut due, mut kept) = (due.into_iter(), Vec::new());
        while let Some((_, name, left)) = due.next() {
            let file = self.tree().take_up(left);
            match self.keep_if_written(&name, &file) {
                Ok(now) => kept.extend(now.map(|now| (name, now))),
                Err(why) => {
                    // The cluster may answer later.
                    let mut late = self.late();
                    late.push((Instant::now(), name, file.leave_open()));
                    late.extend(due);
                    return Err(why);
                }
            }
        }
        Ok(kept)
    }

    fn keep_if_written(&self, name: &[u8], file: &OpenFile<'_>) -> Result<Option<Below>, Why> {
        let now = self.tree().attr_of(file.attr.ino)?;
        if now.content == file.attr.content {
            return Ok(None);
        }
        let mut content = tempfile::tempfile()?;
        file.read_into(0, &mut content, |_| {})?;
        let attributes = (file.attr.mode & 0o777, now.mtime);
        match self.keep_beside(name, attributes, &content) {
            // The file's folder is gone, or something else has its name.
            Err(why) if matches!(errno(&why), Some(Errno::ENOENT | Errno::ENOTDIR)) => {
                self.keep_beside(last_of(name), attributes, &content).map(Some)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Stores a local file under the first free name beside `path`, and returns that name.
    fn keep_beside(&self, path: &[u8], attributes @ (mode, _): (u16, Stamp), mut file: &File) -> Result<Below, Why> {
        for beside in names_beside(path, Side::There, None, 0) {
            file.rewind()?;
            let stored = match read_short(file)? {
                Some(data) => self.create_whole(&beside, attributes, &data).map(drop),
                None => self.location(&beside).and_then(|(dir, name)| self.tree().store_new((dir, &name), mode, file)),
            };
            match stored {
                Err(why) if errno(&why) == Some(Errno::EEXIST) => {}
                outcome => return outcome.map(|()| beside),
            }
        }
        Err(Errno::EEXIST.into())
    }

    /// Forgets the inodes of all folders, because their paths may have changed.
    pub(super) fn forget_folders(&self) {
        unpoisoned(self.folders.write()).clear();
    }

    fn remember(&self, path: &[u8], ino: Ino) {
        unpoisoned(self.folders.write()).insert(path.to_vec(), ino);
    }

    /// Calls `work` with the folder and the name of a path. If something is missing, looks the folder up again, and
    /// repeats `work` if the folder is another one now.
    fn in_folder<T>(&self, path: &[u8], work: impl Fn(Ino, &Name) -> Result<T, Errno>) -> Result<T, Why> {
        let (dir, name) = self.location(path)?;
        let outcome = work(dir, &name);
        if matches!(outcome, Err(Errno::ENOENT | Errno::ESTALE)) {
            unpoisoned(self.folders.write()).remove(parent(path));
            let (now, name) = self.location(path)?;
            if now != dir {
                return Ok(work(now, &name)?);
            }
        }
        Ok(outcome?)
    }

    /// Goes down to a folder. Fails with ENOTDIR at a symbolic link, which could lead anywhere.
    fn find_folder(&self, path: &[u8]) -> Result<Ino, Errno> {
        let mut names = path.split(|byte| *byte == b'/').filter(|name| !name.is_empty());
        names.try_fold(self.root_ino, |dir, name| {
            let found = self.tree().look_in(dir, &Name::new(name)?)?;
            if found.kind == Kind::Directory { Ok(found.ino) } else { Err(Errno::ENOTDIR) }
        })
    }

    fn location(&self, path: &[u8]) -> Result<(Ino, Name), Why> {
        let known = unpoisoned(self.folders.read()).get(parent(path)).copied();
        let dir = match known {
            Some(dir) => dir,
            None => self.find_folder(parent(path)).inspect(|dir| self.remember(parent(path), *dir))?,
        };
        Ok((dir, name_of(path)?))
    }

    /// Returns an object as the plan sees it, with the target of a link.
    fn thing(&self, attr: &Attr) -> Result<Option<Thing>, Why> {
        let nanos = i64::try_from(attr.mtime.as_nanos()).unwrap_or(i64::MAX);
        let (time, body) = match attr.kind {
            Kind::Directory => (0, Body::Folder),
            Kind::File => (nanos, Body::File { size: attr.size, mark: attr.content.0 as i64 }),
            Kind::Symlink => match self.tree().read_link(attr.ino) {
                Err(Errno::ENOENT | Errno::ESTALE) => return Ok(None),
                target => (nanos, Body::Link(target?.to_vec())),
            },
            Kind::Fifo | Kind::Socket | Kind::CharDevice | Kind::BlockDevice => return Ok(None),
        };
        Ok(Some(Thing { id: attr.ino.0, mode: attr.mode & 0o777, time, body }))
    }

    /// Returns the entries of a folder, or none if the folder was removed meanwhile.
    fn entries(&self, dir: Ino) -> Result<Vec<DirEntry>, Errno> {
        match self.tree().list(dir) {
            Err(Errno::ENOENT | Errno::ESTALE) => Ok(Vec::new()),
            entries => entries,
        }
    }

    /// Lists one folder, except for things that the rules leave out.
    fn list(&self, dir: Ino, path: &[u8], rules: &Rules) -> Result<Vec<(Below, Thing)>, Why> {
        let entries = self.entries(dir)?;
        let mut found = Vec::with_capacity(entries.len());
        for entry in entries {
            let below = in_folder(path, entry.name.as_bytes());
            if let Some(attr) = entry.attr.filter(|attr| !rules.skip(&below, attr.kind == Kind::Directory))
                && let Some(thing) = self.thing(&attr)?
            {
                found.push((below, thing));
            }
        }
        Ok(found)
    }

    /// Lists everything below a folder, many folders at the same time: each list waits for the cluster.
    fn walk_into(&self, dir: Ino, path: &[u8], rules: &Rules, found: &mut BTreeMap<Below, Thing>) -> Result<(), Why> {
        let mut folders = vec![(path.to_vec(), dir)];
        while !folders.is_empty() {
            let part = folders.len().div_ceil(LISTED_AT_ONCE);
            let list = |some: &[(Below, Ino)]| -> Result<Vec<(Below, Thing)>, Why> {
                let mut all = Vec::new();
                for (path, dir) in some {
                    all.extend(self.list(*dir, path, rules)?);
                }
                Ok(all)
            };
            let listed = std::thread::scope(|scope| {
                let listing: Vec<_> = folders.chunks(part).map(|some| scope.spawn(move || list(some))).collect();
                let ended =
                    |thread: std::thread::ScopedJoinHandle<'_, _>| thread.join().unwrap_or(Err(Errno::EIO.into()));
                listing.into_iter().map(ended).collect::<Result<Vec<_>, Why>>()
            })?;
            let is_folder = |(path, thing): &(Below, Thing)| thing.is_folder().then(|| (path.clone(), Ino(thing.id)));
            folders = listed.iter().flatten().filter_map(is_folder).collect();
            unpoisoned(self.folders.write()).extend(folders.iter().cloned());
            found.extend(listed.into_iter().flatten());
        }
        Ok(())
    }

    /// Returns something hidden, and its current path. Hidden names are unique, so it is found even if its folder has
    /// moved to `within` or below it.
    fn find_hidden(&self, at: &[u8], within: &[u8]) -> Result<Option<(Below, Thing)>, Why> {
        if let Some(found) = self.look(at)? {
            return Ok(Some((at.to_vec(), found)));
        }
        let name = name_of(at)?;
        let mut folders = match self.find_folder(within) {
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ESTALE) => return Ok(None),
            dir => vec![(within.to_vec(), dir?)],
        };
        while let Some((folder, dir)) = folders.pop() {
            for entry in self.entries(dir)? {
                let path = in_folder(&folder, entry.name.as_bytes());
                if entry.name == name {
                    self.remember(&folder, dir);
                    return Ok(self.look(&path)?.map(|found| (path, found)));
                }
                if entry.kind == Kind::Directory {
                    folders.push((path, entry.ino));
                }
            }
        }
        Ok(None)
    }

    /// Sends a local file. It gets a hidden name, unless it is short and `is_new`. With `may_grow`, it is sent even if it
    /// changes meanwhile.
    pub(super) fn send(
        &self,
        here: &Here,
        path: &[u8],
        thing: &Thing,
        (is_new, may_grow): (bool, bool),
    ) -> Outcome<Brought> {
        let Some(file) = here.open(path, thing)? else { return Ok(Err(Overtaken)) };
        let is_good = || Ok::<_, Why>(may_grow || here.look(path)?.is_some_and(|now| !now.differs(thing)));
        let attributes = (thing.mode, Stamp::from_nanos(thing.time.into()));
        if let Some(data) = read_short(&file)? {
            if !is_good()? {
                return Ok(Err(Overtaken));
            }
            let to = if is_new { path.to_vec() } else { staged(path) };
            return match self.create_whole(&to, attributes, &data) {
                Err(why) if matches!(errno(&why), Some(Errno::EEXIST | Errno::ENOENT)) => Ok(Err(Overtaken)),
                made => Ok(self.thing(&made?)?.map(|sent| (to, sent)).ok_or(Overtaken)),
            };
        }

        // If the transfer of a long file broke off, it goes on where it was.
        let part = part_name(Some(&name_of(path)?), (here.at(path), thing.id, thing.time, here.marks.sum(thing.id)));
        let to = staged(path);
        let (dir, name) = self.location(&to)?;
        match self.tree().store((dir, &name), (&part, Rivals::None), &file, attributes, |_| {}) {
            Err(why) if errno(&why) == Some(Errno::ESTALE) => return Ok(Err(Overtaken)),
            stored => stored?,
        }
        if is_good()? {
            return Ok(self.look(&to)?.map(|sent| (to, sent)).ok_or(Overtaken));
        }
        let _gone = self.remove(&to, false);
        Ok(Err(Overtaken))
    }

    /// Creates a short file with one command, so that no program ever sees it incomplete.
    fn create_whole(&self, path: &[u8], attributes: (u16, Stamp), data: &Bytes) -> Result<Attr, Why> {
        self.in_folder(path, |dir, name| self.tree().create_whole(dir, name, attributes, data.clone()))
    }

    /// Fetches a file into the local folder, under a name that nobody else has.
    pub(super) fn fetch(&self, here: &Here, path: &[u8], thing: &Thing, may_grow: bool) -> Outcome<Brought> {
        let to = staged(path);
        let fetched = self.fetch_to(here, &to, thing, may_grow);
        if !matches!(fetched, Ok(Ok(_))) {
            let _gone = here.remove(&to, false);
        }
        match fetched {
            Err(why) if matches!(errno(&why), Some(Errno::ENOENT | Errno::ESTALE)) => Ok(Err(Overtaken)),
            fetched => Ok(fetched?.map(|now| (to, now))),
        }
    }

    fn fetch_to(&self, here: &Here, to: &[u8], thing: &Thing, may_grow: bool) -> Outcome<Thing> {
        let file = self.tree().open(Ino(thing.id))?;
        let mut into = here.place(to)?.create()?;
        file.read_into(0, &mut into.file, |_| {})?;
        if !may_grow && (!file.is_unchanged()? || file.attr.content.0 as i64 != mark(thing)) {
            return Ok(Err(Overtaken));
        }
        into.file.set_permissions(Permissions::from_mode(thing.mode.into()))?;
        into.file.set_modified(moment(thing.time))?;
        Ok(Ok(here.publish(&into, to)?))
    }

    /// Whether a file in the tree has the same bytes as a local one.
    pub(super) fn is_same(&self, thing: &Thing, with: File) -> Result<bool, Why> {
        let file = self.tree().open(Ino(thing.id))?;
        let mut same = Comparing { with, is_same: true };
        let len = file.read_into(0, &mut same, |_| {})?;
        Ok(same.is_same && len == same.with.metadata()?.len())
    }
}

/// A writer that compares the bytes that it gets with a file.
struct Comparing {
    with: File,
    is_same: bool,
}

impl io::Write for Comparing {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_same {
            let mut ours = vec![0; bytes.len()];
            self.is_same = self.with.read_exact(&mut ours).is_ok() && ours == bytes;
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the bytes of a file, if they fit into one command. Leaves the file's offset at its start otherwise.
fn read_short(mut file: &File) -> io::Result<Option<Bytes>> {
    let mut data = Vec::new();
    let max = INLINE_WRITE_MAX as u64;
    if file.metadata()?.len() <= max && file.take(max + 1).read_to_end(&mut data)? <= INLINE_WRITE_MAX {
        return Ok(Some(data.into()));
    }
    file.rewind().map(|()| None)
}

fn mark(thing: &Thing) -> i64 {
    match thing.body {
        Body::File { mark, .. } => mark,
        _ => 0,
    }
}

fn moment(nanos: i64) -> SystemTime {
    let away = Duration::from_nanos(nanos.unsigned_abs());
    if nanos < 0 { SystemTime::UNIX_EPOCH - away } else { SystemTime::UNIX_EPOCH + away }
}

fn name_of(path: &[u8]) -> Result<Name, Why> {
    Ok(Name::new(last_of(path)).map_err(Errno::from)?)
}

impl Location for There {
    fn look(&self, path: &[u8]) -> Result<Option<Thing>, Why> {
        let found = match path {
            b"" => self.tree().look_at_link(&self.root),
            path => self.in_folder(path, |dir, name| self.tree().look_in(dir, name)),
        };
        match found {
            Ok(attr) => self.thing(&attr),
            Err(why) if matches!(errno(&why), Some(Errno::ENOENT | Errno::ENOTDIR | Errno::ESTALE)) => Ok(None),
            Err(why) => Err(why),
        }
    }

    fn walk(&self, path: &[u8], rules: &Rules) -> Result<BTreeMap<Below, Thing>, Why> {
        let mut found = BTreeMap::new();
        let Some(thing) = self.look(path)? else { return Ok(found) };
        let (is_folder, dir) = (thing.is_folder(), Ino(thing.id));
        if !path.is_empty() {
            if rules.skip_with_folders(path, is_folder) {
                return Ok(found);
            }
            found.insert(path.to_vec(), thing);
        }
        if is_folder {
            self.walk_into(dir, path, rules, &mut found)?;
        }
        Ok(found)
    }

    fn rename(&self, from: &[u8], to: &[u8], how: RenameHow) -> Result<(), Why> {
        let new = self.location(to)?;
        let outcome = self.in_folder(from, |dir, name| self.tree().rename((dir, name), (new.0, &new.1), how));
        // Subfolders may be known though their folder is not.
        for path in [from, to] {
            take_all(&mut *unpoisoned(self.folders.write()), path);
        }
        if outcome.is_err() {
            self.forget_folders();
        }
        outcome
    }

    fn remove(&self, path: &[u8], is_folder: bool) -> Result<(), Why> {
        let kind = if is_folder { Kind::Directory } else { Kind::File };
        self.in_folder(path, |dir, name| self.tree().remove(dir, name, kind))
    }

    fn discard(&self, hidden: &Hidden, within: &[u8]) -> Result<Discard, Why> {
        let Some((now, found)) = self.find_hidden(&hidden.at, within)? else { return Ok(Discard::Missing) };
        let may_be_open = matches!(found.body, Body::File { .. }) && self.late().len() < HELD_MAX;
        // A file that this process may not read is not held open.
        let file = if may_be_open { self.tree().open(Ino(found.id)).ok() } else { None };
        let is_as_found = file.as_ref().is_none_or(|file| file.attr.content.0 as i64 == mark(&found));
        if !hidden.knows(&found) || !is_as_found {
            return Ok(Discard::Kept(now));
        }
        match self.remove(&now, found.is_folder()) {
            Err(why) if matches!(errno(&why), Some(Errno::ENOTEMPTY | Errno::EEXIST)) => {
                return Ok(Discard::Kept(now));
            }
            outcome => outcome?,
        }
        if let Some(file) = file {
            self.late().push((Instant::now(), hidden.name.clone(), file.leave_open()));
        }
        Ok(Discard::Removed)
    }

    fn make_folder(&self, path: &[u8], mode: u16) -> Result<(), Why> {
        let made = self.in_folder(path, |dir, name| self.tree().make_dir(dir, name, mode))?;
        self.remember(path, made.ino);
        Ok(())
    }

    fn make_link(&self, path: &[u8], target: &[u8]) -> Result<(), Why> {
        let target = Bytes::copy_from_slice(target);
        self.in_folder(path, |dir, name| self.tree().make_link(dir, name, target.clone()))?;
        Ok(())
    }

    fn set_mode(&self, path: &[u8], mode: u16) -> Result<(), Why> {
        let found = self.in_folder(path, |dir, name| self.tree().look_in(dir, name))?;
        self.tree().set_mode_and_time(found.ino, mode, None)?;
        Ok(())
    }
}
