//! The stream against rustls's own, and against a man in the middle.

use super::records::KEY_UPDATE;
use super::stream::Stream;
use super::{Keyring, accept, connect};
use crate::connection::transport::Io;
use crate::keys::Secret;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use rustls::client::ClientConnectionData;
use rustls::server::ServerConnectionData;
use rustls::{ContentType, NamedGroup};
use std::assert_matches;
use std::io::{ErrorKind, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream, duplex};
use tokio::{join, try_join};
use tokio_rustls::{TlsAcceptor, TlsConnector};

type Client = Stream<DuplexStream, ClientConnectionData>;
type Node = Stream<DuplexStream, ServerConnectionData>;

const WIDE: usize = 1 << 20;

fn keys() -> Arc<Keyring> {
    let own = Secret::random().pairs();
    let cluster = vec![own[0].public];
    Keyring::new(own, cluster)
}

fn run<T>(test: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(test)
}

async fn pair() -> (Client, Node) {
    let (keys, (here, there)) = (keys(), duplex(WIDE));
    let (client, (key, node)) = try_join!(connect(here, keys.clone()), accept(there, keys.clone().acceptor())).unwrap();
    assert_eq!(key, keys.cluster[0]);
    (client, node)
}

/// Sends bytes in two parts at once, and reads them in uneven pieces.
async fn carries(from: &mut impl Io, to: &mut impl Io, len: usize) {
    let (sent, mut got) = (Vec::from_iter((0..len).map(|at| (at % 251) as u8)), vec![0; len]);
    let write = async {
        let (one, other) = sent.split_at(len / 3);
        let written = from.write_vectored(&[one, other].map(IoSlice::new)).await?;
        from.write_all(&sent[written..]).await?;
        from.flush().await
    };
    let read = async {
        for piece in got.chunks_mut(len / 7 + 1) {
            to.read_exact(piece).await?;
        }
        Ok(())
    };
    try_join!(write, read).unwrap();
    assert!(got == sent);
}

async fn talk<Side: Send + Unpin>(mut ours: Stream<DuplexStream, Side>, mut theirs: impl Io) {
    for len in [1, 16_383, 16_384, 16_385, 700_000] {
        carries(&mut theirs, &mut ours, len).await;
        carries(&mut ours, &mut theirs, len).await;
        ours.records.update_key(&mut ours.outgoing).unwrap();
    }
    try_join!(ours.shutdown(), theirs.shutdown()).unwrap();
    assert_eq!((ours.read(&mut [0]).await.unwrap(), theirs.read(&mut [0]).await.unwrap()), (0, 0));
}

#[tokio::test]
async fn both_sides_talk_to_rustls_over_narrow_and_wide_sockets() {
    let keys = keys();
    for width in [1_000, WIDE] {
        let (here, there) = duplex(width);
        let node = TlsAcceptor::from(keys.clone().acceptor()).accept(there);
        let (ours, theirs) = try_join!(connect(here, keys.clone()), node).unwrap();
        talk(ours, theirs).await;

        let ((here, there), (config, name)) = (duplex(width), keys.clone().connector());
        let client = TlsConnector::from(config).connect(name, there);
        let ((_, mut ours), mut theirs) = try_join!(accept(here, keys.clone().acceptor()), client).unwrap();
        assert_eq!(theirs.get_ref().1.negotiated_key_exchange_group().unwrap().name(), NamedGroup::X25519MLKEM768);
        for _ in 0..2 {
            theirs.get_mut().1.refresh_traffic_keys().unwrap();
            carries(&mut theirs, &mut ours, 1).await;
            carries(&mut ours, &mut theirs, 1).await;
            assert_eq!((ours.records.sending.sequence, ours.records.receiving.sequence), (1, 1), "both keys are new");
        }
        talk(ours, theirs).await;
    }
}

#[tokio::test]
async fn a_write_leaves_nothing_for_the_flush() {
    let ((mut client, mut node), mut got) = (pair().await, vec![0; WIDE]);
    let write = async {
        // The records are a little longer than the socket's room.
        client.write_all(&vec![7; WIDE]).await.unwrap();
        assert!(client.outgoing.is_empty());
    };
    join!(write, node.read_exact(&mut got)).1.unwrap();
    assert!(got == vec![7; WIDE]);
}

#[tokio::test]
async fn a_pending_write_cannot_be_repeated_with_fewer_bytes() {
    let (mut client, _node) = pair().await;
    let mut write = |len| Pin::new(&mut client).poll_write(&mut Context::from_waker(Waker::noop()), &vec![7; len]);
    while let Poll::Ready(Ok(_)) = write(WIDE) {}
    assert!(write(WIDE).is_pending());
    assert_matches!(write(1), Poll::Ready(Err(_)));
}

