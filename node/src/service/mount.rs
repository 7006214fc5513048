use super::door::{Caller, Quota, Role};
use super::outgoing::{Budget, Outgoing, Sent, outgoing};
use crate::handle::NodeHandle;
use baton_core::meta::Op;
use baton_core::meta::ops::{CreateWhole, Forward, Replay, SetXattr, Symlink, Write, WriteData};
use baton_core::session::{ToMount, ToNode};
use baton_core::types::{Principal, PublicKey};
use baton_proto::Standing;
use baton_proto::v1::{self, mount_server::Mount};
use bytes::Bytes;
use std::sync::Once;
use tonic::{Request, Response, Status, Streaming};

/// The service for mounts: an ordered stream in each direction.
pub(crate) struct MountService {
    pub(crate) node: NodeHandle,
    pub(crate) cluster: Vec<PublicKey>,
}

#[tonic::async_trait]
impl Mount for MountService {
    type SessionStream = Sent;

    async fn session(&self, request: Request<Streaming<v1::ToNode>>) -> Result<Response<Self::SessionStream>, Status> {
        let caller = Caller::of(request.extensions())?;
        let (who, rights) = caller.standing()?;
        let (outgoing, sent) = outgoing(match &caller.role {
            Role::Limited(account) => account.answers.clone(),
            _ => Budget::of(&rights),
        });
        tokio::spawn(listen(self.node.clone(), (caller, who), request.into_inner(), outgoing));
        let mut response = Response::new(sent);
        Standing { rights, cluster: self.cluster.clone() }.put_in(response.metadata_mut());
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
                commands.iter_mut().for_each(|command| copy_payload(&mut command.op));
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

/// Gives an operation its own copy of its bytes. Otherwise a single byte that waits could keep a message of megabytes in
/// memory, which no window counts.
fn copy_payload(op: &mut Op) {
    match op {
        Op::Replay(Replay { op, .. }) | Op::Forward(Forward { op, .. }) => copy_payload(op),
        Op::Write(Write { data: WriteData::Inline(bytes), .. })
        | Op::CreateWhole(CreateWhole { data: bytes, .. })
        | Op::SetXattr(SetXattr { value: bytes, .. })
        | Op::Symlink(Symlink { target: bytes, .. }) => *bytes = Bytes::copy_from_slice(bytes),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::ops::WriteAt;
    use baton_core::types::Ino;

    #[test]
    fn a_short_write_does_not_keep_its_message_in_memory() {
        let message = Bytes::from(vec![7; 1 << 20]);
        let data = WriteData::Inline(message.slice(..1));
        let write = Write { ino: Ino(5), at: WriteAt::Offset(0), data, kill_suid: false };
        let mut op = Op::from(Forward { op: Box::new(write.into()), made: None, held: Vec::new(), found: Vec::new() });
        assert!(!message.is_unique());
        copy_payload(&mut op);
        assert!(message.is_unique());
        assert!(matches!(op.plain(), Op::Write(Write { data: WriteData::Inline(bytes), .. }) if bytes[..] == [7]));
    }
}
