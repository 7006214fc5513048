//! Sends requests for slices.

use crate::addressee::Addressee;
use crate::attachment::{Attaching, detach_put};
use crate::slices::{GetSlice, PutSlice, SliceFailure};
use crate::summed::Summed;
use crate::{SLICE_MESSAGE_MAX, v1};
use baton_core::mount::SliceFault;
use baton_core::types::NodeId;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The client with which mounts and nodes store and read slices. A failed transport or a wrong answer counts as
/// [`SliceFault::Unreachable`].
#[derive(Clone)]
pub struct SlicesClient {
    grpc: v1::slices_client::SlicesClient<Attaching>,
    to: Addressee,
}

impl SlicesClient {
    pub fn new(channel: Channel) -> SlicesClient {
        let grpc = v1::slices_client::SlicesClient::new(Attaching(channel));
        SlicesClient { grpc: grpc.max_decoding_message_size(SLICE_MESSAGE_MAX), to: Addressee::default() }
    }

    /// Has all other nodes refuse the requests.
    pub fn only_for(self, to: Addressee) -> SlicesClient {
        SlicesClient { to, ..self }
    }

    fn address<T>(&self, mut request: Request<T>) -> Request<T> {
        self.to.put_in(request.metadata_mut());
        request
    }

    /// Stores a slice, and returns the nodes that have it.
    pub async fn put(mut self, put: PutSlice) -> Result<Vec<NodeId>, SliceFault> {
        outcome(self.grpc.put(self.address(detach_put(put.into()))).await)
    }

    /// Reads a range of a slice, and compares the bytes with their checksums.
    pub async fn get(mut self, get: GetSlice) -> Result<Summed, SliceFault> {
        let (id, len) = (get.id, get.len as usize);
        let got: Summed = outcome(self.grpc.get(self.address(Request::new(v1::GetSlice::from(get)))).await)?;
        if !got.is_whole() {
            tracing::warn!(slice = %id, "bytes changed on their way from a node: they are asked for again");
            return Err(SliceFault::Unreachable);
        }
        if got.data().len() == len { Ok(got) } else { Err(SliceFault::Unreachable) }
    }
}

fn outcome<T>(answer: Result<Response<impl TryInto<Result<T, SliceFailure>>>, Status>) -> Result<T, SliceFault> {
    let answer = answer.ok().and_then(|answer| answer.into_inner().try_into().ok());
    answer.ok_or(SliceFault::Unreachable)?.map_err(|failure| failure.problem.into())
}
