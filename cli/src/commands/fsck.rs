use super::{admin, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::say::{say, say_now};
use baton_proto::v1::{CheckReply, CheckRequest, StatusRequest, VerifiedReplica, VerifyRequest};
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::time::Duration;
use tonic::Code;

/// Check the file system, and say what is wrong with it
///
/// Looks at link counts, reachability, orphans, listings, extents and slices in the state of the node that answers. It
/// changes nothing, and programs go on meanwhile.
///
///     baton fsck --deep
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Fsck {
    #[command(flatten)]
    cluster: Named,
    /// Check every node, compare their states, read every replica of every slice back from its disk and compare these too
    #[arg(long)]
    deep: bool,
    /// With --deep: fetch replicas that are damaged or missing from a node that has a good one
    #[arg(long, requires = "deep")]
    mend: bool,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

/// Everything that was found on the nodes.
#[derive(Default)]
struct Found {
    inodes: u64,
    extents: u64,
    slices: u64,
    slice_bytes: u64,
    replicas: u64,
    mended: u64,
    problems: Vec<String>,
}

impl Fsck {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let addresses = self.cluster.addresses()?;
        let found = runtime()?.block_on(async {
            if self.deep {
                return deep(&addresses, self.mend, !self.json && std::io::stdout().is_terminal()).await;
            }
            let mut admin = admin(&addresses).await?;
            let checked = admin.check(CheckRequest::default()).await.map_err(told)?;
            Ok(Found::of(checked.into_inner()))
        })?;
        self.print(&found);
        match found.problems.len() {
            0 => Ok(()),
            1 => Err(Failure::Unhealthy("1 problem was found".into())),
            n => Err(Failure::Unhealthy(format!("{n} problems were found"))),
        }
    }

    fn print(&self, found: &Found) {
        if self.json {
            let row = json!({
                "inodes": found.inodes, "extents": found.extents, "slices": found.slices,
                "slice_bytes": found.slice_bytes, "replicas": found.replicas, "mended": found.mended,
                "problems": found.problems,
            });
            return say!("{row}");
        }
        say!("{} inodes, {} extents, {} slices", found.inodes, found.extents, found.slices);
        if self.deep {
            say!("{} replicas read back, {} mended", found.replicas, found.mended);
        }
        for problem in &found.problems {
            say!("{problem}");
        }
        if found.problems.is_empty() {
            say!("no problems found");
        }
    }
}

impl Found {
    fn of(reply: CheckReply) -> Found {
        Found {
            inodes: reply.inodes,
            extents: reply.extents,
            slices: reply.slices,
            slice_bytes: reply.slice_bytes,
            problems: reply.problems,
            ..Found::default()
        }
    }
}

type SliceNumber = (u64, u64);

async fn deep(addresses: &[String], mend: bool, live: bool) -> Result<Found, Failure> {
    let status = admin(addresses).await?.status(StatusRequest {}).await.map_err(told)?.into_inner();
    let nodes: Vec<(u64, String)> = status.nodes.into_iter().map(|node| (node.id, node.address)).collect();
    let mut found = states(&nodes, addresses).await?;
    let mut checksums: BTreeMap<SliceNumber, BTreeMap<u32, Vec<u64>>> = BTreeMap::new();
    for (node, address) in &nodes {
        let each = |replica: VerifiedReplica| {
            found.replicas += 1;
            found.mended += u64::from(replica.mended);
            if live && found.replicas.is_multiple_of(100) {
                say_now!("\r\x1b[Knode {node}: {} replicas read back", found.replicas);
            }
            let id = (replica.session, replica.number);
            match replica.checksum {
                Some(checksum) => checksums.entry(id).or_default().entry(checksum).or_default().push(*node),
                None => found
                    .problems
                    .push(format!("node {node}'s replica of slice {}.{} is {}", id.0, id.1, replica.problem)),
            }
        };
        if let Err(why) = verify(address, mend, each).await {
            found.problems.push(format!("node {node} at {address} cannot be checked: {why}"));
        }
    }
    if live {
        say_now!("\r\x1b[K");
    }
    for ((session, number), by_checksum) in checksums {
        if by_checksum.len() > 1 {
            let sides: Vec<String> = by_checksum.values().map(|nodes| format!("{nodes:?}")).collect();
            found.problems.push(format!("slice {session}.{number} differs between nodes {}", sides.join(" and ")));
        }
    }
    Ok(found)
}

/// A node, its address, and its state after an entry, or `None` if the node had already gone past that entry.
type Check = (u64, String, Result<Option<CheckReply>, Failure>);

/// Checks every node's state, and whether all states are the same. All of them are taken after the same entry, although
/// the cluster goes on.
async fn states(nodes: &[(u64, String)], addresses: &[String]) -> Result<Found, Failure> {
    const TRIES: u32 = 6;
    for attempt in 0..TRIES {
        let at = entry_ahead(addresses, attempt).await?;
        let mut checking = tokio::task::JoinSet::new();
        for (node, address) in nodes.iter().cloned() {
            checking.spawn(async move {
                let checked = check(&address, at).await;
                (node, address, checked)
            });
        }
        let mut checks: Vec<Check> = checking.join_all().await;
        checks.sort_by_key(|(node, ..)| *node);
        let has_passed = checks.iter().any(|(.., checked)| matches!(checked, Ok(None)));
        // If no node got there, the cluster fell silent before that entry.
        let got_there = checks.iter().any(|(.., checked)| matches!(checked, Ok(Some(_))));
        if got_there && !has_passed {
            return Ok(compared(checks));
        }
    }
    let why = "the nodes' states were not compared, because they reached no common entry. Try again under less load";
    Ok(Found { problems: vec![why.into()], ..Found::default() })
}

fn compared(checks: Vec<Check>) -> Found {
    let (mut problems, mut states) = (Vec::new(), Vec::new());
    for (node, address, checked) in checks {
        match checked {
            Ok(state) => states.extend(state.map(|state| (node, state))),
            Err(why) => problems.push(format!("node {node} at {address} cannot be checked: {why}")),
        }
    }
    problems.extend(states.iter().flat_map(|(node, s)| s.problems.iter().map(move |p| format!("node {node}: {p}"))));
    let Some((first, like)) = states.first().cloned() else { return Found { problems, ..Found::default() } };
    let others = states.iter().filter(|(_, state)| state.hash != like.hash);
    problems.extend(others.map(|(node, _)| format!("the states of nodes {first} and {node} differ")));
    Found { problems, ..Found::of(like) }
}

/// Returns the index of an entry that, at the present pace, no node reaches before it is asked. Each attempt looks
/// further ahead.
async fn entry_ahead(addresses: &[String], attempt: u32) -> Result<u64, Failure> {
    const LOOK_FOR: Duration = Duration::from_millis(200);
    let mut admin = admin(addresses).await?;
    let mut applied = async || {
        let status = admin.status(StatusRequest {}).await.map_err(told)?.into_inner();
        Ok::<u64, Failure>(status.nodes.iter().map(|node| node.applied).max().unwrap_or(0))
    };
    let before = applied().await?;
    tokio::time::sleep(LOOK_FOR).await;
    let now = applied().await?;
    Ok(now + ((now - before.min(now)) << attempt))
}

async fn check(address: &str, at: u64) -> Result<Option<CheckReply>, Failure> {
    let mut admin = admin(&[address.to_owned()]).await?;
    match admin.check(CheckRequest { hash: true, at: Some(at) }).await {
        Ok(reply) => Ok(Some(reply.into_inner())),
        Err(status) if status.code() == Code::Aborted => Ok(None),
        Err(status) => Err(told(status)),
    }
}

async fn verify(address: &str, mend: bool, mut each: impl FnMut(VerifiedReplica)) -> Result<(), Failure> {
    let mut admin = admin(&[address.to_owned()]).await?;
    let mut request = VerifyRequest { session: 0, number: 0, mend };
    loop {
        let reply = admin.verify(request).await.map_err(told)?.into_inner();
        request = VerifyRequest { session: reply.after_session, number: reply.after_number, mend };
        reply.replicas.into_iter().for_each(&mut each);
        if !reply.more {
            return Ok(());
        }
    }
}
