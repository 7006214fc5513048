use postcard::{DecodeError, DeserializerError, UnexpectedEnd};
use std::convert::Infallible;

/// The reason why stored or received bytes are not a value. postcard's own errors have no words for a person.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Undecodable {
    #[error("the bytes end too early")]
    CutOff,
    #[error("a field has an impossible value")]
    BadField,
}

impl From<DeserializerError<UnexpectedEnd, Infallible>> for Undecodable {
    fn from(error: DeserializerError<UnexpectedEnd, Infallible>) -> Undecodable {
        match error {
            DeserializerError::Decode(DecodeError::Pop(_)) => Undecodable::CutOff,
            _ => Undecodable::BadField,
        }
    }
}
