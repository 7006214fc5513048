//! # The disk format of keys and values
//!
//! A key is one byte for its kind, followed by its fields: numbers in big-endian order (with inverted bits where the
//! order is reversed), and names as raw bytes at the end. So the byte order on disk is the order of the keys. A value
//! is one byte for the format, followed by postcard.

use super::{Key, Value};
use crate::types::{BadName, Cookie, Ino, Name, SessionId, SliceId, Undecodable, XattrName};
use std::cmp::Reverse;

/// The format written today. If a new build must still read an older format, that format gets its own arm in
/// [`decode_value`]. Anything that an earlier build would not understand needs a new number, even one more kind of
/// value.
const FORMAT: u8 = 1;
/// The room for an inode, so that its buffer need not grow.
const USUAL_BYTES: usize = 96;

/// The error for bytes that are not a valid key or value.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CodecError {
    #[error("a key of unknown kind {0}")]
    UnknownKey(u8),
    #[error("a key that is cut off or too long")]
    KeyLength,
    #[error("a key with a bad name: {0}")]
    Name(#[from] BadName),
    #[error("a value in format {0}, which this version does not know")]
    UnknownFormat(u8),
    #[error("an empty value")]
    Empty,
    #[error("a value that does not decode: {0}")]
    Value(Undecodable),
    #[error("a value that cannot be encoded")]
    Unencodable,
    #[error("a value with {0} bytes too many")]
    Trailing(usize),
}

impl CodecError {
    /// Whether a later build wrote these bytes. The answer is reliable only if a checksum proves that the bytes are
    /// undamaged.
    pub fn is_later(&self) -> bool {
        match self {
            CodecError::UnknownKey(_) => true,
            CodecError::UnknownFormat(format) => *format > FORMAT,
            _ => false,
        }
    }
}

pub fn encode_key(key: &Key) -> Vec<u8> {
    match key {
        Key::Volume => vec![0],
        Key::Inode(ino) => numbers(1, &[ino.0], &[]),
        Key::Entry(dir, name) => numbers(2, &[dir.0], name.as_bytes()),
        Key::Listing(dir, Reverse(cookie)) => numbers(3, &[dir.0, !cookie.0], &[]),
        Key::Cover(ino, end) => numbers(4, &[ino.0, *end], &[]),
        Key::Extent(ino, end) => numbers(5, &[ino.0, *end], &[]),
        Key::XattrNames(ino) => numbers(6, &[ino.0], &[]),
        Key::Xattr(ino, name) => numbers(7, &[ino.0], name.as_bytes()),
        Key::Orphan(ino) => numbers(8, &[ino.0], &[]),
        Key::Slice(id) => numbers(9, &[id.session.0, id.number], &[]),
        Key::Session(id) => numbers(10, &[id.0], &[]),
        Key::EndedSession(id) => numbers(11, &[id.0], &[]),
        Key::Locks(ino) => numbers(12, &[ino.0], &[]),
        Key::LockUse(id, ino) => numbers(13, &[id.0, ino.0], &[]),
        Key::LockWait(id, owner, ino) => numbers(14, &[id.0, *owner, ino.0], &[]),
        Key::LocksBroken(id, ino) => numbers(15, &[id.0, ino.0], &[]),
        Key::Members => vec![16],
        Key::Version => vec![17],
        Key::Rules => vec![18],
        Key::Access => vec![19],
        Key::OlderName(ino, dir, place) => numbers(20, &[ino.0, dir.0, place.0], &[]),
        Key::Delegated(id) => numbers(21, &[id.0], &[]),
    }
}

fn numbers(tag: u8, numbers: &[u64], rest: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + 8 * numbers.len() + rest.len());
    bytes.push(tag);
    for number in numbers {
        bytes.extend_from_slice(&number.to_be_bytes());
    }
    bytes.extend_from_slice(rest);
    bytes
}

pub fn decode_key(bytes: &[u8]) -> Result<Key, CodecError> {
    let (&tag, mut rest) = bytes.split_first().ok_or(CodecError::KeyLength)?;
    let key = match tag {
        0 => Key::Volume,
        1 => Key::Inode(Ino(number(&mut rest)?)),
        2 => Key::Entry(Ino(number(&mut rest)?), Name::new(std::mem::take(&mut rest))?),
        3 => Key::Listing(Ino(number(&mut rest)?), Reverse(Cookie(!number(&mut rest)?))),
        4 => Key::Cover(Ino(number(&mut rest)?), number(&mut rest)?),
        5 => Key::Extent(Ino(number(&mut rest)?), number(&mut rest)?),
        6 => Key::XattrNames(Ino(number(&mut rest)?)),
        7 => Key::Xattr(Ino(number(&mut rest)?), XattrName::new(std::mem::take(&mut rest))?),
        8 => Key::Orphan(Ino(number(&mut rest)?)),
        9 => Key::Slice(SliceId { session: SessionId(number(&mut rest)?), number: number(&mut rest)? }),
        10 => Key::Session(SessionId(number(&mut rest)?)),
        11 => Key::EndedSession(SessionId(number(&mut rest)?)),
        12 => Key::Locks(Ino(number(&mut rest)?)),
        13 => Key::LockUse(SessionId(number(&mut rest)?), Ino(number(&mut rest)?)),
        14 => Key::LockWait(SessionId(number(&mut rest)?), number(&mut rest)?, Ino(number(&mut rest)?)),
        15 => Key::LocksBroken(SessionId(number(&mut rest)?), Ino(number(&mut rest)?)),
        16 => Key::Members,
        17 => Key::Version,
        18 => Key::Rules,
        19 => Key::Access,
        20 => Key::OlderName(Ino(number(&mut rest)?), Ino(number(&mut rest)?), Cookie(number(&mut rest)?)),
        21 => Key::Delegated(SessionId(number(&mut rest)?)),
        unknown => return Err(CodecError::UnknownKey(unknown)),
    };
    if rest.is_empty() { Ok(key) } else { Err(CodecError::KeyLength) }
}

