//! An admitted mount that goes for the slices and sessions of others, or for a node's resources.

use super::hostile::{Hostile, RUNTIME, call, connect, ino, read, write};
use super::site::{SOON, Site};
use crate::semantics::ahead::held_file;
use baton_core::limits::{GROUPS_MAX, READ_MAX};
use baton_core::meta::Query;
use baton_core::meta::ops::{GetAttr, ReadLayout, SliceRef, Write, WriteData};
use baton_core::session::ToNode;
use baton_core::types::{Cred, Errno, NodeId, SliceId};
use baton_proto::GetSlice;
use baton_tests::harness::{RawBytes, eventually, operator, sh};
use rustix::fs::OFlags;
use rustix::process::Signal;
use tonic::{Code, Request};

#[test]
fn foreign_slices_cannot_be_put_named_read_or_replaced() {
    let mut site = Site::start(1);
    site.shell.sh("head -c 200000 /dev/urandom > long; baton mkdir /in; baton put long /out; baton put long /in/own");
    let (mount, guest, address) = (site.cluster.mount(), site.guest("eve", "--path /in"), site.cluster.addresses());
    let (mut victim, mut eve) = (Hostile::open(&address, &operator(), 1), Hostile::open(&address, &guest, 2));
    let file = ino(mount.path("in/own"));
    let (foreign, shown) = (victim.first_part(ino(mount.path("out"))), eve.first_part(file));
    assert!(victim.gets(&foreign) && eve.gets(&shown));
    assert!(eve.gets(&GetSlice { at: 1, len: shown.len - 1, ..shown.clone() }));
    assert!(!eve.gets(&GetSlice { at: 1, ..shown.clone() }));
    assert!(!eve.gets(&foreign) && !eve.gets(&GetSlice { len: shown.len + 1, ..shown }));
    site.logged("guest eve", "Slices/Get");

    let [own, next] = [eve.session, victim.session].map(|session| SliceId { session, number: 1 });
    assert!(!eve.puts(next, "evil", false) && !eve.puts(foreign.id, "evil", false) && !eve.puts(own, "evil", true));
    site.logged("guest eve", "Slices/Put");
    assert!(victim.puts(next, "good", false) && eve.puts(own, "mine", false) && eve.puts(own, "mine", false));
    assert!(!eve.puts(own, "else", false));
    site.logged("slice", "other bytes");

    let naming =
        |id, len| Write { data: WriteData::Slice(SliceRef { id, len, nodes: vec![NodeId(1)] }), ..write(file) };
    assert_eq!(eve.act(naming(foreign.id, 200_000)), Err(Errno::EPERM));
    site.logged("guest eve", "Write");
    eve.act(naming(own, 4)).unwrap();
    assert!(!eve.puts(own, "mine", false), "a slice that is in a file");

    // A walk over all slices would never get past this number.
    let last = SliceId { number: u64::MAX, ..own };
    assert!(!eve.puts(last, "evil", false));
    assert_eq!(eve.act(naming(last, 4)), Err(Errno::EIO));
    site.logged("guest eve", "slice.id.number");
    site.shell.sh("baton cat /out | cmp - long");
    site.cluster.deep_check(&[]).unwrap();
}

#[test]
fn a_session_cannot_be_taken_over_even_with_its_nonce() {
    let mut site = Site::start(1);
    let (eve, address) = (site.guest("eve", ""), site.cluster.addresses());
    for (nonce, owner) in [(1, operator()), (2, site.guest("bob", ""))] {
        let victim = Hostile::open(&address, &owner, nonce);
        assert!(Hostile::greet(&address, &eve, Some(victim.session), nonce).is_none());
        assert_ne!(Hostile::open(&address, &eve, nonce).session, victim.session, "the same greeting again");
        assert!(Hostile::greet(&address, &owner, Some(victim.session), nonce).is_some());
    }
    site.logged("guest eve", "a foreign session");
}

#[test]
fn quotas_bound_sessions_connections_and_requests() {
    let mut site = Site::start(1);
    let (eve, address) = (site.guest("eve", "--max-sessions 1 --max-requests 1"), site.cluster.addresses());
    let first = Hostile::open(&address, &eve, 1);
    site.shell.fails("baton ls --key eve /", 7, "--max-sessions");

    // A request whose body never comes takes the only permit.
    let mut grpc = tonic::client::Grpc::new(connect(&address, &eve));
    let stuck = RUNTIME.spawn(async move {
        grpc.ready().await.unwrap();
        grpc.streaming(Request::new(tokio_stream::pending()), "/baton.v1.Slices/Get".parse().unwrap(), RawBytes).await
    });
    let puts = || first.puts(SliceId { session: first.session, number: 1 }, "mine", false);
    eventually("a second request is refused", SOON, || (!puts()).then_some(()));
    site.logged("guest eve", "--max-requests");
    site.shell.sh("head -c 200000 /dev/zero > long; baton put long /others-go-on");
    stuck.abort();
    eventually("the permit is free again", SOON, || puts().then_some(()));

    let many: Vec<_> = (0..9).map(|_| connect(&address, &eve)).collect();
    assert!(many.iter().any(|channel| call(channel, "Admin/Status") == Code::ResourceExhausted));
    first.tell(ToNode::Hello { session: None, client: "again".into(), nonce: 2, link: 2 });
    site.logged("guest eve", "one more session");

    let frugal = site.mount("bob", "--max-requests 1");
    sh(frugal.dir(), "for i in 1 2 3 4; do dd if=/dev/zero of=f$i bs=1M count=2 & done; wait");
    assert_eq!(sh(frugal.dir(), "cat f? | wc -c").trim(), "8388608");
}

