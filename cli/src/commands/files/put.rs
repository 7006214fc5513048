use super::many::{self, Give};
use super::progress::{Progress, Stoppable};
use super::{Arrivals, OnFiles, Usual, is_folder, must_lie_outside, new_mode, sides};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::interrupt;
use crate::say::complain;
use baton_core::limits::INLINE_WRITE_MAX;
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Attr, Errno, Ino, Kind, Name, Stamp};
use baton_fs_mount::tree::{Rivals, Sent, TreePath, Why, is_part, part_name, unique_part_name};
use bytes::Bytes;
use clap::Args;
use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A file shorter than this is sent again from its beginning after an interrupted transfer.
pub(super) const WORTH_RESUMING: u64 = 64 << 20;
/// The remains of a killed transfer are removed if nobody has continued it for this long.
const FORGOTTEN_AFTER_SECS: i64 = 7 * 24 * 3600;

/// Send files and whole folders into the tree
///
/// Several files travel at once, and each appears whole or not at all. A file that is there with the same size and time is not
/// sent again, and a long one goes on where it broke off: after a failure run the same line again.
///
/// A folder goes into PATH under its own name (`photos/.` means what is in it); a single file gets the name PATH, if that is no folder.
/// `-` is standard input.
///
///     baton put report.pdf photos/ /archive
///     pg_dump | baton put - /backup/today.sql
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Put {
    /// Files and folders of this machine, and at last a place in the tree: a folder, which is made if it is not there,
    /// or a single file's new name. A single path is sent into the current folder
    #[arg(required = true, value_name = "LOCAL... PATH")]
    paths: Vec<OsString>,
    #[command(flatten)]
    usual: Usual,
}

/// A file or link to send into an existing folder.
struct Job {
    local: PathBuf,
    about: Metadata,
    dir: Ino,
    path: TreePath,
    there: Option<Attr>,
}

struct Sender<'c> {
    at: &'c Connected,
    progress: Progress,
}

impl OnFiles for Put {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        vec![sides(&self.paths).1]
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let _cleanly = interrupt::cleanly()?;
        let (from, to) = sides(&self.paths);
        let from: Vec<&Path> = from.iter().map(Path::new).collect();
        let to = at.path(to)?;
        let is_folder = is_folder(at, &to)?;
        let sender = Sender { at, progress: Progress::start(self.usual.json) };
        if from == [Path::new("-")] {
            if is_folder || to.is_dir() {
                return Err(Failure::Usage(format!(
                    "{to} is a folder, or typed like one: name a file for the standard input"
                )));
            }
            must_be_replaceable(at, &to)?;
            return sender.stream(&to);
        }
        let into = is_folder || to.is_dir() || from.len() > 1 || from[0].is_dir();
        for inside in from.iter().filter(|local| local.is_dir()).filter_map(|local| at.mounted(local.as_os_str())) {
            must_lie_outside(&to, &inside)?;
        }
        if !into {
            must_be_replaceable(at, &to)?;
        } else if !is_folder {
            at.tree.make_dirs(&to, new_mode(0o777)).map_err(cannot("make the folder", &to))?;
        }
        let mut arrivals = Arrivals::default();
        let find = |give: Give<'_, Job>| {
            super::each(from.iter().copied(), |local| {
                let about = fs::metadata(local).map_err(reading(local))?;
                if !about.is_dir() {
                    arrivals.admit(&name_of(local)?, local.as_os_str())?;
                }
                let to = if into && !is_content(local.as_os_str()) { to.join(&name_of(local)?) } else { to.clone() };
                sender.begin(local, about, &to, give)
            })
        };
        let outcome = many::all(find, |job| sender.carry_out(&job), |failure| sender.progress.tell(failure));
        sender.progress.end("sent");
        outcome.map_err(|failure| match failure {
            Failure::Tree { ref why, .. } if why.is(Errno::ENOSPC) => {
                Failure::Failed(format!("{failure}. Make room, and run the same line again: it goes on from there"))
            }
            failure => failure,
        })
    }
}

