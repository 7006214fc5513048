use super::{leader, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::names;
use crate::say::{say, say_now};
use baton_core::types::{Member, Members, NodeId};
use baton_core::upkeep::to_go;
use baton_proto::v1::change_members_request::Change;
use baton_proto::v1::{ChangeMembersReply, ChangeMembersRequest, NodeStatus, StatusRequest};
use baton_proto::{FORMAT_OLDEST, FORMAT_VERSION, services};
use clap::{Args, Subcommand};
use std::ffi::OsString;
use std::io::IsTerminal;
use std::time::{Duration, Instant};

/// The interval at which the command looks at a node that leaves.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// The time for which a request is repeated while no node leads.
const ELECTED_WITHIN: Duration = Duration::from_secs(15);

/// Remove a node from the cluster for good, or keep it after all
///
/// To add a node, start it with `baton node --join`.
#[derive(Args)]
pub(crate) struct MemberCommand {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    Rm(Rm),
    Stay(Stay),
}

/// Remove a node for good, after its data was copied to the others
///
/// The node may be dead: then the others make the replicas that it had. The command says how many slices are still to be
/// copied, and returns when the node is removed. If you interrupt the command, the removal goes on. The node's process
/// ends by itself, and its number is never used again.
///
///     baton member rm 3
#[derive(Args)]
#[command(verbatim_doc_comment, allow_missing_positional = true)]
struct Rm {
    #[command(flatten)]
    cluster: Named,
    /// The node's number, as `baton status` shows it
    node: OsString,
    /// Return at once, and let the removal go on
    #[arg(long)]
    no_wait: bool,
    /// Do not wait for replicas, if the node is dead or its removal is stuck. Data that only this node has is lost
    #[arg(long, conflicts_with = "no_wait")]
    lose_data: bool,
}

/// Keep a node that was to be removed
///
///     baton member stay 3
#[derive(Args)]
#[command(verbatim_doc_comment, allow_missing_positional = true)]
struct Stay {
    #[command(flatten)]
    cluster: Named,
    /// The node's number, as `baton status` shows it
    node: OsString,
}

/// Returns the cluster's addresses and the number of a node, which may be typed in either order.
fn cluster_and_node(cluster: &Named, node: OsString) -> Result<(Vec<String>, u64), Failure> {
    let (addresses, node) = cluster.and(node)?;
    Ok((addresses, names::number(&node, "node")?))
}

impl MemberCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.command {
            Sub::Rm(rm) => rm.run(),
            Sub::Stay(stay) => stay.run(),
        }
    }
}

impl Rm {
    fn run(self) -> Result<(), Failure> {
        let (addresses, node) = cluster_and_node(&self.cluster, self.node)?;
        runtime()?.block_on(async {
            if self.lose_data {
                despite_election(async || refuse_needless_loss(&addresses, node).await).await?;
            }
            // A repeated order changes nothing.
            despite_election(async || order(&addresses, Change::Leave(node)).await).await?;
            if self.no_wait {
                say!("node {node} is being removed; baton status shows the progress");
                return Ok(());
            }
            wait_until_gone(&addresses, node, self.lose_data).await
        })
    }
}

impl Stay {
    fn run(self) -> Result<(), Failure> {
        let (addresses, node) = cluster_and_node(&self.cluster, self.node)?;
        runtime()?.block_on(order(&addresses, Change::Stay(node)))?;
        say!("node {node} stays");
        Ok(())
    }
}

/// Returns the versions that a joining node speaks: those of this program.
fn speaking() -> ChangeMembersRequest {
    ChangeMembersRequest { change: None, wire_version: FORMAT_VERSION, wire_oldest: FORMAT_OLDEST }
}

async fn order(addresses: &[String], change: Change) -> Result<ChangeMembersReply, Failure> {
    let request = ChangeMembersRequest { change: Some(change), ..speaking() };
    leader(addresses).await?.change_members(request).await.map(tonic::Response::into_inner).map_err(told)
}

/// Fails if a node runs and nobody has tried yet to copy its data.
async fn refuse_needless_loss(addresses: &[String], node: u64) -> Result<(), Failure> {
    let status = leader(addresses).await?.status(StatusRequest {}).await.map_err(told)?.into_inner();
    if status.leader != Some(status.node) {
        return Err(Failure::Unhealthy("no leader can be reached".into()));
    }
    // The leader names a node's version only if it has just heard from the node.
    match status.nodes.iter().any(|row| row.id == node && row.speaks.is_some() && !row.leaves) {
        true => Err(Failure::Failed(format!(
            "node {node} runs, so its data can be copied. Remove it without --lose-data, and add that only if the removal is stuck"
        ))),
        false => Ok(()),
    }
}

