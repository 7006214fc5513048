use super::{admin, leader, locks_on, runtime, told};
use crate::cluster::Named;
use crate::failure::Failure;
use crate::names;
use crate::say::say;
use baton_fs_mount::fuse::mounted_file;
use baton_proto::v1::admin_client::AdminClient;
use baton_proto::v1::{CopiesReply, CopiesRequest, CopyRow, LockRow, StatusRequest, TokenRow};
use clap::{Args, Subcommand};
use serde_json::json;
use std::ffi::OsString;
use std::path::Path;
use tonic::transport::Channel;

/// Show which nodes and mounts answer for which files without asking the leader
#[derive(Args)]
pub(crate) struct Token {
    #[command(subcommand)]
    what: What,
}

#[derive(Subcommand)]
enum What {
    Ls(Ls),
}

/// Show which nodes hold tokens, which mounts have copies, and which commands wait for copies to come back
///
/// A node answers for a file while it holds the file's token, and lets its mounts change the file while it holds the
/// token exclusively. The leader has all other tokens. A mount has copies of what its node holds: `all` is a file's
/// attributes and content, or a directory's listing; `rights` is who may search a directory; `name` is the object that
/// a name stands for, or that the name is free. Files are named by their inode number: on any mount, `find DIR -inum N`
/// finds the name.
///
///     baton token ls /mnt/baton/notes.txt
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Ls {
    #[command(flatten)]
    cluster: Named,
    /// Show only this file or directory: its path on a mount of this machine
    path: Option<OsString>,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

/// Show which mounts use a file or directory: have copies of it, hold locks on it, or wait for it
///
/// Looking up the path recalls a delegation of any other mount, so only the holder's own path shows one.
///
///     baton who /mnt/baton/notes.txt
#[derive(Args)]
#[command(verbatim_doc_comment, allow_missing_positional = true)]
pub(crate) struct Who {
    #[command(flatten)]
    cluster: Named,
    /// The file or directory: its path on a mount of this machine
    path: OsString,
    /// Print JSON, for programs
    #[arg(long)]
    json: bool,
}

impl Token {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let What::Ls(mut ls) = self.what;
        // A single argument is the path, unless it is an address.
        let is_path = |word: &mut OsString| names::addresses(&word.to_string_lossy()).is_err();
        let (addresses, path) = match ls.path.or_else(|| ls.cluster.first.take_if(is_path)) {
            Some(path) => ls.cluster.and(path).map(|(addresses, path)| (addresses, Some(path)))?,
            None => (ls.cluster.addresses()?, None),
        };
        let found = runtime()?.block_on(async {
            let ino = match &path {
                Some(path) => Some(inode(&addresses, Path::new(path)).await?),
                None => None,
            };
            copies(&mut leader(&addresses).await?, ino).await
        })?;
        if ls.json {
            say!("{}", found_as_json(&found));
        } else {
            print(&found);
        }
        Ok(())
    }
}

impl Who {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (addresses, path) = self.cluster.and(self.path)?;
        let path = Path::new(&path);
        let (ino, copies, locks) = runtime()?.block_on(async {
            let ino = inode(&addresses, path).await?;
            let mut leader = leader(&addresses).await?;
            let copies = copies(&mut leader, Some(ino)).await?;
            let locks = locks_on(&mut leader, ino).await?;
            Ok::<_, Failure>((ino, copies, locks))
        })?;
        if self.json {
            let lock = |l: &LockRow| json!({ "mount": l.client, "pid": l.pid, "kind": l.kind, "exclusive": l.exclusive, "waiting": l.waiting });
            let mut found = found_as_json(&copies);
            found["ino"] = ino.into();
            found["locks"] = locks.iter().map(lock).collect();
            say!("{found}");
            return Ok(());
        }
        say!("{} is inode {ino}", path.display());
        print(&copies);
        for lock in locks {
            let state = if lock.waiting { "waits for" } else { "holds" };
            let mode = if lock.exclusive { "an exclusive" } else { "a shared" };
            say!("process {} on {} {state} {mode} lock ({})", lock.pid, lock.client, lock.kind);
        }
        Ok(())
    }
}

/// Returns the inode number of a file. Fails if the file is not one of this cluster.
async fn inode(addresses: &[String], path: &Path) -> Result<u64, Failure> {
    let (cannot, name) = (Failure::io(format!("look at {}", path.display())), path.display());
    let Some(file) = mounted_file(path).map_err(cannot)? else {
        let why = "it does not lie on a Baton mount";
        return Err(Failure::Usage(format!("{name} is no file of this cluster: {why}")));
    };
    let other = cluster_at(&names::addresses(&file.source).unwrap_or_default()).await;
    if other.is_some() && other != cluster_at(addresses).await {
        let why = format!("it belongs to the one at {}", file.source);
        return Err(Failure::Usage(format!("{name} is no file of this cluster: {why}")));
    }
    Ok(file.ino)
}

