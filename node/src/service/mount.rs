use super::door::{Caller, Quota, Role};
use super::outgoing::{Budget, Outgoing, Sent, outgoing};
use crate::handle::NodeHandle;
use crate::peers::Identity;
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{Principal, PublicKey};
use baton_proto::Standing;
use baton_proto::v1::{self, mount_server::Mount};
use std::sync::Once;
use tonic::{Request, Response, Status, Streaming};

/// The service for mounts: an ordered stream in each direction.
pub(crate) struct MountService {
    pub(crate) node: NodeHandle,
    pub(crate) identity: Identity,
    pub(crate) keys: Vec<PublicKey>,
}

#[tonic::async_trait]
impl Mount for MountService {
    type SessionStream = Sent;

    async fn session(&self, request: Request<Streaming<v1::ToNode>>) -> Result<Response<Self::SessionStream>, Status> {
        let caller = Caller::of(request.extensions())?;
        self.identity.must_stay_meant(&request)?;
        let (who, rights) = caller.standing()?;
        let (outgoing, sent) = outgoing(match &caller.role {
            Role::Limited(account) => account.answers.clone(),
            _ => Budget::of(&rights),
        });
        tokio::spawn(listen(self.node.clone(), (caller, who), request.into_inner(), outgoing));
        let mut response = Response::new(sent);
        Standing { rights, cluster: self.keys.clone() }.put_in(response.metadata_mut());
        Ok(response)
    }
}

async fn listen(
    node: NodeHandle,
    (caller, who): (Caller, Principal),
    mut incoming: Streaming<v1::ToNode>,
    outgoing: Outgoing,
) {
    let (sink, to, logged) = (outgoing.clone(), caller.clone(), Once::new());
    let conn = node.attach_as(who, move |message| {
        if let Role::Limited(account) = &to.role {
            account.show(&message);
        }
        if !sink.tell(message) && matches!(to.role, Role::Limited(_)) {
            logged.call_once(|| _ = to.refuse("Mount/Session", Quota::Bytes.refusal()));
        }
    });
    let mut is_first = true;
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
        outgoing.note_listing_form(&message);
        let bytes = baton_proto::size_of(&message);
        match ToNode::try_from(message) {
            // The state enforces the quota. This refusal only says why there will be no session.
            Ok(ToNode::Hello { session: None, .. }) if is_first && !node.reader().access().may_open_session(who) => {
                return outgoing.fail(caller.refuse("Mount/Session", Quota::Sessions.refusal()));
            }
            // Most queries of operators are answered here, without the machine.
            Ok(ToNode::Ask { id, cred, query, keep: false }) if who == Principal::Operator => {
                match node.ask_now(&cred, &query).inspect(|_| conn.count(&query)) {
                    Some(reply) => _ = outgoing.tell(ToMount::Answer { id, reply, facts: Vec::new() }),
                    None => conn.tell_in_turn(ToNode::Ask { id, cred, query, keep: false }, bytes).await,
                }
            }
            Ok(ToNode::Commands(mut commands)) if who != Principal::Operator => {
                commands.iter_mut().for_each(|command| command.op.copy_payload());
                conn.tell_in_turn(ToNode::Commands(commands), bytes).await
            }
            Ok(message) => conn.tell_in_turn(message, bytes).await,
            Err(bad) => {
                return outgoing.fail(caller.refuse("Mount/Session", bad.into()));
            }
        }
        is_first = false;
    }
}
