use super::{OnFiles, Usual, each, many, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::poison::unpoisoned;
use baton_core::meta::DirEntry;
use baton_core::types::{Errno, Ino, Kind, Name};
use baton_fs_mount::tree::TreePath;
use clap::Args;
use std::ffi::{OsStr, OsString};
use std::sync::Mutex;

/// Remove files, and folders with all that is in them
///
///     baton rm -r /old-photos
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Rm {
    /// Files and folders
    #[arg(required = true)]
    path: Vec<OsString>,
    /// Remove folders and everything in them
    #[arg(short, long)]
    recursive: bool,
    /// Say nothing of names that do not exist
    #[arg(short, long)]
    force: bool,
    #[command(flatten)]
    usual: Usual,
}

impl OnFiles for Rm {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(&self.path)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        each(&self.path, |typed| {
            let path = at.path_of_name(typed)?;
            match self.remove(at, &path) {
                Err(Failure::Tree { why, .. }) if self.force && why.is(Errno::ENOENT) => return Ok(()),
                outcome => outcome?,
            }
            self.usual.did("removed", &path);
            Ok(())
        })
    }
}

impl Rm {
    fn remove(&self, at: &Connected, path: &TreePath) -> Result<(), Failure> {
        // The root is in no folder, so it is refused here, before anything in it is removed.
        let (dir, name) = at.tree.place(path).map_err(cannot("remove", path))?;
        let found = at.tree.look_in(dir, name).map_err(cannot("remove", path))?;
        if found.kind == Kind::Directory {
            if !self.recursive {
                return Err(Failure::Usage(format!("{path} is a folder: add -r to remove it with all that is in it")));
            }
            empty(at, path, found.ino)?;
        } else if path.is_dir() {
            return Err(cannot("remove", path)(Errno::ENOTDIR));
        }
        at.tree.remove(dir, name, found.kind).map_err(cannot("remove", path))
    }
}

/// An object in a folder that is being emptied.
struct Found {
    above: TreePath,
    dir: Ino,
    name: Name,
    ino: Ino,
    kind: Kind,
}

/// Removes everything in a folder, level by level, and all objects of a level at the same time. Files are removed on
/// the way down, folders on the way up.
fn empty(at: &Connected, path: &TreePath, dir: Ino) -> Result<(), Failure> {
    let mut failed = None;
    // Names that cannot be removed are reported, and the others are still removed.
    let mut go_on = |outcome: Result<(), Failure>| match outcome {
        Err(Failure::Told(code)) => Ok(_ = failed.get_or_insert(code)),
        outcome => outcome,
    };
    let (mut folders, mut level) = (Vec::new(), vec![(path.clone(), dir)]);
    while !level.is_empty() {
        let found = Mutex::new(Vec::new());
        go_on(many::each(level, |(above, dir)| {
            let entries = at.tree.list(dir).map_err(cannot("list", &above))?;
            let entries = entries.into_iter().map(|DirEntry { name, ino, kind, .. }| {
                let above = above.clone();
                Found { above, dir, name, ino, kind }
            });
            unpoisoned(found.lock()).extend(entries);
            Ok(())
        }))?;
        let found = unpoisoned(found.into_inner());
        let (below, files): (Vec<Found>, Vec<Found>) = found.into_iter().partition(|one| one.kind == Kind::Directory);
        go_on(many::each(files, |file| remove(at, &file)))?;
        level = below.iter().map(|folder| (folder.above.join(&folder.name), folder.ino)).collect();
        folders.push(below);
    }
    for level in folders.into_iter().rev() {
        go_on(many::each(level, |folder| remove(at, &folder)))?;
    }
    failed.map_or(Ok(()), |code| Err(Failure::Told(code)))
}

fn remove(at: &Connected, found: &Found) -> Result<(), Failure> {
    match at.tree.remove(found.dir, &found.name, found.kind) {
        // With ENOENT, somebody else removed the object first.
        Ok(()) | Err(Errno::ENOENT) => Ok(()),
        Err(errno) => Err(cannot("remove", &found.above.join(&found.name))(errno)),
    }
}
