//! A client that sends whatever the test wants. It always claims to be root, unless it is told another user.

use super::site::SOON;
use baton_core::meta::ops::{GetAttr, ReadLayout, Write, WriteAt, WriteData};
use baton_core::meta::{Answer, Op, PieceSource, Query};
use baton_core::session::{Command, Reply, ToMount, ToNode};
use baton_core::types::{Cred, Errno, Ino, Name, SessionId, SliceId};
use baton_proto::connection::{Credentials, connect_impatiently};
use baton_proto::v1::{self, mount_client::MountClient, slices_client::SlicesClient};
use baton_proto::{GetSlice, Placed, PutSlice, SliceBytes, Summed};
use baton_tests::harness::RawBytes;
use bytes::Bytes;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Streaming};

pub(super) static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| Runtime::new().unwrap());

pub(super) fn connect(address: &str, me: &Credentials) -> Channel {
    RUNTIME.block_on(connect_impatiently(address, SOON, me)).unwrap()
}

/// Calls a method with an empty message, and returns the code with which the answer begins.
pub(super) fn call(channel: &Channel, method: &str) -> Code {
    RUNTIME.block_on(async {
        let mut grpc = tonic::client::Grpc::new(channel.clone());
        grpc.ready().await.unwrap();
        let path = format!("/baton.v1.{method}").parse().unwrap();
        let answer = grpc.streaming(Request::new(tokio_stream::once(Bytes::new())), path, RawBytes).await;
        answer.map_or_else(|status| status.code(), |_| Code::Ok)
    })
}

pub(super) fn ino(path: PathBuf) -> Ino {
    Ino(path.symlink_metadata().unwrap().ino())
}

pub(super) fn name(text: &str) -> Name {
    Name::new(text.as_bytes()).unwrap()
}

pub(super) fn read(ino: Ino) -> ReadLayout {
    ReadLayout { ino, offset: 0, len: 100_000 }
}

pub(super) fn write(ino: Ino) -> Write {
    Write { ino, at: WriteAt::Offset(0), data: WriteData::Inline("evil".into()), kill_suid: false }
}

pub(super) struct Hostile {
    pub(super) session: SessionId,
    pub(super) claims: Cred,
    /// The objects of which copies have come.
    pub(super) copies: Vec<Ino>,
    channel: Channel,
    outgoing: UnboundedSender<v1::ToNode>,
    incoming: Streaming<v1::ToMount>,
    commands: u64,
}

impl Hostile {
    pub(super) fn open(address: &str, me: &Credentials, nonce: u64) -> Hostile {
        Hostile::greet(address, me, None, nonce).expect("a session")
    }

