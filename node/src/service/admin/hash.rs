use baton_core::meta::{Fault, Key, Store, encode_key, encode_value};
use baton_core::node::in_force;
use baton_core::protocol::COMPARES_ALL_KEYS;
use baton_core::types::SessionId;
use baton_proto::checksum::crc32c_append;

/// Returns a checksum of the whole state.
pub(super) fn hash(state: &dyn Store) -> Result<u32, Fault> {
    const STEP: usize = 4_096;
    let (mut hash, mut from) = (0, Key::Volume);
    for key in [Key::Members, Key::Version, Key::Rules, Key::Access] {
        let value = state.get(&key)?.and_then(|value| encode_value(&value).ok());
        hash = crc32c_append(hash, &value.unwrap_or_default());
    }
    let end = if in_force(state)? >= Some(COMPARES_ALL_KEYS) { Key::Delegated(SessionId(u64::MAX)) } else { Key::LAST };
    loop {
        let step = state.range(&from, &end, STEP)?;
        // The last record of a full step is left out here, because the next step begins with it.
        let full = step.len() == STEP;
        let taken = if full { STEP - 1 } else { step.len() };
        for (key, value) in &step[..taken] {
            hash = crc32c_append(hash, &encode_key(key));
            hash = crc32c_append(hash, &encode_value(value).unwrap_or_default());
        }
        match step.into_iter().next_back() {
            Some((last, _)) if full => from = last,
            _ => return Ok(hash),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::meta::{Memory, Value};
    use baton_core::types::{Cookie, Ino};

    #[test]
    fn hard_links_and_delegations_count_once_all_nodes_count_them() {
        for (version, counts) in [(COMPARES_ALL_KEYS - 1, false), (COMPARES_ALL_KEYS, true)] {
            let mut state = Memory([(Key::Version, Value::Version(version))].into());
            for (key, value) in [
                (Key::OlderName(Ino(2), Ino::ROOT, Cookie::FIRST), Value::OlderName),
                (Key::Delegated(SessionId(1)), Value::Delegated(Default::default())),
            ] {
                let before = hash(&state);
                state.0.insert(key, value);
                assert_eq!(hash(&state) != before, counts);
            }
        }
    }
}
