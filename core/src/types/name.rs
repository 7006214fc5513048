use crate::limits::NAME_MAX;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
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
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Name(Arc<[u8]>);

impl Name {
    pub fn new(bytes: &[u8]) -> Result<Name, BadName> {
        match bytes {
            [] => Err(BadName::Empty),
            b"." | b".." => Err(BadName::Dots),
            _ if bytes.len() > NAME_MAX => Err(BadName::TooLong),
            _ if bytes.iter().any(|b| matches!(b, b'/' | 0)) => Err(BadName::Forbidden),
            _ => Ok(Name(bytes.into())),
        }
    }

    /// Returns the empty name, which no entry has.
    pub(super) fn empty() -> Name {
        Name(Arc::default())
    }

    /// Returns the first name in the order of names.
    pub fn first() -> Name {
        Name([1].into())
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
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
                serializer.serialize_bytes(&self.0)
            }
        }
        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $name::new(<&[u8]>::deserialize(deserializer)?).map_err(de::Error::custom)
            }
        }
        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{:?}", String::from_utf8_lossy(&self.0))
            }
        }
        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&String::from_utf8_lossy(&self.0))
            }
        }
    };
}
like_bytes!(Name);
like_bytes!(XattrName);

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(postcard::to_extend(&name, Vec::new()).unwrap(), [2, b'a', 0xff]);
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
