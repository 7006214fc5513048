//! Runs the functions on files of the tree.

use super::aside;
use super::beat::Beat;
use super::task::{File, Function, Source, Task, What};
use super::trouble::{Trouble, cannot};
use baton_compute::{Count, Scratch, Sha256, Sort, Sum, checked_name};
use baton_core::limits::{DISK_RESERVE, PATH_MAX};
use baton_core::meta::DirEntry;
use baton_core::types::{Attr, Errno, Ino, Kind};
use baton_fs_mount::tree::{Tree, Why};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// Sorted runs are written only while the disk has this much room: twice what the node itself needs to go on.
const ROOM: u64 = 2 * DISK_RESERVE;

/// Writes the result of a task to `out`.
pub(super) fn compute(
    task: &Task,
    tree: &Tree,
    scratch: &Path,
    beat: &Beat<'_>,
    out: &mut (dyn Write + Send),
) -> Result<(), Trouble> {
    match &task.what {
        What::Of(function, Source::Text(text)) => {
            let computed = aside::run(made(*function, scratch), out, beat, |into| Ok(into.write_all(text)?));
            computed.map_err(|why| Trouble::Fails(why.to_string()))
        }
        What::Of(function, Source::File(file)) => {
            let found = tree.look(&file.path).map_err(cannot("read", &file.path))?;
            let computed = of_file(tree, found.ino, made(*function, scratch), beat, out);
            computed.map_err(cannot("work on", &file.path))
        }
        What::Sha256(files) => files.iter().try_for_each(|file| {
            let found = tree.look(&file.path).map_err(cannot("read", &file.path))?;
            each_file(tree, found, &file.shown, &mut |ino, name| {
                checksum(tree, ino, name, beat, out).map_err(cannot("read", String::from_utf8_lossy(name)))
            })
        }),
    }
}

/// Returns the number of bytes that the task will read, or 0 if that is not known beforehand.
pub(super) fn bytes_of(task: &Task, tree: &Tree) -> u64 {
    let sizes = task.files().iter().map(|file: &File| match tree.look(&file.path) {
        Ok(found) if found.kind == Kind::File => Some(found.size),
        Ok(_) | Err(_) => None,
    });
    sizes.sum::<Option<u64>>().unwrap_or(0)
}

fn made(function: Function, scratch: &Path) -> Box<dyn baton_compute::Function> {
    match function {
        Function::Sort(order) => Box::new(Sort::new(order, runs_in(scratch.to_owned()))),
        Function::Sum => Box::new(Sum::default()),
        Function::Count => Box::new(Count::default()),
    }
}

/// Creates files for sorted runs. The files have no name, so nothing is left of them, however this process ends.
fn runs_in(folder: PathBuf) -> Scratch {
    Box::new(move || {
        std::fs::create_dir_all(&folder)?;
        let disk = rustix::fs::statvfs(&folder)?;
        if disk.f_bavail * disk.f_frsize < ROOM {
            return Err(io::Error::other("the node's disk has no room to sort so much"));
        }
        tempfile::tempfile_in(&folder)
    })
}

fn of_file(
    tree: &Tree,
    ino: Ino,
    function: Box<dyn baton_compute::Function>,
    beat: &Beat<'_>,
    out: &mut (dyn Write + Send),
) -> Result<(), Why> {
    let file = tree.open(ino)?;
    aside::run(function, out, beat, |into| file.read_into(0, into, |_| {}).map(drop))
}

fn checksum(tree: &Tree, ino: Ino, name: &[u8], beat: &Beat<'_>, out: &mut dyn Write) -> Result<(), Why> {
    let mut sum = Vec::new();
    of_file(tree, ino, Box::new(Sha256::default()), beat, &mut sum)?;
    let (mark, name) = checked_name(name);
    Ok(out.write_all(&[mark, &sum, &name].concat())?)
}

/// A function that takes a file and its name in the result.
type EachFile<'w> = &'w mut dyn FnMut(Ino, &[u8]) -> Result<(), Trouble>;

/// Calls `work` for a file, or for each file in a folder and below it. Links in a folder are not followed, and anything
/// else than a file is left out.
fn each_file(tree: &Tree, top: Attr, top_name: &[u8], work: EachFile<'_>) -> Result<(), Trouble> {
    // Anybody may make folders deeper than a thread's stack allows, so this is no recursion.
    let mut folders: Vec<Folder> = Vec::new();
    let mut next = Some((top, top_name.to_vec()));
    while let Some((found, name)) = next {
        match found.kind {
            Kind::File => work(found.ino, &name)?,
            Kind::Directory if name.len() > PATH_MAX => {
                let top = String::from_utf8_lossy(top_name);
                return Err(Trouble::Fails(format!("a path below {top} is longer than {PATH_MAX} bytes")));
            }
            Kind::Directory => folders.push(Folder::list(tree, found.ino, name)?),
            Kind::Symlink | Kind::Fifo | Kind::Socket | Kind::CharDevice | Kind::BlockDevice => {}
        }
        next = next_entry(tree, &mut folders)?;
    }
    Ok(())
}

/// A folder on the way of a walk, with the entries that are left.
struct Folder {
    ino: Ino,
    name: Vec<u8>,
    entries: std::vec::IntoIter<DirEntry>,
}

impl Folder {
    fn list(tree: &Tree, ino: Ino, name: Vec<u8>) -> Result<Folder, Trouble> {
        let entries = match tree.list(ino) {
            // The folder was removed meanwhile.
            Err(Errno::ENOENT | Errno::ESTALE) => Vec::new(),
            entries => entries.map_err(cannot("list", String::from_utf8_lossy(&name)))?,
        };
        Ok(Folder { ino, name, entries: entries.into_iter() })
    }
}

/// Returns the next entry of the deepest folder that has one left, with its name in the result.
fn next_entry(tree: &Tree, folders: &mut Vec<Folder>) -> Result<Option<(Attr, Vec<u8>)>, Trouble> {
    while let Some(folder) = folders.last_mut() {
        let Some(entry) = folder.entries.next() else {
            folders.pop();
            continue;
        };
        let name = [folder.name.strip_suffix(b"/").unwrap_or(&folder.name), b"/", entry.name.as_bytes()].concat();
        // A listing has the attributes too, but only a lookup checks the permission to search the folder.
        match tree.look_in(folder.ino, &entry.name) {
            Err(Errno::ENOENT | Errno::ESTALE) => {}
            found => return Ok(Some((found.map_err(cannot("read", String::from_utf8_lossy(&name)))?, name))),
        }
    }
    Ok(None)
}
