//! Generates all legal messages of the core, for the property tests.

mod ops;
mod raft;

pub(crate) use ops::{cred, op, own_op, query};
pub(crate) use raft::raft_message;

use baton_core::meta::locks::InTheWay;
use baton_core::meta::{
    Answer, DirEntry, Entry, Fact, Inode, Key, Layout, Piece, PieceSource, Record, StatFs, Terms, Value,
};
use baton_core::protocol::{Parcel, Roster, Seat, ToPeer, TreeId, Unheard, Walked, WhyOver};
use baton_core::session::{Command, Reply, ToMount, ToNode};
use baton_core::token::{self, Grant, Mode, Say};
use baton_core::types::Space;
use baton_core::types::*;
use baton_proto::{GetSlice, PeerFrame, PeerHello, PeerRefusal, PutSlice, Refusal, SliceFailure, SliceProblem, Summed};
use bytes::Bytes;
use proptest::collection::{btree_map, vec};
use proptest::option;
use proptest::prelude::*;
use std::cmp::Reverse;

pub(crate) fn id() -> impl Strategy<Value = u64> {
    prop_oneof![1..10u64, 1..=u64::MAX]
}

pub(crate) fn ino() -> impl Strategy<Value = Ino> {
    id().prop_map(Ino)
}

pub(crate) fn node() -> impl Strategy<Value = NodeId> {
    id().prop_map(NodeId)
}

pub(crate) fn session() -> impl Strategy<Value = SessionId> {
    id().prop_map(SessionId)
}

fn tree() -> impl Strategy<Value = TreeId> {
    any::<[u64; 2]>().prop_map(|[term, number]| TreeId { term, number })
}

fn seat() -> impl Strategy<Value = Seat> {
    (node(), any::<u64>()).prop_map(|(parent, incarnation)| Seat { parent, incarnation })
}

fn token() -> impl Strategy<Value = token::Message> {
    let grant = any::<[u64; 2]>().prop_map(|[serial, stamp]| Grant { serial, stamp });
    let say = prop_oneof![
        Just(Say::Want(Mode::Shared)),
        Just(Say::Want(Mode::Exclusive)),
        grant.clone().prop_map(Say::Copy),
        grant.prop_map(Say::Token),
        Just(Say::Recall),
        any::<u64>().prop_map(|serial| Say::Recalled { serial }),
        any::<u64>().prop_map(|serial| Say::Dropped { serial }),
    ];
    (ino(), say).prop_map(|(object, say)| token::Message { object, say })
}

pub(crate) fn nodes(least: usize) -> impl Strategy<Value = Vec<NodeId>> {
    vec(node(), least..5)
}

pub(crate) fn slice_id() -> impl Strategy<Value = SliceId> {
    (session(), any::<u64>()).prop_map(|(session, number)| SliceId { session, number })
}

/// Any slice that nodes may name among themselves, including those of the cluster.
pub(crate) fn any_slice_id() -> impl Strategy<Value = SliceId> {
    prop_oneof![slice_id(), any::<u64>().prop_map(|number| SliceId { session: SessionId::CLUSTER, number })]
}

pub(crate) fn blob(least: usize, max: usize) -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), least..=max).prop_map(Bytes::from)
}

pub(crate) fn name() -> impl Strategy<Value = Name> {
    vec(any::<u8>(), 1..=255).prop_filter_map("a name", |bytes| Name::new(&bytes).ok()).boxed().prop_union(plain_name())
}

fn plain_name() -> BoxedStrategy<Name> {
    vec(b'a'..=b'z', 1..=255).prop_map(|bytes| Name::new(&bytes).unwrap()).boxed()
}

pub(crate) fn stamp() -> impl Strategy<Value = Stamp> {
    (any::<i64>(), 0..1_000_000_000u32).prop_map(|(secs, nanos)| Stamp { secs, nanos })
}

pub(crate) fn kind() -> impl Strategy<Value = Kind> {
    use Kind::*;
    prop::sample::select(vec![File, Directory, Symlink, Fifo, Socket, CharDevice, BlockDevice])
}

pub(crate) fn mode() -> impl Strategy<Value = u16> {
    0..=0o7777u16
}

pub(crate) fn attr() -> impl Strategy<Value = Attr> {
    let who = (ino(), kind(), mode(), any::<[u32; 4]>());
    let when = (stamp(), stamp(), stamp(), stamp());
    (who, any::<[u64; 4]>(), when).prop_map(
        |(
            (ino, kind, mode, [nlink, uid, gid, rdev]),
            [size, allocated, version, content],
            (atime, mtime, ctime, btime),
        )| {
            let (version, content) = (Version(version), Version(content));
            Attr {
                ino,
                kind,
                mode,
                nlink,
                uid,
                gid,
                rdev,
                size,
                allocated,
                atime,
                mtime,
                ctime,
                btime,
                version,
                content,
            }
        },
    )
}

