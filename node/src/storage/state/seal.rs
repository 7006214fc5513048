//! Each value on the disk ends with a CRC32C over its key and itself, because redb checks its pages only during a
//! repair.

use super::why::{Why, damage};
use baton_proto::checksum::{crc32c, crc32c_append};

const SUM: usize = 4;

fn sum(key: &[u8], value: &[u8]) -> [u8; SUM] {
    crc32c_append(crc32c(key), value).to_le_bytes()
}

pub(super) fn seal(key: &[u8], value: &[u8]) -> Vec<u8> {
    let mut sealed = value.to_vec();
    seal_in_place(key, &mut sealed);
    sealed
}

pub(super) fn seal_in_place(key: &[u8], value: &mut Vec<u8>) {
    value.extend(sum(key, value));
}

/// Returns the value without its checksum, or an error if the checksum is wrong.
pub(super) fn unseal<'a>(key: &[u8], sealed: &'a [u8]) -> Result<&'a [u8], Why> {
    let (value, found) =
        sealed.split_last_chunk::<SUM>().ok_or_else(|| damage("a value is shorter than its checksum"))?;
    if *found != sum(key, value) {
        return Err(damage("a value does not match its checksum"));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_bit_and_another_key_is_noticed() {
        let sealed = seal(b"key", b"value");
        assert_eq!(unseal(b"key", &sealed).unwrap(), b"value");
        assert!(unseal(b"kez", &sealed).is_err());
        assert!(unseal(b"key", &sealed[..3]).is_err());
        for bit in 0..sealed.len() * 8 {
            let mut changed = sealed.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert!(unseal(b"key", &changed).is_err(), "bit {bit}");
        }
    }
}
