//! The names that programs use. There are only a few, so that the programs collide.

use crate::check::NameId;
use baton_core::types::Name;

/// The number of names for ordinary files and folders, which are numbered from 0.
pub(crate) const NAMES: usize = 6;
/// The name of the file that is only appended to. The names after it are the home directories of the mounts.
pub(crate) const LOG: NameId = 100;

pub(crate) fn name_of(id: NameId) -> Name {
    let text = if id == LOG { "log".to_string() } else { format!("n{id}") };
    Name::new(text.as_bytes()).expect("short and plain")
}

pub(crate) fn name_id(name: &Name) -> NameId {
    match name.as_bytes() {
        [b'n', digits @ ..] => digits.iter().fold(0, |id, digit| 10 * id + (digit - b'0')),
        _ => LOG,
    }
}