/// Returns the cluster of the nodes at these addresses, if one of them answers.
async fn cluster_at(addresses: &[String]) -> Option<u64> {
    admin(addresses).await.ok()?.status(StatusRequest {}).await.ok()?.into_inner().cluster
}

/// Returns the answers of all nodes that can be reached, the leader's first.
async fn copies(leader: &mut AdminClient<Channel>, ino: Option<u64>) -> Result<Vec<CopiesReply>, Failure> {
    let status = leader.status(StatusRequest {}).await.map_err(told)?.into_inner();
    let mut said = vec![leader.copies(CopiesRequest { ino }).await.map_err(told)?.into_inner()];
    for node in status.nodes.into_iter().filter(|node| node.id != status.node && node.reachable) {
        if let Ok(mut node) = admin(&[node.address]).await
            && let Ok(reply) = node.copies(CopiesRequest { ino }).await
        {
            said.push(reply.into_inner());
        }
    }
    Ok(said)
}

fn found_as_json(said: &[CopiesReply]) -> serde_json::Value {
    let more = said.iter().any(|reply| reply.more);
    json!({ "tokens": tokens_as_json(said), "copies": copies_as_json(said), "more": more })
}

fn tokens_as_json(said: &[CopiesReply]) -> Vec<serde_json::Value> {
    let row = |node: u64, row: &TokenRow| {
        let queue = row.queue.iter().map(|w| json!({ "node": w.node.unwrap_or(node), "exclusive": w.exclusive }));
        json!({
            "node": node, "ino": row.ino, "here": row.towards.is_none(), "towards": row.towards, "held": row.held,
            "copies": row.copies, "queue": queue.collect::<Vec<_>>(),
        })
    };
    said.iter().flat_map(|reply| reply.tokens.iter().map(|token| row(reply.node, token))).collect()
}

fn copies_as_json(said: &[CopiesReply]) -> Vec<serde_json::Value> {
    said.iter().flat_map(|reply| reply.rows.iter().map(|row| as_json(reply.node, row))).collect()
}

fn as_json(node: u64, row: &CopyRow) -> serde_json::Value {
    json!({
        "node": node, "ino": row.ino, "part": row.part, "name": String::from_utf8_lossy(&row.name), "mount": row.client,
        "since_ms": row.since_ms, "asked_back_ms": row.asked_back_ms, "waits": row.waits, "delegated": row.delegated,
    })
}

fn print(found: &[CopiesReply]) {
    print_tokens(found);
    if found.iter().all(|reply| reply.rows.is_empty()) {
        return say!("no mount has copies of it");
    }
    say!("{:>10}  {:<26} {:>9}  {:<28} {:>4}  MOUNT", "INODE", "PART", "SINCE", "STATE", "NODE");
    for (node, row) in found.iter().flat_map(|reply| reply.rows.iter().map(|row| (reply.node, row))) {
        let part = match row.part.as_str() {
            "name" => format!("name {}", String::from_utf8_lossy(&row.name).escape_debug()),
            part => part.to_owned(),
        };
        let state = match (&row.waits, row.asked_back_ms) {
            (Some(command), _) => format!("{command} waits to change it"),
            (None, Some(ago)) => format!("asked back {} ago", seconds(ago)),
            (None, None) if row.delegated => "delegated (exclusive)".into(),
            (None, None) => "copy".into(),
        };
        let since = if row.delegated { "-".into() } else { seconds(row.since_ms) };
        say!("{:>10}  {part:<26} {since:>9}  {state:<28} {node:>4}  {}", row.ino, row.client);
    }
    if found.iter().any(|reply| reply.more) {
        say!("... and more");
    }
}

/// Prints the nodes that hold a token or wait for one. The leader has all other tokens.
fn print_tokens(found: &[CopiesReply]) {
    let rows = || found.iter().flat_map(|reply| reply.tokens.iter().map(|row| (reply.node, row)));
    let mut said = rows().filter(|(_, row)| !row.held.is_empty() || !row.queue.is_empty()).peekable();
    if said.peek().is_none() {
        return;
    }
    say!("{:>10}  {:>4}  {:<12} {:<14} {:<14} WAITS", "INODE", "NODE", "HOLDS", "TOKEN", "COPIES BELOW");
    for (node, row) in said {
        let held = if row.held.is_empty() { "-" } else { &row.held };
        let token = row.towards.map_or("here".into(), |towards| format!("by node {towards}"));
        let copies: Vec<String> = row.copies.iter().map(ToString::to_string).collect();
        let waits = row.queue.iter().map(|wait| {
            let mode = if wait.exclusive { "exclusive" } else { "shared" };
            format!("node {} ({mode})", wait.node.unwrap_or(node))
        });
        let waits: Vec<String> = waits.collect();
        say!("{:>10}  {node:>4}  {held:<12} {token:<14} {:<14} {}", row.ino, copies.join(" "), waits.join(", "));
    }
    say!();
}

fn seconds(ms: u64) -> String {
    format!("{}.{} s", ms / 1000, ms % 1000 / 100)
}
