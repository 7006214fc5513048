use super::Replay;
use crate::meta::{Answer, Run, Step, Store, Txn};
use crate::types::Cred;
use serde::{Deserialize, Serialize};

/// Repeats writes to several delegated files: all of them, or none.
///
/// Programs have made the parts of these writes in turns, and the mount has merged those of each file. So a state with
/// only some of the writes is one that the programs never had.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplayWrites {
    pub writes: Vec<Replay>,
}

impl Step for ReplayWrites {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        // The writes share the bound of one operation. A write that replaces more extents covers them.
        txn.extents_at_once = txn.extents_at_once.div_ceil(self.writes.len().max(1));
        self.writes.iter().try_fold(Answer::Done, |_, write| write.run(txn, cred))
    }
}