    /// Returns `None` if the node says that there is no such session.
    pub(super) fn greet(address: &str, me: &Credentials, session: Option<SessionId>, nonce: u64) -> Option<Hostile> {
        let (channel, (outgoing, queued)) = (connect(address, me), unbounded_channel());
        let opened = RUNTIME.block_on(MountClient::new(channel.clone()).session(UnboundedReceiverStream::new(queued)));
        let (incoming, alive) = (opened.unwrap().into_inner(), outgoing.downgrade());
        RUNTIME.spawn(async move {
            while alive.upgrade().is_some_and(|alive| alive.send(ToNode::Alive.into()).is_ok()) {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        let mut this = Hostile {
            session: SessionId(0),
            claims: Cred::ROOT,
            copies: Vec::new(),
            channel,
            outgoing,
            incoming,
            commands: 0,
        };
        let hello = ToNode::Hello { session, client: "hostile".into(), nonce, link: 1 };
        this.session = this
            .exchange(hello, |message| match message {
                ToMount::Welcome { session, .. } => Some(Some(session)),
                ToMount::Gone { .. } => Some(None),
                _ => None,
            })
            .ok()??;
        Some(this)
    }

    pub(super) fn tell(&self, message: ToNode) {
        let _closed = self.outgoing.send(message.into());
    }

    /// Sends a message until its answer comes. EIO means that the node has ended the stream.
    fn exchange<T>(&mut self, message: ToNode, answer: impl Fn(ToMount) -> Option<T>) -> Result<T, Errno> {
        self.tell(message.clone());
        loop {
            let next = RUNTIME.block_on(async { tokio::time::timeout(SOON, self.incoming.message()).await });
            let next = ToMount::try_from(next.expect("an answer").ok().flatten().ok_or(Errno::EIO)?).unwrap();
            match &next {
                ToMount::Again => self.tell(message.clone()),
                ToMount::Gone { .. } if matches!(&message, ToNode::Commands(all) if all[0].op.is_about_delegations()) =>
                {
                    return Err(Errno::EPERM);
                }
                ToMount::Recall(objects) => self.tell(ToNode::Returned(objects.clone())),
                ToMount::Answer { facts, .. } => self.copies.extend(facts.iter().map(|fact| fact.object.ino())),
                ToMount::Copies(all) => {
                    self.copies.extend(all.iter().flat_map(|left| &left.1).map(|fact| fact.object.ino()))
                }
                _ => {}
            }
            if let Some(answer) = answer(next) {
                return Ok(answer);
            }
        }
    }

    /// Gets a lease, so that the node gives out copies for a moment.
    pub(super) fn lease(&mut self) {
        self.tell(ToNode::Empty);
        self.exchange(ToNode::Renew { sent: 1 }, |message| matches!(message, ToMount::Lease { .. }).then_some(()))
            .unwrap();
    }

    /// Asks in both ways, because a node answers them on different paths.
    pub(super) fn ask(&mut self, query: impl Into<Query>) -> Result<Answer, Errno> {
        let query = query.into();
        let [plain, kept] = [false, true].map(|keep| {
            let ask = ToNode::Ask { id: keep.into(), cred: self.claims.clone(), query: query.clone(), keep };
            outcome(self.exchange(ask, |message| match message {
                ToMount::Answer { id, reply, .. } if id == u64::from(keep) => Some(reply),
                _ => None,
            })?)
        });
        assert_eq!(plain.is_ok(), kept.is_ok(), "{query:?}");
        plain
    }

    pub(super) fn act(&mut self, op: impl Into<Op>) -> Result<Answer, Errno> {
        const TRIES: usize = 10;
        let op = op.into();
        for _ in 0..TRIES {
            match self.send(op.clone())? {
                // Like a real mount, this one asks a question that waits for the holder, and tries again.
                Reply::Done(Answer::Delegated(ino)) => drop(self.ask(GetAttr { ino })),
                reply => return outcome(reply),
            }
        }
        panic!("{op:?} met a delegation {TRIES} times")
    }

    fn send(&mut self, op: Op) -> Result<Reply, Errno> {
        self.commands += 1;
        let (session, number, cred) = (self.session, self.commands, self.claims.clone());
        let command = Command { session, number, acked: number - 1, cred, op };
        self.exchange(ToNode::Commands(vec![command]), |message| match message {
            ToMount::Replies(replies) => replies.into_iter().find(|reply| reply.0 == number).map(|reply| reply.1),
            _ => None,
        })
    }

    /// Returns the request for the first bytes of a long file.
    pub(super) fn first_part(&mut self, ino: Ino) -> GetSlice {
        let Ok(Answer::Layout(mut layout)) = self.ask(read(ino)) else { panic!("no layout") };
        let piece = layout.pieces.remove(0);
        let PieceSource::Slice { id, at, nodes } = piece.source else { panic!("no slice") };
        GetSlice { id, at, len: piece.len as u32, nodes }
    }

    pub(super) fn gets(&self, part: &GetSlice) -> bool {
        let got = RUNTIME.block_on(SlicesClient::new(self.channel.clone()).get(v1::GetSlice::from(part.clone())));
        got.is_ok_and(|got| SliceBytes::try_from(got.into_inner()).unwrap().is_ok())
    }

    pub(super) fn puts(&self, id: SliceId, bytes: &'static str, replica_only: bool) -> bool {
        let put = v1::PutSlice::from(PutSlice { id, data: Summed::new(bytes.into()), replica_only, file: None });
        let placed = RUNTIME.block_on(SlicesClient::new(self.channel.clone()).put(put));
        placed.is_ok_and(|placed| Placed::try_from(placed.into_inner()).unwrap().is_ok())
    }
}

fn outcome(reply: Reply) -> Result<Answer, Errno> {
    match reply {
        Reply::Done(answer) => Ok(answer),
        Reply::Failed(errno) => Err(errno),
        Reply::NeedGroups => panic!("the groups were named"),
    }
}
