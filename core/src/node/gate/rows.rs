//! Lists copies and the commands that wait for them, to show to people. No more records are read than are listed.

use super::{Gate, Here};
use crate::meta::{Key, Store, object_of};
use crate::node::here::Connected;
use crate::node::io::Conn;
use crate::types::{Ino, Object, SessionId};
use std::collections::BTreeMap;
use std::ops::Range;

/// One copy that a mount has, or one object that a command waits to change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyRow {
    pub object: Object,
    /// The name of the mount.
    pub client: String,
    /// How long the mount has had the copy, or the command has waited, in microseconds.
    pub since: u64,
    /// How long ago the copy was asked back, in microseconds.
    pub asked_back: Option<u64>,
    /// The kind of the command, if it is a command that waits.
    pub waits: Option<&'static str>,
    /// Whether the object is delegated to the mount. Such a row has no times.
    pub delegated: bool,
}

/// A copy that keeps a command waiting.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Kept {
    pub command: &'static str,
    pub object: Object,
    /// The mount whose command it is, and how long the command has waited, in microseconds.
    pub mount: String,
    pub waits: u64,
    /// The mount that has the copy, and how long ago the copy was asked back, in microseconds.
    pub keeper: String,
    pub asked_back: u64,
}

/// The names of the mounts that are connected here.
struct Names<'a> {
    here: &'a Here,
    sessions: BTreeMap<Conn, SessionId>,
}

impl<'a> Names<'a> {
    fn new(here: &'a Here, connected: &Connected) -> Names<'a> {
        Names { here, sessions: connected.iter().map(|(session, conn)| (*conn, *session)).collect() }
    }

    fn of_session(&self, session: SessionId) -> String {
        self.here.state.sessions().get(&session).map_or(String::new(), |session| session.client.clone())
    }

    fn of(&self, conn: Conn) -> String {
        self.sessions.get(&conn).map_or(String::new(), |session| self.of_session(*session))
    }
}

impl Gate {
    /// Lists copies (of one file or directory, or of all), and the commands that wait for copies to come back.
    pub(in crate::node) fn copy_rows(
        &self,
        of: Option<Ino>,
        max: usize,
        here: &Here,
        connected: &Connected,
    ) -> Vec<CopyRow> {
        let (now, names) = (here.mono(), Names::new(here, connected));
        let (delegated, state) = (delegated(of, max, &names), here.state.read());
        let held = self.copies.in_use(of, &*state, now).map(|(object, conn, given)| CopyRow {
            object,
            client: names.of(conn),
            since: now - given.since,
            asked_back: given.asked_back.map(|at| now - at),
            waits: None,
            delegated: false,
        });
        let waiting = self.admission.waiting.iter().flat_map(|(session, list)| list.iter().map(|w| (*session, w)));
        let waiting = waiting.flat_map(|(session, waiting)| {
            let objects = waiting.objects.iter().flatten().filter(|object| of.is_none_or(|ino| object.ino() == ino));
            let client = names.of_session(session);
            objects.map(move |object| CopyRow {
                object: object.clone(),
                client: client.clone(),
                since: now - waiting.since,
                asked_back: None,
                waits: Some(waiting.command.op.plain().name()),
                delegated: false,
            })
        });
        delegated.into_iter().chain(held).chain(waiting).take(max).collect()
    }

    /// Lists the copies that keep commands waiting, for at most `max` commands whose waiting time lies in `waits`. Only
    /// the first command of each session waits for copies.
    pub(in crate::node) fn kept(&self, waits: Range<u64>, max: usize, here: &Here, connected: &Connected) -> Vec<Kept> {
        let (now, names) = (here.mono(), &Names::new(here, connected));
        let first = self.admission.waiting.iter().filter_map(|(session, list)| Some((*session, list.front()?)));
        let long = first.filter(|(_, waiting)| waits.contains(&(now - waiting.since))).take(max);
        let kept = long.flat_map(|(session, waiting)| {
            let objects = waiting.objects.iter().flatten();
            let by =
                objects.flat_map(|object| self.copies.holders(object).map(move |(conn, given)| (object, conn, given)));
            by.filter_map(move |(object, conn, given)| {
                Some(Kept {
                    command: waiting.command.op.plain().name(),
                    object: object.clone(),
                    mount: names.of_session(session),
                    waits: now - waiting.since,
                    keeper: names.of(conn),
                    asked_back: now - given.asked_back?,
                })
            })
        });
        kept.collect()
    }
}

/// Lists the objects that are delegated, if this node leads.
fn delegated(of: Option<Ino>, max: usize, names: &Names<'_>) -> Vec<CopyRow> {
    let (view, mut rows) = (names.here.state.read(), Vec::new());
    let (first, end) = of.map_or((0, u64::MAX), |ino| (ino.0, ino.0.saturating_add(1)));
    for (session, inos) in view.delegations.0.iter().filter(|_| names.here.leads()) {
        for range in inos.ranges().filter(|range| range.start < end && first < range.end).take(max - rows.len()) {
            let (from, to) = (Key::Inode(Ino(range.start.max(first))), Key::Inode(Ino(range.end.min(end))));
            let found = view.range(&from, &to, max - rows.len()).unwrap_or_default();
            rows.extend(found.iter().filter_map(|(key, _)| object_of(key)).map(|object| CopyRow {
                object,
                client: names.of_session(*session),
                since: 0,
                asked_back: None,
                waits: None,
                delegated: true,
            }));
        }
    }
    rows
}
