//! Completions and man pages, made from the same definitions as `--help`.

use crate::failure::Failure;
use crate::say::say_now;
use clap::{Args, Command};
use std::path::PathBuf;

/// Print the completions for a shell
///
///     source <(baton completions bash)
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Completions {
    /// The shell
    shell: clap_complete::Shell,
}

impl Completions {
    pub(crate) fn run(self, mut baton: Command) -> Result<(), Failure> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut baton, "baton", &mut script);
        say_now!("{}", String::from_utf8_lossy(&script));
        Ok(())
    }
}

/// Write a man page for each command
///
///     baton manual /usr/local/share/man/man1
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Manual {
    /// The folder for the pages; made if it does not exist
    dir: PathBuf,
}

impl Manual {
    pub(crate) fn run(self, baton: Command) -> Result<(), Failure> {
        let written = std::fs::create_dir_all(&self.dir).and_then(|()| clap_mangen::generate_to(baton, &self.dir));
        written.map_err(Failure::io(format!("write to {}", self.dir.display())))
    }
}