/// Short writes with holes between them stay in the state, so each answer has 1.8 MB of the file.
#[test]
fn short_questions_with_long_answers_take_no_more_memory_than_the_quota_of_bytes() {
    let mut site = Site::start(1);
    let eve = site.guest("eve", "--max-bytes 16M");
    assert!(site.shell.sh("baton access ls --json").contains("\"max_bytes\":16777216"));
    let mount = site.cluster.mount();
    sh(
        mount.dir(),
        "for i in $(seq 0 2 59); do dd if=/dev/urandom of=sparse bs=60000 count=1 seek=$i status=none; done",
    );
    let query = Query::from(ReadLayout { len: READ_MAX, ..read(ino(mount.path("sparse"))) });
    let (node, address) = (site.cluster.leader(), site.cluster.addresses());
    let before = site.cluster.process(node).resident();
    let deaf = Vec::from_iter((1..=4).map(|nonce| Hostile::open(&address, &eve, nonce)));
    for id in 0..200 {
        let ask = ToNode::Ask { id, cred: Cred::ROOT, query: query.clone(), keep: false };
        deaf.iter().for_each(|stream| stream.tell(ask.clone()));
    }
    let mut most = 0;
    for round in 0..100 {
        sh(mount.dir(), &format!("echo {round} > others-go-on"));
        most = most.max(site.cluster.process(node).resident());
    }
    let grown = most.saturating_sub(before) >> 20;
    println!("the node has grown by {grown} MiB");
    assert!(grown < 100, "the node has grown by {grown} MiB");
    site.logged("guest eve", "--max-bytes");

    let frugal = site.mount("bob", "--max-bytes 16M");
    sh(frugal.dir(), "for i in 1 2 3 4; do dd if=/dev/zero of=f$i bs=1M count=2 & done; wait");
    assert_eq!(sh(frugal.dir(), "cat f? sparse | wc -c").trim(), "11928608");
}

/// The questions wait for a frozen mount that holds their file. Together they have 400 MB.
#[test]
fn questions_with_many_groups_do_not_fill_a_nodes_memory() {
    let mut site = Site::start(1);
    let (eve, mut holder) = (site.guest("eve", ""), site.cluster.mount());
    let mut hostile = Hostile::open(&site.cluster.addresses(), &eve, 1);
    let node = site.cluster.leader();
    let before = site.cluster.process(node).resident();
    let _file = held_file(&site.cluster, &holder, "held", OFlags::empty());
    let query = Query::from(GetAttr { ino: ino(holder.path("held")) });
    let cred = Cred { groups: Some(vec![7; GROUPS_MAX]), ..Cred::ROOT };
    holder.process().signal(Signal::STOP);
    let mut most = 0;
    for batch in 0..16 {
        for id in 100 * batch..100 * (batch + 1) {
            hostile.tell(ToNode::Ask { id, cred: cred.clone(), query: query.clone(), keep: true });
        }
        // The node has read the questions when it answers this.
        hostile.lease();
        most = most.max(site.cluster.process(node).resident());
    }
    holder.process().signal(Signal::CONT);
    let grown = most.saturating_sub(before) >> 20;
    println!("the node has grown by {grown} MiB");
    assert!(grown < 70, "the node has grown by {grown} MiB");
}

#[test]
fn millions_of_empty_commands_are_refused_before_they_are_decoded() {
    let mut site = Site::start(1);
    let (eve, node) = (site.guest("eve", ""), site.cluster.leader());
    let before = site.cluster.process(node).resident_peak();
    // The field `commands` with a length of 6 MiB, and its items.
    let message = bytes::Bytes::from([&[0x12, 0x80, 0x80, 0x80, 0x03][..], &[0x0a, 0].repeat(3 << 20)].concat());
    let mut grpc = tonic::client::Grpc::new(connect(&site.cluster.addresses(), &eve));
    RUNTIME.block_on(async {
        grpc.ready().await.unwrap();
        let path = "/baton.v1.Mount/Session".parse().unwrap();
        let answers = grpc.streaming(Request::new(tokio_stream::once(message)), path, RawBytes).await;
        let end = tokio::time::timeout(SOON, answers.unwrap().into_inner().message()).await.unwrap();
        assert!(!matches!(end, Ok(Some(_))), "{end:?}");
    });
    let grown = (site.cluster.process(node).resident_peak() - before) >> 20;
    println!("the node has grown by {grown} MiB");
    assert!(grown < 70, "the node has grown by {grown} MiB");
}
