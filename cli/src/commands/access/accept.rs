//! Uses an invitation. The new key is on the disk before a node hears of it, and replaces an older one only after its
//! admission. So the same line can be typed again after any failure.

use crate::cluster::Cluster;
use crate::commands::{channel_as, runtime, told};
use crate::credentials::{self, Told};
use crate::failure::Failure;
use crate::local_network::ANSWERED_WITHIN;
use crate::say::say;
use baton_proto::connection::Credentials;
use baton_proto::keys::{GuestKey, Invitation, ticket_hash};
use baton_proto::v1::{AdmitRequest, access_client::AccessClient};
use clap::Args;
use std::path::Path;

/// Use an invitation without mounting the tree
///
/// The command makes a key for this machine. Every later command finds that key by itself.
///
///     baton accept --cluster 10.0.0.1:7400 baton1-...
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Accept {
    /// The last word of the line that `baton invite` has printed
    invitation: Invitation,
    #[command(flatten)]
    cluster: Cluster,
}

impl Accept {
    pub(crate) fn run(self, told: Told) -> Result<(), Failure> {
        accept(&self.invitation, &self.cluster.addresses(&[], ANSWERED_WITHIN)?, &told.key_file())
    }
}

/// Has a new key admitted, unless the file has the key for this invitation. The key becomes that of this process.
pub(crate) fn accept(invitation: &Invitation, addresses: &[String], file: &Path) -> Result<(), Failure> {
    let is_for_it = |key: &GuestKey| key.ticket == ticket_hash(&invitation.ticket);
    let name = file.display();
    match file.exists().then(|| GuestKey::read(file)).transpose()? {
        Some(key) if is_for_it(&key) => {}
        Some(key) if !key.cluster.contains(&invitation.cluster) => {
            return Err(Failure::Usage(format!(
                "{name} is for another cluster, or for an older secret. Remove it, or name another file with --key FILE"
            )));
        }
        _ => {
            let mut pending = file.to_owned();
            pending.as_mut_os_string().push(".new");
            if !GuestKey::read(&pending).is_ok_and(|key| is_for_it(&key)) {
                GuestKey::new(invitation).write(&pending)?;
            }
            runtime()?.block_on(admit(invitation, addresses, &Credentials::guest(&pending)?))?;
            std::fs::rename(&pending, file).map_err(Failure::io(format!("write {name}")))?;
            say!("this machine is admitted; its key is {name}");
        }
    }
    credentials::take(Credentials::guest(file)?);
    Ok(())
}

async fn admit(invitation: &Invitation, addresses: &[String], me: &Credentials) -> Result<(), Failure> {
    let request = AdmitRequest { ticket: invitation.ticket.to_vec().into() };
    AccessClient::new(channel_as(addresses, me).await?).admit(request).await.map(drop).map_err(told)
}
