mod activity;
mod disks;
mod hash;
mod health;
mod rows;
mod rules;
mod status;
mod versions;

use super::door::Caller;
use crate::config::check_address;
use crate::events::{Event, NotBroken, NotChanged, NotFrozen, User};
use crate::handle::NodeHandle;
use crate::slices::VerifiedReplica;
use baton_core::meta::locks::FileLock;
use baton_core::meta::{Fault, Stop, check};
use baton_core::node::Input;
use baton_core::protocol::Speaks;
use baton_core::types::{Ino, Member, MemberChange, NodeId, SessionId, SliceId};
use baton_core::view::LockList;
use baton_proto::connection::is_socket;
use baton_proto::v1::{self, admin_server::Admin};
use hash::hash;
use rows::{copy_row, lock_list, lock_row, token_row};
pub(crate) use status::About;
use tonic::{Request, Response, Status};

/// The most rows in one answer.
const COPIES_LISTED: usize = 10_000;
const LOCKS_LISTED: usize = 10_000;

/// The service for the people who run the cluster.
pub(crate) struct AdminService {
    pub(crate) node: NodeHandle,
    pub(crate) about: About,
}

impl AdminService {
    /// A node that joins at the address of a listed one gets that node's number, which must be of use to it.
    async fn may_join_at(&self, address: &str) -> Result<(), Status> {
        let status = self.node.status().await.ok_or_else(stopped)?;
        let Some(listed) = status.peers.iter().find(|peer| peer.address == address) else { return Ok(()) };
        let is_taken = |why| format!("{address} is listed as the address of node {}, which {why}", listed.node);
        if listed.leaves {
            Err(Status::failed_precondition(is_taken("is being removed. Wait for that, or use another port")))
        } else if listed.speaks.is_some() {
            // The leader has just heard from the listed node. That may have ended since, so the new one asks again.
            Err(Status::unavailable(is_taken("runs elsewhere. Use another port")))
        } else {
            Ok(())
        }
    }
}

#[tonic::async_trait]
impl Admin for AdminService {
    async fn status(&self, request: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        let caller = Caller::of(request.extensions())?;
        let status = self.node.status().await.ok_or_else(stopped)?;
        let mut reply = self.about.reply(&self.node, &status);
        if !caller.standing()?.1.reads_all() {
            // Both name other people's machines and paths.
            reply.mounts.clear();
            reply.health.truncate(1);
            reply.health.fill("something needs attention; an operator's `baton status` shows what".into());
        }
        if !caller.is_at_socket {
            // On another machine, the path of a socket could lead to another cluster.
            reply.nodes.iter_mut().filter(|node| is_socket(&node.address)).for_each(|node| node.address.clear());
        }
        Ok(Response::new(reply))
    }

    async fn activity(&self, _: Request<v1::ActivityRequest>) -> Result<Response<v1::ActivityReply>, Status> {
        let kept = self.node.kept().await.ok_or_else(stopped)?;
        let node = self.node.clone();
        let reply = tokio::task::spawn_blocking(move || activity::reply(&node, kept)).await;
        reply.map(Response::new).map_err(|e| Status::internal(e.to_string()))
    }

    async fn page_link(&self, _: Request<v1::PageLinkRequest>) -> Result<Response<v1::PageLinkReply>, Status> {
        let none = || Status::not_found("this node serves no page: start it without --metrics none");
        Ok(Response::new(v1::PageLinkReply { link: self.node.page_link().ok_or_else(none)? }))
    }

