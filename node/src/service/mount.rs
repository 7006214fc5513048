use super::outgoing::{Outgoing, Sent, outgoing};
use crate::handle::NodeHandle;
use baton_core::session::{ToMount, ToNode};
use baton_proto::v1::{self, mount_server::Mount};
use tonic::{Request, Response, Status, Streaming};

/// The service for mounts: an ordered stream in each direction.
pub(crate) struct MountService {
    pub(crate) node: NodeHandle,
}

#[tonic::async_trait]
impl Mount for MountService {
    type SessionStream = Sent;

    async fn session(&self, request: Request<Streaming<v1::ToNode>>) -> Result<Response<Self::SessionStream>, Status> {
        let (outgoing, sent) = outgoing();
        tokio::spawn(listen(self.node.clone(), request.into_inner(), outgoing));
        Ok(Response::new(sent))
    }
}

async fn listen(node: NodeHandle, mut incoming: Streaming<v1::ToNode>, outgoing: Outgoing) {
    let sink = outgoing.clone();
    let conn = node.attach(move |message| sink.tell(message));
    loop {
        if outgoing.wait_for_room().await {
            // The mount has just read its answers, so it is alive. The mount's own keepalive may come only after many
            // queries.
            conn.tell(ToNode::Alive);
        }
        let message = match incoming.message().await {
            Ok(Some(message)) => message,
            Ok(None) => return,
            // One reason is a message that is too large. If the connection is gone, nobody gets the reason.
            Err(why) => return outgoing.fail(why),
        };
        let bytes = baton_proto::size_of(&message);
        match ToNode::try_from(message) {
            // Most queries are answered here, without the machine.
            Ok(ToNode::Ask { id, cred, query, keep: false }) => {
                match node.ask_now(&cred, &query).inspect(|_| conn.count(&query)) {
                    Some(reply) => outgoing.tell(ToMount::Answer { id, reply, facts: Vec::new() }),
                    None => conn.tell_in_turn(ToNode::Ask { id, cred, query, keep: false }, bytes).await,
                }
            }
            Ok(message) => conn.tell_in_turn(message, bytes).await,
            Err(bad) => {
                tracing::warn!("closed the connection of a mount, which sent something wrong: {bad}");
                return outgoing.fail(bad.into());
            }
        }
    }
}
