//! Finds out whether this process may take part in the cluster as its node: see [`incarnations`](super::incarnations).

use crate::unpoisoned::unpoisoned;
use baton_core::types::NodeId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// The time that a process waits for another process with its node number to end. Other nodes notice the end of a
/// process sooner than this.
const OTHER_GOES_WITHIN: Duration = Duration::from_secs(15);

/// Whether this process is the only one with its node number, as far as the other nodes know.
#[derive(Clone)]
pub(crate) struct Alone {
    asked: Arc<Mutex<Asked>>,
    is_sure: watch::Sender<bool>,
}

#[derive(Default)]
struct Asked {
    /// The other nodes, and for each whether it has denied that there is another process, or could not be reached.
    nodes: BTreeMap<NodeId, bool>,
    /// The time at which a node first reported another process.
    doubled_since: Option<Instant>,
}

/// A node's answer to the question whether another process has this one's node number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Said {
    /// The node knows of no other process, or cannot be reached.
    None,
    /// The node knows of another process.
    Another,
}

impl Default for Alone {
    fn default() -> Alone {
        // A node without others has nobody to ask.
        Alone { asked: Arc::default(), is_sure: watch::Sender::new(true) }
    }
}

impl Alone {
    /// Adds a node. The node has to be asked, unless this process already takes part.
    pub(crate) fn will_ask(&self, node: NodeId) {
        let mut asked = self.lock();
        let is_settled = !asked.nodes.is_empty() && self.is_sure();
        asked.nodes.insert(node, is_settled);
        self.settle(&asked);
    }

    /// Forgets a node that was removed from the cluster, so that nothing waits for its answer.
    pub(crate) fn will_not_ask(&self, node: NodeId) {
        let mut asked = self.lock();
        asked.nodes.remove(&node);
        self.settle(&asked);
    }

    /// Notes a node's answer. Returns `false` if this process has to end now, because another process with its node
    /// number did not end in time.
    pub(crate) fn told(&self, node: NodeId, said: Said) -> bool {
        let mut asked = self.lock();
        match said {
            Said::None => {
                asked.nodes.entry(node).and_modify(|asked| *asked = true);
                if asked.nodes.values().all(|asked| *asked) {
                    asked.doubled_since = None;
                }
            }
            Said::Another => asked.nodes.values_mut().for_each(|asked| *asked = false),
        }
        self.settle(&asked);
        said == Said::None || asked.doubled_since.get_or_insert_with(Instant::now).elapsed() < OTHER_GOES_WITHIN
    }

    fn settle(&self, asked: &Asked) {
        self.is_sure.send_replace(asked.nodes.values().all(|asked| *asked));
    }

    /// Whether this process may take part.
    pub(crate) fn is_sure(&self) -> bool {
        *self.is_sure.borrow()
    }

    /// Waits until this process may no longer take part.
    pub(crate) async fn doubts(&self) {
        let mut is_sure = self.is_sure.subscribe();
        let _never_dropped = is_sure.wait_for(|is_sure| !is_sure).await.map(drop);
    }

    fn lock(&self) -> MutexGuard<'_, Asked> {
        unpoisoned(self.asked.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TWO: NodeId = NodeId(2);

    #[test]
    fn a_process_takes_part_when_every_other_node_was_asked() {
        let alone = Alone::default();
        assert!(alone.is_sure(), "nobody is there to ask");
        for node in [1, 3] {
            alone.will_ask(NodeId(node));
        }
        assert!(!alone.is_sure());
        assert!(alone.told(NodeId(1), Said::None) && !alone.is_sure());
        assert!(alone.told(NodeId(3), Said::None) && alone.is_sure());
        alone.will_ask(NodeId(4));
        assert!(alone.is_sure(), "a node that joins later knows no more than the others");
        assert!(alone.told(NodeId(3), Said::Another) && !alone.is_sure());
        assert!(alone.told(NodeId(3), Said::None) && !alone.is_sure(), "all are asked anew");
        assert!([1, 4].map(NodeId).into_iter().all(|node| alone.told(node, Said::None)) && alone.is_sure());
    }

    #[test]
    fn a_node_that_is_removed_while_it_is_asked_is_not_waited_for() {
        let alone = Alone::default();
        for node in [1, 2] {
            alone.will_ask(NodeId(node));
        }
        alone.told(NodeId(1), Said::None);
        alone.will_not_ask(TWO);
        assert!(alone.is_sure());
        alone.told(TWO, Said::None); // its answer was on the way
        alone.told(NodeId(1), Said::Another);
        alone.told(NodeId(1), Said::None);
        assert!(alone.is_sure());
    }

    #[test]
    fn a_process_that_stays_one_of_two_has_to_go() {
        let alone = Alone::default();
        alone.will_ask(NodeId(1));
        assert!(alone.told(NodeId(1), Said::Another));
        alone.lock().doubled_since = Some(Instant::now() - OTHER_GOES_WITHIN);
        assert!(!alone.told(NodeId(1), Said::Another));
        assert!(alone.told(NodeId(1), Said::None) && alone.told(NodeId(1), Said::Another), "the other one went");
    }
}
