use super::{OnFiles, Usual, each, is_folder, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use baton_core::meta::ops::RenameHow;
use baton_core::types::{Errno, Kind};
use baton_fs_mount::tree::Why;
use clap::Args;
use std::collections::HashSet;
use std::ffi::{OsStr, OsString};

/// Rename a file or folder, or move several into a folder
///
///     baton mv /draft.txt /final.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Mv {
    /// Files and folders
    #[arg(required = true, value_name = "FROM")]
    from: Vec<OsString>,
    /// The new name, or a folder to move them into
    #[arg(required = true, value_name = "TO")]
    to: OsString,
    /// Refuse to replace what has the new name
    #[arg(short, long)]
    no_clobber: bool,
    #[command(flatten)]
    usual: Usual,
}

impl OnFiles for Mv {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        let mut all = typed(&self.from);
        all.push(&self.to);
        all
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let (tree, to) = (&at.tree, at.path(&self.to)?);
        let into = is_folder(at, &to)?;
        if !into && self.from.len() > 1 {
            return Err(Failure::Usage(format!("{to} is not a folder: several files can only be moved into one")));
        }
        let mut moved = HashSet::new();
        each(&self.from, |typed| {
            let from = at.path_of_name(typed)?;
            let mut rename = || -> Result<_, Why> {
                let (dir, name) = tree.place(&from)?;
                let to = if into { to.join(name) } else { to.clone() };
                if (from.is_dir() || to.is_dir()) && tree.look_in(dir, name)?.kind != Kind::Directory {
                    return Err(Errno::ENOTDIR.into());
                }
                // One source must not replace another.
                let how =
                    if self.no_clobber || moved.contains(name) { RenameHow::NoReplace } else { RenameHow::Replace };
                tree.rename((dir, name), tree.place(&to)?, how)?;
                moved.insert(name.clone());
                Ok(to)
            };
            let to = rename().map_err(|why| match why {
                Why::Refused(Errno::EINVAL) => Failure::Failed(format!("cannot move {from} into itself")),
                why => cannot("rename", &from)(why),
            })?;
            self.usual.did("renamed", &to);
            Ok(())
        })
    }
}