    async fn check(&self, request: Request<v1::CheckRequest>) -> Result<Response<v1::CheckReply>, Status> {
        let v1::CheckRequest { hash: wants_hash, at } = request.into_inner();
        let state = self.node.freeze(at).await.map_err(|why| match why {
            NotFrozen::Passed => Status::aborted(why.to_string()),
            NotFrozen::TooLong => Status::deadline_exceeded(why.to_string()),
            NotFrozen::Stopped => Status::unavailable(why.to_string()),
        })?;
        let (applied, slices) = (state.at, self.node.slices().stats());
        let walk = move || {
            let hash = if wants_hash { hash(&state) } else { Ok(0) };
            (check::check(&state), hash)
        };
        let walked = tokio::task::spawn_blocking(walk).await;
        let (report, hash) = walked.map_err(|e| Status::internal(e.to_string()))?;
        let hash = hash.map_err(|_| Status::data_loss("the state cannot be read"))?;
        let report = match report {
            Ok(report) => report,
            Err(Stop::Errno(errno)) => return Err(Status::internal(errno.to_string())),
            Err(_) => return Err(Status::data_loss("the state cannot be read")),
        };
        Ok(Response::new(v1::CheckReply {
            problems: report.problems.iter().map(ToString::to_string).collect(),
            inodes: report.inodes,
            extents: report.extents,
            slices: report.slices,
            slice_bytes: slices.bytes,
            applied: Some(applied),
            hash,
        }))
    }

    async fn verify(&self, request: Request<v1::VerifyRequest>) -> Result<Response<v1::VerifyReply>, Status> {
        let v1::VerifyRequest { session, number, mend } = request.into_inner();
        let after = SliceId { session: SessionId(session), number };
        let verified = self.node.slices().verify(after, mend).await;
        let (replicas, more) = verified.map_err(|_| Status::data_loss("the state cannot be read"))?;
        let row = |replica: VerifiedReplica| v1::VerifiedReplica {
            session: replica.id.session.0,
            number: replica.id.number,
            checksum: replica.checksum.ok(),
            problem: replica.checksum.err().map_or(String::new(), |fault| format!("{fault:?}").to_lowercase()),
            mended: replica.mended,
        };
        let after = more.unwrap_or(after);
        Ok(Response::new(v1::VerifyReply {
            replicas: replicas.into_iter().map(row).collect(),
            more: more.is_some(),
            after_session: after.session.0,
            after_number: after.number,
        }))
    }

    async fn locks(&self, request: Request<v1::LocksRequest>) -> Result<Response<v1::LocksReply>, Status> {
        let node = self.node.clone();
        let list = move || match request.into_inner().ino {
            Some(ino) => node.reader().locks_on(Ino(ino)).map(|locks| LockList { locks, ..LockList::default() }),
            None => node.reader().locks(LOCKS_LISTED),
        };
        let listed = tokio::task::spawn_blocking(list).await.map_err(|e| Status::internal(e.to_string()))?;
        listed.map(|list| Response::new(lock_list(list))).map_err(|_| Status::data_loss("the state cannot be read"))
    }

    async fn break_locks(
        &self,
        request: Request<v1::BreakLocksRequest>,
    ) -> Result<Response<v1::BreakLocksReply>, Status> {
        let v1::BreakLocksRequest { ino, session } = request.into_inner();
        let (ino, only) = (Ino(ino), session.map(SessionId));
        let broken = self.node.break_locks(ino, only).await.map_err(|why| {
            tracing::warn!(inode = ino.0, session, "an operator wanted to break locks, and none was broken: {why}");
            match why {
                NotBroken::NoSuchObject => Status::not_found(why.to_string()),
                NotBroken::NotLeading | NotBroken::LostLead | NotBroken::TooLong | NotBroken::Stopped => {
                    Status::unavailable(why.to_string())
                }
                NotBroken::Refused(_) => Status::internal(why.to_string()),
            }
        })?;
        let mut clients = self.node.reader().clients();
        let mut row = |lock: &FileLock| Ok(lock_row(ino, lock, clients.of(lock.by.session)?, false));
        let rows: Result<Vec<v1::LockRow>, Fault> = broken.iter().map(&mut row).collect();
        let locks =
            rows.map_err(|_| Status::data_loss("the locks were broken, and the state cannot be read any more"))?;
        for lock in &locks {
            let (session, mount, pid) = (lock.session, &lock.client, lock.pid);
            tracing::warn!(inode = ino.0, session, mount, pid, "an operator broke a lock");
        }
        Ok(Response::new(v1::BreakLocksReply { locks }))
    }