fn entry() -> impl Strategy<Value = DirEntry> {
    (3..=u64::MAX, name(), ino(), kind(), option::of(attr())).prop_map(|(cookie, name, ino, kind, attr)| DirEntry {
        cookie: Cookie(cookie),
        name,
        ino,
        kind,
        attr,
    })
}

/// Generates the answer to a listing. Some entries repeat, so that not all numbers differ between neighbours.
pub(crate) fn listing() -> impl Strategy<Value = ToMount> {
    (vec((entry(), 1..3usize), 0..5), any::<(u64, bool)>()).prop_map(|(entries, (id, end))| {
        let entries = entries.into_iter().flat_map(|(entry, times)| vec![entry; times]).collect();
        ToMount::Answer { id, reply: Reply::Done(Answer::Listing { entries, end }), facts: Vec::new() }
    })
}

fn piece() -> impl Strategy<Value = Piece> {
    let slice = (any_slice_id(), 0..1000u32, nodes(0), 0..4_000_000u64);
    prop_oneof![
        any::<u64>().prop_map(|len| Piece { len, source: PieceSource::Zeros }),
        blob(0, 100).prop_map(|bytes| Piece { len: bytes.len() as u64, source: PieceSource::Inline(bytes) }),
        slice.prop_map(|(id, at, nodes, len)| Piece { len, source: PieceSource::Slice { id, at, nodes } }),
    ]
}

pub(crate) fn answer() -> impl Strategy<Value = Answer> {
    prop_oneof![
        Just(Answer::Done),
        attr().prop_map(Answer::Attr),
        vec(1..=255u8, 1..200).prop_map(|target| Answer::Target(target.into())),
        (vec(entry(), 0..5), any::<bool>()).prop_map(|(entries, end)| Answer::Listing { entries, end }),
        (any::<u64>(), any::<u64>(), vec(piece(), 0..5))
            .prop_map(|(size, content, pieces)| { Answer::Layout(Layout { size, content: Version(content), pieces }) }),
        (any::<u64>(), attr()).prop_map(|(offset, attr)| Answer::Written { offset, attr }),
        any::<u64>().prop_map(Answer::Copied),
        any::<u64>().prop_map(Answer::Offset),
        any::<u64>().prop_map(Answer::UpTo),
        Just(Answer::Unfinished),
        ino().prop_map(Answer::Delegated),
        ino().prop_map(Answer::Reserved),
        (attr(), blob(0, 200))
            .prop_map(|(attr, records)| Answer::Records { answer: Box::new(Answer::Attr(attr)), records }),
        (any::<u64>(), stamp(), any::<([bool; 7], bool)>()).prop_map(|(lasts, date, (has, has_ranges))| {
            let [has_rules, has_locks, has_large, has_handover, has_copy_range, has_joint_writes, has_long_writes] =
                has;
            Answer::Terms(Terms {
                lasts,
                date,
                has_rules,
                has_locks,
                has_large,
                has_handover,
                has_copy_range,
                has_joint_writes,
                has_long_writes,
                has_ranges,
            })
        }),
        (vec(any::<(u64, u64)>(), 0..5), any::<bool>()).prop_map(|(ranges, end)| Answer::Ranges { ranges, end }),
        blob(0, 200).prop_map(Answer::Xattr),
        blob(0, 200).prop_map(Answer::XattrNames),
        any::<[u64; 4]>().prop_map(|[inodes, allocated, total, free]| Answer::StatFs(StatFs {
            inodes,
            allocated,
            total,
            free
        })),
        Just(Answer::Queued),
        (ops::file_lock(), client()).prop_map(|(lock, client)| Answer::WaitsFor(InTheWay { lock, client })),
        vec(ops::file_lock(), 0..4).prop_map(Answer::Broken),
        option::of(ops::file_lock()).prop_map(Answer::LockedBy),
        btree_map(ops::files(), ops::rule(), 0..4).prop_map(|rules| Answer::Rules(Rules(rules))),
    ]
}

pub(crate) fn reply() -> impl Strategy<Value = Reply> {
    prop_oneof![
        4 => answer().prop_map(Reply::Done),
        1 => prop::sample::select(Errno::ALL).prop_map(Reply::Failed),
        1 => Just(Reply::NeedGroups),
    ]
}