/// Repeats a request during an election.
async fn despite_election<T>(request: impl AsyncFn() -> Result<T, Failure>) -> Result<T, Failure> {
    const ASK_EVERY: Duration = Duration::from_millis(100);
    let began = Instant::now();
    loop {
        match request().await {
            Err(Failure::Unhealthy(_)) if began.elapsed() < ELECTED_WITHIN => tokio::time::sleep(ASK_EVERY).await,
            outcome => return outcome,
        }
    }
}

async fn wait_until_gone(addresses: &[String], node: u64, lose_data: bool) -> Result<(), Failure> {
    let live = std::io::stdout().is_terminal();
    let clear = if live { "\r\x1b[K" } else { "" };
    let (mut shown, mut was_leaving) = (String::new(), false);
    // The leader may be the node that is being removed.
    let mut known = addresses.to_vec();
    loop {
        if let Ok(mut admin) = leader(&known).await
            && let Ok(status) = admin.status(StatusRequest {}).await.map(tonic::Response::into_inner)
            && status.leader.is_some()
        {
            let Some(row) = status.nodes.iter().find(|row| row.id == node) else {
                say_now!("{clear}node {node} is removed\n");
                return Ok(());
            };
            if was_leaving && !row.leaves {
                say_now!("{clear}");
                return Err(Failure::Failed(format!("node {node} stays: its removal was cancelled")));
            }
            was_leaving |= row.leaves;
            if lose_data {
                let change = Some(Change::GiveUp(node));
                let _again_soon = admin.change_members(ChangeMembersRequest { change, ..speaking() }).await;
            }
            let others = status.nodes.iter().filter(|row| row.id != node).map(|row| row.address.clone());
            known = others.chain(addresses.iter().cloned()).collect();
            let line = progress(row, &status.nodes);
            if live {
                say_now!("{clear}{line}");
            } else if line != shown {
                say!("{line}");
            }
            shown = line;
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

fn progress(row: &NodeStatus, nodes: &[NodeStatus]) -> String {
    let so_far = match row.still_needed {
        None => "looking through the slices that it keeps".into(),
        Some(0) => match unsure(nodes).as_slice() {
            [] => "all its data is on other nodes".into(),
            unsure => format!("waiting for {}", unsure.join(", ")),
        },
        Some(left) => {
            let outlook = match away(nodes).as_slice() {
                [] => row.leave_ms.map(|ms| to_go(Duration::from_millis(ms))),
                away => Some(format!("{} is away: bring it back, or remove it too", away.join(", "))),
            };
            format!(
                "{left} slices still to be copied{}",
                outlook.map_or(String::new(), |outlook| format!("; {outlook}"))
            )
        }
    };
    format!("removing node {}: {so_far}", row.id)
}

fn away(nodes: &[NodeStatus]) -> Vec<String> {
    nodes.iter().filter(|node| node.keeps_files() && node.away).map(|node| format!("node {}", node.id)).collect()
}

/// Returns the nodes for which the removal of another node waits, each with the reason: they are not known to have all
/// slices that they should keep.
fn unsure(nodes: &[NodeStatus]) -> Vec<String> {
    let unsure = nodes.iter().filter(|node| node.keeps_files() && !node.away && node.lacks != Some(0));
    let why = |node: &NodeStatus| match node.lacks {
        Some(lacks) => format!("node {} to fetch {lacks} slices that it lacks (--lose-data: do not wait)", node.id),
        None if node.reachable => format!("node {} to look through its slices", node.id),
        None => format!("node {}, which cannot be reached", node.id),
    };
    unsure.map(why).collect()
}

/// Takes the node at this address into the cluster. Returns its number and the list of members. A node that
/// asks twice becomes a member only once.
pub(super) fn join(addresses: &[String], address: &str) -> Result<(NodeId, Members), Failure> {
    let reply =
        runtime()?.block_on(despite_election(async || order(addresses, Change::Join(address.to_owned())).await))?;
    let member = |member: baton_proto::v1::Member| {
        let (votes, leaves, away, serves) = (member.votes, member.leaves, member.away, services(member.serves));
        (NodeId(member.id), Member { address: member.address, votes, leaves, away, serves })
    };
    let nodes = reply.members.into_iter().map(member).collect();
    Ok((NodeId(reply.node), Members { nodes, next: NodeId(reply.next) }))
}
