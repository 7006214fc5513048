//! Lines for `baton status` about placement rules that cannot be met now.

use super::disks::has_full_disk;
use baton_core::replicas::replicas_wanted;
use baton_core::types::{NodeId, Rules};
use baton_proto::v1::NodeStatus;

pub(super) fn not_met(rules: &Rules, nodes: &[NodeStatus]) -> Vec<String> {
    let replicas = replicas_wanted(nodes.iter().filter(|node| node.keeps_files()).count());
    let mut lines = Vec::new();
    for (files, rule) in &rules.0 {
        let troubles: Vec<String> = rule.nodes.iter().filter_map(|node| trouble(*node, nodes)).collect();
        let there = rule.nodes.len() - troubles.len();
        if there < rule.wanted(&rule.nodes, replicas) {
            let place = match &rule.region {
                Some(region) => format!("in {region}"),
                None => format!("on node {}", named(&rule.nodes)),
            };
            let troubles = troubles.join(", ");
            lines.push(format!("{files} is to lie {place}, and {troubles}: those replicas lie elsewhere meanwhile"));
        }
    }
    lines
}

fn trouble(node: NodeId, nodes: &[NodeStatus]) -> Option<String> {
    let why = match nodes.iter().find(|row| row.id == node.0) {
        None => "was removed from the cluster",
        Some(row) if row.leaves => "is being removed",
        Some(row) if !row.services().files => "keeps no files",
        Some(row) if !row.reachable => "cannot be reached",
        Some(row) if row.away => "was away for long",
        Some(row) if has_full_disk(row) => "has no room",
        Some(_) => return None,
    };
    Some(format!("node {node} {why}"))
}

fn named(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::{Files, Rule, Services};

    #[test]
    fn a_rule_that_cannot_be_met_says_why() {
        let row = |id| NodeStatus { id, reachable: true, ..NodeStatus::default() };
        let serves = Some(Services { files: false, ..Services::ALL }.into());
        let nodes =
            [row(1), NodeStatus { reachable: false, ..row(2) }, row(3), row(4), NodeStatus { serves, ..row(5) }];
        let said = |on: &[u64], region: Option<&str>, replicas| {
            let nodes_named = on.iter().copied().map(NodeId).collect();
            let rule = Rule { nodes: nodes_named, region: region.map(str::to_owned), replicas };
            not_met(&Rules([(Files::new(b"*.mp3").unwrap(), rule)].into()), &nodes).join("; ")
        };
        assert_eq!(said(&[1, 3], None, None), "");
        let away = "*.mp3 is to lie on node 1, 2, and node 2 cannot be reached: those replicas lie elsewhere meanwhile";
        assert_eq!(said(&[1, 2], None, None), away);
        assert_eq!(said(&[1, 2], None, Some(1)), "", "one replica is enough there");
        assert_eq!(said(&[1, 2, 3, 4], None, None), "", "three are left for three replicas");
        let computes = said(&[1, 5], None, None);
        assert!(computes.contains("and node 5 keeps no files: those replicas lie elsewhere"), "{computes}");
        let gone = said(&[9], Some("ireland"), None);
        assert!(gone.starts_with("*.mp3 is to lie in ireland, and node 9 was removed"), "{gone}");
    }
}
