use super::users::{Writers, wait_for_writers};
use super::{OnFiles, each, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::failure::Failure;
use baton_fs_mount::tree::Why;
use clap::Args;
use std::ffi::{OsStr, OsString};
use std::io::{ErrorKind, Write};

/// Write files to standard output
///
///     baton cat /notes.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Cat {
    /// Files
    #[arg(required = true)]
    path: Vec<OsString>,
    /// Wait while another program has a file open for writing, or has it locked
    #[arg(long)]
    wait: bool,
    #[command(flatten)]
    cluster: Cluster,
}

impl OnFiles for Cat {
    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(&self.path)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        let mut out = super::progress::Stoppable(std::io::stdout().lock());
        each(&self.path, |typed| {
            let path = at.path(typed)?;
            let look = || at.tree.look(&path).map_err(cannot("read", &path));
            let found = if self.wait { wait_for_writers(at, &path, look()?, look)? } else { look()? };
            let writers = Writers::look(at, found.ino);
            let mut read = || {
                at.tree.open(found.ino)?.read_into(0, &mut out, |_| {})?;
                Ok(out.flush()?)
            };
            match read() {
                // Nobody reads on: `baton cat FILE | head`.
                Err(Why::Local(error)) if error.kind() == ErrorKind::BrokenPipe => return Ok(()),
                outcome => outcome.map_err(cannot::<Why>("read", &path))?,
            }
            writers.tell(&path);
            Ok(())
        })
    }
}
