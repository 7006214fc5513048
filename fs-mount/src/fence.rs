//! Ends the session of a process that has died.
//!
//! The network may still hold commands from such a process, and nodes carry them out for as long as the session lasts.
//! Before another process takes over the work, it ends the old session. After that, nodes refuse the old commands,
//! however late they arrive.

use crate::node::connect;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::SessionId;
use baton_proto::connection::{Credentials, innermost};
use baton_proto::v1::mount_client::MountClient;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

/// The time for a node to commit the end of the session and answer. After this time, the next node is asked.
const ANSWERED_WITHIN: Duration = Duration::from_secs(3);
const GIVEN_UP_AFTER: Duration = Duration::from_secs(30);
const AGAIN_AFTER: Duration = Duration::from_millis(100);

/// Ends a session, and returns when none of its commands can be applied any more. Also succeeds if there is no such
/// session. `session` is the value of [`Client::claim`](crate::Client::claim).
pub async fn end_session(addresses: &[String], me: &Credentials, session: (SessionId, u64)) -> Result<(), String> {
    let began = Instant::now();
    loop {
        let mut whys = Vec::new();
        for address in addresses {
            let ended = tokio::time::timeout(ANSWERED_WITHIN, end_at(address, me, session)).await;
            match ended.unwrap_or_else(|_| Err("it does not answer".into())) {
                Ok(()) => return Ok(()),
                Err(why) => whys.push(format!("{address} ({why})")),
            }
        }
        if began.elapsed() > GIVEN_UP_AFTER {
            return Err(whys.join(", "));
        }
        tokio::time::sleep(AGAIN_AFTER).await;
    }
}

async fn end_at(address: &str, me: &Credentials, (session, nonce): (SessionId, u64)) -> Result<(), String> {
    let (outgoing, queued) = mpsc::unbounded_channel();
    let tell = |message: ToNode| outgoing.send(message.into()).map_err(|_| "the stream ended".to_owned());
    // Only a session's newest connection counts, and no connection is newer than `u64::MAX`.
    tell(ToNode::Hello { session: Some(session), client: "fence".into(), nonce, link: u64::MAX })?;
    let mut node = MountClient::new(connect(address, me).await?);
    let said = node.session(UnboundedReceiverStream::new(queued)).await;
    let mut said = said.map_err(|status| innermost(&status))?.into_inner();
    while let Some(message) = said.message().await.map_err(|status| innermost(&status))? {
        match ToMount::try_from(message) {
            Ok(ToMount::Welcome { .. }) => {
                tell(ToNode::Empty)?;
                tell(ToNode::Goodbye)?;
            }
            Ok(ToMount::Gone { session: gone }) if gone == session => return Ok(()),
            _ => {}
        }
    }
    Err("the stream ended".into())
}
