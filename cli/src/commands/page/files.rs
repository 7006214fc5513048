//! The answers for the file browser. They come from this node's own state, which may be a moment behind. So browsing
//! takes no token from anybody, and works without a majority.

use crate::cluster::cannot;
use crate::commands::files::{listed, users};
use crate::failure::Failure;
use baton_core::meta::ops::{GetAttr, Lookup, LookupName, ReadDir, ReadLayout};
use baton_core::meta::{Answer, PieceSource, Query, Step, Stop, Txn};
use baton_core::types::{Attr, Cookie, Cred, Errno, Ino, Kind, Stamp};
use baton_core::view::Reader;
use baton_fs_mount::tree::{Part, TreePath};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde_json::{Value, json};
use std::collections::BTreeMap;

const ENTRIES_AT_ONCE: u32 = 200;
/// The bytes whose replicas one query finds. The node waits while a query reads its state.
const STEP: u32 = 64 << 20;
/// The most such queries for a file in a listing, and for a file that is shown alone.
const STEPS_LISTED: usize = 4;
const STEPS_ALONE: usize = 16_384;

/// Describes the object at a percent-encoded path: a folder with its entries, or a file with its users. The query
/// `after=N` continues a listing.
pub(super) fn show(state: &Reader, nodes: &[String], path: &str, query: Option<&str>) -> Result<Value, Failure> {
    let path = TreePath::parse(&percent_decode_str(path).collect::<Vec<u8>>());
    let path = path.map_err(|bad| Failure::Usage(bad.to_string()))?;
    let attr = look(state, &path).map_err(cannot("look at", &path))?;
    if attr.kind == Kind::Directory {
        let after = query.and_then(|query| query.strip_prefix("after=")?.parse().ok()).unwrap_or(0);
        return list(state, attr.ino, Cookie(after)).map_err(cannot("list", &path));
    }
    let users = users::find(nodes, attr.ino, None)?;
    Ok(json!({ "file": describe(state, &attr, STEPS_ALONE), "users": users.lines() }))
}

fn ask(state: &Reader, query: impl Into<Query>) -> Result<Answer, Errno> {
    let query = query.into();
    let answer = state.with_state(|state| query.run(&mut Txn::new(state, Stamp::default()), &Cred::ROOT));
    answer.map_err(|stop| if let Stop::Errno(errno) = stop { errno } else { Errno::EIO })
}

fn look(state: &Reader, path: &TreePath) -> Result<Attr, Errno> {
    let attr = |answer| if let Answer::Attr(attr) = answer { Ok(attr) } else { Err(Errno::EIO) };
    path.parts().iter().try_fold(attr(ask(state, GetAttr { ino: Ino::ROOT })?)?, |dir, part| {
        let name = match part {
            Part::Up => LookupName::DotDot,
            Part::Name(name) => LookupName::Name(name.clone()),
        };
        attr(ask(state, Lookup { dir: dir.ino, name })?)
    })
}

fn list(state: &Reader, ino: Ino, after: Cookie) -> Result<Value, Errno> {
    let listing = ask(state, ReadDir { ino, after, max: ENTRIES_AT_ONCE, attrs: true })?;
    let Answer::Listing { entries, end } = listing else { return Err(Errno::EIO) };
    let rows = entries.iter().filter_map(|entry| {
        let mut row = describe(state, entry.attr.as_ref()?, STEPS_LISTED);
        row["name"] = String::from_utf8_lossy(entry.name.as_bytes()).into();
        row["link"] = percent_encode(entry.name.as_bytes(), NON_ALPHANUMERIC).to_string().into();
        Some(row)
    });
    let after = entries.last().filter(|_| !end).map(|entry| entry.cookie.0.to_string());
    Ok(json!({ "entries": Value::from_iter(rows), "after": after }))
}

/// Describes an object. `on` has the bytes on each node, `everywhere` those in the replicated state, and `unseen` those
/// that were not looked at.
fn describe(state: &Reader, attr: &Attr, steps: usize) -> Value {
    let (mut on, mut everywhere, mut offset) = (BTreeMap::<u64, u64>::new(), 0, 0);
    let bytes = if attr.kind == Kind::File { attr.size } else { 0 };
    for _ in 0..steps {
        let next = (offset < bytes).then(|| ask(state, ReadLayout { ino: attr.ino, offset, len: STEP }));
        let Some(Ok(Answer::Layout(layout))) = next else { break };
        for piece in layout.pieces {
            offset += piece.len;
            match piece.source {
                PieceSource::Zeros => {}
                PieceSource::Inline(_) => everywhere += piece.len,
                PieceSource::Slice { nodes, .. } => {
                    nodes.iter().for_each(|node| *on.entry(node.0).or_default() += piece.len)
                }
            }
        }
    }
    json!({
        "inode": attr.ino.0, "kind": listed::kind(attr.kind), "folder": attr.kind == Kind::Directory, "size": attr.size,
        "changed": attr.mtime.secs, "on": on, "everywhere": everywhere, "unseen": bytes.saturating_sub(offset),
    })
}
