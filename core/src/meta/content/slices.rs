//! The reference counts of slices. Each extent that names a slice counts once, and the slice is deleted with the last
//! one.

use crate::limits::SLICE_MAX;
use crate::meta::txn::damaged;
use crate::meta::{Key, Run, SliceInfo, Store, Txn, Value};
use crate::types::{Errno, Ino, NodeId, SliceId};
use serde::{Deserialize, Serialize};

/// A slice that the listed nodes have on disk, and its length.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceRef {
    pub id: SliceId,
    pub len: u32,
    pub nodes: Vec<NodeId>,
}

pub(crate) fn slice_info<S: Store + ?Sized>(txn: &Txn<'_, S>, id: SliceId) -> Run<Option<SliceInfo>> {
    match txn.get(&Key::Slice(id))? {
        Some(Value::Slice(info)) => Ok(Some(info)),
        Some(_) => Err(damaged()),
        None => Ok(None),
    }
}

/// Adds a reference to a slice, for an extent of this file. `new` describes a slice that may be new.
pub(super) fn refer<S: Store + ?Sized>(txn: &mut Txn<'_, S>, ino: Ino, id: SliceId, new: Option<&SliceRef>) -> Run<()> {
    let mut info = match (slice_info(txn, id)?, new) {
        (Some(info), _) => info,
        (None, Some(new)) => SliceInfo { len: new.len, nodes: new.nodes.clone(), refs: 0, file: ino, shared: None },
        (None, None) => return Err(damaged()),
    };
    let displaced = if info.file == ino { None } else { info.shared.replace(ino) };
    if let Some(displaced) = displaced.filter(|other| *other != ino)
        && txn.inherits_slices
        && txn.find_inode(info.file)?.is_none_or(|first| first.nlink == 0)
    {
        info.file = displaced;
    }
    info.refs = info.refs.checked_add(1).ok_or(Errno::EMLINK)?;
    txn.put(Key::Slice(id), Value::Slice(info));
    Ok(())
}

/// Removes a reference to a slice, and deletes the slice with the last one.
pub(super) fn release<S: Store + ?Sized>(txn: &mut Txn<'_, S>, id: SliceId) -> Run<()> {
    let mut info = slice_info(txn, id)?.ok_or_else(damaged)?;
    info.refs = info.refs.checked_sub(1).ok_or_else(damaged)?;
    if info.refs == 0 {
        txn.delete(Key::Slice(id));
    } else {
        txn.put(Key::Slice(id), Value::Slice(info));
    }
    Ok(())
}

/// Checks what a peer says about a slice before it becomes part of the state.
pub(crate) fn check_slice<S: Store + ?Sized>(txn: &Txn<'_, S>, slice: &SliceRef) -> Run<()> {
    let known_otherwise = slice_info(txn, slice.id)?.is_some_and(|info| info.len != slice.len);
    if slice.len == 0 || slice.len as usize > SLICE_MAX || slice.nodes.is_empty() || known_otherwise {
        return Err(Errno::EINVAL.into());
    }
    Ok(())
}
