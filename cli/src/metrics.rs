//! Metrics for Prometheus: a page of text, made anew for each request.

use baton_core::mount::Stats;
use baton_core::node::Status;
use baton_fs_mount::metrics::{BOUNDS_US, Metrics};
use baton_node::NodeHandle;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

/// The time for a node to report.
const PATIENCE: Duration = Duration::from_secs(2);

/// A page in the making. All lines of one metric stand together under one description, whatever node or mount they are
/// about.
#[derive(Default)]
pub(crate) struct Page {
    metrics: BTreeMap<&'static str, (String, Vec<String>)>,
}

impl Page {
    pub(crate) fn text(self) -> String {
        let metrics = self.metrics.into_values();
        metrics.map(|(about, lines)| about + &lines.concat()).collect()
    }

    fn about(&mut self, name: &'static str, kind: &str, help: &str) {
        let about = || (format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"), Vec::new());
        self.metrics.entry(name).or_insert_with(about);
    }

    /// Adds a line of the metric `name`. A histogram's lines have endings after the name.
    fn line(&mut self, name: &'static str, ending: &str, labels: &[(&str, &str)], value: impl Display) {
        let labels: Vec<String> = labels.iter().map(|(key, value)| format!("{key}=\"{}\"", escaped(value))).collect();
        let labels = if labels.is_empty() { String::new() } else { format!("{{{}}}", labels.join(",")) };
        if let Some((_, lines)) = self.metrics.get_mut(name) {
            lines.push(format!("{name}{ending}{labels} {value}\n"));
        }
    }

    fn one(&mut self, kind: &str, name: &'static str, help: &str, labels: &[(&str, &str)], value: u64) {
        self.about(name, kind, help);
        self.line(name, "", labels, value);
    }

    pub(crate) fn node(&mut self, status: &Status, node: &NodeHandle) {
        let (slices, fetched, work) = (node.slice_stats(), node.fetched_bytes(), node.meter().total());
        let waited = node.meter().longest_wait().as_secs();
        let unreachable = status.peers.iter().filter(|peer| peer.active == Some(false)).count() as u64;
        let me = status.peers.iter().find(|peer| peer.node == status.node);
        let lacks = me.and_then(|me| me.fetching).map_or(0, |fetching| fetching.lacks);
        let id = status.node.to_string();
        let of = [("node", id.as_str())];
        let leads = u64::from(status.leader == Some(status.node));
        let own = me.and_then(|me| me.space);
        let (copies, tokens) = (&status.copies, &status.tokens);
        for (kind, name, help, value) in [
            ("gauge", "baton_raft_leads", "1 on the node that leads.", leads),
            ("gauge", "baton_raft_has_leader", "1 if this node knows a leader.", u64::from(status.leader.is_some())),
            ("gauge", "baton_raft_term", "Raft's term.", status.term),
            ("counter", "baton_raft_committed_index", "Last log entry known to be committed.", status.committed),
            ("counter", "baton_raft_applied_index", "Last log entry applied.", status.applied),
            ("gauge", "baton_nodes_unreachable", "On the leader: nodes that do not answer.", unreachable),
            ("gauge", "baton_slices_lacking", "Slices that this node still has to fetch.", lacks),
            ("gauge", "baton_disk_hangs", "1 while a write of the log takes too long.", u64::from(status.disk_hangs)),
            ("gauge", "baton_lock_wait_seconds", "Age of the oldest request for a file lock.", waited),
            ("counter", "baton_operations_total", "Commands and queries of this node's mounts.", work.operations),
            ("counter", "baton_read_bytes_total", "Bytes of slices that its mounts asked for.", work.read),
            ("counter", "baton_written_bytes_total", "File data that its mounts wrote.", work.written),
            ("gauge", "baton_sessions", "Mounts that have a session.", status.sessions.len() as u64),
            ("gauge", "baton_inodes", "Files, directories and the rest.", status.inodes),
            ("gauge", "baton_allocated_bytes", "Bytes of all files, before replication.", status.allocated),
            ("gauge", "baton_orphans", "Unlinked objects that may still be open.", status.orphans),
            ("gauge", "baton_slices", "Slices on this node's disk.", slices.0),
            ("gauge", "baton_slice_bytes", "Bytes in them.", slices.1),
            (
                "counter",
                "baton_fetched_bytes_total",
                "File data that this node fetched from others for its readers.",
                fetched,
            ),
            ("gauge", "baton_disk_total_bytes", "Size of this node's disk.", own.map_or(0, |space| space.total)),
            ("gauge", "baton_disk_free_bytes", "Room on it.", own.map_or(0, |space| space.free)),
            ("gauge", "baton_copies", "Copies that mounts have of objects.", copies.given_out),
            ("counter", "baton_copies_given_total", "Copies given out in this term.", copies.given),
            ("counter", "baton_copies_recalled_total", "Copies asked back in this term.", copies.recalled),
            (
                "gauge",
                "baton_tokens_held",
                "Files and directories whose token or a copy of it this node holds.",
                tokens.held,
            ),
            ("gauge", "baton_tokens_known", "Tokens that this node knows anything of.", tokens.known),
            (
                "counter",
                "baton_tokens_came_total",
                "Tokens and copies that came to this node, in this tree.",
                tokens.came,
            ),
            (
                "counter",
                "baton_tokens_went_total",
                "Tokens and copies that it had to give up, in this tree.",
                tokens.went,
            ),
            ("gauge", "baton_tokens_leaving", "Tokens that this node has to give up and still uses.", tokens.leaving),
            ("gauge", "baton_tree", "Number of the tree in this term.", tokens.tree.1),
            ("gauge", "baton_commands_waiting", "Commands that wait for copies to come back.", copies.waiting),
            ("gauge", "baton_commands_queued", "Commands that wait to be proposed.", status.queued),
        ] {
            self.one(kind, name, help, &of, value);
        }
        self.about("baton_commands_total", "counter", "Commands that this node applied, by kind.");
        for (op, count) in &status.commands_applied {
            self.line("baton_commands_total", "", &[("node", &id), ("op", op)], count);
        }
    }

    pub(crate) fn mount(&mut self, at: &str, metrics: &Metrics, stats: &Stats) {
        let of = [("mount", at)];
        for (kind, name, help, value) in [
            ("counter", "baton_mount_answered_here_total", "Questions answered from copies.", stats.answered_here),
            ("counter", "baton_mount_asked_total", "Questions that a node was asked.", stats.asked),
            ("counter", "baton_mount_listed_total", "Directory entries that nodes have sent.", stats.listed),
            ("gauge", "baton_mount_copies", "Objects of which this mount has copies.", stats.copies),
            ("gauge", "baton_mount_delegated", "Objects that this mount holds exclusively.", stats.delegated),
            ("counter", "baton_mount_recalled_total", "Copies that were asked back.", stats.recalled),
            ("counter", "baton_mount_evicted_total", "Copies that went because the cache was full.", stats.evicted),
            ("gauge", "baton_mount_calls_waiting", "Calls of programs under way.", stats.running),
            ("gauge", "baton_mount_open_files", "Files and directories that programs have open.", stats.open),
            ("gauge", "baton_mount_linked", "1 while a node answers.", u64::from(stats.linked)),
        ] {
            self.one(kind, name, help, &of, value);
        }
        for (name, help, counts) in [
            ("baton_mount_messages_sent_total", "Messages to the node, by kind.", &metrics.sent),
            ("baton_mount_messages_received_total", "Messages from the node, by kind.", &metrics.received),
            ("baton_mount_calls_failed_total", "Calls of programs that ended with an error.", &metrics.failed),
        ] {
            self.about(name, "counter", help);
            for (kind, count) in counts {
                self.line(name, "", &[("mount", at), ("kind", kind)], count);
            }
        }
        let name = "baton_mount_call_seconds";
        self.about(name, "histogram", "How long calls of programs took, by kind.");
        for (call, durations) in &metrics.calls {
            let mut count = 0;
            for (class, more) in durations.classes.iter().enumerate() {
                count += more;
                let bound = BOUNDS_US.get(class).map_or("+Inf".into(), |bound| (*bound as f64 / 1e6).to_string());
                self.line(name, "_bucket", &[("mount", at), ("call", call), ("le", &bound)], count);
            }
            self.line(name, "_sum", &[("mount", at), ("call", call)], durations.sum.as_secs_f64());
            self.line(name, "_count", &[("mount", at), ("call", call)], durations.count());
        }
    }
}

fn escaped(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Adds the node's present metrics to the page, or nothing if the node does not answer.
pub(crate) fn of_node(page: &mut Page, node: &NodeHandle, on: &tokio::runtime::Handle) {
    let status = on.block_on(async { tokio::time::timeout(PATIENCE, node.status()).await });
    if let Ok(Some(status)) = status {
        page.node(&status, node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_quoted_so_that_they_end_where_they_should() {
        let mut page = Page::default();
        page.one("gauge", "x", "A metric.", &[("mount", "/a \"b\"\\c")], 7);
        assert_eq!(page.text(), "# HELP x A metric.\n# TYPE x gauge\nx{mount=\"/a \\\"b\\\"\\\\c\"} 7\n");
    }
}