#[tokio::test]
async fn a_key_is_replaced_before_its_limit() {
    let (mut client, mut node) = pair().await;
    (client.records.sending.sequence, node.records.receiving.sequence) = ((1 << 23) - 1, (1 << 23) - 1);
    carries(&mut client, &mut node, 3 << 14).await;
    assert_eq!(node.records.receiving.sequence, 2);
}

#[tokio::test]
async fn a_node_of_another_cluster_hears_that_it_was_refused() {
    let (here, there) = duplex(WIDE);
    let (client, node) = join!(connect(here, keys()), accept(there, keys().acceptor()));
    assert_eq!([client.err(), node.err()].map(|error| error.unwrap().kind()), [ErrorKind::InvalidData; 2]);
}

#[tokio::test]
async fn unexpected_records_end_the_connection_for_good() {
    let odd: [(ContentType, &[u8], usize); 5] = [
        (ContentType::ApplicationData, &[], 33),
        (ContentType::ApplicationData, &[7; 16_385], 1),
        (ContentType::Handshake, &KEY_UPDATE[..4], 1),
        (ContentType::Alert, &[2, 20], 1),
        (ContentType::Heartbeat, &[1], 1),
    ];
    for (typ, payload, times) in odd {
        let (mut client, mut node) = pair().await;
        (0..times).for_each(|_| client.records.sending.seal(typ, payload.into(), &mut client.outgoing));
        client.write_all(b"later").await.unwrap();
        for _ in 0..2 {
            assert_eq!(node.read_u8().await.unwrap_err().kind(), ErrorKind::InvalidData, "{typ:?}");
        }
        node.shutdown().await.unwrap();
        assert!(client.read(&mut [0]).await.is_err(), "the end is no clean one");
    }
}

/// Has a man in the middle change the records. The node reads true bytes only, and an end only after all of them.
async fn meddle(texts: &[Vec<u8>], how: u8, which: Index, at: Index, bits: u8) {
    let (mut client, mut node) = pair().await;
    let mut records = Vec::new();
    let mut record = Vec::new();
    for text in texts {
        client.records.send(text[..].into(), &mut record).unwrap();
        records.push(std::mem::take(&mut record));
        if text[0] < 64 {
            client.records.update_key(&mut record).unwrap();
            records.push(std::mem::take(&mut record));
        }
    }
    let which = which.index(records.len());
    client.records.send_end(&mut record);
    records.push(record);
    match how {
        0 => {}
        1 => records.swap(which, which + 1),
        2 => records.insert(which, records[which].clone()),
        3 => drop(records.remove(which)),
        4 => records.truncate(which + 1),
        _ => *at.get_mut(&mut records[which]) ^= bits,
    }
    client.outgoing = records.concat();
    client.flush().await.unwrap();
    drop(client);
    // A reader with much room gets the records in its own buffer.
    let mut got = Vec::with_capacity(usize::from(bits) << 7);
    let outcome = node.read_to_end(&mut got).await;
    assert!(texts.concat().starts_with(&got));
    assert_eq!(outcome.ok(), (how == 0).then(|| texts.concat().len()));
}

fn hello() -> Vec<u8> {
    let ((config, name), mut hello) = (keys().connector(), Vec::new());
    rustls::ClientConnection::new(config, name).unwrap().write_tls(&mut hello).unwrap();
    hello
}

fn refusal_of(bytes: &[u8]) -> String {
    run(accept(tokio::io::join(bytes, tokio::io::sink()), keys().acceptor())).err().unwrap().to_string()
}

#[test]
fn a_handshake_in_tiny_records_is_refused() {
    let records = Vec::from_iter(hello()[5..].iter().flat_map(|byte| [22, 3, 1, 0, 1, *byte]));
    assert_eq!(refusal_of(&records), "the handshake is too long");
}

proptest! {
    #[test]
    fn fuzz_records(texts in vec(vec(any::<u8>(), 1..40), 1..6), how in 0..9u8, which: Index, at: Index, bits in 1u8..) {
        run(meddle(&texts, how, which, at, bits));
    }

    #[test]
    fn fuzz_handshakes(changes in vec(any::<(Index, u8)>(), 0..4), more: Vec<u8>) {
        let mut hello = hello();
        changes.iter().for_each(|(at, byte)| *at.get_mut(&mut hello) = *byte);
        refusal_of(&[hello, more].concat());
    }
}
