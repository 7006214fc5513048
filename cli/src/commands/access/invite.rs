use super::list::{change, rows};
use super::rights::{RightsOptions, seconds};
use crate::commands::files::Usual;
use crate::commands::{admin, runtime, told};
use crate::failure::Failure;
use crate::local_network::ANSWERED_WITHIN;
use crate::say::say;
use baton_core::types::{AccessChange, Invite, Rights};
use baton_proto::connection::is_socket;
use baton_proto::keys::{Invitation, ticket_hash};
use baton_proto::v1::StatusRequest;
use clap::Args;
use jiff::SignedDuration;
use serde_json::json;

const HOUR: u32 = 3600;

/// Invite a machine to mount the tree
///
/// The command prints the line to type on that machine. The line works once, for whoever types it first. Without
/// options, the machine may read and change all files, and cannot manage the cluster.
///
///     baton invite laptop --read-only --path /projects
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct InviteCommand {
    /// The machine's name in `baton access`
    name: String,
    #[command(flatten)]
    rights: RightsOptions,
    /// The time in which the invitation must be used [default: 1h]
    #[arg(long, value_name = "TIME", value_parser = seconds)]
    within: Option<u32>,
    #[command(flatten)]
    usual: Usual,
}

impl InviteCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let addresses = self.usual.cluster.addresses(&self.rights.paths(), ANSWERED_WITHIN)?;
        let rights = self.rights.change(Rights::USUAL, &addresses)?;
        invite(&addresses, &self.name, rights, self.within.unwrap_or(HOUR), self.usual.json)
    }
}

/// Invites a machine under the name `guest`, unless a machine has access already.
pub(crate) fn invite_first_guest(addresses: &[String]) -> Result<(), Failure> {
    if rows(addresses)?.iter().any(|row| row.state == "admitted") {
        say!("to let another machine in: baton invite NAME");
        return Ok(());
    }
    invite(addresses, "guest", Rights::USUAL, HOUR, false)
}

fn invite(addresses: &[String], name: &str, rights: Rights, within: u32, json: bool) -> Result<(), Failure> {
    let status = runtime()?.block_on(async { admin(addresses).await?.status(StatusRequest {}).await.map_err(told) })?;
    let nodes = status.into_inner().nodes.into_iter().map(|node| node.address);
    let nodes = nodes.filter(|address| !address.is_empty() && !is_socket(address)).collect::<Vec<_>>().join(",");
    let ticket = Invitation::random_ticket();
    let invite =
        Invite { name: name.into(), rights, by: operator(), ticket: ticket_hash(&ticket), within: within.into() };
    let cluster = change(addresses, AccessChange::Invite(invite))?.cluster.pop();
    let cluster = cluster.and_then(|key| key[..].try_into().ok());
    let invitation = Invitation { cluster: cluster.ok_or(Failure::Unhealthy("the node named no key".into()))?, ticket };
    if json {
        say!("{}", json!({ "name": name, "cluster": nodes, "invitation": invitation.to_string() }));
    } else {
        say!("on {name}, within {:#}, once:", SignedDuration::from_secs(within.into()));
        say!("    baton mount {nodes} /mnt/baton --invitation {invitation}");
    }
    Ok(())
}

fn operator() -> String {
    let user = std::env::var("SUDO_USER").or_else(|_| std::env::var("USER"));
    let user = user.unwrap_or_else(|_| rustix::process::getuid().as_raw().to_string());
    format!("{user}@{}", rustix::system::uname().nodename().to_string_lossy())
}
