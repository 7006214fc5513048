//! Requests for slices, each with one answer. A problem with a slice is a normal answer; a gRPC status only says that
//! the transport failed.

use crate::bad::{BadMessage, Why};
use crate::checksum::{crc32c, crc32c_append};
use crate::field::{Field, at_least, at_most, enums, messages, need};
use crate::summed::Summed;
use crate::types::{few_nodes, is_a_sessions};
use crate::v1;
use baton_core::limits::SLICE_MAX;
use baton_core::mount::SliceFault;
use baton_core::types::{Ino, NodeId, SliceId};

/// Stores a slice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PutSlice {
    pub id: SliceId,
    pub data: Summed,
    /// Set between nodes: the receiver stores the slice and does not send it on.
    pub replica_only: bool,
    /// The file that the slice is written for.
    pub file: Option<Ino>,
}

/// Reads a range of a slice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetSlice {
    pub id: SliceId,
    pub at: u32,
    pub len: u32,
    /// Other nodes that may have the slice, as listed in the layout. If this is empty, the receiver only reads its own
    /// disk.
    pub nodes: Vec<NodeId>,
}

/// The nodes that have the slice on disk, the primary first.
pub type Placed = Result<Vec<NodeId>, SliceFailure>;

/// The requested bytes.
pub type SliceBytes = Result<Summed, SliceFailure>;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}: {detail}")]
pub struct SliceFailure {
    pub problem: SliceProblem,
    /// The explanation for people.
    pub detail: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SliceProblem {
    #[error("the slice is missing")]
    Missing,
    #[error("the slice is damaged")]
    Damaged,
    #[error("there is no room for the slice")]
    Full,
    #[error("the slice was refused")]
    Refused,
}

impl From<SliceProblem> for SliceFault {
    fn from(problem: SliceProblem) -> SliceFault {
        match problem {
            SliceProblem::Missing => SliceFault::Missing,
            SliceProblem::Damaged => SliceFault::Damaged,
            SliceProblem::Full => SliceFault::Full,
            SliceProblem::Refused => SliceFault::Unreachable,
        }
    }
}

enums! {
    SliceProblem = v1::SliceProblem { Missing, Damaged, Full, Refused }
}

messages! {
    GetSlice = v1::GetSlice { id, at, len, nodes } if range_is_within;
    SliceFailure = v1::SliceFailure { problem, detail };
}

/// The checksum of a slice's name and its sums, so that correct bytes under a wrong name are found.
fn seal(id: &SliceId, sums: &[u32]) -> u32 {
    let name = [id.session.0, id.number].map(u64::to_le_bytes).concat();
    sums.iter().fold(crc32c(&name), |seal, sum| crc32c_append(seal, &sum.to_le_bytes()))
}

impl From<PutSlice> for v1::PutSlice {
    fn from(PutSlice { id, data, replica_only, file }: PutSlice) -> Self {
        let seal = seal(&id, data.sums());
        let (data, sums) = data.into_parts();
        Self { id: id.into_wire(), data, replica_only, sums, seal, file: file.into_wire() }
    }
}

impl TryFrom<v1::PutSlice> for PutSlice {
    type Error = BadMessage;
    fn try_from(wire: v1::PutSlice) -> Result<PutSlice, BadMessage> {
        let v1::PutSlice { id, data, replica_only, sums, seal: sealed, file } = wire;
        let id: SliceId = need(id, "id")?;
        // Only nodes send each other slices that belong to no session.
        if !replica_only {
            is_a_sessions(&id, "id.session")?;
        }
        at_least(data.len(), 1, "data")?;
        let data = Summed::received(data, sums)?;
        if seal(&id, data.sums()) != sealed {
            return Err(Why::Changed.at("id"));
        }
        Ok(PutSlice { id, data, replica_only, file: need(file, "file")? })
    }
}

fn range_is_within(get: &GetSlice) -> Result<(), BadMessage> {
    at_least(get.len as usize, 1, "len")?;
    at_most(get.at as usize, SLICE_MAX, "at")?;
    at_most(get.len as usize, SLICE_MAX - get.at as usize, "len")?;
    few_nodes(&get.nodes)
}

impl From<Placed> for v1::Placed {
    fn from(placed: Placed) -> Self {
        use v1::placed::{Is, Nodes};
        let is = match placed {
            Ok(nodes) => Is::Nodes(Nodes { ids: nodes.into_wire() }),
            Err(failure) => Is::Failed(failure.into()),
        };
        Self { is: Some(is) }
    }
}

impl TryFrom<v1::Placed> for Placed {
    type Error = BadMessage;
    fn try_from(wire: v1::Placed) -> Result<Placed, BadMessage> {
        use v1::placed::Is;
        match wire.is.ok_or(Why::Missing.at("placed"))? {
            Is::Nodes(nodes) => {
                let nodes: Vec<NodeId> = need(nodes.ids, "nodes")?;
                at_least(nodes.len(), 1, "nodes")?;
                few_nodes(&nodes)?;
                Ok(Ok(nodes))
            }
            Is::Failed(failure) => Ok(Err(need(Some(failure), "failed")?)),
        }
    }
}

impl From<SliceBytes> for v1::SliceBytes {
    fn from(bytes: SliceBytes) -> Self {
        use v1::slice_bytes::Is;
        let is = match bytes {
            Ok(bytes) => {
                let (data, sums) = bytes.into_parts();
                Is::Got(v1::SummedBytes { data, sums })
            }
            Err(failure) => Is::Failed(failure.into()),
        };
        Self { is: Some(is) }
    }
}

impl TryFrom<v1::SliceBytes> for SliceBytes {
    type Error = BadMessage;
    fn try_from(wire: v1::SliceBytes) -> Result<SliceBytes, BadMessage> {
        use v1::slice_bytes::Is;
        match wire.is.ok_or(Why::Missing.at("slice"))? {
            Is::Got(v1::SummedBytes { data, sums }) => Ok(Ok(Summed::received(data, sums)?)),
            Is::Failed(failure) => Ok(Err(need(Some(failure), "failed")?)),
        }
    }
}
