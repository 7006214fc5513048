//! The node and the cluster for which a request is meant.
//!
//! All nodes have the same key, and an address may pass from one node to another. Without the node's name, one disk could
//! count as two replicas. A client names only its cluster: in any other one, its inode numbers, slices and positions in
//! the log mean something else.

use baton_core::types::{ClusterId, NodeId};
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

const NODE: &str = "baton-node";
const CLUSTER: &str = "baton-cluster";

#[derive(Clone, Copy, Debug, Default)]
pub struct Addressee {
    pub node: Option<NodeId>,
    /// A node with an empty disk does not know its cluster yet, and neither does a new client.
    pub cluster: Option<ClusterId>,
}

impl Addressee {
    pub fn any_node_of(cluster: Option<ClusterId>) -> Addressee {
        Addressee { node: None, cluster }
    }

    pub fn put_in(self, headers: &mut MetadataMap) {
        let named = [self.node.map(|node| (NODE, node.0)), self.cluster.map(|cluster| (CLUSTER, cluster.0))];
        named.into_iter().flatten().for_each(|(name, number)| _ = headers.insert(name, number.into()));
    }

    /// Fails if a request names another addressee. Older builds name none.
    pub fn must_be_meant(self, headers: &MetadataMap) -> Result<(), Status> {
        let differs = |name, own| headers.get(name).is_some_and(|meant| *meant != MetadataValue::from(own));
        if self.cluster.is_some_and(|own| differs(CLUSTER, own.0)) {
            return Err(Status::failed_precondition(
                "it belongs to another cluster. If the cluster was made anew, end this mount or command and start it again",
            ));
        }
        if self.node.is_some_and(|own| differs(NODE, own.0)) {
            return Err(Status::failed_precondition("this request is meant for another node"));
        }
        Ok(())
    }

    /// Does the same for a stream. A node with an empty disk may still join any cluster while the stream lasts.
    pub fn must_stay_meant(self, headers: &MetadataMap) -> Result<(), Status> {
        if self.cluster.is_none() && headers.contains_key(CLUSTER) {
            return Err(Status::unavailable("it has not joined a cluster yet"));
        }
        self.must_be_meant(headers)
    }
}
