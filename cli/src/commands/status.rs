use super::{leader, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::say::{complain, say};
use baton_proto::v1::{NodeStatus, Role, StatusReply, StatusRequest};
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};

/// The interval at which `--wait` looks at the cluster.
const LOOK_EVERY: Duration = Duration::from_millis(250);
/// The time for which nothing may be missing. A node that was stopped a moment ago is missed only after a second of
/// silence.
const STEADY: Duration = Duration::from_millis(1500);

/// Show the nodes, the leader, how far each node is, their room, what they serve, and the mounts
///
/// LAG counts the entries of the log that a node has not carried out though they were committed two seconds ago: 0 on a
/// node that keeps up, however busy the cluster is. Lines that begin with `!` say what is wrong.
#[derive(Args)]
#[command(
    after_help = "To restart all nodes without disturbing a program, restart one after the other, and after each run:\n\n    \
                  baton status --wait 10.0.0.1:7400,10.0.0.2:7400"
)]
pub(crate) struct Status {
    #[command(flatten)]
    cluster: Named,
    /// Wait until every node is there and has everything, so that the next one may be stopped; with SECONDS, at most
    /// for that time
    #[arg(long, value_name = "SECONDS", num_args = 0..=1)]
    wait: Option<Option<String>>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

impl Status {
    pub(crate) fn run(mut self) -> Result<(), Failure> {
        let first = self.cluster.first.take().map(|first| first.to_string_lossy().into_owned());
        let (first, patience) = sorted(first, self.wait)?;
        self.cluster.first = first.map(Into::into);
        let addresses = self.cluster.addresses()?;
        let status = match patience {
            None => runtime()?.block_on(ask(&addresses))?,
            Some(patience) => runtime()?.block_on(wait(&addresses, patience))?,
        };
        if self.json {
            say!("{}", as_json(&status));
        } else {
            print(&status);
        }
        match status.leader {
            Some(_) => Ok(()),
            None => Err(Failure::Unhealthy("the cluster has no leader".into())),
        }
    }
}

/// Returns the cluster, if it is named, and how long to wait for it, if at all. In `--wait ADDR`, the address is no
/// number of seconds, so it names the cluster.
fn sorted(
    cluster: Option<String>,
    wait: Option<Option<String>>,
) -> Result<(Option<String>, Option<Duration>), Failure> {
    let seconds = |text: &str| text.parse().ok().map(Duration::from_secs);
    match (cluster, wait) {
        (cluster, None) => Ok((cluster, None)),
        (cluster, Some(None)) => Ok((cluster, Some(Duration::MAX))),
        (None, Some(Some(said))) => Ok(match seconds(&said) {
            Some(patience) => (None, Some(patience)),
            None => (Some(said), Some(Duration::MAX)),
        }),
        (cluster, Some(Some(said))) => {
            let wrong = || Failure::Usage(format!("--wait {said}: expected a number of seconds"));
            Ok((cluster, Some(seconds(&said).ok_or_else(wrong)?)))
        }
    }
}

/// Asks until nothing is missing, and says on standard error what is still missing.
async fn wait(addresses: &[String], patience: Duration) -> Result<StatusReply, Failure> {
    let (began, mut steady_since, mut told) = (Instant::now(), None, String::new());
    loop {
        let looked = match ask(addresses).await {
            Ok(status) => missing(&status).map_or(Ok(status), |missing| Err(Failure::Unhealthy(missing))),
            Err(failure) => Err(failure),
        };
        match looked {
            Ok(status) if steady_since.get_or_insert_with(Instant::now).elapsed() >= STEADY => return Ok(status),
            Ok(_) => {}
            Err(failure) if began.elapsed() >= patience => return Err(failure),
            Err(failure) => {
                steady_since = None;
                let line = failure.to_string();
                if line != told {
                    complain!("waiting: {line}");
                    told = line;
                }
            }
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// Returns the first reason why another node should not be stopped yet.
fn missing(status: &StatusReply) -> Option<String> {
    if status.leader.is_none() {
        return Some("the cluster has no leader".into());
    }
    let of_node = |node: &NodeStatus| {
        let missing = match node {
            _ if !node.reachable => "cannot be reached".into(),
            _ if node.lag > 0 => format!("is {} entries behind", node.lag),
            _ if node.away => "is back, and catches up".into(),
            _ => match node.lacks {
                Some(0) => return None,
                Some(lacks) => format!("lacks {lacks} slices that it should keep"),
                None => "looks through the slices that it keeps".into(),
            },
        };
        Some(format!("node {} {missing}", node.id))
    };
    status.nodes.iter().filter(|node| !node.leaves).find_map(of_node)
}

/// Asks the leader, which knows most, or the first node that answers if the leader cannot be reached.
async fn ask(addresses: &[String]) -> Result<StatusReply, Failure> {
    let reply = leader(addresses).await?.status(StatusRequest {}).await;
    reply.map(tonic::Response::into_inner).map_err(told)
}

fn role(node: &NodeStatus) -> &'static str {
    match node.role() {
        Role::Leader => "leader",
        Role::Voter => "voter",
        Role::Learner => "learner",
        Role::Unspecified => "?",
    }
}

pub(super) fn as_json(status: &StatusReply) -> serde_json::Value {
    let nodes: Vec<_> = status
        .nodes
        .iter()
        .map(|n| {
            json!({
                "id": n.id, "address": n.address, "role": role(n), "reachable": n.reachable, "applied": n.applied,
                "lag": n.lag, "disk_total": n.disk_total, "disk_free": n.disk_free, "slices": n.slices,
                "slice_bytes": n.slice_bytes, "region": n.region, "in_tree": n.in_tree, "parent": n.parent,
                "leaves": n.leaves, "still_needed": n.still_needed, "lacks": n.lacks, "away": n.away,
                "serves": n.services().words(), "needed": n.needed,
                "to_fetch": n.to_fetch, "fetch_ms": n.fetch_ms, "leave_ms": n.leave_ms,
            })
        })
        .collect();
    let mounts: Vec<_> = status
        .mounts
        .iter()
        .map(|m| json!({ "session": m.session, "client": m.client, "node": m.node, "since": m.since }))
        .collect();
    json!({
        "cluster": status.cluster.map(|c| format!("{c:016x}")), "node": status.node, "version": status.version,
        "uptime_ms": status.uptime_ms, "leader": status.leader, "term": status.term, "inodes": status.inodes,
        "allocated": status.allocated, "nodes": nodes, "mounts": mounts, "tree": status.tree, "health": status.health,
        "slices_short": status.slices_short, "short_ms": status.short_ms, "to_move": status.to_move,
        "move_ms": status.move_ms, "to_place": status.to_place, "place_ms": status.place_ms,
        "may_be_lost": status.may_be_lost,
    })
}

fn print(status: &StatusReply) {
    let cluster = status.cluster.map_or("not formed yet".into(), |c| format!("{c:016x}"));
    let leader = status.leader.map_or("none".into(), |l| format!("node {l}"));
    let uptime = Duration::from_millis(status.uptime_ms).as_secs();
    say!("cluster {cluster}   leader {leader}   term {}   baton {}", status.term, status.version);
    say!(
        "{} objects, {} of file data   node {} up {}:{:02}:{:02}",
        status.inodes,
        size(status.allocated),
        status.node,
        uptime / 3600,
        uptime / 60 % 60,
        uptime % 60
    );
    match status.may_be_lost {
        Some(0) => say!("no node may fail now\n"),
        Some(1) => say!("any one node may fail now, and nothing is lost\n"),
        Some(nodes) => say!("any {nodes} nodes may fail now, and nothing is lost\n"),
        None => say!(),
    }
    let width = status.nodes.iter().map(|node| node.address.len()).fold(24, usize::max);
    say!(
        "{:>5}  {:<8} {:<width$} {:>10} {:>8} {:>10} {:>10}  SERVES",
        "NODE",
        "ROLE",
        "ADDRESS",
        "APPLIED",
        "LAG",
        "FREE",
        "DISK"
    );
    for node in &status.nodes {
        let gone = if node.reachable { "" } else { "  unreachable" };
        let leaves = if node.leaves { "  being removed" } else { "" };
        let away = if node.away { "  away" } else { "" };
        say!(
            "{:>5}  {:<8} {:<width$} {:>10} {:>8} {:>10} {:>10}  {}{gone}{leaves}{away}",
            node.id,
            role(node),
            node.address,
            node.applied,
            node.lag,
            size(node.disk_free),
            size(node.disk_total),
            node.services(),
        );
    }
    draw(status);
    if !status.mounts.is_empty() {
        say!("\n{:>9}  MOUNT", "SESSION");
    }
    for mount in &status.mounts {
        say!("{:>9}  {}", mount.session, mount.client);
    }
    if !status.health.is_empty() {
        say!();
    }
    for line in &status.health {
        say!("! {line}");
    }
}

/// Draws the tree along which tokens travel: each node below its parent.
fn draw(status: &StatusReply) {
    let Some(root) = status.nodes.iter().find(|node| node.in_tree && node.parent.is_none()) else { return };
    say!("\ntokens travel along (tree {}.{})", status.term, status.tree);
    say!("  {}", leaf(root));
    branches(status, root.id, "  ");
    let outside: Vec<String> = status.nodes.iter().filter(|node| !node.in_tree).map(leaf).collect();
    if !outside.is_empty() {
        say!("  not in it: {}", outside.join(", "));
    }
}

fn branches(status: &StatusReply, of: u64, before: &str) {
    let below: Vec<&NodeStatus> = status.nodes.iter().filter(|node| node.parent == Some(of)).collect();
    for (at, node) in below.iter().enumerate() {
        let last = at + 1 == below.len();
        say!("{before}{} {}", if last { "└─" } else { "├─" }, leaf(node));
        branches(status, node.id, &format!("{before}{}  ", if last { " " } else { "│" }));
    }
}

fn leaf(node: &NodeStatus) -> String {
    if node.region.is_empty() { format!("node {}", node.id) } else { format!("node {} ({})", node.id, node.region) }
}

/// Returns a number of bytes, for people.
pub(super) fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["KiB", "MiB", "GiB", "TiB", "PiB"];
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}
