//! Files without a mount: the commands that people know from a shell, over the same client as a mount.
//!
//! Each command has its own file, and uses a connection that is already there ([`OnFiles`]). A single command makes one
//! for itself; in `baton sh`, all commands share one. [`crate::cluster`] says what paths mean.

mod append;
mod cat;
mod create;
mod du;
mod edit;
mod find;
mod get;
pub(crate) mod listed;
mod ls;
pub(crate) mod many;
mod mkdir;
mod mv;
mod progress;
mod put;
mod rm;
mod stat;
pub(crate) mod users;
mod r#where;

use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::interrupt;
use crate::say::say;
use baton_core::types::{Kind, Name};
use baton_fs_mount::fuse::status_field;
use baton_fs_mount::tree::{TreePath, Why};
use clap::{Args, Subcommand};
use serde_json::json;
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};

pub(crate) use append::Append;

#[derive(Subcommand)]
pub(crate) enum Files {
    Ls(ls::Ls),
    Cat(cat::Cat),
    Stat(stat::Stat),
    Create(create::Create),
    Append(Append),
    Put(put::Put),
    Get(get::Get),
    Edit(edit::Edit),
    Rm(rm::Rm),
    Mv(mv::Mv),
    Mkdir(mkdir::Mkdir),
    Du(du::Du),
    Find(find::Find),
    Where(r#where::Where),
}

/// A command about files.
pub(crate) trait OnFiles {
    fn cluster(&self) -> &Cluster;
    /// Returns the paths of the tree that the command names.
    fn paths(&self) -> Vec<&OsStr>;
    fn run(&self, at: &Connected) -> Result<(), Failure>;
}

impl Files {
    pub(crate) fn run(&self) -> Result<(), Failure> {
        let command = self.command();
        command.run(&command.cluster().connect(&command.paths())?)
    }

    pub(crate) fn command(&self) -> &dyn OnFiles {
        match self {
            Files::Ls(command) => command,
            Files::Cat(command) => command,
            Files::Stat(command) => command,
            Files::Create(command) => command,
            Files::Append(command) => command,
            Files::Put(command) => command,
            Files::Get(command) => command,
            Files::Edit(command) => command,
            Files::Rm(command) => command,
            Files::Mv(command) => command,
            Files::Mkdir(command) => command,
            Files::Du(command) => command,
            Files::Find(command) => command,
            Files::Where(command) => command,
        }
    }
}

/// The options of most commands that ask a cluster for something.
#[derive(Args)]
pub(crate) struct Usual {
    /// Print JSON, for programs: one object a line
    #[arg(long)]
    pub(in crate::commands) json: bool,
    #[command(flatten)]
    pub(in crate::commands) cluster: Cluster,
}

impl Usual {
    /// Tells programs of a change. A person is told nothing, as by the commands of the same names elsewhere.
    fn did(&self, what: &str, path: &TreePath) {
        if self.json {
            say!("{}", json!({ "did": what, "path": path.plain().to_string() }));
        }
    }
}

/// Gives the options `-name` and `-type` of `find` a second dash, so that users can type them as everywhere else.
pub(crate) fn as_typed(mut words: Vec<OsString>) -> Vec<OsString> {
    if words.iter().take(2).any(|word| word == "find") {
        for word in words.iter_mut().filter(|word| *word == "-name" || *word == "-type") {
            *word = [OsStr::new("-"), word].into_iter().collect();
        }
    }
    words
}

/// Returns the permissions of a new object: all of `full` that the user's umask allows.
pub(crate) fn new_mode(full: u16) -> u16 {
    let mask = status_field(std::process::id(), "Umask:");
    full & !mask.and_then(|mask| u16::from_str_radix(&mask, 8).ok()).unwrap_or(0o022)
}

/// Returns the sources of a transfer, and its target: the last path, or the current folder if there is only one.
fn sides(paths: &[OsString]) -> (&[OsString], &OsStr) {
    match paths.split_last() {
        Some((to, from)) if !from.is_empty() => (from, to),
        _ => (paths, OsStr::new(".")),
    }
}

/// Whether a target is a folder. Fails for a link that leads out of the tree, which may lead to one.
fn is_folder(at: &Connected, target: &TreePath) -> Result<bool, Failure> {
    match at.tree.look(target) {
        Err(why @ Why::LeadsOut(_)) => Err(cannot("write", target)(why)),
        found => Ok(found.is_ok_and(|found| found.kind == Kind::Directory)),
    }
}

/// Fails if a transfer's target lies in the folder that it copies, because the transfer would never end.
fn must_lie_outside(target: &TreePath, folder: &TreePath) -> Result<(), Failure> {
    match target.plain().parts().starts_with(folder.plain().parts()) {
        true => Err(Failure::Failed(format!("cannot copy {} into itself", folder.plain()))),
        false => Ok(()),
    }
}

fn typed(paths: &[OsString]) -> Vec<&OsStr> {
    paths.iter().map(OsString::as_os_str).collect()
}

/// Does `work` for each of these, reports the failures, and goes on while that makes sense.
fn each<T>(all: impl IntoIterator<Item = T>, work: impl FnMut(T) -> Result<(), Failure>) -> Result<(), Failure> {
    each_telling(Failure::tell, all, work)
}

fn each_telling<T>(
    tell: impl Fn(&Failure),
    all: impl IntoIterator<Item = T>,
    mut work: impl FnMut(T) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut failed = None;
    for one in all {
        if interrupt::came() {
            return Err(Failure::Interrupted);
        }
        match work(one) {
            Ok(()) => {}
            Err(_) if interrupt::came() => return Err(Failure::Interrupted),
            Err(failure) if failure.is_final() => return Err(failure),
            Err(failure) => {
                tell(&failure);
                failed.get_or_insert(failure.code());
            }
        }
    }
    failed.map_or(Ok(()), |code| Err(Failure::Told(code)))
}

/// The names of the typed files that go into one folder. Typed folders of one name are merged, as by `cp -r`.
#[derive(Default)]
struct Arrivals(HashSet<Name>);

impl Arrivals {
    /// Fails if a file would replace another one of the same command.
    fn admit(&mut self, name: &Name, typed: &OsStr) -> Result<(), Failure> {
        if self.0.insert(name.clone()) {
            return Ok(());
        }
        Err(Failure::Failed(format!(
            "{} is left out: it would replace another {name} of this command",
            typed.display()
        )))
    }
}
