//! Connects to a node, and asks for its status.

use baton_proto::connection::{self, Credentials, Limits, NotConnected};
use baton_proto::v1;
use baton_proto::v1::admin_client::AdminClient;
use std::time::Duration;
use tonic::transport::Channel;

/// A node that is silent for this long counts as dead. If a mount's node freezes while a program is writing, the
/// program waits this long; the other nodes have elected a leader by then.
const LIMITS: Limits = Limits { ping_after: Duration::from_millis(500), patience: Duration::from_millis(1_300) };
const STATUS_PATIENCE: Duration = Duration::from_secs(1);

pub(crate) async fn connect(address: &str, me: &Credentials) -> Result<Channel, NotConnected> {
    connection::connect(address, LIMITS, me).await
}

/// Returns two channels to one node. The second one connects at its first use.
pub(crate) async fn connect_twice(address: &str, me: &Credentials) -> Result<[Channel; 2], NotConnected> {
    connection::connect_twice(address, LIMITS, me).await
}

pub(crate) async fn status_of(channel: Channel) -> Option<v1::StatusReply> {
    let mut admin = AdminClient::new(channel);
    let asked = tokio::time::timeout(STATUS_PATIENCE, admin.status(v1::StatusRequest {}));
    Some(asked.await.ok()?.ok()?.into_inner())
}
