use crate::limits::NAME_MAX;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use std::cmp::Ordering;
use std::{fmt, sync::Arc};

/// The reason why some bytes are not a valid name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadName {
    #[error("a name cannot be empty")]
    Empty,
    #[error("a name cannot be longer than {NAME_MAX} bytes")]
    TooLong,
    #[error("a name cannot contain '/' or a zero byte")]
    Forbidden,
    #[error("'.' and '..' cannot be used as a name here")]
    Dots,
    #[error("an extended attribute's name starts with user., trusted., security. or system.")]
    Namespace,
    #[error("an extended attribute's name is more than its namespace")]
    OnlyNamespace,
    #[error("only the last name of a path can have a '*'")]
    Star,
}

/// The name of a directory entry: 1 to 255 bytes, any but `/` and NUL, not `.` or `..`.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Name(Stored);

/// The longest name that needs no memory of its own.
const SHORT_MAX: usize = 22;

/// Most names are short, and most of them are keys of large maps. A search that follows a pointer for each comparison
/// spends its time on cache misses.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Stored {
    /// The bytes with zeros after them, and their number.
    Short([u8; SHORT_MAX], u8),
    Long(Arc<[u8]>),
}

impl Name {
    pub fn new(bytes: &[u8]) -> Result<Name, BadName> {
        match bytes {
            [] => Err(BadName::Empty),
            b"." | b".." => Err(BadName::Dots),
            _ if bytes.len() > NAME_MAX => Err(BadName::TooLong),
            _ if bytes.iter().any(|b| matches!(b, b'/' | 0)) => Err(BadName::Forbidden),
            _ => Ok(Name::of(bytes)),
        }
    }

    fn of(bytes: &[u8]) -> Name {
        let mut short = [0; SHORT_MAX];
        let Some(room) = short.get_mut(..bytes.len()) else { return Name(Stored::Long(bytes.into())) };
        room.copy_from_slice(bytes);
        Name(Stored::Short(short, bytes.len() as u8))
    }

    /// Returns the empty name, which no entry has.
    pub(super) fn empty() -> Name {
        Name::of(&[])
    }

    /// Returns the first name in the order of names.
    pub fn first() -> Name {
        Name::of(&[1])
    }

    pub fn as_bytes(&self) -> &[u8] {
        match &self.0 {
            Stored::Short(bytes, len) => &bytes[..usize::from(*len)],
            Stored::Long(bytes) => bytes,
        }
    }

    /// Returns the memory that the name takes outside itself, with the counters and the allocator's header.
    pub(crate) fn heap_bytes(&self) -> usize {
        match &self.0 {
            Stored::Short(..) => 0,
            Stored::Long(bytes) => 32 + bytes.len(),
        }
    }
}

/// Names are in the order of their bytes, as on the disk.
impl Ord for Name {
    #[inline]
    fn cmp(&self, other: &Name) -> Ordering {
        let (Stored::Short(one, _), Stored::Short(other, _)) = (&self.0, &other.0) else {
            return self.as_bytes().cmp(other.as_bytes());
        };
        // No name has a zero byte, so the padding sorts first. The first word decides most comparisons.
        let word = |bytes: &[u8], at: usize| bytes[at..].first_chunk().copied().map(u64::from_be_bytes);
        let by_word = |at| word(one, at).cmp(&word(other, at));
        by_word(0).then_with(|| by_word(8)).then_with(|| by_word(SHORT_MAX - 8))
    }
}

impl PartialOrd for Name {
    fn partial_cmp(&self, other: &Name) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The name of an extended attribute, including its namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct XattrName(Arc<[u8]>);

impl XattrName {
    pub fn new(bytes: &[u8]) -> Result<XattrName, BadName> {
        let prefixes: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system."];
        match bytes {
            [] => Err(BadName::Empty),
            _ if bytes.len() > NAME_MAX => Err(BadName::TooLong),
            _ if bytes.contains(&0) => Err(BadName::Forbidden),
            _ if prefixes.contains(&bytes) => Err(BadName::OnlyNamespace),
            _ if !prefixes.iter().any(|prefix| bytes.starts_with(prefix)) => Err(BadName::Namespace),
            _ => Ok(XattrName(bytes.into())),
        }
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub fn is_in(&self, namespace: &str) -> bool {
        self.0.starts_with(namespace.as_bytes())
    }
}

macro_rules! like_bytes {
    ($name:ident) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.serialize_bytes(self.as_bytes())
            }
        }
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $name::new(<&[u8]>::deserialize(deserializer)?).map_err(de::Error::custom)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", String::from_utf8_lossy(self.as_bytes()))
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&String::from_utf8_lossy(self.as_bytes()))
            }
        }
    };
}
like_bytes!(Name);
like_bytes!(XattrName);

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn short_and_long_names_are_in_the_order_of_their_bytes(
            shared in 0..30usize,
            ends in prop::array::uniform2(prop::collection::vec(prop::sample::select(&[1, b'a', 0xff][..]), 1..10)),
        ) {
            let [one, other] = ends.map(|end| [vec![b'a'; shared], end].concat());
            let (name, other_name) = (Name::new(&one).unwrap(), Name::new(&other).unwrap());
            prop_assert_eq!(name.as_bytes(), &one);
            prop_assert_eq!((name.cmp(&other_name), name == other_name), (one.cmp(&other), one == other));
        }
    }

    #[test]
    fn a_name_is_1_to_255_bytes_without_slash_or_zero() {
        assert!(Name::new(&[b'a'; 255]).is_ok());
        assert_eq!(Name::new(&[b'a'; 256]), Err(BadName::TooLong));
        assert_eq!(Name::new(b""), Err(BadName::Empty));
        assert_eq!(Name::new(b"a/b"), Err(BadName::Forbidden));
        assert_eq!(Name::new(b"a\0"), Err(BadName::Forbidden));
        assert_eq!(Name::new(b".."), Err(BadName::Dots));
        assert!(Name::new(&[0xff, 0xfe]).is_ok());
    }

    #[test]
    fn a_name_is_stored_as_its_length_and_bytes_and_checked_when_it_is_read() {
        let name = Name::new(&[b'a', 0xff]).unwrap();
        assert_eq!(postcard::to_vec(&name).unwrap(), [2, b'a', 0xff]);
        assert_eq!(postcard::from_bytes(&[2, b'a', 0xff]), Ok(name));
        assert!(postcard::from_bytes::<Name>(&[2, b'a', b'/']).is_err());
    }

    #[test]
    fn an_attribute_name_has_a_namespace() {
        assert!(XattrName::new(b"user.a").is_ok());
        assert_eq!(XattrName::new(b"user."), Err(BadName::OnlyNamespace));
        assert_eq!(XattrName::new(b"other.a"), Err(BadName::Namespace));
    }
}
