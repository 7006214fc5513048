use super::many::{self, Give};
use super::progress::{Progress, Stoppable};
use super::put::{WORTH_RESUMING, is_content, is_same};
use super::users::{Writers, wait_for_writers};
use super::{Arrivals, OnFiles, Usual, each, each_telling, must_lie_outside, sides, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::interrupt;
use baton_core::limits::SLICE_MAX;
use baton_core::types::{Attr, Kind, Name};
use baton_fs_mount::tree::{OpenFile, TreePath, Why, is_part, part_name, unique_part_name};
use bytes::Bytes;
use clap::Args;
use rustix::fs::OFlags;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File, FileTimes, Metadata, OpenOptions, Permissions};
use std::io::{self, Error, ErrorKind, Seek, SeekFrom, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

/// The most attempts to fetch a long file that changes meanwhile.
const TRIES: u32 = 3;
/// Short files are fetched together, up to this number and this size. So a thread sleeps once for many of them.
const TOGETHER: usize = 32;
const TOGETHER_BYTES: u64 = 256 << 10;

/// Fetch files and whole folders from the tree
///
/// The last path is a local one; a single path is fetched into the current folder. Files appear whole or not at all. A
/// file that is there with the same size and time is not fetched again, and a long one goes on where it broke off:
/// after a failure run the same line again.
///
/// A folder goes into LOCAL under its own name (`/photos/.` means what is in it); a single file gets the name LOCAL, if that is no
/// folder.
///
///     baton get /archive/report.pdf .
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Get {
    /// Files and folders of the tree, and at last a place on this machine
    #[arg(required = true, value_name = "PATH... LOCAL")]
    paths: Vec<OsString>,
    /// Wait while another program has a file open for writing, or has it locked
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    usual: Usual,
}

struct Job {
    attr: Attr,
    path: TreePath,
    local: PathBuf,
}

struct Fetcher<'c> {
    at: &'c Connected,
    progress: Progress,
    wait: bool,
}

impl OnFiles for Get {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(sides(&self.paths).0)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let _cleanly = interrupt::cleanly()?;
        let (from, to) = sides(&self.paths);
        let to = Path::new(to);
        let is_folder = to.is_dir() || to.as_os_str().as_bytes().ends_with(b"/") || from.len() > 1;
        let fetcher = Fetcher { at, progress: Progress::start(self.usual.json), wait: self.wait };
        let (mut writers, mut arrivals) = (Vec::new(), Arrivals::default());
        let find = |give: Give<'_, Vec<Job>>| {
            each(from, |typed| {
                let path = at.path(typed)?;
                let look = || at.tree.look(&path).map_err(cannot("fetch", &path));
                let attr = fetcher.when_free(look()?, &path, look)?;
                if attr.kind == Kind::File {
                    writers.push((Writers::look(at, attr.ino), path.clone()));
                }
                if let Some(to) = at.mounted(to.as_os_str()).filter(|_| attr.kind == Kind::Directory) {
                    must_lie_outside(&to, &path)?;
                }
                let into = is_folder || attr.kind == Kind::Directory;
                if into {
                    fs::create_dir_all(to).map_err(writing(to))?;
                }
                let local = match path.plain().split() {
                    Some((_, name)) if into && !is_content(typed) => to.join(local_name(name)),
                    _ => to.to_owned(),
                };
                if attr.kind == Kind::Directory {
                    return fetcher.folder(&attr, &path, &local, give);
                }
                if let Some((_, name)) = path.split() {
                    arrivals.admit(name, typed)?;
                }
                let local = if attr.kind == Kind::File { through_link(local)? } else { local };
                fetcher.find(attr, path, local)?.into_iter().for_each(|job| give(vec![job]));
                Ok(())
            })
        };
        let outcome = many::all(find, |jobs| fetcher.carry_out(&jobs), |failure| fetcher.progress.tell(failure));
        fetcher.progress.end("fetched");
        writers.into_iter().for_each(|(writers, path)| writers.tell(&path));
        outcome
    }
}

fn local_name(name: &Name) -> &OsStr {
    OsStr::from_bytes(name.as_bytes())
}

/// Returns the file that a local link leads to, because a file is written through a link, as `cp` does.
fn through_link(local: PathBuf) -> Result<PathBuf, Failure> {
    match fs::symlink_metadata(&local) {
        Ok(there) if there.is_symlink() => fs::canonicalize(&local).map_err(writing(&local)),
        _ => Ok(local),
    }
}

fn writing(local: &Path) -> impl FnOnce(Error) -> Failure {
    Failure::io(format!("write {}", local.display()))
}

