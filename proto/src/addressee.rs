//! The node for which another node's request is meant. All nodes have the same key, and an address may pass from one
//! node to another. Without this header, one disk could count as two replicas. A mount names only its cluster.

use baton_core::types::{ClusterId, NodeId};
use tonic::Status;
use tonic::metadata::{MetadataMap, MetadataValue};

const NODE: &str = "baton-node";
const CLUSTER: &str = "baton-cluster";

#[derive(Clone, Copy, Debug)]
pub struct Addressee {
    pub node: NodeId,
    /// A node with an empty disk does not know its cluster yet.
    pub cluster: Option<ClusterId>,
}

impl Addressee {
    fn headers(self) -> impl Iterator<Item = (&'static str, u64)> {
        std::iter::once((NODE, self.node.0)).chain(self.cluster.map(|cluster| (CLUSTER, cluster.0)))
    }

    pub fn put_in(self, headers: &mut MetadataMap) {
        self.headers().for_each(|(name, number)| _ = headers.insert(name, number.into()));
    }

    /// Fails if a request names another addressee. Older nodes name none.
    pub fn must_be_meant(self, headers: &MetadataMap) -> Result<(), Status> {
        let differs = |(name, own)| headers.get(name).is_some_and(|meant| *meant != MetadataValue::from(own));
        if self.headers().any(differs) {
            return Err(Status::failed_precondition("this request is meant for another node"));
        }
        Ok(())
    }
}

/// The cluster that a mount has worked with. In any other one, its inode numbers and slices mean other files.
#[derive(Clone, Copy, Debug)]
pub struct HomeCluster(pub ClusterId);

impl HomeCluster {
    pub fn put_in(self, headers: &mut MetadataMap) {
        headers.insert(CLUSTER, self.0.0.into());
    }

    /// Fails if a request names a cluster that this node is not in. A node with an empty disk may still join any.
    pub fn must_be(own: Option<ClusterId>, headers: &MetadataMap) -> Result<(), Status> {
        match (headers.get(CLUSTER), own) {
            (Some(_), None) => Err(Status::unavailable("it has not joined a cluster yet")),
            (Some(home), Some(own)) if *home != MetadataValue::from(own.0) => Err(Status::failed_precondition(
                "it belongs to another cluster. If the cluster was made anew, end this mount or command and start it again",
            )),
            _ => Ok(()),
        }
    }
}
