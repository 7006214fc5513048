//! # A fuzzer that is guided by coverage
//!
//! An input is a list of messages. Each goes to every decoder of the wire, the log and the state, and those of a mount
//! then run over a small tree, one after the other. libFuzzer keeps the inputs that reach new code.
//!
//! `.ci/fuzz-guided SECONDS` builds and runs the fuzzer. An ordinary build repeats the inputs in the given files.

#![cfg_attr(fuzzing, no_main)]

#[cfg(fuzzing)]
#[allow(dead_code, unused_imports)]
#[path = "../tests/wire/common/mod.rs"]
mod common;
#[path = "../tests/wire/readers.rs"]
mod readers;

use baton_proto::v1;
use prost::Message;

fn messages(input: &[u8]) -> Vec<&[u8]> {
    postcard::from_bytes(input).unwrap_or_default()
}

fn run(input: &[u8]) {
    let messages = messages(input);
    messages.iter().for_each(|message| readers::every_kind_survives(message));
    readers::run_all(messages.into_iter().filter_map(|message| v1::ToNode::decode(message).ok()));
}

#[cfg(not(fuzzing))]
fn main() -> std::io::Result<()> {
    std::env::args_os().skip(1).try_for_each(|file| std::fs::read(file).map(|input| run(&input)))
}

#[cfg(fuzzing)]
mod fuzzing {
    use super::{Message, common, messages, run, v1};
    use baton_core::protocol::{Batch, Item, encode_batch};
    use baton_core::types::Stamp;
    use libfuzzer_sys::{fuzz_mutator, fuzz_target, fuzzer_mutate};
    use proptest::prelude::*;
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;

    /// The most bytes by which one mutation lengthens a message.
    const GROWTH: usize = 32;

    thread_local! {
        static VALID: BoxedStrategy<Vec<u8>> = valid();
    }

    /// Generates valid messages, which mutations alone would take long to find.
    fn valid() -> BoxedStrategy<Vec<u8>> {
        let entry = |command| Batch { stamp: Stamp::default(), items: vec![Item::Command { command, deny: None }] };
        let packed = |page| v1::ToMount::new(page, baton_proto::ListingForm::Packed).encode_to_vec();
        prop_oneof![
            6 => common::to_node().prop_map(|message| v1::ToNode::from(message).encode_to_vec()),
            1 => common::to_mount().prop_map(|message| v1::ToMount::from(message).encode_to_vec()),
            1 => common::listing().prop_map(packed),
            1 => common::peer_frame().prop_map(|frame| v1::PeerFrame::from(frame).encode_to_vec()),
            1 => common::put_slice().prop_map(|put| v1::PutSlice::from(put).encode_to_vec()),
            1 => common::command().prop_map(move |command| encode_batch(15, &entry(command)).unwrap()),
        ]
        .boxed()
    }

    /// Adds, repeats, removes or changes one message.
    fn mutate(messages: &mut Vec<Vec<u8>>, seed: usize) {
        let at = seed / 16 % messages.len().max(1);
        match (seed % 16, messages.get_mut(at)) {
            (0, _) | (_, None) => {
                // A runner counts the values that filters reject, and gives up at some number.
                messages.push(VALID.with(|valid| valid.new_tree(&mut TestRunner::default()).unwrap().current()));
            }
            (1, Some(_)) => messages.extend_from_within(at..=at),
            (2, Some(_)) => drop(messages.remove(at)),
            (_, Some(message)) => {
                let len = message.len();
                message.resize(len + GROWTH, 0);
                let len = fuzzer_mutate(message, len, len + GROWTH);
                message.truncate(len);
            }
        }
    }

    fuzz_target!(|input: &[u8]| run(input));

    fuzz_mutator!(|input: &mut [u8], len: usize, room: usize, seed: u32| {
        let mut messages = messages(&input[..len]).into_iter().map(Vec::from).collect();
        mutate(&mut messages, seed as usize);
        postcard::to_slice(&messages, &mut input[..room]).map_or(0, |written| written.len())
    });
}
