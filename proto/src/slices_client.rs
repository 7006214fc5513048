//! Sends requests for slices.

use crate::attachment::{Attaching, detach_put};
use crate::slices::{GetSlice, PutSlice, SliceFailure};
use crate::summed::Summed;
use crate::{SLICE_MESSAGE_MAX, v1};
use baton_core::mount::SliceFault;
use baton_core::types::NodeId;
use tonic::transport::Channel;
use tonic::{Response, Status};

/// The client with which mounts and nodes store and read slices. A failed transport or a wrong answer counts as
/// [`SliceFault::Unreachable`].
#[derive(Clone)]
pub struct SlicesClient(v1::slices_client::SlicesClient<Attaching>);

impl SlicesClient {
    pub fn new(channel: Channel) -> SlicesClient {
        SlicesClient(
            v1::slices_client::SlicesClient::new(Attaching(channel)).max_decoding_message_size(SLICE_MESSAGE_MAX),
        )
    }

    /// Stores a slice, and returns the nodes that have it.
    pub async fn put(mut self, put: PutSlice) -> Result<Vec<NodeId>, SliceFault> {
        outcome(self.0.put(detach_put(put.into())).await)
    }

    /// Reads a range of a slice. The caller has to compare the bytes with their checksums.
    pub async fn get(mut self, get: GetSlice) -> Result<Summed, SliceFault> {
        let len = get.len as usize;
        let got: Summed = outcome(self.0.get(v1::GetSlice::from(get)).await)?;
        if got.data().len() == len { Ok(got) } else { Err(SliceFault::Unreachable) }
    }
}

fn outcome<T>(answer: Result<Response<impl TryInto<Result<T, SliceFailure>>>, Status>) -> Result<T, SliceFault> {
    let answer = answer.ok().and_then(|answer| answer.into_inner().try_into().ok());
    answer.ok_or(SliceFault::Unreachable)?.map_err(|failure| failure.problem.into())
}