impl Fetcher<'_> {
    /// Waits for a file's writers if the user wants that, and then looks again.
    fn when_free(
        &self,
        attr: Attr,
        path: &TreePath,
        look: impl Fn() -> Result<Attr, Failure>,
    ) -> Result<Attr, Failure> {
        if !self.wait || attr.kind != Kind::File {
            return Ok(attr);
        }
        wait_for_writers(self.at, path, attr, look)
    }

    /// Returns the work for a file or link, or `None` if the same one is there already. Nothing is put in the place of a
    /// device, a pipe or a socket.
    fn find(&self, attr: Attr, path: TreePath, local: PathBuf) -> Result<Option<Job>, Failure> {
        self.progress.expect(attr.size);
        match fs::symlink_metadata(&local) {
            Ok(there) if is_same(&attr, &there) => {
                self.progress.file(&path, &local, false);
                Ok(None)
            }
            Ok(there) if !(there.is_file() || there.is_symlink() || there.is_dir()) => Err(Failure::Failed(format!(
                "{} is a device, a pipe or a socket, and stays. `baton cat {path}` can write to it",
                local.display()
            ))),
            _ => Ok(Some(Job { attr, path, local })),
        }
    }

    /// Creates a folder before anything is fetched into it, and finds the work in it.
    fn folder(&self, attr: &Attr, path: &TreePath, local: &Path, give: Give<'_, Vec<Job>>) -> Result<(), Failure> {
        match fs::create_dir(local) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists && local.is_dir() => {}
            made => {
                made.map_err(writing(local))?;
                let mode = Permissions::from_mode(u32::from(attr.mode & 0o777) | 0o700);
                fs::set_permissions(local, mode).map_err(writing(local))?;
            }
        }
        let (mut together, mut bytes) = (Vec::new(), 0);
        let found = each(at_list(self.at, attr, path)?, |(name, listed)| {
            let (path, local) = (path.join(&name), local.join(local_name(&name)));
            let look = || self.at.tree.look_in(attr.ino, &name).map_err(cannot("fetch", &path));
            let attr = self.when_free(listed, &path, look)?;
            if attr.kind == Kind::Directory {
                // An earlier run may have fetched this link, and another user may have chosen its target.
                if local.is_symlink() {
                    let why =
                        format!("{} is a symbolic link, and {path} is a folder. Remove the link", local.display());
                    return Err(Failure::Failed(why));
                }
                return self.folder(&attr, &path, &local, give);
            }
            if together.len() == TOGETHER || bytes + attr.size > TOGETHER_BYTES {
                give(std::mem::take(&mut together));
                bytes = 0;
            }
            bytes += attr.size;
            together.extend(self.find(attr, path, local)?);
            Ok(())
        });
        give(together);
        found
    }

    fn carry_out(&self, jobs: &[Job]) -> Result<(), Failure> {
        let short = self.at.tree.read_short(jobs.iter().map(|job| &job.attr));
        let tell = |failure: &Failure| self.progress.tell(failure);
        each_telling(tell, jobs.iter().zip(short), |(job, bytes)| self.one(job, bytes))
    }

    /// Fetches a file or link. The bytes of a short file may already be there.
    fn one(&self, job: &Job, bytes: Option<Vec<Bytes>>) -> Result<(), Failure> {
        let mut changed = true;
        match (job.attr.kind, bytes) {
            (Kind::File, Some(bytes)) => self.short(job, &bytes).map_err(writing(&job.local))?,
            (Kind::File, None) => self.file(job)?,
            (Kind::Symlink, _) => changed = self.link(job)?,
            _ => {
                let path = &job.path;
                return Err(Failure::Failed(format!("{path} is neither a file, a folder nor a link: left out")));
            }
        }
        self.progress.file(&job.path, &job.local, changed);
        Ok(())
    }

    /// Writes a short file.
    fn short(&self, job: &Job, bytes: &[Bytes]) -> io::Result<()> {
        let part = job.local.with_file_name(local_name(&unique_part_name(None)));
        let write = || {
            let mut into = OpenOptions::new().create_new(true).write(true).mode(0o600).open(&part)?;
            bytes.iter().try_for_each(|bytes| into.write_all(bytes))?;
            finish(&into, &job.attr)?;
            fs::rename(&part, &job.local)
        };
        let written = write();
        match &written {
            Ok(()) => self.progress.moved(job.attr.size),
            Err(_) => _ = fs::remove_file(&part),
        }
        written
    }

    fn file(&self, job: &Job) -> Result<(), Failure> {
        for _ in 0..TRIES {
            let file = self.at.tree.open(job.attr.ino).map_err(cannot("fetch", &job.path))?;
            if self.fetch(&file, job).map_err(cannot("fetch", &job.path))? {
                return Ok(());
            }
        }
        Err(Failure::Failed(format!(
            "cannot fetch {}: it changed again and again meanwhile. --wait waits until nobody writes it, and baton cat gives it as it \
             comes",
            job.path
        )))
    }

    /// Fetches a file as it was at one moment. Returns false if the file changed meanwhile.
    fn fetch(&self, file: &OpenFile<'_>, job: &Job) -> Result<bool, Why> {
        let resumes = file.attr.size >= WORTH_RESUMING;
        // Another cluster may have a file with the same numbers, and a folder two names of one file.
        let source = (file.attr.ino, file.attr.content, file.attr.btime, job.local.file_name());
        let name = if resumes { part_name(None, source) } else { unique_part_name(None) };
        let (mut into, part) = open_part(&job.local, &name)?;
        let resumes = resumes && part.ends_with(local_name(&name));
        let mut fetch = || -> Result<bool, Why> {
            if into.try_lock().is_err() {
                return Err(Error::other("another command is fetching it to the same place").into());
            }
            let found = into.seek(SeekFrom::End(0))?;
            self.progress.found(found);
            let got = file.read_into(found, &mut Stoppable(&into), |bytes| self.progress.moved(bytes))?;
            // A file that came in one piece is of one moment.
            let is_whole = (found == 0 && got < SLICE_MAX as u64) || file.is_unchanged()?;
            if is_whole {
                finish(&into, &file.attr)?;
                fs::rename(&part, &job.local)?;
            }
            Ok(is_whole)
        };
        let fetched = fetch();
        if matches!(fetched, Ok(false)) || (fetched.is_err() && !resumes) {
            let _gone = fs::remove_file(&part);
        }
        fetched
    }

    fn link(&self, job: &Job) -> Result<bool, Failure> {
        let target = self.at.tree.read_link(job.attr.ino).map_err(cannot("fetch", &job.path))?;
        let target = OsStr::from_bytes(&target);
        if fs::read_link(&job.local).is_ok_and(|there| there == target) {
            return Ok(false);
        }
        let part = job.local.with_file_name(local_name(&unique_part_name(None)));
        std::os::unix::fs::symlink(target, &part).map_err(writing(&job.local))?;
        if let Err(error) = fs::rename(&part, &job.local) {
            let _gone = fs::remove_file(&part);
            return Err(writing(&job.local)(error));
        }
        Ok(true)
    }
}

