//! Converts the rows of tables that operators see into messages.

use baton_core::meta::locks::{FileLock, LockKind};
use baton_core::node::CopyRow;
use baton_core::token::{Mode, Row};
use baton_core::types::{Ino, NodeId, Object};
use baton_core::view::{BrokenRow, LockList, LockRow};
use baton_proto::v1;

pub(super) fn copy_row(row: CopyRow) -> v1::CopyRow {
    let (ino, part, name) = match row.object {
        Object::Whole(ino) => (ino, "all", Vec::new()),
        Object::Rights(ino) => (ino, "rights", Vec::new()),
        Object::Entry(dir, name) => (dir, "name", name.as_bytes().to_vec()),
    };
    v1::CopyRow {
        ino: ino.0,
        part: part.into(),
        name: name.into(),
        client: row.client,
        delegated: row.delegated,
        since_ms: row.since / 1000,
        asked_back_ms: row.asked_back.map(|us| us / 1000),
        waits: row.waits.map(Into::into),
    }
}

pub(super) fn token_row(row: Row<NodeId>) -> v1::TokenRow {
    let held = match row.held {
        Some(Mode::Exclusive) => "exclusive",
        Some(Mode::Shared) => "shared",
        None => "",
    };
    let wait = |(node, mode): (Option<NodeId>, Mode)| v1::TokenWait {
        node: node.map(|node| node.0),
        exclusive: mode == Mode::Exclusive,
    };
    v1::TokenRow {
        ino: row.object.0,
        towards: row.towards.map(|node| node.0),
        held: held.into(),
        copies: row.copies.into_iter().map(|node| node.0).collect(),
        queue: row.queue.into_iter().map(wait).collect(),
    }
}

pub(super) fn lock_list(list: LockList) -> v1::LocksReply {
    let lock = |row: LockRow| lock_row(row.ino, &row.lock, row.client, row.waits);
    let broken = |row: BrokenRow| v1::BrokenRow { ino: row.ino.0, session: row.session.0, client: row.client };
    v1::LocksReply {
        locks: list.locks.into_iter().map(lock).collect(),
        broken: list.broken.into_iter().map(broken).collect(),
        more: list.more,
    }
}

pub(super) fn lock_row(ino: Ino, lock: &FileLock, client: String, waiting: bool) -> v1::LockRow {
    let (pid, start, end, exclusive) = (lock.pid, lock.start, lock.end, lock.exclusive);
    let kind = match lock.kind {
        LockKind::Flock => "flock",
        LockKind::Process => "fcntl",
        LockKind::OpenFile => "ofd",
        LockKind::Unknown => "unknown",
    };
    let (session, kind) = (lock.by.session.0, kind.into());
    v1::LockRow { ino: ino.0, session, client, pid, start, end, exclusive, waiting, kind }
}
