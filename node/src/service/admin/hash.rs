use baton_core::meta::{Fault, Key, Store, encode_key, encode_value};

/// Returns a checksum of the whole state.
pub(super) fn hash(state: &dyn Store) -> Result<u32, Fault> {
    const STEP: usize = 4_096;
    let (mut hash, mut from) = (0, Key::Volume);
    for key in [Key::Members, Key::Version, Key::Rules, Key::Access] {
        let value = state.get(&key)?.and_then(|value| encode_value(&value).ok());
        hash = crc32c::crc32c_append(hash, &value.unwrap_or_default());
    }
    loop {
        let step = state.range(&from, &Key::LAST, STEP)?;
        // The last record of a full step is left out here, because the next step begins with it.
        let full = step.len() == STEP;
        let taken = if full { STEP - 1 } else { step.len() };
        for (key, value) in &step[..taken] {
            hash = crc32c::crc32c_append(hash, &encode_key(key));
            hash = crc32c::crc32c_append(hash, &encode_value(value).unwrap_or_default());
        }
        match step.into_iter().next_back() {
            Some((last, _)) if full => from = last,
            _ => return Ok(hash),
        }
    }
}
