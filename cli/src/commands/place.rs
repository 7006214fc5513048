use super::files::Usual;
use super::{leader, runtime, told};
use crate::cluster::Connected;
use crate::failure::Failure;
use crate::say::say;
use baton_core::types::{Errno, Files, NodeId, Rule};
use baton_fs_mount::tree::Part;
use baton_proto::v1::{NodeStatus, StatusRequest};
use clap::{Args, Subcommand};
use serde_json::json;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

/// Say on which nodes the bytes of files lie
///
/// A rule is about a path and everything below it, about names in any folder ('*.mp3'), or about names below a folder
/// ('/music/*.mp3'). The most specific rule counts: a deeper folder before a higher one, and a name before its folder
/// alone. `baton where` shows which rule counts for a file.
///
/// New files follow at once, and existing ones move in the background; `baton status` says how much is left. A rule says where copies
/// lie, not how many there are. While its nodes are away or full, the copies lie elsewhere, and nothing waits.
///
///     baton place set '*.mp3' --on 2,3
///     baton place set /archive --region ireland --replicas 2
///     baton place ls
///     baton place rm '*.mp3'
#[derive(Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct PlaceCommand {
    #[command(subcommand)]
    command: Sub,
}

#[derive(Subcommand)]
enum Sub {
    Set(Set),
    Ls(Ls),
    Rm(Rm),
}

/// Set a rule, in the place of one for the same files
///
///     baton place set /archive --region ireland --replicas 2
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Set {
    /// A path, or names with a `*`, in quotes
    files: OsString,
    /// The nodes that are to have copies, by their numbers in `baton status`
    #[arg(
        long,
        value_name = "N,N...",
        value_delimiter = ',',
        required_unless_present = "region",
        conflicts_with = "region"
    )]
    on: Vec<u64>,
    /// The region whose nodes are to have copies
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// The number of copies that are to lie there; the others lie wherever there is room [default: all, as far as there
    /// are nodes]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replicas: Option<u32>,
    #[command(flatten)]
    usual: Usual,
}

/// Show all rules
///
///     baton place ls
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Ls {
    #[command(flatten)]
    usual: Usual,
}

/// Remove a rule. Files that lie by it stay there until there is another reason to move them
///
///     baton place rm '*.mp3'
#[derive(Args)]
#[command(verbatim_doc_comment)]
struct Rm {
    /// The files, as `baton place ls` shows them
    files: OsString,
    #[command(flatten)]
    usual: Usual,
}

impl PlaceCommand {
    pub(crate) fn run(self) -> Result<(), Failure> {
        match self.command {
            Sub::Set(set) => set.run(),
            Sub::Ls(ls) => ls.run(),
            Sub::Rm(rm) => rm.run(),
        }
    }
}

impl Set {
    fn run(self) -> Result<(), Failure> {
        check(&self.files)?;
        let at = self.usual.cluster.connect(&[self.files.as_os_str()])?;
        let files = files(&at, &self.files)?;
        let known = runtime()?.block_on(async {
            let status = leader(&at.addresses).await?.status(StatusRequest {}).await;
            status.map(|status| status.into_inner().nodes).map_err(told)
        })?;
        let nodes = match &self.region {
            Some(region) => in_region(&known, region)?,
            None => named(&known, &self.on)?,
        };
        if let Some(replicas) = self.replicas.filter(|replicas| *replicas as usize > nodes.len()) {
            let there = nodes.len();
            return Err(Failure::Usage(format!("--replicas {replicas}: only {there} of the nodes are meant")));
        }
        let rule = Rule { nodes, region: self.region, replicas: self.replicas };
        at.tree.set_rule(files.clone(), Some(rule.clone())).map_err(|errno| refused(&files, errno))?;
        tell(&files, &rule, self.usual.json);
        Ok(())
    }
}

impl Ls {
    fn run(self) -> Result<(), Failure> {
        let at = self.usual.cluster.connect(&[])?;
        let rules = at.tree.rules().map_err(|errno| Failure::Failed(format!("cannot list the rules: {errno}")))?;
        rules.0.iter().for_each(|(files, rule)| tell(files, rule, self.usual.json));
        Ok(())
    }
}

impl Rm {
    fn run(self) -> Result<(), Failure> {
        let at = self.usual.cluster.connect(&[self.files.as_os_str()])?;
        let files = files(&at, &self.files)?;
        at.tree.set_rule(files.clone(), None).map_err(|errno| refused(&files, errno))?;
        if self.usual.json {
            say!("{}", json!({ "did": "rm", "files": files.to_string() }));
        }
        Ok(())
    }
}

/// Refuses a rule that would not be about the files that the user means: an empty name would mean the whole tree, and a
/// pattern knows no wildcards but `*`.
fn check(typed: &OsStr) -> Result<(), Failure> {
    let text = typed.as_bytes();
    if text.is_empty() {
        return Err(Failure::Usage("the name is empty. The whole tree is /".into()));
    }
    if text.contains(&b'*') && text.iter().any(|byte| b"?[]{}".contains(byte)) {
        let typed = typed.to_string_lossy();
        return Err(Failure::Usage(format!("{typed}: only * stands for other letters. Set one rule for each pattern")));
    }
    Ok(())
}

