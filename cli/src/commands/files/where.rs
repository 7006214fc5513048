use super::users::Users;
use super::{OnFiles, Usual, each, listed, typed};
use crate::cluster::{Cluster, Connected, cannot};
use crate::commands::place;
use crate::failure::Failure;
use crate::say::say;
use baton_core::limits::READ_MAX;
use baton_core::meta::PieceSource;
use baton_core::types::{Attr, Errno, Files, Kind, Rule};
use clap::Args;
use serde_json::json;
use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

/// Show on which nodes a file's bytes lie, by which rule, and who uses it
///
/// The primary is the node that took the bytes in and gave them to the others. Short files lie in the replicated state: every node has
/// them, and the leader is their primary.
///
///     baton where /film.mkv
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct Where {
    /// Files and folders
    #[arg(required = true)]
    path: Vec<OsString>,
    #[command(flatten)]
    usual: Usual,
}

/// The number of bytes on each set of nodes; the first node of a set is the primary.
#[derive(Default)]
struct Lies {
    on: BTreeMap<Vec<u64>, u64>,
    holes: u64,
}

impl OnFiles for Where {
    fn cluster(&self) -> &Cluster {
        &self.usual.cluster
    }

    fn paths(&self) -> Vec<&OsStr> {
        typed(&self.path)
    }

    fn run(&self, at: &Connected) -> Result<(), Failure> {
        each(&self.path, |typed| {
            let path = at.path(typed)?;
            let attr = at.tree.look(&path).map_err(cannot("look at", &path))?;
            let users = Users::of(at, attr.ino)?;
            let lies = lies(at, &attr, &users).map_err(cannot("find the bytes of", &path))?;
            let rule = at.tree.rule_for(attr.ino).map_err(cannot("find the rule for", &path))?;
            let path = path.plain().to_string();
            if self.usual.json {
                say!("{}", as_json(&path, &attr, &lies, rule.as_ref(), &users))
            } else {
                print(&path, &attr, &lies, rule.as_ref(), &users)
            }
            Ok(())
        })
    }
}

fn lies(at: &Connected, attr: &Attr, users: &Users) -> Result<Lies, Errno> {
    // Every node has the state, and the leader had it first.
    let mut all = users.nodes.clone();
    all.sort_by_key(|node| (Some(*node) != users.leader, *node));
    let (mut lies, mut offset) = (Lies::default(), 0);
    if attr.kind != Kind::File {
        lies.on.insert(all, 0);
        return Ok(lies);
    }
    while offset < attr.size {
        let before = offset;
        for piece in at.tree.layout(attr.ino, offset, READ_MAX)?.pieces {
            offset += piece.len;
            let nodes = match piece.source {
                PieceSource::Zeros => {
                    lies.holes += piece.len;
                    continue;
                }
                PieceSource::Inline(_) => all.clone(),
                PieceSource::Slice { nodes, .. } => nodes.iter().map(|node| node.0).collect(),
            };
            *lies.on.entry(nodes).or_default() += piece.len;
        }
        if offset == before {
            break;
        }
    }
    Ok(lies)
}

fn as_json(path: &str, attr: &Attr, lies: &Lies, rule: Option<&(Files, Rule)>, users: &Users) -> serde_json::Value {
    let on = lies.on.iter().map(|(nodes, bytes)| json!({ "bytes": bytes, "nodes": nodes, "primary": nodes.first() }));
    let open = users.open.iter().map(|user| json!({ "mount": user.client, "writes": user.writes }));
    let locks = users.locks.iter().map(|lock| {
        let (kind, exclusive, waiting) = (&lock.kind, lock.exclusive, lock.waiting);
        json!({ "mount": lock.client, "pid": lock.pid, "kind": kind, "exclusive": exclusive, "waiting": waiting })
    });
    json!({
        "path": path, "inode": attr.ino.0, "size": attr.size, "on": on.collect::<Vec<_>>(), "holes": lies.holes,
        "rule": rule.map(|(files, _)| files.to_string()),
        "open": open.collect::<Vec<_>>(), "locks": locks.collect::<Vec<_>>(), "silent": users.silent,
    })
}

fn print(path: &str, attr: &Attr, lies: &Lies, rule: Option<&(Files, Rule)>, users: &Users) {
    let unit = if attr.kind == Kind::Directory { "name" } else { "byte" };
    say!("{path}: {} of {}", listed::kind(attr.kind), listed::number(attr.size, unit));
    for (nodes, bytes) in &lies.on {
        let (primary, others) = nodes.split_first().map_or((0, &[][..]), |(first, others)| (*first, others));
        let others: Vec<String> = others.iter().map(u64::to_string).collect();
        let others = if others.is_empty() { String::new() } else { format!(", replicas on {}", others.join(", ")) };
        say!("  {:>6}  primary on node {primary}{others}", listed::bytes(*bytes, true));
    }
    if lies.holes > 0 {
        say!("  {:>6}  of zeros, on no disk", listed::bytes(lies.holes, true));
    }
    if let Some((files, rule)) = rule {
        say!("  by the rule for {files}: {}", place::on(rule));
    }
    users.lines().iter().for_each(|line| say!("  {line}"));
}
