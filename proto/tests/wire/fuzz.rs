//! Tests with bytes chosen by a stranger: they are either refused or read as a message, and nothing panics.
//! `.ci/fuzz` runs each of them for as long as wished.

use crate::common;
use crate::readers::{every_kind_survives, run_all};
use baton_core::meta::{decode_key, decode_value, encode_key, encode_value};
use baton_core::protocol::{Batch, Item, encode_batch};
use baton_core::session::ToNode;
use baton_core::types::Stamp;
use baton_proto::keys::{GuestKey, Invitation, Secret};
use baton_proto::{ListingForm, v1};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::Index;
use prost::Message;

/// Damages a valid message: overwrites some bytes, then cuts off the end.
type Damage = (Vec<(Index, u8)>, Option<Index>);

fn damage() -> impl Strategy<Value = Damage> {
    (vec((any::<Index>(), any::<u8>()), 0..6), prop::option::weighted(0.2, any::<Index>()))
}

fn damaged(mut bytes: Vec<u8>, how: Damage) -> Vec<u8> {
    if bytes.is_empty() {
        return bytes;
    }
    for (at, value) in how.0 {
        let at = at.index(bytes.len());
        bytes[at] = value;
    }
    if let Some(cut) = how.1 {
        bytes.truncate(cut.index(bytes.len()));
    }
    bytes
}

/// Puts numbers at which arithmetic overflows in the place of some long numbers of a value.
fn with_extremes(bytes: &[u8], mut choice: u64) -> Vec<u8> {
    const EXTREMES: [u64; 8] = [1, 2, 3, 4096, (1 << 63) - 1, 1 << 63, u64::MAX - 1, u64::MAX];
    let replace = |varint: &[u8]| {
        choice = choice.rotate_left(5);
        match EXTREMES.get(choice as usize % 10) {
            Some(extreme) if varint.len() >= 9 => postcard::to_vec(extreme).unwrap(),
            _ => varint.to_vec(),
        }
    };
    bytes.split_inclusive(|byte| *byte < 0x80).flat_map(replace).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn random_bytes(bytes in vec(any::<u8>(), 0..300)) {
        every_kind_survives(&bytes);
    }

    #[test]
    fn a_mounts_message_damaged(message in common::to_node(), how in damage()) {
        every_kind_survives(&damaged(v1::ToNode::from(message).encode_to_vec(), how));
    }

    #[test]
    fn a_nodes_message_damaged(message in common::to_mount(), listing in common::listing(), how in damage()) {
        every_kind_survives(&damaged(v1::ToMount::from(message).encode_to_vec(), how.clone()));
        every_kind_survives(&damaged(v1::ToMount::new(listing, ListingForm::Packed).encode_to_vec(), how));
    }

    #[test]
    fn a_peers_frame_damaged(frame in common::peer_frame(), how in damage()) {
        every_kind_survives(&damaged(v1::PeerFrame::from(frame).encode_to_vec(), how));
    }

    #[test]
    fn a_slice_request_damaged(put in common::put_slice(), get in common::get_slice(), how in damage()) {
        every_kind_survives(&damaged(v1::PutSlice::from(put).encode_to_vec(), how.clone()));
        every_kind_survives(&damaged(v1::GetSlice::from(get).encode_to_vec(), how));
    }

    #[test]
    fn a_log_entry_damaged(command in common::command(), order in common::access_order(), how in damage()) {
        every_kind_survives(&damaged(v1::AccessChange::from(order.change.clone()).encode_to_vec(), how.clone()));
        let items = vec![Item::Command { command, deny: None }, Item::Access { order, now: 1 }];
        every_kind_survives(&damaged(encode_batch(15, &Batch { stamp: Stamp::default(), items }).unwrap(), how));
    }

    #[test]
    fn extreme_operations_and_their_records(sent in vec((common::to_node(), any::<u64>()), 1..8), how in damage()) {
        let state = run_all(sent.iter().filter_map(|(message, choice)| {
            let extreme = with_extremes(&postcard::to_vec(message).unwrap(), *choice);
            postcard::from_bytes::<ToNode>(&extreme).ok().map(v1::ToNode::from)
        }));
        for (key, value) in &state.0 {
            let _refused_or_read = decode_key(&damaged(encode_key(key), how.clone()));
            let _refused_or_read = decode_value(&damaged(encode_value(value).unwrap(), how.clone()));
        }
    }

    #[test]
    fn keys_as_text(cluster: [u8; 32], ticket: [u8; 16], how in damage(), file in "(baton-(secret|key)-1-.{0,60} )*") {
        let text = damaged(Invitation { cluster, ticket }.to_string().into(), how);
        if let Ok(read) = String::from_utf8_lossy(&text).parse::<Invitation>() {
            assert_eq!((read.cluster, read.ticket), (cluster, ticket));
        }
        assert!(Secret::parse(&file).is_none() && GuestKey::parse(&file).is_none());
    }

    #[test]
    fn a_raft_message_damaged(message in common::raft_message(), how in damage()) {
        every_kind_survives(&damaged(v1::RaftMessage::from(message).encode_to_vec(), how));
    }
}