/// Fails if the typed name of a file belongs to a link, a pipe or the like, which the file would destroy.
fn must_be_replaceable(at: &Connected, to: &TreePath) -> Result<(), Failure> {
    match at.tree.look_at_link(to).map(|there| there.kind) {
        Ok(Kind::File) | Err(_) => Ok(()),
        Ok(Kind::Symlink) => Err(Failure::Failed(format!("{to} is a symbolic link: name the file that it leads to"))),
        Ok(_) => Err(Failure::Failed(format!("{to} is a device, a pipe or a socket: name a regular file"))),
    }
}

fn reading(local: &Path) -> impl FnOnce(io::Error) -> Failure {
    Failure::io(format!("read {}", local.display()))
}

/// Whether the user means the content of a folder, and not the folder.
pub(super) fn is_content(typed: &OsStr) -> bool {
    typed == "." || typed.as_bytes().ends_with(b"/.")
}

/// Returns the name of a local file or folder, even if the user typed `.` or `..`.
fn name_of(local: &Path) -> Result<Name, Failure> {
    let full = match local.file_name() {
        Some(_) => local.to_owned(),
        None => local.canonicalize().map_err(reading(local))?,
    };
    let name = full.file_name().ok_or_else(|| Failure::Usage(format!("{} has no name", local.display())))?;
    Name::new(name.as_bytes()).map_err(|bad| Failure::Usage(format!("{}: {bad}", local.display())))
}

