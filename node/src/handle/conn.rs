use crate::activity::Meter;
use crate::events::{Event, Events, Inlet};
use baton_core::meta::Query;
use baton_core::node::{Conn, Input};
use baton_core::session::ToNode;
use std::sync::Arc;

/// One mount's connection to this node.
pub struct MountConn {
    conn: Conn,
    inlet: Inlet,
    events: Events,
    meter: Arc<Meter>,
}

impl MountConn {
    pub(super) fn new(conn: Conn, events: Events, meter: Arc<Meter>) -> MountConn {
        meter.attached(conn);
        MountConn { conn, inlet: Inlet::new(events.clone()), events, meter }
    }

    pub fn tell(&self, message: ToNode) {
        self.meter.received(self.conn, &message);
        let _stopped = self.events.send(Event::Input(Input::Mount { conn: self.conn, message }));
    }

    /// Counts a query of this mount that was answered without the machine.
    pub fn count(&self, query: &Query) {
        self.meter.asked(self.conn, query);
    }

    /// Sends a message of `bytes` bytes. Waits first while too many bytes from earlier calls of this function wait for
    /// the node.
    pub(crate) async fn tell_in_turn(&self, message: ToNode, bytes: usize) {
        self.meter.received(self.conn, &message);
        let _stopped = self.inlet.tell(Input::Mount { conn: self.conn, message }, bytes).await;
    }
}

impl Drop for MountConn {
    fn drop(&mut self) {
        self.meter.lost(self.conn);
        let _stopped = self.events.send(Event::Input(Input::MountLost(self.conn)));
    }
}
