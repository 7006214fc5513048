//! Fetches the whole state of a peer.

use crate::storage::state::snapshot::Part;
use baton_core::types::Undecodable;
use baton_proto::checksum::crc32c;
use baton_proto::v1::peers_client::PeersClient;
use baton_proto::{Addressee, MESSAGE_MAX, SnapshotRequest, v1};
use std::sync::mpsc::SyncSender;
use std::time::Duration;
use tonic::transport::Channel;

/// The time after which a silent sender is given up. The sender's disk may hang while its connection still works, and
/// this node can fetch the state from another node only after this fetch has ended.
pub(super) const GIVER_PATIENCE: Duration = Duration::from_secs(20);

async fn within<T>(patience: Duration, answer: impl Future<Output = Result<T, tonic::Status>>) -> Result<T, String> {
    match tokio::time::timeout(patience, answer).await {
        Ok(answer) => answer.map_err(|status| status.to_string()),
        Err(_) => Err(format!("the sending node was silent for {patience:?}")),
    }
}

pub(super) async fn fetch_snapshot(
    channel: Channel,
    giver: Addressee,
    request: SnapshotRequest,
    tell: &SyncSender<Result<Part, String>>,
    patience: Duration,
) -> Result<(), String> {
    let mut client = PeersClient::new(channel).max_decoding_message_size(MESSAGE_MAX);
    let mut request = tonic::Request::new(v1::SnapshotRequest::from(request));
    giver.put_in(request.metadata_mut());
    let mut chunks = within(patience, client.snapshot(request)).await?.into_inner();
    while let Some(chunk) = within(patience, chunks.message()).await? {
        if crc32c(&chunk.data) != chunk.crc {
            return Err("a chunk was damaged on the way".into());
        }
        let part: Part = postcard::from_bytes(&chunk.data)
            .map_err(|why| format!("a chunk is not understood: {}", Undecodable::from(why)))?;
        let tell = tell.clone();
        // The receiver writes at the pace of its disk, and waiting for the receiver must not block the runtime.
        let sent = tokio::task::spawn_blocking(move || tell.send(Ok(part)).is_ok()).await;
        if !sent.unwrap_or(false) {
            return Ok(());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::dialler::LIMITS;
    use super::*;
    use baton_core::types::{ClusterId, NodeId};
    use baton_proto::connection;
    use std::sync::mpsc::sync_channel;
    use tokio::net::TcpListener;

    /// The sender behaves as with a hanging disk: its connection works, but nothing comes.
    #[tokio::test]
    async fn a_silent_sender_is_given_up() {
        let giver = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = giver.local_addr().unwrap().to_string();
        let _silent = tokio::spawn(async move { giver.accept().await });
        let channel = connection::connect_lazily(&address, LIMITS, &connection::Credentials::plaintext()).unwrap();
        let request = SnapshotRequest { cluster: ClusterId(1), node: NodeId(2), index: 1 };
        let (tell, _told) = sync_channel(1);
        let giver = Addressee { node: Some(NodeId(1)), cluster: None };
        let fetched = fetch_snapshot(channel, giver, request, &tell, Duration::from_millis(50)).await;
        assert!(fetched.unwrap_err().contains("was silent for 50ms"));
    }
}
