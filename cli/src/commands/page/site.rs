//! Answers the browser's requests.

use super::files;
use crate::commands::top::{Observer, Overview};
use crate::failure::Failure;
use crate::poison::unpoisoned;
use crate::say::say;
use crate::web::{self, Request, Response, content, field, refusal};
use baton_node::{Node, NodeHandle};
use hyper::StatusCode;
use serde_json::Value;
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;

/// All browsers share an overview for this long, so many of them cost the other nodes no more than one.
const FRESH: Duration = Duration::from_millis(900);

const ASSETS: [(&str, &str, &str); 6] = [
    ("/", "text/html; charset=utf-8", include_str!("../../../page/index.html")),
    ("/icon.svg", "image/svg+xml", include_str!("../../../page/icon.svg")),
    ("/page.css", "text/css", include_str!("../../../page/page.css")),
    ("/page.js", "text/javascript", include_str!("../../../page/page.js")),
    ("/files.js", "text/javascript", include_str!("../../../page/files.js")),
    ("/common.js", "text/javascript", include_str!("../../../page/common.js")),
];

struct Site {
    node: NodeHandle,
    /// The addresses at which this process reaches its own nodes.
    addresses: Vec<String>,
    key: u128,
    on: Handle,
    observed: Mutex<(Observer, Option<(Instant, Overview)>)>,
}

/// Serves the page of this process's nodes beside their metrics. [`web::serve`] explains `place` and `usual`.
pub(crate) fn serve(
    nodes: &[Node],
    addresses: Vec<String>,
    on: &Handle,
    place: Option<&str>,
    usual: u16,
    metrics: impl Fn() -> String + Send + Sync + 'static,
) -> Result<(), Failure> {
    let key = new_key().map_err(Failure::io("draw the page's key from /dev/urandom"))?;

    let observed = Mutex::new((Observer::new(addresses.clone()), None));
    let site = Site { node: nodes[0].handle().clone(), addresses, key, on: on.clone(), observed };
    if let Some(at) = web::serve(place, usual, metrics, move |request| site.answer(request))?.map(from_here) {
        nodes.iter().for_each(|node| node.handle().set_page_link(format!("http://{at}/#key={key:032x}")));
        say!("page at http://{at}/");
    }
    Ok(())
}

fn new_key() -> std::io::Result<u128> {
    let mut bytes = [0; 16];
    std::fs::File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(u128::from_ne_bytes(bytes))
}

/// Returns the address at which this machine reaches one of its listeners.
pub(crate) fn from_here(at: SocketAddr) -> SocketAddr {
    if at.ip().is_unspecified() { (Ipv4Addr::LOCALHOST, at.port()).into() } else { at }
}

impl Site {
    fn answer(&self, request: &Request) -> Option<Response> {
        let path = request.uri.path();
        if let Some((_, kind, text)) = ASSETS.iter().find(|(at, ..)| *at == path) {
            return Some(content(kind, *text));
        }
        // The key is compared as one number, so the time that this takes says nothing about its digits.
        let key = field(request, "authorization").and_then(|value| value.strip_prefix("Bearer "));
        let is_operator = key.is_some_and(|key| u128::from_str_radix(key, 16) == Ok(self.key));
        let answer = match path.strip_prefix("/api/files/") {
            Some(path) if is_operator => files::show(self.node.reader(), &self.addresses, path, request.uri.query()),
            Some(_) => return Some(refusal(StatusCode::UNAUTHORIZED, "open the link that `baton page` prints")),
            None if path == "/api/overview" => self.overview(is_operator),
            None => return None,
        };
        Some(match answer {
            Ok(json) => content("application/json", json.to_string()),
            Err(why @ (Failure::Tree { .. } | Failure::Usage(_))) => refusal(StatusCode::NOT_FOUND, why),
            Err(why) => refusal(StatusCode::SERVICE_UNAVAILABLE, why),
        })
    }

    fn overview(&self, with_names: bool) -> Result<Value, Failure> {
        let (observer, last) = &mut *unpoisoned(self.observed.lock());
        let overview = match last {
            Some((made, overview)) if made.elapsed() < FRESH => overview,
            _ => {
                let overview = self.on.block_on(observer.look())?;
                &last.insert((Instant::now(), overview)).1
            }
        };
        Ok(if with_names { overview.as_json() } else { overview.clone().without_names().as_json() })
    }
}