impl Sender<'_> {
    fn begin(&self, local: &Path, about: Metadata, to: &TreePath, give: Give<'_, Job>) -> Result<(), Failure> {
        if about.is_dir() {
            return self.folder(local, &about, (None, to), give);
        }
        let (dir, name) = self.at.tree.place(to).map_err(cannot("write", to))?;
        let there = self.at.tree.look_in(dir, name).ok();
        self.progress.expect(about.len());
        give(Job { local: local.to_owned(), about, dir, path: to.clone(), there });
        Ok(())
    }

    /// Creates a folder before anything is sent into it, and finds the work in it. `above` is its parent, unless the
    /// user has typed its path.
    fn folder(
        &self,
        local: &Path,
        about: &Metadata,
        (above, to): (Option<Ino>, &TreePath),
        give: Give<'_, Job>,
    ) -> Result<(), Failure> {
        let (dir, mut there) = self.make_folder(about, above, to).map_err(cannot("make the folder", to))?;
        let device = about.dev();
        super::each(fs::read_dir(local).map_err(reading(local))?, |entry| {
            let entry = entry.map_err(reading(local))?;
            let (name, local) = (name_of(&entry.path())?, entry.path());
            // A killed `baton get` left this.
            if is_part(name.as_bytes()) {
                return Ok(());
            }
            let about = entry.metadata().map_err(reading(&local))?;
            let path = to.join(&name);
            if about.is_dir() {
                if about.dev() != device {
                    self.must_not_show(&local, &path)?;
                }
                return self.folder(&local, &about, (Some(dir), &path), give);
            }
            self.progress.expect(about.len());
            give(Job { local, about, dir, path, there: there.remove(&name) });
            Ok(())
        })
    }

    /// Fails if a local folder is a mount in which its own copy would appear.
    fn must_not_show(&self, local: &Path, copy: &TreePath) -> Result<(), Failure> {
        let Some(shown) = self.at.mounted(local.as_os_str()) else { return Ok(()) };
        must_lie_outside(copy, &shown).map_err(|why| Failure::Failed(format!("{} is left out: {why}", local.display())))
    }

    /// Returns the folder, and the objects that are already in it. Only a typed path may lead through a link: another
    /// user could have put one in the way.
    fn make_folder(
        &self,
        about: &Metadata,
        above: Option<Ino>,
        to: &TreePath,
    ) -> Result<(Ino, HashMap<Name, Attr>), Why> {
        let tree = &self.at.tree;
        let below = above.zip(to.split().map(|(_, name)| name));
        if !to.parts().is_empty() {
            let (above, name) = below.map_or_else(|| tree.place(to), Ok)?;
            match tree.make_dir(above, name, mode(about) | 0o700) {
                Ok(made) => return Ok((made.ino, HashMap::new())),
                Err(Errno::EEXIST) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        let dir = match below {
            Some((above, name)) => tree.look_in(above, name)?,
            None => tree.look(to)?,
        };
        let dir = (dir.kind == Kind::Directory).then_some(dir.ino).ok_or(Errno::ENOTDIR)?;
        let now = jiff::Timestamp::now().as_second();
        let is_forgotten =
            |name: &Name, attr: &Attr| is_part(name.as_bytes()) && attr.mtime.secs + FORGOTTEN_AFTER_SECS < now;
        let mut there = HashMap::new();
        for entry in tree.list(dir)? {
            match entry.attr {
                Some(attr) if is_forgotten(&entry.name, &attr) => _ = tree.remove(dir, &entry.name, attr.kind),
                Some(attr) => _ = there.insert(entry.name, attr),
                None => {}
            }
        }
        Ok((dir, there))
    }

    fn carry_out(&self, job: &Job) -> Result<(), Failure> {
        let Some((_, name)) = job.path.split() else { return Ok(()) };
        let changed = if job.about.is_symlink() {
            self.link(job, name).map_err(cannot("make the link", &job.path))?
        } else if !job.about.is_file() {
            return Err(Failure::Failed(format!(
                "{} is neither a file, a folder nor a link: left out",
                job.local.display()
            )));
        } else if job.there.as_ref().is_some_and(|there| is_same(there, &job.about)) {
            false
        } else {
            self.file(job, name)?;
            true
        };
        self.progress.file(&job.path, &job.local, changed);
        Ok(())
    }

    fn file(&self, job: &Job, name: &Name) -> Result<(), Failure> {
        let mut file = Unchanged::open(&job.local).map_err(reading(&job.local))?;
        if job.there.is_none() && file.about.len() <= INLINE_WRITE_MAX as u64 && self.short(job, name, &mut file)? {
            return Ok(());
        }
        let (tree, how) = (&self.at.tree, (mode(&file.about), modified(&file.about)));
        let resumes = file.about.len() >= WORTH_RESUMING;
        let (part, rivals) = match resumes {
            true => {
                (part_name(Some(name), source(&job.local, &file.about)), Rivals::Possible(interrupt::was_signalled))
            }
            false => (unique_part_name(Some(name)), Rivals::None),
        };
        let moved = |sent| match sent {
            Sent::Now(bytes) => self.progress.moved(bytes),
            Sent::Before(bytes) => self.progress.found(bytes),
        };
        let sent = tree.store((job.dir, name), (&part, rivals), Stoppable(&mut file), how, moved);
        // The part of a file that has changed is never continued.
        if sent.is_err() && !(resumes && file.check().is_ok()) {
            let _gone = tree.remove(job.dir, &part, Kind::File);
        }
        sent.map_err(cannot("write", &job.path))
    }

    /// Sends a short file by one command. Returns false if the name is taken, or if the file is too long by now.
    fn short(&self, job: &Job, name: &Name, file: &mut Unchanged) -> Result<bool, Failure> {
        let mut data = Vec::with_capacity(file.about.len() as usize + 1);
        file.take(INLINE_WRITE_MAX as u64 + 1).read_to_end(&mut data).map_err(reading(&job.local))?;
        let len = data.len();
        if len <= INLINE_WRITE_MAX {
            let about = (mode(&file.about), modified(&file.about));
            match self.at.tree.create_whole(job.dir, name, about, data.into()) {
                Err(Errno::EEXIST) => {}
                made => {
                    made.map_err(cannot("write", &job.path))?;
                    self.progress.moved(len as u64);
                    return Ok(true);
                }
            }
        }
        file.rewind().map_err(reading(&job.local))?;
        Ok(false)
    }

    fn link(&self, job: &Job, name: &Name) -> Result<bool, Why> {
        let tree = &self.at.tree;
        let target = Bytes::copy_from_slice(fs::read_link(&job.local)?.as_os_str().as_bytes());
        if let Some(there) = &job.there
            && there.kind == Kind::Symlink
            && tree.read_link(there.ino)? == target
        {
            return Ok(false);
        }
        let part = unique_part_name(Some(name));
        tree.make_link(job.dir, &part, target)?;
        let renamed = tree.rename((job.dir, &part), (job.dir, name), RenameHow::Replace);
        if renamed.is_err() {
            let _gone = tree.remove(job.dir, &part, Kind::Symlink);
        }
        Ok(renamed.map(|()| true)?)
    }

    fn stream(&self, to: &TreePath) -> Result<(), Failure> {
        let tree = &self.at.tree;
        let (dir, name) = tree.place(to).map_err(cannot("write", to))?;
        let (part, input) = (unique_part_name(Some(name)), Stoppable(io::stdin().lock()));
        let old = tree.look_in(dir, name).ok();
        let staged = tree.stage((dir, &part), new_mode(0o666), old.as_ref(), input, |bytes| self.progress.moved(bytes));
        // Ctrl-C ends the program before the pipe too, which looks like the end of its output.
        let outcome = if interrupt::was_signalled() {
            complain!("{to} is unchanged");
            Err(Failure::Interrupted)
        } else {
            staged.map_err(cannot("write", to))?;
            tree.rename((dir, &part), (dir, name), RenameHow::Replace).map_err(cannot("write", to))
        };
        outcome.inspect_err(|_| _ = tree.remove(dir, &part, Kind::File))?;
        self.progress.file(to, Path::new("-"), true);
        self.progress.end("sent");
        Ok(())
    }
}

/// A local file. Reading fails at its end if it has changed meanwhile, so that a torn file replaces no whole one.
struct Unchanged {
    file: File,
    about: Metadata,
}

impl Unchanged {
    fn open(path: &Path) -> io::Result<Unchanged> {
        let file = File::open(path)?;
        Ok(Unchanged { about: file.metadata()?, file })
    }

    fn check(&self) -> io::Result<()> {
        let now = self.file.metadata()?;
        if (now.len(), modified(&now)) == (self.about.len(), modified(&self.about)) {
            return Ok(());
        }
        Err(io::Error::other(
            "the local file changed while it was sent. `baton put - PATH < FILE` sends it as it comes",
        ))
    }
}

impl Read for Unchanged {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        match self.file.read(into)? {
            0 => self.check().map(|()| 0),
            len => Ok(len),
        }
    }
}

impl Seek for Unchanged {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

/// Identifies a file and its state: the result is the same for the same file in the same state on the same machine.
fn source(local: &Path, about: &Metadata) -> (PathBuf, String, u64, i128) {
    let path = local.canonicalize().unwrap_or_else(|_| local.to_owned());
    let machine = rustix::system::uname().nodename().to_string_lossy().into_owned();
    (path, machine, about.len(), modified(about).as_nanos())
}

/// Returns the permissions, without the bits that give a program its owner's rights.
fn mode(about: &Metadata) -> u16 {
    (about.mode() & 0o777) as u16
}

pub(super) fn modified(about: &Metadata) -> Stamp {
    Stamp::new(about.mtime(), about.mtime_nsec() as u32)
}

/// Whether both have the same bytes, as far as one can tell without reading them.
pub(super) fn is_same(there: &Attr, local: &Metadata) -> bool {
    there.kind == Kind::File && local.is_file() && there.size == local.len() && there.mtime == modified(local)
}
