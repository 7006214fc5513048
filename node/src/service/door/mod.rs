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

use baton_proto::attach_data;
use bytes::Bytes;
use http_body_util::BodyExt;
use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::http::{Request, Response};
use tonic::codegen::{BoxFuture, Service};
use tonic::service::Routes;

/// The services, behind the rules.
#[derive(Clone)]
pub(super) struct Door(pub(super) Routes);

impl Service<Request<Body>> for Door {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Response<Body>, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (mut routes, caller, method) = (self.0.clone(), Caller::of(request.extensions()), request.uri().clone());
        Box::pin(async move {
            let permit = match async { rules::let_in(&caller?, method.path()).await }.await {
                Ok(Some(permit)) => permit,
                Ok(None) => return routes.call(request).await.map(attach_data),
                Err(refusal) => return Ok(refusal.into_http()),
            };
            Ok(attach_data(routes.call(request).await?).map(|body| holding(body, permit)))
        })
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
    use super::*;

    #[tokio::test]
    async fn bytes_that_wait_in_a_connection_keep_their_permit() {
        let permit = Arc::new(());
        let queued = holding(Body::new(String::from("unread")), permit.clone()).frame().await;
        assert_eq!(Arc::strong_count(&permit), 2);
        drop(queued);
        assert_eq!(Arc::strong_count(&permit), 1);
    }
}