pub(crate) fn command() -> impl Strategy<Value = Command> {
    (session(), id(), any::<u64>(), cred(), op()).prop_map(|(session, number, acked, cred, op)| Command {
        session,
        number,
        acked,
        cred,
        op,
    })
}

fn client() -> impl Strategy<Value = String> {
    "[a-zäöü:/ -]{0,100}"
}

fn inos() -> impl Strategy<Value = Vec<Ino>> {
    vec(ino(), 0..10)
}

fn object() -> impl Strategy<Value = Object> {
    prop_oneof![
        ino().prop_map(Object::Whole),
        ino().prop_map(Object::Rights),
        (ino(), name()).prop_map(|(dir, name)| Object::Entry(dir, name)),
    ]
}

fn pair() -> impl Strategy<Value = (Key, Value)> {
    prop_oneof![
        (ino(), name(), id())
            .prop_map(|(dir, name, cookie)| { (Key::Listing(dir, Reverse(Cookie(cookie))), Value::Listing(name)) }),
        (ino(), name(), ino(), kind(), id()).prop_map(|(dir, name, ino, kind, cookie)| {
            (Key::Entry(dir, name), Value::Entry(Entry { ino, kind, cookie: Cookie(cookie) }))
        }),
    ]
}

fn fact() -> impl Strategy<Value = Fact> {
    let value = (pair(), any::<bool>()).prop_map(|((key, value), there)| Record::Value(key, there.then_some(value)));
    let range = (pair(), pair(), any::<u64>(), vec(pair(), 0..4));
    let range = range.prop_map(|((from, _), (to, _), max, found)| Record::Range { from, to, max, found });
    let file = (ino(), name(), ino(), id(), id()).prop_map(|(dir, name, ino, cookie, size)| {
        let root = baton_core::meta::format(Stamp::default(), Owner::ROOT).into_iter().last();
        let Some((_, Some(Value::Inode(root)))) = root else { panic!("a new tree ends with its root") };
        let (entry, kind) = (Entry { ino, kind: Kind::File, cookie: Cookie(cookie) }, Kind::File);
        Fact { object: Object::Entry(dir, name), record: Record::File(entry, Inode { kind, size, ..root }) }
    });
    prop_oneof![(object(), prop_oneof![value, range]).prop_map(|(object, record)| Fact { object, record }), file]
}

pub(crate) fn to_node() -> impl Strategy<Value = ToNode> {
    prop_oneof![
        (option::of(session()), client(), any::<[u64; 2]>())
            .prop_map(|(session, client, [nonce, link])| ToNode::Hello { session, client, nonce, link }),
        vec(command(), 0..5).prop_map(ToNode::Commands),
        (any::<u64>(), cred(), query(), any::<bool>()).prop_map(|(id, cred, query, keep)| ToNode::Ask {
            id,
            cred,
            query,
            keep
        }),
        (any::<u64>(), query()).prop_map(|(id, query)| ToNode::Guess { id, query }),
        any::<u64>().prop_map(|sent| ToNode::Renew { sent }),
        vec(object(), 0..5).prop_map(ToNode::GaveBack),
        (any::<u64>(), vec(object(), 0..5)).prop_map(|(id, objects)| ToNode::Keep { id, objects }),
        vec(object(), 0..5).prop_map(ToNode::Returned),
        Just(ToNode::Empty),
        Just(ToNode::Alive),
        (any::<u64>(), inos()).prop_map(|(round, inos)| ToNode::Holds { round, inos }),
        Just(ToNode::Goodbye),
    ]
}

pub(crate) fn to_mount() -> impl Strategy<Value = ToMount> {
    prop_oneof![
        (session(), any::<[u64; 2]>(), node()).prop_map(|(session, [nonce, last], node)| ToMount::Welcome {
            session,
            nonce,
            last,
            node
        }),
        session().prop_map(|session| ToMount::Gone { session }),
        vec((any::<u64>(), reply()), 0..5).prop_map(ToMount::Replies),
        vec((any::<u64>(), vec(fact(), 0..4)), 0..5).prop_map(ToMount::Copies),
        (any::<u64>(), reply(), vec(fact(), 0..4)).prop_map(|(id, reply, facts)| ToMount::Answer { id, reply, facts }),
        (any::<(u64, u64, bool)>(), stamp()).prop_map(|((sent, lasts, delegates), date)| ToMount::Lease {
            sent,
            lasts,
            date,
            delegates
        }),
        inos().prop_map(ToMount::Reclaim),
        vec(object(), 0..5).prop_map(ToMount::Recall),
        (any::<u64>(), vec(object(), 0..5)).prop_map(|(id, objects)| ToMount::Kept { id, objects }),
        Just(ToMount::Again),
        (any::<u64>(), inos()).prop_map(|(round, inos)| ToMount::WhoHolds { round, inos }),
        any::<u64>().prop_map(|ticket| ToMount::LockCame { ticket }),
        ino().prop_map(|ino| ToMount::LocksBroken { ino }),
    ]
}

