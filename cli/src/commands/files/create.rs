use super::{OnFiles, Usual, each, new_mode, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use baton_fs_mount::tree::Why;
use clap::Args;
use std::ffi::{OsStr, OsString};

/// Make empty files; a name that exists is refused
///
///     baton create /notes.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Create {
    /// Names of new files
    #[arg(required = true)]
    path: Vec<OsString>,
    #[command(flatten)]
    usual: Usual,
}

impl OnFiles for Create {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(&self.path)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let mode = new_mode(0o666);
        each(&self.path, |typed| {
            let path = at.path(typed)?;
            let make = || -> Result<(), Why> {
                let (dir, name) = at.tree.place_for_file(&path)?;
                at.tree.create(dir, name, mode)?;
                Ok(())
            };
            make().map_err(cannot("create", &path))?;
            self.usual.did("created", &path);
            Ok(())
        })
    }
}
