use super::door::{Caller, Role};
use crate::activity::Meter;
use crate::disk::OwnSlices;
use crate::peers::Identity;
use crate::slices::Slices;
use crate::storage::Cache;
use baton_core::mount::{SliceFault, SlicePart};
use baton_proto::v1::{self, slices_server};
use baton_proto::{GetSlice, Placed, PutSlice, SliceBytes, SliceFailure, SliceProblem, attach_put, detach_data};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tonic::{Request, Response, Status};

/// The most slices that are stored for mounts at once, and the most that are read; each may take 4 MiB of memory.
const UNDER_WAY_MAX: usize = 64;

pub(crate) struct SlicesService {
    identity: Identity,
    pub(super) own: Arc<OwnSlices>,
    slices: Arc<Slices>,
    meter: Arc<Meter>,
    puts: Semaphore,
    /// Reads have their own permits, because writes may wait for other nodes.
    gets: Semaphore,
}

impl SlicesService {
    pub(crate) fn new(
        identity: Identity,
        own: Arc<OwnSlices>,
        slices: Arc<Slices>,
        meter: Arc<Meter>,
    ) -> SlicesService {
        let [puts, gets] = [UNDER_WAY_MAX; 2].map(Semaphore::new);
        SlicesService { identity, own, slices, meter, puts, gets }
    }
}

#[tonic::async_trait]
impl slices_server::Slices for SlicesService {
    async fn put(&self, request: Request<v1::PutSlice>) -> Result<Response<v1::Placed>, Status> {
        match request.get_ref().replica_only {
            true => self.identity.must_be_meant(&request)?,
            // A node with an empty disk does not know yet how many replicas its cluster needs.
            false => self.identity.must_stay_meant(&request)?,
        }
        let caller = Caller::of(request.extensions())?;
        let PutSlice { id, data, replica_only, file } = PutSlice::try_from(attach_put(request))?;
        if let Role::Limited(account) = &caller.role
            && (replica_only || !self.slices.is_open_to(account.who, id))
        {
            return Err(
                caller.refuse("Slices/Put", Status::permission_denied("a mount stores only its own new slices"))
            );
        }
        // A request from another node never waits for this room, because two primaries could then wait for each other.
        let outcome = if replica_only {
            self.own.put(id, data, Cache::Bypass).await.map(|()| vec![self.identity.me()])
        } else {
            let _room = self.puts.acquire().await.map_err(|_| Status::unavailable("the node stops"))?;
            self.slices.put(id, data, file).await
        };
        let placed: Placed = outcome.map_err(failure);
        Ok(Response::new(placed.into()))
    }

    async fn get(&self, request: Request<v1::GetSlice>) -> Result<Response<v1::SliceBytes>, Status> {
        self.identity.must_be_meant(&request)?;
        let caller = Caller::of(request.extensions())?;
        let GetSlice { id, at, len, nodes } = GetSlice::try_from(request.into_inner())?;
        if let Role::Limited(account) = &caller.role
            && !account.was_shown(id, at, len)
        {
            caller.refuse("Slices/Get", Status::not_found("this node has not shown these bytes in a layout"));
            return Ok(Response::new(SliceBytes::Err(failure(SliceFault::Missing)).into()));
        }
        let _room = match nodes.is_empty() {
            true => None,
            false => Some(self.gets.acquire().await.map_err(|_| Status::unavailable("the node stops"))?),
        };
        // Only a mount names the nodes that have the slice.
        if !nodes.is_empty() {
            self.meter.read(len);
        }
        let got: SliceBytes = self.slices.get(SlicePart { id, at, len, nodes }).await.map_err(failure);
        Ok(detach_data(got.into()))
    }
}

fn failure(fault: SliceFault) -> SliceFailure {
    let (problem, detail) = match fault {
        SliceFault::Missing => (SliceProblem::Missing, "no node that was asked has it"),
        SliceFault::Damaged => (SliceProblem::Damaged, "no good replica was found"),
        SliceFault::Full => (SliceProblem::Full, "too few nodes have room"),
        SliceFault::Unreachable => (SliceProblem::Refused, "too few nodes can be reached"),
    };
    SliceFailure { problem, detail: detail.into() }
}
