//! Stores a result: in a file that the caller named, or beside the job's record, for callers to fetch.
//!
//! The result is written under a hidden name, which stands in the record. It gets its own name by a rename, which can
//! happen only once. A node that takes over a job first removes what the earlier node wrote. So the earlier node's
//! result does not appear, however late that node goes on.

use super::beat::Beat;
use super::compute::compute;
use super::records::{Records, result_name};
use super::task::Task;
use super::trouble::{Trouble, cannot};
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Attr, Errno, Ino, Kind, Name};
use baton_fs_mount::tree::{Tree, Why};
use std::io::{BufWriter, Write};
use std::path::Path;

const BUFFER: usize = 256 << 10;

fn removed() -> Trouble {
    Trouble::Fails("its result was removed or replaced meanwhile".into())
}

pub(super) struct Output<'t> {
    /// The tree with the permissions of the user for whom the result is written.
    tree: &'t Tree,
    folder: Ino,
    name: Name,
    mode: u16,
    /// The file that the result replaces.
    old: Option<Attr>,
    /// The place of the result, for people.
    path: String,
}

impl<'t> Output<'t> {
    pub(super) fn of(task: &Task, number: u32, records: &'t Records, caller: &'t Tree) -> Result<Output<'t>, Trouble> {
        let Some((path, mode)) = &task.output else {
            let folder = records.folder()?.ok_or(Trouble::NoJob(number))?;
            let path = format!("the result of job {number}");
            return Ok(Output {
                tree: records.tree(),
                folder,
                name: result_name(number),
                mode: 0o600,
                old: None,
                path,
            });
        };
        let (folder, name) = caller.place_for_file(path).map_err(cannot("write", path))?;
        let old = caller.look_in(folder, name).ok();
        match old.as_ref().map(|old| old.kind) {
            Some(Kind::Directory) => Err(cannot("write", path)(Errno::EISDIR)),
            Some(Kind::Symlink) => {
                Err(Trouble::Fails(format!("{path} is a symbolic link: name the file that it leads to")))
            }
            Some(Kind::File) | None => {
                Ok(Output { tree: caller, folder, name: name.clone(), mode: *mode, old, path: path.to_string() })
            }
            Some(_) => Err(Trouble::Fails(format!("{path} is a device, a pipe or a socket: name a regular file"))),
        }
    }

    /// Removes what was written under the hidden name, if there is anything.
    pub(super) fn clear(&self, part: &Name) -> Result<(), Trouble> {
        match self.tree.remove(self.folder, part, Kind::File) {
            Ok(()) | Err(Errno::ENOENT | Errno::ESTALE) => Ok(()),
            Err(errno) => Err(cannot("remove a part of", &self.path)(errno)),
        }
    }

    /// Computes, writes the whole result under a hidden name, and returns that file. After a failure, nothing is left.
    pub(super) fn fill(
        &self,
        part: &Name,
        (task, caller): (&Task, &Tree),
        scratch: &Path,
        beat: &Beat<'_>,
    ) -> Result<Ino, Trouble> {
        let (source, out) = std::io::pipe().map_err(|error| Trouble::Passes(format!("cannot make a pipe: {error}")))?;
        std::thread::scope(|scope| {
            // The file is created at once, so a failure to write is known before much is read.
            let storing =
                scope.spawn(move || self.tree.stage((self.folder, part), self.mode, self.old.as_ref(), source, |_| {}));
            let mut out = BufWriter::with_capacity(BUFFER, out);
            let computed = compute(task, caller, scratch, beat, &mut out)
                .and_then(|()| out.flush().map_err(|error| Trouble::Fails(error.to_string())));
            // The end of the pipe is the end of the file. After an error, the rest of the buffer must not be written.
            drop(out.into_parts());
            // Look at the storing thread first: if storing fails, computing fails as a consequence.
            let result =
                storing.join().unwrap_or(Err(Errno::EIO.into())).map_err(cannot::<Why>("write", &self.path))?;
            if computed.is_err() {
                self.clear(part)?;
            }
            computed.map(|()| result)
        })
    }

    /// Gives the complete result its name, unless another attempt has done that. Older builds record no `inode`.
    pub(super) fn publish(&self, part: &Name, inode: Option<Ino>) -> Result<(), Trouble> {
        match self.tree.rename((self.folder, part), (self.folder, &self.name), RenameHow::Replace) {
            Ok(()) => Ok(()),
            Err(Errno::ENOENT) => match self.tree.look_in(self.folder, &self.name) {
                Ok(published) => inode.is_none_or(|inode| inode == published.ino).ok_or_else(removed),
                Err(Errno::ENOENT | Errno::ESTALE) => Err(removed()),
                Err(errno) => Err(cannot("write", &self.path)(errno)),
            },
            // The session may be lost, and the next attempt needs the part.
            Err(errno @ (Errno::EIO | Errno::ETIMEDOUT)) => Err(cannot("write", &self.path)(errno)),
            Err(errno) => {
                self.clear(part)?;
                Err(cannot("write", &self.path)(errno))
            }
        }
    }
}