    async fn change_members(
        &self,
        request: Request<v1::ChangeMembersRequest>,
    ) -> Result<Response<v1::ChangeMembersReply>, Status> {
        use v1::change_members_request::Change;
        let request = request.into_inner();
        let change = match request.change {
            Some(Change::Join(address)) => {
                let speaks = Speaks { oldest: request.wire_oldest, newest: request.wire_version };
                self.node.reader().with_state(|state| versions::may_join(state, speaks))?;
                check_address("the address of a node", &address)
                    .map_err(|e| Status::invalid_argument(e.to_string()))?;
                self.may_join_at(&address).await?;
                MemberChange::Join { address }
            }
            Some(Change::Leave(node)) => MemberChange::Leave(NodeId(node)),
            Some(Change::Stay(node)) => MemberChange::Stay(NodeId(node)),
            Some(Change::GiveUp(node)) => {
                self.node.tell(Event::Input(Input::GiveUp(NodeId(node))));
                return Ok(Response::new(v1::ChangeMembersReply { node, ..v1::ChangeMembersReply::default() }));
            }
            None => return Err(Status::invalid_argument("no change is named")),
        };
        let (node, members) = self.node.change_members(change.clone()).await.map_err(|why| match why {
            NotChanged::Refused(_) => Status::failed_precondition(why.to_string()),
            NotChanged::NotLeading | NotChanged::LostLead | NotChanged::TooLong | NotChanged::Stopped => {
                Status::unavailable(why.to_string())
            }
        })?;
        tracing::warn!(%node, ?change, "an operator changed the list of nodes");
        let member = |(id, member): (&NodeId, &Member)| v1::Member {
            id: id.0,
            address: member.address.clone(),
            votes: member.votes,
            leaves: member.leaves,
            away: member.away,
            serves: Some(member.serves.into()),
        };
        let (next, members) = (members.next.0, members.nodes.iter().map(member).collect());
        Ok(Response::new(v1::ChangeMembersReply { node: node.0, members, next }))
    }

    async fn users(&self, request: Request<v1::UsersRequest>) -> Result<Response<v1::UsersReply>, Status> {
        let (users, silent) = self.node.users(Ino(request.into_inner().ino)).await;
        let mut clients = self.node.reader().clients();
        let mut row = |user: &User| {
            let (session, writes) = (user.session.0, user.writes);
            Ok(v1::UserRow { session, client: clients.of(user.session)?, writes })
        };
        let rows: Result<Vec<v1::UserRow>, Fault> = users.iter().map(&mut row).collect();
        let users = rows.map_err(|_| Status::data_loss("the state cannot be read"))?;
        Ok(Response::new(v1::UsersReply { node: self.node.id().0, users, silent: silent as u64 }))
    }

    async fn copies(&self, request: Request<v1::CopiesRequest>) -> Result<Response<v1::CopiesReply>, Status> {
        let of = request.into_inner().ino.map(Ino);
        let mut rows = self.node.copies(of, COPIES_LISTED + 1).await.ok_or_else(stopped)?;
        let more = rows.len() > COPIES_LISTED;
        rows.truncate(COPIES_LISTED);
        let (from, max) = of.map_or((Ino(0), COPIES_LISTED), |ino| (ino, 1));
        let tokens = self.node.tokens(from, max).await.ok_or_else(stopped)?;
        let tokens = tokens.into_iter().filter(|row| of.is_none_or(|ino| ino == row.object)).map(token_row).collect();
        let node = self.node.id().0;
        Ok(Response::new(v1::CopiesReply { node, tokens, rows: rows.into_iter().map(copy_row).collect(), more }))
    }
}

fn stopped() -> Status {
    Status::unavailable("the node has stopped")
}
