//! # The HTTP server for the metrics and the page
//!
//! The server only shows things, and has a thread of its own. Pages of another origin get nothing:
//! * a request that names another origin is refused, and no answer may be embedded or framed;
//! * a request must name this server by its IP address, as `localhost`, or as its operator did. Anybody can let another
//!   name point here (DNS rebinding). Only metrics that were opened to the network are served under any name.

use crate::failure::Failure;
use crate::say::say;
use hyper::header::{self, HeaderValue};
use hyper::http::uri::Authority;
use hyper::server::conn::http1;
use hyper::{Method, StatusCode};
use hyper_util::rt::TokioIo;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The time for a client to ask, and to take the answer.
const PATIENCE: Duration = Duration::from_secs(20);
const CONNECTIONS_MAX: usize = 64;
/// The most answers that are made at once.
const THREADS_MAX: usize = 4;

pub(crate) type Request = hyper::http::request::Parts;
pub(crate) type Response = hyper::Response<String>;

struct Server<M, P> {
    /// The address as the operator named it.
    named: Option<String>,
    at: SocketAddr,
    metrics: M,
    page: P,
}

/// Serves `metrics` at /metrics and `page` at all other paths, for as long as the process lives. Prints and returns the
/// address. `place` is that address, or `none` to serve nothing. By default, it is the port `usual` of this machine, or
/// any port if that one is taken.
pub(crate) fn serve(
    place: Option<&str>,
    usual: u16,
    metrics: impl Fn() -> String + Send + Sync + 'static,
    page: impl Fn(&Request) -> Option<Response> + Send + Sync + 'static,
) -> Result<Option<SocketAddr>, Failure> {
    let listener = match place {
        Some("none") => return Ok(None),
        Some(place) => TcpListener::bind(place).map_err(Failure::io(format!("serve metrics at {place}")))?,
        None => TcpListener::bind((Ipv4Addr::LOCALHOST, usual))
            .or_else(|_| TcpListener::bind((Ipv4Addr::LOCALHOST, 0)))
            .map_err(Failure::io("find a free port for the metrics"))?,
    };
    let at = listener.local_addr().map_err(Failure::io("serve metrics"))?;
    let server = Server { named: place.map(str::to_owned), at, metrics, page };
    Arc::new(server).start(listener).map_err(Failure::io("serve metrics"))?;
    say!("metrics at http://{at}/metrics");
    Ok(Some(at))
}

impl<M, P> Server<M, P>
where
    M: Fn() -> String + Send + Sync + 'static,
    P: Fn(&Request) -> Option<Response> + Send + Sync + 'static,
{
    fn start(self: Arc<Self>, listener: TcpListener) -> std::io::Result<()> {
        let runtime =
            tokio::runtime::Builder::new_current_thread().max_blocking_threads(THREADS_MAX).enable_all().build()?;
        listener.set_nonblocking(true)?;
        let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
        std::thread::Builder::new().name("baton-web".into()).spawn(move || runtime.block_on(self.accept(listener)))?;
        Ok(())
    }

    async fn accept(self: Arc<Self>, listener: tokio::net::TcpListener) {
        let room = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        while let Ok(place) = room.clone().acquire_owned().await {
            let Ok((stream, _)) = listener.accept().await else {
                // The process may have run out of file descriptors.
                tokio::time::sleep(Duration::from_millis(100)).await;
                continue;
            };
            // The place stays taken until the answer is made, even if the client hangs up before.
            let held = Arc::new((self.clone(), place));
            let answer = hyper::service::service_fn(move |request| {
                let (held, (request, _body)) = (held.clone(), request.into_parts());
                tokio::task::spawn_blocking(move || held.0.answer(&request))
            });
            let served = http1::Builder::new().keep_alive(false).serve_connection(TokioIo::new(stream), answer);
            tokio::spawn(tokio::time::timeout(PATIENCE, served));
        }
    }

    fn answer(&self, request: &Request) -> Response {
        let host = field(request, "host").unwrap_or_default();
        let wants_metrics = request.uri.path() == "/metrics";
        let is_public = wants_metrics && !self.at.ip().is_loopback();
        if !(is_public || is_address(host) || self.named.as_deref() == Some(host)) {
            return refusal(StatusCode::FORBIDDEN, "name this server by its IP address, or as localhost");
        }
        if is_foreign(request, host) {
            return refusal(StatusCode::FORBIDDEN, "pages of another origin get nothing: type the address yourself");
        }
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            return refusal(StatusCode::METHOD_NOT_ALLOWED, "only GET and HEAD are served");
        }
        if wants_metrics {
            return content("text/plain; version=0.0.4", (self.metrics)());
        }
        (self.page)(request).unwrap_or_else(|| refusal(StatusCode::NOT_FOUND, "the metrics are at /metrics"))
    }
}

fn is_address(host: &str) -> bool {
    let is_fixed = |name: &str| name == "localhost" || name.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
    host.parse().is_ok_and(|host: Authority| is_fixed(host.host()))
}

/// Whether a page of another origin made the request. A person may follow a link from there.
fn is_foreign(request: &Request, host: &str) -> bool {
    let is_embedded = field(request, "sec-fetch-dest") != Some("document");
    field(request, "origin").is_some_and(|origin| origin.strip_prefix("http://") != Some(host))
        || is_embedded && matches!(field(request, "sec-fetch-site"), Some("cross-site" | "same-site"))
}

/// Returns the value of a header.
pub(crate) fn field<'r>(request: &'r Request, name: &str) -> Option<&'r str> {
    request.headers.get(name).map(|value| value.to_str().unwrap_or_default())
}

pub(crate) fn content(kind: &'static str, body: impl Into<String>) -> Response {
    let mut response = Response::new(body.into());
    for (name, value) in [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, "default-src 'self'; frame-ancestors 'none'"),
        (header::HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
    ] {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    response
}

pub(crate) fn refusal(status: StatusCode, why: impl std::fmt::Display) -> Response {
    let mut response = content("text/plain; charset=utf-8", format!("{why}\n"));
    *response.status_mut() = status;
    response
}
