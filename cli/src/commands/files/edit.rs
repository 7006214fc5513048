use super::{OnFiles, Usual, new_mode};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::interrupt;
use crate::say::{complain, say};
use baton_core::limits::SLICE_MAX;
use baton_core::types::{Errno, Name};
use baton_fs_mount::tree::{OpenFile, TreePath, Why};
use clap::Args;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The most names to try for a text if somebody else has changed the file.
const BESIDE_MAX: u32 = 100;

/// Open a file in your editor ($VISUAL, $EDITOR or vi), and store what you saved
///
/// Your new text takes the place of the one that you began with, in one step. If somebody else changed the file
/// meanwhile, theirs stays, and yours is stored beside it; the command prints its name.
///
///     baton edit /notes.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Edit {
    /// A file; one that does not exist is made
    path: OsString,
    #[command(flatten)]
    usual: Usual,
}

impl OnFiles for Edit {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        vec![&self.path]
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let path = at.path(&self.path)?;
        let (_, name) = at.tree.place_for_file(&path).map_err(cannot("edit", &path))?;
        let (file, old) = match read(at, &path) {
            Ok((file, old)) => (Some(file), old),
            Err(Why::Refused(Errno::ENOENT)) => (None, Vec::new()),
            Err(why) => return Err(cannot("edit", &path)(why)),
        };
        let draft = Draft::new(name, &old)?;
        let new = draft.edit();
        let stored = match new {
            Ok(new) if new == old => {
                say!("{path}: nothing changed");
                return Ok(());
            }
            Ok(new) => store(at, &path, file.as_ref(), &new),
            Err(failure) => Err(failure),
        };
        match stored {
            Ok(()) => self.usual.did("changed", &path),
            // The new text is in the tree, under another name.
            Err(Failure::Told(_)) => {}
            Err(_) => draft.keep(&old),
        }
        stored
    }
}

/// Returns the file and its text, both of one moment.
fn read<'t>(at: &'t Connected, path: &TreePath) -> Result<(OpenFile<'t>, Vec<u8>), Why> {
    loop {
        let (file, mut text) = (at.tree.open_file(path)?, Vec::new());
        if file.attr.size > SLICE_MAX as u64 {
            let why = "it is longer than 4 MiB. Fetch it with baton get, and send it back with baton put";
            return Err(std::io::Error::other(why).into());
        }
        file.read_into(0, &mut text, |_| {})?;
        if file.is_unchanged()? {
            return Ok((file, text));
        }
    }
}

/// Replaces the text with which the edit began. If the file has another text by now, stores the new one beside it.
fn store(at: &Connected, path: &TreePath, old: Option<&OpenFile<'_>>, new: &[u8]) -> Result<(), Failure> {
    let put = match old {
        Some(file) => replace(at, path, file, new),
        None => make(at, path, new_mode(0o666), new),
    };
    if put.map_err(cannot("write", path))? {
        return Ok(());
    }
    let mode = old.map_or_else(|| new_mode(0o666), |old| old.attr.mode & 0o777);
    for number in 1..=BESIDE_MAX {
        let beside = beside(path, number)?;
        if make(at, &beside, mode, new).map_err(cannot("write", &beside))? {
            complain!("somebody else changed {path} while you edited it. Theirs is {path}, yours is {beside}");
            return Err(Failure::Told(1));
        }
    }
    Err(Failure::Failed(format!("somebody else changed {path} while you edited it, and no name is free beside it")))
}

/// Gives a file a new text, unless it was changed or has lost this path. Returns whether the path leads to that text.
fn replace(at: &Connected, path: &TreePath, file: &OpenFile<'_>, text: &[u8]) -> Result<bool, Why> {
    // `sed -i.bak` leaves the old file under another name.
    let is_there = || match at.tree.look(path) {
        Err(why) if why.is(Errno::ENOENT) => Ok(false),
        found => found.map(|found| found.ino == file.attr.ino),
    };
    Ok(is_there()? && file.replace(text.to_vec().into())? && is_there()?)
}

/// Creates a file with this text. Returns whether the name was free.
fn make(at: &Connected, path: &TreePath, mode: u16, text: &[u8]) -> Result<bool, Why> {
    match at.tree.store_new(at.tree.place(path)?, mode, text) {
        Err(Why::Refused(Errno::EEXIST)) => Ok(false),
        stored => stored.map(|()| true),
    }
}

fn beside(path: &TreePath, number: u32) -> Result<TreePath, Failure> {
    let place = path.split().map(|(dir, name)| {
        let number = if number == 1 { String::new() } else { format!("-{number}") };
        let end = format!(".mine{number}");
        let kept = name.as_bytes().len().min(baton_core::limits::NAME_MAX - end.len());
        Ok(dir.join(&Name::new(&[&name.as_bytes()[..kept], end.as_bytes()].concat())?))
    });
    let named = place.unwrap_or(Err(baton_core::types::BadName::Empty));
    named.map_err(|bad| Failure::Usage(format!("{path}: {bad}")))
}

/// A local file with the name of the edited one, so that the editor knows its kind. Only this user may enter its
/// folder.
struct Draft {
    folder: PathBuf,
    file: PathBuf,
    kept: std::cell::Cell<bool>,
}

impl Draft {
    fn new(name: &Name, text: &[u8]) -> Result<Draft, Failure> {
        let unique = baton_fs_mount::tree::unique_part_name(None).to_string();
        let folder = std::env::temp_dir().join(unique.replace(".baton-", "baton-edit-").replace(".part", ""));
        fs::DirBuilder::new().mode(0o700).create(&folder).map_err(Failure::io("make a folder for the draft"))?;
        let file = folder.join(OsStr::from_bytes(name.as_bytes()));
        let draft = Draft { folder, file, kept: false.into() };
        fs::write(&draft.file, text).map_err(Failure::io("write a draft"))?;
        Ok(draft)
    }

    /// Opens the editor, and returns the text that was saved.
    fn edit(&self) -> Result<Vec<u8>, Failure> {
        edit(&self.file)?;
        let new = fs::read(&self.file).map_err(Failure::io("read the draft"))?;
        if new.len() > SLICE_MAX {
            return Err(Failure::Failed("it is longer than 4 MiB now. Send it with baton put".into()));
        }
        Ok(new)
    }

    /// Keeps the draft if the person changed it, so that no typed text is lost.
    fn keep(&self, old: &[u8]) {
        if fs::read(&self.file).is_ok_and(|new| new != old) {
            complain!("your text is saved in {}", self.file.display());
            self.kept.set(true);
        }
    }
}

impl Drop for Draft {
    fn drop(&mut self) {
        if !self.kept.get() {
            let _left = fs::remove_dir_all(&self.folder);
        }
    }
}

/// Runs the editor. $VISUAL and $EDITOR hold a command line, such as `code --wait`.
fn edit(file: &Path) -> Result<(), Failure> {
    let _theirs = interrupt::ignored()?;
    let named = ["VISUAL", "EDITOR"].into_iter().find_map(|name| std::env::var(name).ok().filter(|e| !e.is_empty()));
    let editor = named.unwrap_or_else(|| "vi".into());
    let mut command = Command::new("sh");
    command.args(["-c", &format!("{editor} \"$1\""), "sh"]).arg(file);
    let status = command.status().map_err(Failure::io(format!("start {editor}")))?;
    let failed = || Failure::Failed(format!("{editor} ended with {status}: nothing was stored"));
    status.success().then_some(()).ok_or_else(failed)
}
