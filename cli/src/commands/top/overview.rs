//! Joins the reports of all nodes into one picture. `baton top`, its JSON and the page all show this picture.

use crate::commands::status;
use baton_core::replicas::room_for_all;
use baton_core::types::Space;
use baton_proto::v1::{ActivityReply, Busy, Sample, StatusReply, Wait};
use serde::Serialize;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;

const FILES_SHOWN: usize = 10;

/// The answers of one node.
pub(super) struct Report {
    pub(super) status: StatusReply,
    pub(super) activity: ActivityReply,
}

impl Report {
    /// Returns the report of the node that knows most: the leader, if it has answered.
    pub(super) fn best(reports: &[Report]) -> &Report {
        let knows = |Report { status, .. }: &&Report| (status.leader == Some(status.node), status.term, status.node);
        reports.iter().max_by_key(knows).expect("at least one node has answered")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Health {
    Well,
    Degraded,
    Down,
}

#[derive(Clone)]
pub(crate) struct Overview {
    pub(super) status: StatusReply,
    /// The cluster's rates, one sample a second, the newest last.
    pub(super) samples: Vec<Sample>,
    /// The mounts and files that were used in the last second, the busiest first.
    pub(super) mounts: Vec<Busy>,
    pub(super) files: Vec<Busy>,
    /// The longest wait comes first.
    pub(super) waits: Vec<Wait>,
}

impl Overview {
    pub(super) fn of(mut reports: Vec<Report>) -> Overview {
        // Two addresses may lead to one node.
        reports.sort_by_key(|report| report.status.node);
        reports.dedup_by_key(|report| report.status.node);
        let (best, all) = (Report::best(&reports), || reports.iter().map(|report| &report.activity));
        let mut waits = best.activity.for_locks.clone();
        waits.extend(all().flat_map(|activity| activity.for_copies.clone()));
        waits.sort_by_key(|wait| Reverse(wait.ms));
        Overview {
            status: completed(best.status.clone(), &reports),
            samples: summed(all().map(|activity| &activity.samples[..])),
            mounts: ranked(all().flat_map(|activity| &activity.mounts), usize::MAX),
            files: ranked(all().flat_map(|activity| &activity.files), FILES_SHOWN),
            waits,
        }
    }

    /// Returns the answer to "is all well?".
    pub(super) fn health(&self) -> (Health, String) {
        let StatusReply { nodes, leader, health, may_be_lost, .. } = &self.status;
        let (up, all) = (nodes.iter().filter(|node| node.reachable).count(), nodes.len());
        let margin = match may_be_lost {
            None => String::new(),
            Some(0) => "; no node may fail now".into(),
            Some(1) => "; any one node may fail".into(),
            Some(nodes) => format!("; any {nodes} nodes may fail"),
        };
        match leader {
            None => (Health::Down, format!("Programs wait: there is no leader, with {up} of {all} nodes up.")),
            _ if up < all => (Health::Degraded, format!("The cluster runs on {up} of {all} nodes{margin}.")),
            _ if !health.is_empty() => (Health::Degraded, format!("The cluster runs, but needs a look{margin}.")),
            _ => (Health::Well, format!("All is well{margin}.")),
        }
    }

    /// Returns the bytes of files that still fit, with all their replicas, as `df` does.
    pub(super) fn room(&self) -> u64 {
        let nodes = self.status.nodes.iter().filter(|node| node.keeps_files() && node.disk_total > 0);
        room_for_all(&nodes.map(|node| Space { total: node.disk_total, free: node.disk_free }).collect::<Vec<_>>()).free
    }

    /// Removes the names of files and folders.
    pub(crate) fn without_names(mut self) -> Overview {
        self.files.iter_mut().for_each(|file| file.path = None);
        self.waits.iter_mut().for_each(|wait| wait.path = None);
        for line in &mut self.status.health {
            // The line about a placement rule begins with the rule's path or pattern.
            if let Some(end) = line.rfind(" is to lie ") {
                line.replace_range(..end, "some data");
            }
        }
        self
    }

    pub(crate) fn as_json(&self) -> Value {
        let (health, sentence) = self.health();
        let series = |of: fn(&Sample) -> u64| self.samples.iter().map(of).collect::<Vec<_>>();
        let mount = |m: &Busy| json!({ "session": m.id, "operations": m.operations, "written": m.written });
        let file =
            |f: &Busy| json!({ "inode": f.id, "path": f.path, "operations": f.operations, "written": f.written });
        let wait =
            |w: &Wait| json!({ "inode": w.ino, "path": w.path, "ms": w.ms, "waiter": w.waiter, "holder": w.holder });
        json!({
            "health": health, "sentence": sentence, "room": self.room(), "status": status::as_json(&self.status),
            "series": {
                "allocated": series(|s| s.allocated), "read": series(|s| s.read), "written": series(|s| s.written),
                "operations": series(|s| s.operations), "p99_us": series(|s| s.p99_us),
            },
            "mounts": Value::from_iter(self.mounts.iter().map(mount)),
            "files": Value::from_iter(self.files.iter().map(file)),
            "waits": Value::from_iter(self.waits.iter().map(wait)),
        })
    }
}

/// Adds the facts that only the other nodes know: their mounts and, without a leader, that they run at all.
fn completed(mut status: StatusReply, reports: &[Report]) -> StatusReply {
    let connected = reports.iter().flat_map(|report| &report.status.mounts).filter(|mount| mount.node != 0);
    let nodes: BTreeMap<u64, u64> = connected.map(|mount| (mount.session, mount.node)).collect();
    for mount in &mut status.mounts {
        mount.node = nodes.get(&mount.session).copied().unwrap_or_default();
    }
    let leads = status.leader == Some(status.node);
    for node in &mut status.nodes {
        let has_answered = reports.iter().any(|report| report.status.node == node.id);
        if !leads {
            node.reachable = has_answered;
        } else if node.reachable && !has_answered {
            status.health.push(format!("node {} did not answer here: its work is missing from the rates", node.id));
        }
    }
    status
}

/// Adds up the nodes' samples by their age, so no clocks have to agree. The percentile is that of the slowest node.
fn summed<'s>(nodes: impl Iterator<Item = &'s [Sample]>) -> Vec<Sample> {
    let mut sums: Vec<Sample> = Vec::new();
    for samples in nodes {
        sums.resize(sums.len().max(samples.len()), Sample::default());
        for (sum, sample) in sums.iter_mut().zip(samples.iter().rev()) {
            sum.operations += sample.operations;
            sum.read += sample.read;
            sum.written += sample.written;
            sum.p99_us = sum.p99_us.max(sample.p99_us);
            sum.allocated = sum.allocated.max(sample.allocated);
        }
    }
    sums.reverse();
    sums
}

fn ranked<'b>(rows: impl Iterator<Item = &'b Busy>, max: usize) -> Vec<Busy> {
    let mut sums = BTreeMap::new();
    for row in rows {
        let sum = sums.entry(row.id).or_insert_with(|| Busy { operations: 0, written: 0, ..row.clone() });
        sum.operations += row.operations;
        sum.written += row.written;
    }
    let mut sums: Vec<Busy> = sums.into_values().collect();
    sums.sort_by_key(|sum| Reverse(sum.operations));
    sums.truncate(max);
    sums
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_node_counts_once_and_a_young_one_adds_to_the_newest_seconds() {
        let report = |node, read: &[u64]| {
            let samples = read.iter().map(|&read| Sample { read, ..Sample::default() }).collect();
            let status = StatusReply { node, ..StatusReply::default() };
            Report { status, activity: ActivityReply { samples, ..ActivityReply::default() } }
        };
        let overview = Overview::of(vec![report(1, &[10]), report(2, &[1, 2, 3]), report(1, &[10])]);
        assert_eq!(overview.as_json()["series"]["read"], json!([1, 2, 13]));
    }
}