fn sessions() -> impl Strategy<Value = Vec<SessionId>> {
    vec(session(), 0..10)
}

fn space() -> impl Strategy<Value = Space> {
    any::<[u64; 2]>().prop_map(|[total, free]| Space { total, free })
}

fn roster() -> impl Strategy<Value = Roster> {
    (nodes(1), nodes(0), node()).prop_map(|(voters, learners, next)| Roster { voters, learners, next })
}

pub(crate) fn to_peer() -> impl Strategy<Value = ToPeer> {
    prop_oneof![
        6 => raft_message().prop_map(|message| ToPeer::Raft(Box::new(message))),
        1 => unheard().prop_map(ToPeer::Beat),
        1 => (any::<[bool; 3]>(), any::<[u64; 4]>(), proptest::option::of(roster()))
            .prop_map(|([fresh, member, reply], [last, incarnation, term, asked], roster)| {
                ToPeer::Hello { fresh, member, reply, last, incarnation, term, asked, roster }
            }),
        1 => (any::<[u64; 3]>(), any::<[bool; 2]>(), any::<u32>())
            .prop_map(|([term, sent, incarnation], [hangs, catches_up], speaks)| {
                ToPeer::Promise { term, sent, incarnation, hangs, speaks, catches_up }
            }),
        3 => vec(command(), 0..5).prop_map(ToPeer::Commands),
        2 => (tree(), vec(command(), 0..5)).prop_map(|(tree, commands)| ToPeer::Admitted { tree, commands }),
        1 => (tree(), prop::collection::btree_map(node(), seat(), 0..5))
            .prop_map(|(id, seats)| ToPeer::Tree { id, seats }),
        3 => (tree(), any::<[u64; 2]>(), vec(token(), 0..5)).prop_map(|(tree, [number, heard], messages)| {
            ToPeer::Tokens { tree, parcel: Parcel { number, heard, messages } }
        }),
        1 => (any::<u64>(), any::<u64>(), why_over()).prop_map(|(term, lasts, why)| ToPeer::LeadOver { term, lasts, why }),
        1 => (tree(), node()).prop_map(|(tree, neighbour)| ToPeer::Parted { tree, neighbour }),
        1 => (tree(), any::<u64>()).prop_map(|(tree, sent)| ToPeer::RenewNode { tree, sent }),
        1 => (tree(), any::<[u64; 2]>()).prop_map(|(tree, [sent, lasts])| ToPeer::NodeLease { tree, sent, lasts }),
        1 => (principal(), client(), any::<u64>()).prop_map(|(who, client, nonce)| ToPeer::OpenSession { who, client, nonce }),
        1 => session().prop_map(ToPeer::EndSession),
        1 => session().prop_map(ToPeer::Claim),
        1 => (session(), any::<u64>()).prop_map(|(session, applied)| ToPeer::Claimed { session, applied }),
        1 => (principal(), option::of(session()), any::<u64>(), cred(), query())
            .prop_map(|(who, session, id, cred, query)| ToPeer::Ask { who, session, id, cred, query }),
        1 => (session(), inos()).prop_map(|(session, inos)| ToPeer::Reclaim { session, inos }),
        1 => access_order().prop_map(ToPeer::Access),
        1 => (any::<u64>(), option::of(reply())).prop_map(|(id, reply)| ToPeer::Answer { id, reply }),
        3 => vec((session(), any::<u64>(), reply()), 0..5).prop_map(ToPeer::Replies),
        1 => sessions().prop_map(ToPeer::Again),
        1 => report(),
        1 => (any_slice_id(), option::of(node()), any::<u64>())
            .prop_map(|(slice, instead_of, incarnation)| ToPeer::Replicated { slice, instead_of, incarnation }),
        1 => prop::collection::btree_map(node(), space(), 0..5).prop_map(ToPeer::Spaces),
        1 => (any::<u64>(), inos()).prop_map(|(round, inos)| ToPeer::WhoHolds { round, inos }),
        1 => (any::<u64>(), session(), inos())
            .prop_map(|(round, session, inos)| ToPeer::Holds { round, session, inos }),
    ]
}

fn why_over() -> impl Strategy<Value = WhyOver> {
    prop::sample::select(vec![WhyOver::Stopped, WhyOver::DiskHangs, WhyOver::Leaves, WhyOver::Cut])
}

