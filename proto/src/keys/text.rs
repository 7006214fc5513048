//! Keys as text: a prefix that names the kind, then the bytes and their checksum in base32. The checksum finds a text
//! that was cut off or mistyped.

use crate::checksum::crc32c;
use baton_core::types::PublicKey;
use data_encoding::BASE32_DNSSEC as BASE32;

pub(super) fn encode(prefix: &str, bytes: &[u8]) -> String {
    prefix.to_owned() + &BASE32.encode(&[bytes, &crc32c(bytes).to_le_bytes()].concat())
}

pub(super) fn decode<const N: usize>(prefix: &str, text: &str) -> Option<[u8; N]> {
    let all = BASE32.decode(text.trim().strip_prefix(prefix)?.as_bytes()).ok()?;
    let (bytes, sum) = all.split_first_chunk()?;
    (sum == crc32c(bytes).to_le_bytes()).then_some(*bytes)
}

/// Returns a short name of a key. The name tells keys apart, and proves nothing.
pub fn fingerprint(key: &PublicKey) -> String {
    BASE32.encode(&key[..10])
}
