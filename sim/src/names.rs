//! The names that programs use. There are only a few, so that the programs collide.

use crate::check::NameId;
use baton_core::types::Name;

/// The number of names for ordinary files and folders, which are numbered from 0.
pub(crate) const NAMES: usize = 6;
/// The name of the file that is only appended to.
pub(crate) const LOG: NameId = 100;

/// Returns the name of a mount's home directory.
pub(crate) const fn home_of(mount: usize) -> NameId {
    LOG + 1 + mount as NameId
}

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