/// Returns the objects in a folder, except files that somebody is still sending.
fn at_list(at: &Connected, dir: &Attr, path: &TreePath) -> Result<Vec<(Name, Attr)>, Failure> {
    let entries = at.tree.list(dir.ino).map_err(cannot("list", path))?;
    let whole = entries.into_iter().filter(|entry| !is_part(entry.name.as_bytes()));
    Ok(whole.filter_map(|entry| Some((entry.name, entry.attr?))).collect())
}

/// Opens the part in which a file arrives, and returns it with its path. Others can guess its name, so only a plain file
/// of this user without further names is resumed. The part gets a unique name otherwise.
fn open_part(local: &Path, name: &Name) -> io::Result<(File, PathBuf)> {
    let open = |name: &Name, is_new: bool| {
        let (path, flags) = (local.with_file_name(local_name(name)), OFlags::NOFOLLOW | OFlags::NONBLOCK);
        // Nobody else may read an incomplete file.
        let file = OpenOptions::new()
            .create_new(is_new)
            .append(true)
            .mode(0o600)
            .custom_flags(flags.bits() as i32)
            .open(&path)?;
        Ok::<_, Error>((file, path))
    };
    match open(name, true) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
        outcome => return outcome,
    }
    // Some file systems give this user's files to another one, and only a new file shows to which one.
    let (new, unique) = open(&unique_part_name(None), true)?;
    let owner = new.metadata()?.uid();
    let is_own = |about: Metadata| about.is_file() && (about.uid(), about.nlink()) == (owner, 1);
    match open(name, false) {
        Ok((file, path)) if file.metadata().is_ok_and(is_own) => fs::remove_file(unique).map(|()| (file, path)),
        _ => Ok((new, unique)),
    }
}

/// Gives a local file the permissions and the time of its original.
fn finish(file: &File, attr: &Attr) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(u32::from(attr.mode & 0o777)))?;
    let seconds = Duration::from_secs(attr.mtime.secs.unsigned_abs());
    let start = SystemTime::UNIX_EPOCH;
    let whole = if attr.mtime.secs < 0 { start.checked_sub(seconds) } else { start.checked_add(seconds) };
    match whole.and_then(|time| time.checked_add(Duration::from_nanos(attr.mtime.nanos.into()))) {
        Some(modified) => file.set_times(FileTimes::new().set_modified(modified)),
        None => Ok(()),
    }
}
