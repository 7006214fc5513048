//! # One process for each node
//!
//! A cloned machine or a copied disk leads to a second process with the same node number. If both take part, their
//! votes and acknowledgements count as those of one node, and acknowledged data is lost. So every greeting carries the
//! *incarnation* of its node (a number drawn when the process starts), and every node knows the incarnations with which
//! it has streams ([`Incarnations`]):
//!
//! ```text
//!   node 2, incarnation a ==streams== node 1        node 2, incarnation b: is there another one of my number?
//!                                       | <----------------------------'
//!                                       '-- yes, at 10.0.0.2 -->  waits; it ends when that is still so after a while
//! ```
//!
//! * The process that comes second has to end. The first process has all the data that it acknowledged, and the second
//!   process may lack some of it.
//! * A process neither sends nor accepts messages as a node until every other node that it can reach has said that no
//!   other process has its number ([`Alone`](super::alone::Alone)). So two processes never take part at the same time,
//!   if any node is connected to the first.
//! * A process that starts again after a loss of power, or was cut off, meets streams of its own earlier incarnation.
//!   These end within seconds, because nothing answers on them, and the process waits for longer than that.
//! * A process that was cut off from all others may find another process in its place when it comes back. Then the
//!   returning process has to end, because the other one has taken part since.

use crate::unpoisoned::unpoisoned;
use baton_core::types::NodeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// The incarnations of other nodes with which this node has streams.
#[derive(Clone, Default)]
pub(crate) struct Incarnations(Arc<Mutex<BTreeMap<NodeId, Incarnation>>>);

struct Incarnation {
    number: u64,
    /// The machine's address for error messages, if it is known.
    at: String,
    streams: usize,
}

/// A stream with one incarnation of a node. While the stream lasts, no other incarnation of that node is accepted.
pub(crate) struct Stream {
    incarnations: Incarnations,
    node: NodeId,
}

impl Incarnations {
    /// Returns the address of another incarnation of this node, if there is one.
    pub(crate) fn another(&self, node: NodeId, incarnation: u64) -> Option<String> {
        self.lock().get(&node).filter(|known| known.number != incarnation).map(|known| known.at.clone())
    }

    /// Whether there is a stream with this node, in either direction.
    pub(crate) fn has(&self, node: NodeId) -> bool {
        self.lock().contains_key(&node)
    }

    /// Begins a stream with this incarnation of a node. If there are streams with another incarnation, returns that
    /// one's address as an error.
    pub(crate) fn begin(&self, node: NodeId, incarnation: u64, at: &str) -> Result<Stream, String> {
        let mut incarnations = self.lock();
        let known = incarnations.entry(node).or_insert_with(|| Incarnation {
            number: incarnation,
            at: at.to_owned(),
            streams: 0,
        });
        if known.number != incarnation {
            return Err(known.at.clone());
        }
        known.streams += 1;
        Ok(Stream { incarnations: self.clone(), node })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, Incarnation>> {
        unpoisoned(self.0.lock())
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        let mut incarnations = self.incarnations.lock();
        if let Some(incarnation) = incarnations.get_mut(&self.node) {
            incarnation.streams -= 1;
            if incarnation.streams == 0 {
                incarnations.remove(&self.node);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: NodeId = NodeId(2);

    #[test]
    fn a_second_incarnation_is_refused_while_there_are_streams_with_the_first() {
        let incarnations = Incarnations::default();
        let streams = [(); 2].map(|()| incarnations.begin(TWO, 7, "10.0.0.2").ok().unwrap());
        assert_eq!(incarnations.begin(TWO, 8, "10.0.0.9").err().as_deref(), Some("10.0.0.2"));
        assert_eq!(incarnations.another(TWO, 8).as_deref(), Some("10.0.0.2"));
        assert_eq!(incarnations.another(TWO, 7), None);
        assert!(incarnations.begin(NodeId(3), 8, "10.0.0.9").is_ok());
        let [first, second] = streams;
        drop(first);
        assert!(incarnations.begin(TWO, 8, "10.0.0.9").is_err());
        drop(second);
        assert!(incarnations.begin(TWO, 8, "10.0.0.9").is_ok(), "a node that is started again is another incarnation");
    }
}
