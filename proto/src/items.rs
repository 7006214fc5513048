//! Counts the items in a mount's message, or in a job, before it is decoded.
//!
//! An empty item of a list takes two bytes on the wire, and hundreds in memory. The checks of each list come after the
//! decoding, which is too late for millions of items. So this module first follows the fields that lead to lists of
//! messages, and allocates nothing for their items.

use crate::v1;
use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use std::any::TypeId;

/// The most nested messages. An honest mount sends half as many at most.
const ITEMS_MAX: usize = 32_768;

/// The fields of a message that are lists of messages or lead to such lists, by their numbers in `proto/`.
struct Shape(&'static [(u32, &'static Shape)]);

static TO_NODE: Shape = Shape(&[(2, &COMMANDS), (8, &OBJECTS), (9, &OBJECTS), (13, &HANDOVER)]);
static COMMANDS: Shape = Shape(&[(1, &COMMAND)]);
static COMMAND: Shape = Shape(&[(43, &REPLAY_OR_FORWARD), (44, &REPLAY_OR_FORWARD), (48, &REPLAY_WRITES)]);
static REPLAY_OR_FORWARD: Shape = Shape(&[(1, &COMMAND)]);
static REPLAY_WRITES: Shape = Shape(&[(1, &REPLAY_OR_FORWARD)]);
static HANDOVER: Shape = Shape(&[(2, &OBJECTS)]);
static OBJECTS: Shape = Shape(&[(1, &PLAIN)]);
static JOB: Shape = Shape(&[(5, &PLAIN)]);
static PLAIN: Shape = Shape(&[]);

/// Whether an encoded message of type `M` may be decoded. A short one cannot have too many items.
pub(crate) fn are_few<M: 'static>(bytes: &[u8]) -> bool {
    let shapes = [(TypeId::of::<v1::ToNode>(), &TO_NODE), (TypeId::of::<v1::Job>(), &JOB)];
    let shape = shapes.into_iter().find(|(of, _)| *of == TypeId::of::<M>());
    bytes.len() <= 2 * ITEMS_MAX || shape.is_none_or(|(_, shape)| count(shape, bytes).is_some())
}

/// Counts nested messages. Returns `None` if there are too many, or if a field is malformed: the decoder would read an
/// item that is longer than its enclosing message, and refuse it only then.
fn count(shape: &'static Shape, bytes: &[u8]) -> Option<usize> {
    let (mut open, mut count) = (vec![(shape, bytes)], 0);
    while let Some((shape, mut rest)) = open.pop() {
        while !rest.is_empty() {
            let (number, kind) = decode_key(&mut rest).ok()?;
            match shape.0.iter().find(|(field, _)| *field == number) {
                Some(_) if count == ITEMS_MAX => return None,
                Some((_, inner)) if kind == WireType::LengthDelimited => {
                    let len = usize::try_from(decode_varint(&mut rest).ok()?).ok()?;
                    open.push((inner, rest.split_off(..len)?));
                    count += 1;
                }
                _ => skip_field(kind, number, &mut rest, DecodeContext::default()).ok()?,
            }
        }
    }
    Some(count)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;
    use v1::command::Op;
    use v1::to_node::Is;

    fn encoded(is: Is) -> Vec<u8> {
        v1::ToNode { is: Some(is) }.encode_to_vec()
    }

    /// Returns a message for each way to a list, with this many items in the list.
    fn with_lists_of(len: usize) -> [Is; 6] {
        let command = |op| v1::Command { op: Some(op), ..Default::default() };
        let one = |op| Is::Commands(v1::Commands { commands: vec![command(op)] });
        let objects = || v1::Objects { objects: vec![v1::Object::default(); len] };
        let writes =
            || Some(command(Op::ReplayWrites(v1::ReplayWrites { writes: vec![Default::default(); len] })).into());
        [
            Is::Commands(v1::Commands { commands: vec![v1::Command::default(); len] }),
            one(Op::Replay(v1::Replay { op: writes(), ..Default::default() }.into())),
            one(Op::Forward(v1::Forward { op: writes(), ..Default::default() }.into())),
            Is::GaveBack(objects()),
            Is::Returned(objects()),
            Is::Keep(v1::Handover { id: 1, objects: Some(objects()) }),
        ]
    }

    #[test]
    fn the_items_of_every_list_are_counted() {
        for (len, may_be_decoded) in [(ITEMS_MAX - 5, true), (ITEMS_MAX + 1, false)] {
            let verdicts = with_lists_of(len).map(|is| {
                // An unknown field makes the message long.
                let bytes = [encoded(is), [0xf8, 0x01, 0].repeat(100)].concat();
                are_few::<v1::ToNode>(&bytes)
            });
            assert_eq!(verdicts, [may_be_decoded; 6]);
        }
    }

    #[test]
    fn the_inputs_of_a_job_are_counted() {
        let job = |len| v1::Job { key: 1, inputs: vec![Default::default(); len], ..Default::default() };
        assert_eq!([ITEMS_MAX, ITEMS_MAX + 1].map(|len| are_few::<v1::Job>(&job(len).encode_to_vec())), [true, false]);
    }

    #[test]
    fn data_that_looks_like_items_is_not_counted() {
        let [items, ..] = with_lists_of(2 * ITEMS_MAX);
        let set = v1::SetXattr { value: encoded(items).into(), ..Default::default() };
        let commands = vec![v1::Command { op: Some(Op::SetXattr(set)), ..Default::default() }];
        assert_eq!(count(&TO_NODE, &encoded(Is::Commands(v1::Commands { commands }))), Some(2));
    }

    #[test]
    fn an_item_that_is_longer_than_its_list_is_refused() {
        assert_eq!(count(&TO_NODE, &[0x12, 2, 0x0a, 2, 0x08, 1]), None);
    }
}
