use super::{OnFiles, Usual, each, listed, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use crate::pattern::Pattern;
use crate::say::say;
use baton_core::types::{Attr, Kind};
use baton_fs_mount::tree::TreePath;
use clap::{Args, ValueEnum};
use std::ffi::{OsStr, OsString};

/// List what lies below folders, by name and kind
///
///     baton find /music -name '*.mp3'
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Find {
    /// The tree's root, or the current folder if it lies in a mount
    #[arg(default_value = ".", hide_default_value = true)]
    path: Vec<OsString>,
    /// Only names like this: * is any text, ? any character
    #[arg(long, value_name = "PATTERN")]
    name: Option<Pattern>,
    /// Only files, folders or symbolic links
    #[arg(long = "type", value_name = "KIND")]
    kind: Option<Wanted>,
    #[command(flatten)]
    usual: Usual,
}

#[derive(Clone, Copy, ValueEnum)]
enum Wanted {
    #[value(name = "f", alias = "file")]
    File,
    #[value(name = "d", aliases = ["dir", "folder"])]
    Folder,
    #[value(name = "l", alias = "link")]
    Link,
}

impl OnFiles for Find {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(&self.path)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        each(&self.path, |typed| {
            let path = at.path(typed)?;
            let found = at.tree.look_at_link(&path).map_err(cannot("look at", &path))?;
            self.walk(at, &path, &found)
        })
    }
}

impl Find {
    fn walk(&self, at: &Connected, path: &TreePath, attr: &Attr) -> Result<(), Failure> {
        if self.wants(path, attr) {
            let path = path.plain().to_string();
            if self.usual.json { say!("{}", listed::as_json(&path, attr)) } else { say!("{path}") }
        }
        if attr.kind != Kind::Directory {
            return Ok(());
        }
        each(at.tree.list(attr.ino).map_err(cannot("list", path))?, |entry| match &entry.attr {
            Some(attr) => self.walk(at, &path.join(&entry.name), attr),
            None => Ok(()),
        })
    }

    fn wants(&self, path: &TreePath, attr: &Attr) -> bool {
        let kind = match self.kind {
            None => true,
            Some(Wanted::File) => attr.kind == Kind::File,
            Some(Wanted::Folder) => attr.kind == Kind::Directory,
            Some(Wanted::Link) => attr.kind == Kind::Symlink,
        };
        let name = path.split().map_or(&b""[..], |(_, name)| name.as_bytes());
        kind && self.name.as_ref().is_none_or(|pattern| pattern.matches(name))
    }
}
