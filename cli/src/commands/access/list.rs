use super::rights::RightsOptions;
use crate::cluster::Cluster;
use crate::commands::files::Usual;
use crate::commands::{channel, runtime, told};
use crate::failure::Failure;
use crate::local_network::ANSWERED_WITHIN;
use crate::say::say;
use baton_core::types::{AccessChange, AccessError, Rights, Squash};
use baton_proto::v1::access_client::AccessClient;
use baton_proto::v1::{self, GuestRow};
use clap::{Args, Subcommand};
use jiff::{Timestamp, tz::TimeZone};
use serde_json::json;

/// List the invited machines, change their rights, or remove one
///
///     baton access ls
///     baton access set laptop --no-root
///     baton access rm laptop
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AccessCommand {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    /// List the invited machines with their rights and their mounts
    Ls(Usual),
    /// Change a machine's rights. The machine may have to mount again to use another folder, or to write again
    Set {
        /// The name in `baton access ls`
        name: String,
        #[command(flatten)]
        rights: RightsOptions,
        #[command(flatten)]
        cluster: Cluster,
    },
    /// Remove a machine's access or its invitation. Its sessions end, and its locks are free
    Rm {
        /// The name in `baton access ls`
        name: String,
        #[command(flatten)]
        cluster: Cluster,
    },
}

impl AccessCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.command {
            Sub::Ls(usual) => show(&rows(&usual.cluster.addresses(&[], ANSWERED_WITHIN)?)?, usual.json),
            Sub::Set { name, rights, cluster } => {
                let addresses = cluster.addresses(&rights.paths(), ANSWERED_WITHIN)?;
                let row = rows(&addresses)?.into_iter().find(|row| row.name == name);
                let row = row.ok_or_else(|| Failure::Failed(AccessError::NoSuchName.to_string()))?;
                let rights = rights.change(rights_in(&row)?, &addresses)?;
                change(&addresses, AccessChange::Set { name, rights }).map(drop)
            }
            Sub::Rm { name, cluster } => {
                change(&cluster.addresses(&[], ANSWERED_WITHIN)?, AccessChange::Remove { name }).map(drop)
            }
        }
    }
}

pub(super) fn change(addresses: &[String], change: AccessChange) -> Result<v1::Standing, Failure> {
    runtime()?.block_on(async {
        let reply = AccessClient::new(channel(addresses).await?).change(v1::AccessChange::from(change)).await;
        Ok(reply.map_err(told)?.into_inner())
    })
}

pub(super) fn rows(addresses: &[String]) -> Result<Vec<GuestRow>, Failure> {
    runtime()?.block_on(async {
        let reply = AccessClient::new(channel(addresses).await?).list(v1::Unit {}).await;
        Ok(reply.map_err(told)?.into_inner().rows)
    })
}

fn rights_in(row: &GuestRow) -> Result<Rights, Failure> {
    Rights::try_from(row.rights.unwrap_or_default()).map_err(|bad| Failure::Unhealthy(bad.to_string()))
}

fn show(rows: &[GuestRow], json: bool) -> Result<(), Failure> {
    let mut table =
        vec![["NAME", "STATE", "MAY", "FOLDER", "AS", "UNTIL", "INVITED", "BY", "SESSIONS"].map(String::from)];
    for row in rows {
        let rights @ Rights { read_only, squash, until, sessions, requests, .. } = rights_in(row)?;
        let GuestRow { name, state, path, by, since, mounts, .. } = row.clone();
        let path = path.map(|path| String::from_utf8_lossy(&path).into_owned());
        let users = match squash {
            Squash::None => "any-user".into(),
            Squash::Root => "no-root".into(),
            Squash::All(user) => format!("{}:{}", user.uid, user.gid),
        };
        if json {
            let row = json!({
                "name": name, "state": state, "read_only": read_only, "path": path, "as": users, "until": until,
                "invited": since, "by": by, "sessions": mounts, "max_sessions": sessions, "max_requests": requests,
                "max_bytes": rights.bytes(),
            });
            say!("{row}");
            continue;
        }
        let (may, path) = (if read_only { "read" } else { "write" }, path.unwrap_or("(removed)".into()));
        let mounts = format!("{} of {sessions}  {}", mounts.len(), mounts.join(", ").escape_debug());
        table.push([name, state, may.into(), path, users, until.map_or("-".into(), date), date(since), by, mounts]);
    }
    if rows.is_empty() && !json {
        say!("no machine is invited. To invite one: baton invite NAME");
    } else if !json {
        let widths: [usize; 9] = std::array::from_fn(|at| table.iter().map(|line| line[at].len()).max().unwrap_or(0));
        for line in &table {
            let cells: Vec<String> =
                line.iter().zip(widths).map(|(cell, width)| format!("{cell:0$}", width.min(60))).collect();
            say!("{}", cells.join("  ").trim_end());
        }
    }
    Ok(())
}

fn date(seconds: i64) -> String {
    let local = |at: Timestamp| at.to_zoned_datetime(TimeZone::system()).strftime("%Y-%m-%d %H:%M").to_string();
    Timestamp::from_second(seconds).map_or_else(|_| seconds.to_string(), local)
}