fn unheard() -> impl Strategy<Value = Unheard> {
    let left_us = prop::collection::btree_map(session(), any::<u64>(), 0..3);
    (any::<[u64; 2]>(), left_us).prop_map(|([term, sent], left_us)| Unheard { term, sent, left_us })
}

fn report() -> impl Strategy<Value = ToPeer> {
    let all = (sessions(), unheard(), space(), any::<[u64; 4]>(), fetching(), services());
    all.prop_map(|(sessions, unheard, space, [applied, incarnation, began, lacks], fetching, serves)| {
        let walked = Walked { incarnation, began, lacks, fetching };
        ToPeer::Report { sessions, unheard, space, applied, walked, serves }
    })
}

fn services() -> impl Strategy<Value = Services> {
    any::<[bool; 3]>().prop_map(|[files, foreground, background]| Services { files, foreground, background })
}

fn fetching() -> impl Strategy<Value = Fetching> {
    (any::<u64>(), option::of(any::<u64>()), any::<bool>()).prop_map(|(lacks, left_us, in_vain)| Fetching {
        lacks,
        left_us,
        in_vain,
    })
}

pub(crate) fn peer_frame() -> impl Strategy<Value = PeerFrame> {
    let hello = (
        option::of(id().prop_map(ClusterId)),
        node(),
        [1..=u32::MAX, 0..=u32::MAX, 0..=u32::MAX],
        "[a-z0-9.]{0,20}:[0-9]{1,5}",
        (any::<u64>(), any::<bool>()),
    )
        .prop_map(|(cluster, node, [wire_version, wire_oldest, in_force], address, (incarnation, asks))| {
            PeerHello { cluster, node, wire_version, wire_oldest, address, in_force, incarnation, asks }
        });
    let reason = prop::sample::select(vec![
        Refusal::Itself,
        Refusal::WrongCluster,
        Refusal::WrongNode,
        Refusal::NewerVersion,
        Refusal::OlderVersion,
        Refusal::Removed,
        Refusal::Doubled,
    ]);
    prop_oneof![
        hello.prop_map(PeerFrame::Hello),
        (reason, ".{0,50}").prop_map(|(reason, detail)| PeerFrame::Refused(PeerRefusal { reason, detail })),
        to_peer().prop_map(PeerFrame::Message),
    ]
}

pub(crate) fn put_slice() -> impl Strategy<Value = PutSlice> {
    let put = |replica_only| move |(id, data, file)| PutSlice { id, data: Summed::new(data), replica_only, file };
    prop_oneof![
        (slice_id(), blob(1, 500), option::of(ino())).prop_map(put(false)),
        (any_slice_id(), blob(1, 500), Just(None)).prop_map(put(true)),
    ]
}

pub(crate) fn get_slice() -> impl Strategy<Value = GetSlice> {
    (any_slice_id(), 0..1000u32, 1..=4_000_000u32, nodes(0)).prop_map(|(id, at, len, nodes)| GetSlice {
        id,
        at,
        len,
        nodes,
    })
}

pub(crate) fn slice_failure() -> impl Strategy<Value = SliceFailure> {
    use SliceProblem::*;
    (prop::sample::select(vec![Missing, Damaged, Full, Refused]), ".{0,50}")
        .prop_map(|(problem, detail)| SliceFailure { problem, detail })
}

fn principal() -> impl Strategy<Value = Principal> {
    prop_oneof![
        Just(Principal::Operator),
        (1..u64::MAX).prop_map(|id| Principal::Guest(GuestId(id))),
        any::<(u32, u32)>().prop_map(|(uid, gid)| Principal::User { uid, gid }),
    ]
}

pub(crate) fn access_order() -> impl Strategy<Value = AccessOrder> {
    let rights = any::<(bool, Option<i64>, u32, u32)>().prop_map(|(read_only, until, uid, gid)| {
        let squash = [Squash::None, Squash::Root, Squash::All(Owner { uid, gid })][uid as usize % 3];
        Rights { read_only, until, squash, mebibytes: Some(gid).filter(|gid| gid % 32 >= 16), ..Rights::USUAL }
    });
    (0..5, "[a-z]{1,20}", rights, any::<([u8; 32], [u8; 32], u64, u64)>()).prop_map(|(kind, name, rights, rest)| {
        let (ticket, key, request, revision) = rest;
        let change = match kind {
            0 => AccessChange::Invite(Invite { name, rights, by: "me".into(), ticket, within: 60 }),
            1 => AccessChange::Admit { ticket, key },
            2 => AccessChange::Set { name, rights },
            3 => AccessChange::Remove { name },
            _ => AccessChange::Expire,
        };
        AccessOrder { request, revision, change }
    })
}