/// Returns the files that the user means. A name with a `*` means files in any folder; everything else is a path.
fn files(at: &Connected, typed: &OsStr) -> Result<Files, Failure> {
    let text = typed.as_bytes();
    let files = if text.contains(&b'*') && !text.contains(&b'/') {
        Files::new(text)
    } else {
        let mut path = Vec::new();
        for part in at.path(typed)?.plain().parts() {
            if let Part::Name(name) = part {
                path.push(b'/');
                path.extend(name.as_bytes());
            }
        }
        Files::new(if path.is_empty() { b"/" } else { &path })
    };
    files.map_err(|bad| Failure::Usage(format!("{}: {bad}", typed.to_string_lossy())))
}

fn named(known: &[NodeStatus], on: &[u64]) -> Result<Vec<NodeId>, Failure> {
    let mut nodes: Vec<NodeId> = on.iter().copied().map(NodeId).collect();
    nodes.sort();
    nodes.dedup();
    match nodes.iter().find(|node| known.iter().all(|row| row.id != node.0)) {
        None => Ok(nodes),
        Some(unknown) => {
            let known: Vec<String> = known.iter().map(|row| row.id.to_string()).collect();
            Err(Failure::Failed(format!("node {unknown} is not one of the cluster's nodes: {}", known.join(", "))))
        }
    }
}

fn in_region(known: &[NodeStatus], region: &str) -> Result<Vec<NodeId>, Failure> {
    let mut nodes: Vec<NodeId> = known.iter().filter(|row| row.region == region).map(|row| NodeId(row.id)).collect();
    nodes.sort();
    if !nodes.is_empty() && !region.is_empty() {
        return Ok(nodes);
    }
    let mut regions: Vec<&str> = known.iter().map(|row| row.region.as_str()).filter(|name| !name.is_empty()).collect();
    regions.sort();
    regions.dedup();
    Err(Failure::Failed(match regions.is_empty() {
        true => format!("there is no region {region}: the leader was told of none (baton node --regions)"),
        false => format!("there is no region {region}: the cluster has {}", regions.join(", ")),
    }))
}

fn refused(files: &Files, errno: Errno) -> Failure {
    Failure::Failed(match errno {
        Errno::EPERM => "only root may say where files lie".into(),
        Errno::ENOENT => format!("there is no rule for {files}; baton place ls lists them"),
        Errno::ENOSPC => format!("there are {} rules already: remove one first", baton_core::limits::RULES_MAX),
        Errno::ENXIO => "one of the nodes was removed from the cluster a moment ago; baton status lists them".into(),
        errno => format!("the rule for {files} was not changed: {errno}"),
    })
}

fn tell(files: &Files, rule: &Rule, json: bool) {
    let nodes: Vec<u64> = rule.nodes.iter().map(|node| node.0).collect();
    if json {
        let (files, region, replicas) = (files.to_string(), &rule.region, rule.replicas);
        say!("{}", json!({ "files": files, "nodes": nodes, "region": region, "replicas": replicas }));
    } else {
        say!("{files}  {}", on(rule));
    }
}

/// Returns the place that a rule names, for people.
pub(super) fn on(rule: &Rule) -> String {
    let nodes: Vec<String> = rule.nodes.iter().map(ToString::to_string).collect();
    let copies = rule.replicas.map_or(String::new(), |count| format!("{count} copies "));
    let region = rule.region.as_ref().map_or(String::new(), |region| format!("in {region}, "));
    format!("{copies}{region}on node {}", nodes.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: u64, region: &str) -> NodeStatus {
        NodeStatus { id, region: region.into(), ..NodeStatus::default() }
    }

    #[test]
    fn nodes_and_regions_that_do_not_exist_are_refused_with_those_that_do() {
        let known = [row(1, "us"), row(2, "eu"), row(3, "eu")];
        assert_eq!(named(&known, &[3, 1, 3]).unwrap(), [1, 3].map(NodeId));
        assert!(named(&known, &[4]).unwrap_err().to_string().contains("1, 2, 3"));
        assert_eq!(in_region(&known, "eu").unwrap(), [2, 3].map(NodeId));
        assert!(in_region(&known, "mars").unwrap_err().to_string().contains("the cluster has eu, us"));
        assert!(in_region(&[row(1, "")], "").unwrap_err().to_string().contains("was told of none"));
    }

    #[test]
    fn a_rule_about_other_files_than_meant_is_refused() {
        let is_taken = |typed: &str| check(OsStr::new(typed)).is_ok();
        assert_eq!(["/", "*.mp3", "/a [old]/b"].map(is_taken), [true; 3]);
        assert_eq!(["", "[ab]*", "*.{mp3,txt}", "song?.*"].map(is_taken), [false; 4]);
    }

    #[test]
    fn a_rule_is_told_in_one_line() {
        let rule = Rule { nodes: [2, 3].map(NodeId).into(), region: Some("ireland".into()), replicas: Some(2) };
        assert_eq!(on(&rule), "2 copies in ireland, on node 2, 3");
        assert_eq!(on(&Rule { region: None, replicas: None, ..rule }), "on node 2, 3");
    }
}
