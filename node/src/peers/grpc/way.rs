use super::dialler::{Dialler, LIMITS, Queued};
use crate::events::{Events, kib};
use crate::peers::addresses::PeerAddresses;
use crate::peers::identity::Identity;
use crate::unpoisoned::unpoisoned;
use baton_core::protocol::ToPeer;
use baton_core::types::NodeId;
use baton_proto::connection::{self, Credentials};
use std::sync::{Arc, Mutex};
use tokio::sync::{Semaphore, mpsc};
use tonic::transport::Channel;

/// The most messages that may wait for one peer, and about how many KiB. Further messages are dropped, and Raft sends
/// them again.
const QUEUE_MAX: usize = 8_192;
const QUEUE_KIB_MAX: usize = 64 * 1024;

/// The connections to one peer, which end when this value is dropped.
pub(super) struct Way {
    addresses: PeerAddresses,
    queue: mpsc::Sender<Queued>,
    room: Arc<Semaphore>,
    /// The connection for slices, and the address to which it goes.
    bulk: Mutex<Option<(String, Channel)>>,
}

impl Way {
    /// Begins to dial the peer. Must be called on the runtime on which the stream is to run.
    pub(super) fn to(peer: NodeId, addresses: PeerAddresses, identity: &Identity, events: &Events) -> Way {
        let (queue, queued) = mpsc::channel(QUEUE_MAX);
        let dialler = Dialler::new(peer, addresses.clone(), identity.clone(), events.clone(), queued);
        identity.alone.will_ask(peer);
        tokio::spawn(dialler.run());
        Way { addresses, queue, room: Arc::new(Semaphore::new(QUEUE_KIB_MAX)), bulk: Mutex::default() }
    }

    pub(super) fn addresses(&self) -> &PeerAddresses {
        &self.addresses
    }

    /// Queues a message, or drops it if too much waits already.
    pub(super) fn send(&self, message: ToPeer) {
        if let Ok(room) = self.room.clone().try_acquire_many_owned(kib(message.weight())) {
            let _full = self.queue.try_send((message, room));
        }
    }

    /// Returns the connection for slices. Its background task runs on this runtime.
    pub(super) fn bulk(&self, runtime: &tokio::runtime::Handle, me: &Credentials) -> Option<Channel> {
        let address = self.addresses.known();
        let mut bulk = unpoisoned(self.bulk.lock());
        if bulk.as_ref().is_none_or(|(at, _)| *at != address) {
            let _entered = runtime.enter(); // the connection's background task belongs there too
            let channel = connection::connect_lazily(&address, LIMITS, me).ok()?;
            *bulk = Some((address, channel));
        }
        bulk.as_ref().map(|(_, channel)| channel.clone())
    }
}
