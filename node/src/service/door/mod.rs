//! # The door: every connection and every request passes here
//!
//! ```text
//!   proof --> `porter` --> a `caller` for as long as the connection lasts
//!   request + caller --> `rules` --> the caller's `account` --> the service
//! ```
//! The door decides which *methods* a caller may use. The machine decides which files, because only the state knows.
//!
//! Invariants:
//! * a request is refused before its body is read;
//! * a method that `rules` does not list is for operators;
//! * a guest's connections end when this node has applied a change of the guest's row.

mod account;
mod caller;
mod porter;
mod quota;
mod rules;

pub(super) use caller::{Caller, Role};
pub(super) use porter::Porter;
pub(super) use quota::Quota;

use crate::disk::OwnSlices;
use baton_proto::{attach_data, receive_put};
use bytes::Bytes;
use http_body_util::BodyExt;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::service::Routes;

/// The services, behind the rules.
#[derive(Clone)]
pub(super) struct Door {
    pub(super) routes: Routes,
    pub(super) own: Arc<OwnSlices>,
}

impl Door {
    async fn pass(mut self, mut request: Request<Body>) -> Result<Response<Body>, Status> {
        let (caller, method) = (Caller::of(request.extensions())?, request.uri().clone());
        let permit = rules::let_in(&caller, method.path()).await?;
        if method.path() == "/baton.v1.Slices/Put" {
            request = receive_put(request, |len| self.own.memory_for(len)).await?;
        }
        let Ok(response) = self.routes.call(request).await.map(attach_data);
        Ok(match permit {
            Some(permit) => response.map(|body| holding(body, permit)),
            None => response,
        })
    }
}

impl Service<Request<Body>> for Door {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let passing = self.clone().pass(request);
        Box::pin(async { Ok(passing.await.unwrap_or_else(Status::into_http)) })
    }
}

/// Has an answer hold its request's permit until it has been sent. The connection drops a body as soon as it has queued
/// the last frame, so each frame holds the permit too.
fn holding(body: Body, permit: impl Send + Sync + 'static) -> Body {
    let permit = Arc::new(permit);
    Body::new(
        body.map_frame(move |frame| frame.map_data(|data| Bytes::from_owner(Queued { data, _permit: permit.clone() }))),
    )
}

struct Queued<P> {
    data: Bytes,
    _permit: Arc<P>,
}

impl<P> AsRef<[u8]> for Queued<P> {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use super::super::LIMITS;
    use super::*;
    use crate::disk::Room;
    use crate::storage::SliceStore;
    use baton_core::types::{NodeId, SessionId, SliceId};
    use baton_proto::connection::{self, Accepted, Credentials};
    use baton_proto::v1::{self, slices_server};
    use baton_proto::{Placed, PutSlice, SlicesClient, Summed, attach_put};
    use tokio::net::TcpListener;
    use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
    use tokio_stream::StreamExt;

    /// A service that passes on the data of each slice.
    struct Telling(UnboundedSender<Bytes>);

    #[tonic::async_trait]
    impl slices_server::Slices for Telling {
        async fn put(&self, request: tonic::Request<v1::PutSlice>) -> Result<tonic::Response<v1::Placed>, Status> {
            self.0.send(attach_put(request).data).unwrap();
            Ok(tonic::Response::new(Placed::Ok(vec![NodeId(1)]).into()))
        }

        async fn get(&self, _: tonic::Request<v1::GetSlice>) -> Result<tonic::Response<v1::SliceBytes>, Status> {
            Err(Status::unimplemented("this service keeps nothing"))
        }
    }

    #[tokio::test]
    async fn a_long_slice_comes_from_a_connection_into_the_memory_of_the_store() {
        let (folder, data) = (tempfile::tempdir().unwrap(), Bytes::from_iter((0..1_000_000).map(|at| at as u8)));
        let store = Arc::new(SliceStore::open(folder.path()).unwrap().0);
        let next_memory = store.memory_for(data.len()).unwrap().as_ref().as_ptr();
        let own = Arc::new(OwnSlices::new(store, Room::new(folder.path().into()), tokio::runtime::Handle::current()));
        let (tell, mut told) = unbounded_channel();
        let door = Door { routes: Routes::new(slices_server::SlicesServer::new(Telling(tell))), own };

        let (port, me) = (TcpListener::bind("127.0.0.1:0").await.unwrap(), Credentials::plaintext());
        let address = port.local_addr().unwrap().to_string();
        let caller = Caller { role: Role::Operator, name: "".into(), from: "".into(), key: None, is_at_socket: false };
        let accept = move |arrival| Accepted::new(arrival, caller.clone(), std::future::pending());
        let taken = connection::incoming(Some(port), None, LIMITS, &me).map(move |(_, arrival)| arrival.map(&accept));
        tokio::spawn(connection::server(LIMITS).serve_with_incoming(door, taken));

        let client = SlicesClient::new(connection::connect(&address, LIMITS, &me).await.unwrap());
        let id = SliceId { session: SessionId(1), number: 1 };
        client.put(PutSlice { id, data: Summed::new(data.clone()), replica_only: true, file: None }).await.unwrap();
        let arrived = told.recv().await.unwrap();
        assert!(arrived == data && arrived.as_ptr() == next_memory);
    }

    #[tokio::test]
    async fn bytes_that_wait_in_a_connection_keep_their_permit() {
        let permit = Arc::new(());
        let queued = holding(Body::new(String::from("unread")), permit.clone()).frame().await;
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(queued);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
