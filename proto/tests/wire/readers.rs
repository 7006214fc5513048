//! The code that meets a stranger's bytes. The random tests and the guided fuzzer both feed it.

use baton_core::meta::ops::{CreateWhole, FallocateHow};
use baton_core::meta::{Memory, Op, Step, Txn, changes, decode_key, decode_value, format};
use baton_core::protocol::{ToPeer, decode_batch};
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{AccessChange, Cred, Ino, Name, Owner, SessionId, Stamp};
use baton_proto::{
    BadMessage, GetSlice, PeerFrame, Placed, PutSlice, SliceBytes, SnapshotRequest, Standing, WatchRequest, v1,
};
use prost::Message;

/// Reads a message and decodes it. An accepted message must be accepted again after it is encoded.
fn survives<W, T>(bytes: &[u8])
where
    W: Message + Default + From<T>,
    T: TryFrom<W, Error = BadMessage> + Clone,
{
    if let Ok(wire) = W::decode(bytes)
        && let Ok(ours) = T::try_from(wire)
    {
        let again = W::decode(W::from(ours).encode_to_vec().as_slice()).expect("prost reads its own output");
        assert!(T::try_from(again).is_ok());
    }
}

/// Gives the bytes to each decoder of the wire, the log and the state.
pub(crate) fn every_kind_survives(bytes: &[u8]) {
    survives::<v1::ToNode, ToNode>(bytes);
    survives::<v1::ToMount, ToMount>(bytes);
    survives::<v1::PeerFrame, PeerFrame>(bytes);
    survives::<v1::ToPeer, ToPeer>(bytes);
    survives::<v1::RaftMessage, raft::eraftpb::Message>(bytes);
    survives::<v1::PutSlice, PutSlice>(bytes);
    survives::<v1::GetSlice, GetSlice>(bytes);
    survives::<v1::Placed, Placed>(bytes);
    survives::<v1::SliceBytes, SliceBytes>(bytes);
    survives::<v1::SnapshotRequest, SnapshotRequest>(bytes);
    survives::<v1::AccessChange, AccessChange>(bytes);
    survives::<v1::Standing, Standing>(bytes);
    survives::<v1::WatchRequest, WatchRequest>(bytes);
    survives::<v1::ChangeBatch, changes::Batch>(bytes);
    let _refused_or_read = (decode_batch(bytes), decode_key(bytes), decode_value(bytes));
}

/// Runs the messages that pass the checks over a small tree. A panic here would stop every node.
pub(crate) fn run_all(messages: impl Iterator<Item = v1::ToNode>) -> Memory {
    let mut state = Memory::default();
    state.apply(format(Stamp::default(), Owner::ROOT));
    let apply = |state: &mut Memory, op: Op| {
        let mut txn = Txn::new(&*state, Stamp::default());
        txn.session = Some(SessionId(1));
        if op.run(&mut txn, &Cred::ROOT).is_ok() {
            let changes = txn.into_changes();
            state.apply(changes);
        }
    };
    for name in [b"a", b"b", b"c", b"d"].map(|name| Name::new(name).unwrap()) {
        apply(
            &mut state,
            CreateWhole { dir: Ino::ROOT, name, mode: 0o644, mtime: Stamp::default(), data: vec![7; 5000].into() }
                .into(),
        );
    }
    for message in messages.filter_map(|message| message.try_into().ok()) {
        match message {
            ToNode::Ask { cred, query, .. } => drop(query.run(&mut Txn::new(&state, Stamp::default()), &cred)),
            ToNode::Commands(commands) => {
                // The leader refuses to reserve more than the disks have.
                let fits =
                    |op: &Op| !matches!(op, Op::Fallocate(op) if op.len > 1 << 50 && op.how != FallocateHow::PunchHole);
                commands.into_iter().map(|command| command.op).filter(fits).for_each(|op| apply(&mut state, op));
            }
            _ => {}
        }
    }
    state
}
