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
use http_body_util::BodyExt;
use std::convert::Infallible;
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
            // The request is under way until its answer has been sent, so the answer's body holds the permit.
            let holding = move |error| {
                let _held = &permit;
                error
            };
            Ok(attach_data(routes.call(request).await?).map(|body| Body::new(body.map_err(holding))))
        })
    }
}