fn number(rest: &mut &[u8]) -> Result<u64, CodecError> {
    let (number, after) = rest.split_first_chunk().ok_or(CodecError::KeyLength)?;
    *rest = after;
    Ok(u64::from_be_bytes(*number))
}

pub fn encode_value(value: &Value) -> Result<Vec<u8>, CodecError> {
    let mut bytes = Vec::with_capacity(USUAL_BYTES);
    encode_value_into(value, &mut bytes).map(|()| bytes)
}

/// Appends an encoded value to a buffer.
pub fn encode_value_into(value: &Value, bytes: &mut Vec<u8>) -> Result<(), CodecError> {
    bytes.push(FORMAT);
    postcard::to_extend(value, bytes).map_err(|_| CodecError::Unencodable)
}

pub fn decode_value(bytes: &[u8]) -> Result<Value, CodecError> {
    let (&format, body) = bytes.split_first().ok_or(CodecError::Empty)?;
    if format != FORMAT {
        return Err(CodecError::UnknownFormat(format));
    }
    let (value, rest) = postcard::take_from_bytes(body).map_err(|why| CodecError::Value(why.into()))?;
    if rest.is_empty() { Ok(value) } else { Err(CodecError::Trailing(rest.len())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::meta::{Content, Extent, format};
    use crate::types::{Files, Members, NodeId, Owner, Rule, Rules, Stamp};
    use bytes::Bytes;
    use proptest::prelude::*;

    fn number() -> impl Strategy<Value = u64> {
        prop_oneof![0..300u64, any::<u64>()]
    }

    fn name() -> impl Strategy<Value = Vec<u8>> {
        proptest::collection::vec(prop_oneof![1..=3u8, 250..=255u8], 1..6)
    }

    fn key() -> impl Strategy<Value = Key> {
        (0..20u8, number(), number(), name()).prop_map(|(kind, a, b, name)| match kind {
            0 => Key::Volume,
            1 => Key::Inode(Ino(a)),
            2 => Key::Entry(Ino(a), Name::new(&name).unwrap()),
            3 => Key::Listing(Ino(a), Reverse(Cookie(b))),
            4 => Key::Cover(Ino(a), b),
            5 => Key::Extent(Ino(a), b),
            6 => Key::XattrNames(Ino(a)),
            7 => Key::Xattr(Ino(a), XattrName::new(&[b"user.", &name[..]].concat()).unwrap()),
            8 => Key::Orphan(Ino(a)),
            9 => Key::Slice(SliceId { session: SessionId(a), number: b }),
            10 => Key::Session(SessionId(a)),
            11 => Key::EndedSession(SessionId(a)),
            12 => Key::Locks(Ino(a)),
            13 => Key::LockUse(SessionId(a), Ino(b)),
            14 => Key::LockWait(SessionId(a), b, Ino(a ^ b)),
            15 => Key::LocksBroken(SessionId(a), Ino(b)),
            16 => Key::Members,
            17 => Key::Version,
            18 => Key::Delegated(SessionId(a)),
            _ => Key::Rules,
        })
    }

    proptest! {
        #[test]
        fn keys_come_back_and_keep_their_order(a in key(), b in key()) {
            let (x, y) = (encode_key(&a), encode_key(&b));
            prop_assert_eq!(decode_key(&x), Ok(a.clone()));
            prop_assert_eq!(x.cmp(&y), a.cmp(&b));
        }

        #[test]
        fn garbage_is_an_error_and_never_a_panic(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            if let Ok(key) = decode_key(&bytes) {
                prop_assert_eq!(encode_key(&key), bytes.clone());
            }
            let _ = decode_value(&bytes);
            let _ = decode_value(&[&[FORMAT], &bytes[..]].concat());
        }
    }

    #[test]
    fn values_come_back() {
        let mut values: Vec<Value> =
            format(Stamp::new(-5, 7), Owner::ROOT).into_iter().filter_map(|(_, value)| value).collect();
        values.push(Value::Orphan);
        values.push(Value::Members(Members::founding([(NodeId(1), "host:1".to_owned())])));
        values.push(Value::Version(10));
        let rule = Rule { nodes: vec![NodeId(1)], region: Some("here".into()), replicas: Some(2) };
        values.push(Value::Rules(Rules([(Files::new(b"*.mp3").unwrap(), rule)].into())));
        values.push(Value::Extent(Extent { start: 9, content: Content::Inline(Bytes::from_static(b"abc")) }));
        values.push(Value::Listing(Name::new(b"x").unwrap()));
        for value in values {
            let bytes = encode_value(&value).unwrap();
            assert_eq!(decode_value(&bytes), Ok(value));
            assert!(decode_value(&bytes[..bytes.len() - 1]).is_err());
            assert_eq!(decode_value(&[&bytes[..], &[0]].concat()), Err(CodecError::Trailing(1)));
        }
        assert_eq!(decode_value(&[]), Err(CodecError::Empty));
        assert_eq!(decode_value(&[9, 9]), Err(CodecError::UnknownFormat(9)));
    }

    #[test]
    fn data_of_a_later_build_is_told_from_damage() {
        let later = |bytes: &[u8]| decode_value(bytes).unwrap_err().is_later();
        assert!(later(&[FORMAT + 1, 0]) && decode_key(&[250]).unwrap_err().is_later());
        assert!(!later(&[0, 0]) && !later(&[]) && !later(&[FORMAT]) && !decode_key(&[1]).unwrap_err().is_later());
    }
}
