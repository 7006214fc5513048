//! The quotas of an access row, and the refusal for each.

use tonic::Status;

#[derive(Clone, Copy)]
pub(crate) enum Quota {
    Sessions,
    Requests,
    Bytes,
}

impl Quota {
    /// Returns the refusal for a caller that has used this quota up.
    pub(crate) fn refusal(self) -> Status {
        let (name, value) = match self {
            Quota::Sessions => ("sessions", "N"),
            Quota::Requests => ("requests", "N"),
            Quota::Bytes => ("bytes", "SIZE"),
        };
        Status::resource_exhausted(format!(
            "too many {name} at once. End some programs, or type on a node: baton access set NAME --max-{name} {value}"
        ))
    }
}
