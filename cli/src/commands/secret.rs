use crate::credentials::Told;
use crate::failure::Failure;
use crate::say::say;
use baton_proto::keys::Secret;
use clap::{Args, ValueEnum};
use std::path::PathBuf;

/// Make the cluster's secret, or change it
///
/// Every node needs the same file, and its holder may do everything. Other machines get an invitation: baton invite.
///
///     baton secret new
///
/// To change the secret while the cluster runs, take two steps. After each, copy the file to all nodes, and restart
/// them one after the other. Invited machines follow by themselves if they connect between the two steps.
///
///     baton secret add
///     baton secret retire
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SecretCommand {
    step: Step,
    /// The secret's file [default: /etc/baton/secret for root, ~/.config/baton/secret for others]
    file: Option<PathBuf>,
}

#[derive(Clone, Copy, ValueEnum)]
enum Step {
    /// Write a new file
    New,
    /// Add the next secret to the file; nodes then accept both
    Add,
    /// Remove the older secret from the file
    Retire,
}

impl SecretCommand {
    pub(crate) fn run(self, told: Told) -> Result<(), Failure> {
        let file = self.file.unwrap_or_else(|| told.secret_file());
        let name = file.display();
        let secret = match self.step {
            Step::New => (!file.exists()).then(Secret::random).ok_or("exists already. To change it: baton secret add"),
            Step::Add => Secret::read(&file)?.with_next().ok_or("has two secrets already. Next: baton secret retire"),
            Step::Retire => Secret::read(&file)?.only_next().ok_or("has only one secret. First: baton secret add"),
        };
        secret.map_err(|why| Failure::Failed(format!("{name} {why} {name}")))?.write(&file)?;
        let then = match self.step {
            Step::New => "",
            Step::Add => {
                ", and restart them one after the other. When every invited machine has connected: baton secret retire"
            }
            Step::Retire => ", and restart them one after the other",
        };
        say!("wrote {name}. Copy it to every node with its mode (scp -p){then}");
        Ok(())
    }
}
