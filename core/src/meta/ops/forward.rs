use crate::meta::delegation::{Records, encode, kept_with};
use crate::meta::{Answer, Op, Run, Step, Store, Txn};
use crate::types::{Cred, Ino};
use serde::{Deserialize, Serialize};

/// Runs an operation that involves [delegated](crate::meta::delegation) objects, and that their holder cannot decide
/// alone. The answer has the changes of the holder's records.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Forward {
    pub op: Box<Op>,
    /// The reserved number for the object that the operation makes.
    pub made: Option<Ino>,
    /// The delegated objects that the mount does not use before it has the answer.
    pub held: Vec<Ino>,
    /// The other objects that names in these refer to. The node that admits the command may not know these names yet.
    pub found: Vec<Ino>,
}

impl Step for Forward {
    fn run<S: Store + ?Sized>(&self, txn: &mut Txn<'_, S>, cred: &Cred) -> Run<Answer> {
        txn.must_be_unused(self.made)?;
        txn.reserved = self.made;
        let answer = Box::new(self.op.run(txn, cred)?);
        let held = txn.changes().iter().filter(|(key, _)| kept_with(key).is_some_and(|ino| txn.holds(ino)));
        let records: Records = held.map(|(key, value)| (key.clone(), value.clone())).collect();
        Ok(Answer::Records { answer, records: encode(&records)? })
    }
}
