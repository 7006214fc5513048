//! Finds clusters on the local network, for commands that were told no address.

use crate::failure::Failure;
use baton_core::types::ClusterId;
use baton_node::discovery::{Clusters, NoSearch, Search};
use std::collections::BTreeMap;
use std::time::Duration;

/// The time for all answers. A network answers within a tenth of a second. A node that missed the question hears it
/// again after one second.
pub(crate) const ANSWERED_WITHIN: Duration = Duration::from_millis(1500);
/// After the first answer, the search ends when no other node has answered for this long. A node that has just spoken is
/// silent for a second, so a shorter search would miss a second cluster that has just begun, and choose the first one.
const ALL_ANSWERED: Duration = Duration::from_millis(1200);

impl From<NoSearch> for Failure {
    fn from(why: NoSearch) -> Failure {
        Failure::Failed(why.to_string())
    }
}

/// Returns everything that answers.
pub(crate) fn all() -> Result<Clusters, Failure> {
    let mut search = Search::begin()?;
    search.listen(ANSWERED_WITHIN, ANSWERED_WITHIN)?;
    Ok(search.clusters())
}

/// Returns the nodes of the only cluster that answers, or `None` if no cluster answers in time.
pub(crate) fn the_only_cluster(patience: Duration) -> Result<Option<Vec<String>>, Failure> {
    let mut search = Search::begin()?;
    search.listen(patience, ALL_ANSWERED)?;
    let clusters = search.clusters();
    match clusters.len() {
        0 | 1 => Ok(clusters.into_values().next().map(|nodes| nodes.into_values().collect())),
        found => Err(Failure::Usage(format!(
            "{found} clusters answer on the local network. Name a node of the one that you want:{}",
            listed(&clusters)
        ))),
    }
}

pub(crate) fn name(cluster: ClusterId) -> String {
    format!("{:016x}", cluster.0)
}

/// Returns a line for each cluster, each after a line break.
pub(crate) fn listed(clusters: &Clusters) -> String {
    let line = |(cluster, nodes): (&ClusterId, &BTreeMap<_, String>)| {
        let addresses: Vec<&str> = nodes.values().map(String::as_str).collect();
        format!("\n  cluster {}: {}", name(*cluster), addresses.join(","))
    };
    clusters.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::types::NodeId;

    #[test]
    fn clusters_are_listed_with_what_can_be_typed() {
        let nodes = [(NodeId(1), "a:1".to_owned()), (NodeId(2), "b:2".to_owned())];
        let clusters = Clusters::from([(ClusterId(0xab), nodes.into())]);
        assert_eq!(listed(&clusters), "\n  cluster 00000000000000ab: a:1,b:2");
    }
}
