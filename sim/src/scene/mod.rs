//! # The scene
//!
//! The scene is shared by all nodes and mounts, and knows none of them. It has the time, the random numbers, the
//! network, the events to come, and the records of the run.

mod dates;
mod event;
mod evidence;
mod future;
mod journals;
mod network;
mod streams;
mod trace;
mod weight;

pub(crate) use event::{Blackout, Event, Fault, Incarnation, Late, PutId};
pub(crate) use evidence::Evidence;
pub(crate) use network::Address;

use crate::plan::Plan;
use crate::rng::Rng;
use crate::stats::Stats;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{GuestId, Ino};
use future::Future;
use network::Network;
use std::collections::BTreeMap;
use streams::Streams;
use trace::Trace;

/// More events than any correct run needs. Above this, some message must be answering itself.
const EVENTS_MAX: u64 = 5_000_000;

pub(crate) struct Scene {
    pub(crate) now: u64,
    pub(crate) rng: Rng,
    future: Future,
    pub(crate) trace: Trace,
    pub(crate) net: Network,
    pub(crate) streams: Streams,
    pub(crate) evidence: Evidence,
    /// The mounts that are guests.
    pub(crate) guests: BTreeMap<usize, GuestId>,
    pub(crate) plan: Plan,
    pub(crate) stats: Stats,
    /// Everything is healed. Processes finish their calls and begin nothing new.
    pub(crate) calm: bool,
    /// The first problem that was found.
    pub(crate) failure: Option<String>,
}

impl Scene {
    /// Returns the directory that programs lock, once it exists.
    pub(crate) fn lockable(&self) -> Option<Ino> {
        if self.plan.locks_at_home { self.evidence.first_home } else { Some(Ino::ROOT) }
    }

    pub(crate) fn new(plan: Plan) -> Scene {
        let mut rng = Rng::new(plan.seed);
        let delay = [100, 300, 1_000, 20_000][rng.below(4)];
        let net = if plan.rivals { Network::with_two_sites(&mut rng) } else { Network::new(delay) };
        Scene {
            now: 0,
            rng,
            future: Future::default(),
            trace: Trace::new(plan.trace),
            net,
            streams: Streams::default(),
            evidence: Evidence::default(),
            plan,
            stats: Stats::default(),
            calm: false,
            guests: BTreeMap::new(),
            failure: None,
        }
    }

    pub(crate) fn after(&mut self, delay: u64, event: Event) {
        self.at(self.now + delay, event);
    }

    pub(crate) fn at(&mut self, at: u64, event: Event) {
        self.put_off(at, Box::new(event));
    }

    /// Adds an event at this time. The event is boxed already, for example because it could not happen earlier.
    pub(crate) fn put_off(&mut self, at: u64, event: Box<Event>) {
        self.future.add(at, event);
    }

    /// Goes on to the next event, if it comes before `until`.
    pub(crate) fn next_event(&mut self, until: u64) -> Option<Box<Event>> {
        if !self.future.has_any_before(until) {
            return None;
        }
        let (at, event) = self.future.take()?;
        self.now = self.now.max(at);
        if self.trace.events() > EVENTS_MAX {
            self.fail("too many events: messages beget messages");
            return None;
        }
        Some(event)
    }

    /// Lets the time pass up to `until`, if nothing happens before.
    pub(crate) fn pass_until(&mut self, until: u64) {
        if self.failure.is_none() && !self.future.has_any_before(until) {
            self.now = self.now.max(until);
        }
    }

    /// Adds an event to the trace.
    pub(crate) fn record(&mut self, event: &Event) {
        let (what, whom) = weight::weigh(event);
        self.trace.event(self.now, what, whom);
        if self.trace.prints() && !matches!(event, Event::NodeTick(..) | Event::NodeWake(..) | Event::MountTick(..)) {
            self.line(|| {
                let mut line = format!("{event:?}");
                let end = (0..=400).rev().find(|i| line.is_char_boundary(*i)).unwrap_or(0);
                line.truncate(end);
                line
            });
        }
    }

    /// Prints a line, if the run is to be printed.
    pub(crate) fn line(&mut self, text: impl FnOnce() -> String) {
        self.trace.line(self.now, text);
    }

    /// Adds a line that the report of a failure also shows.
    pub(crate) fn note(&mut self, text: impl FnOnce() -> String) {
        self.trace.note(self.now, text);
    }

    pub(crate) fn count(&mut self, kind: &'static str) {
        self.stats.count(kind);
    }

    pub(crate) fn fail(&mut self, why: impl Into<String>) {
        if self.failure.is_none() {
            let why = why.into();
            self.note(|| format!("FAILED: {why}"));
            self.failure = Some(why);
        }
    }

    pub(crate) fn send_to_node(&mut self, id: u64, message: ToNode) {
        let delay = self.rng.delay(self.net.delay_us);
        let Some(stream) = self.streams.get_mut(id).filter(|stream| !stream.broken) else { return };
        let (from, to) = (Address::Mount(stream.mount), Address::Node(stream.node));
        if !self.net.reaches(from, to) {
            return self.break_stream(id);
        }
        stream.to_node_at = stream.to_node_at.max(self.now + delay + self.net.distance(from, to));
        let at = stream.to_node_at;
        self.at(at, Event::ToNode(id, message));
    }

    pub(crate) fn send_to_mount(&mut self, node: usize, id: u64, message: ToMount) {
        let delay = self.rng.delay(self.net.delay_us);
        let Some(stream) = self.streams.get_mut(id).filter(|s| !s.broken && s.node == node) else { return };
        let (from, to) = (Address::Node(node), Address::Mount(stream.mount));
        if !self.net.reaches(from, to) {
            return self.break_stream(id);
        }
        stream.to_mount_at = stream.to_mount_at.max(self.now + delay + self.net.distance(from, to));
        let at = stream.to_mount_at;
        self.at(at, Event::ToMount(id, message));
    }

    /// Breaks a stream. Both ends notice it at different times, and messages under way are lost.
    pub(crate) fn break_stream(&mut self, id: u64) {
        let Some(stream) = self.streams.get_mut(id) else { return };
        if std::mem::replace(&mut stream.broken, true) {
            return;
        }
        let (mount, incarnation) = (stream.mount, stream.mount_incarnation);
        let node_hears = if self.rng.one_in(4) { self.rng.range(1, 3_000_000) } else { self.rng.range(1, 50_000) };
        let mount_hears = self.rng.range(1, 200_000);
        self.after(node_hears, Event::NodeHearsBreak(id));
        self.after(mount_hears, Event::MountHearsBreak(mount, incarnation, id));
    }

    /// Breaks the streams of a node that died.
    pub(crate) fn break_streams_of(&mut self, node: usize) {
        for id in self.streams.of_node(node) {
            self.break_stream(id);
        }
    }
}
