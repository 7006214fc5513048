//! The protection of single records in one direction (RFC 8446, sections 5.2 to 5.4).
//!
//! ```text
//!   | 23 3 3 | length | encrypted: contents, their type, zeros | tag |
//! ```
//! Invariant: each nonce is used once, because a key lives and dies with its sequence number.

use aws_lc_rs::aead::{AES_128_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use rustls::crypto::cipher::{self, Iv, OutboundChunks, make_tls13_aad};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, InvalidMessage, PeerMisbehaved};
use std::borrow::Cow;

pub(super) const HEADER: usize = 5;
pub(super) const DATA_MAX: usize = 1 << 14;
/// The bytes of the type and the tag.
const TRAILER: usize = 1 + 16;
pub(super) const RECORD_MAX: usize = HEADER + DATA_MAX + TRAILER;

pub(super) struct Cipher {
    key: LessSafeKey,
    iv: Iv,
    /// The number of the next record.
    pub(super) sequence: u64,
}

/// Returns the length of the body after a header.
pub(super) fn body_len(header: &[u8]) -> Option<usize> {
    let &[.., high, low] = header.first_chunk::<HEADER>()?;
    Some(u16::from_be_bytes([high, low]).into())
}

/// Returns the length of the encrypted record with which these bytes begin, if it is whole.
pub(super) fn whole_record(bytes: &[u8]) -> Result<Option<usize>, Error> {
    match body_len(bytes) {
        Some(len) if !bytes.starts_with(&make_tls13_aad(len)) => Err(InvalidMessage::InvalidContentType.into()),
        Some(len) if HEADER + len > RECORD_MAX => Err(Error::PeerSentOversizedRecord),
        Some(len) if HEADER + len <= bytes.len() => Ok(Some(HEADER + len)),
        _ => Ok(None),
    }
}

/// Returns the contents of a record in one piece. They are copied only if they lie in several buffers.
fn joined<'c>(contents: &OutboundChunks<'c>) -> Cow<'c, [u8]> {
    let (chunks, mut start) = match *contents {
        OutboundChunks::Single(all) => return all.into(),
        OutboundChunks::Multiple { chunks, start, .. } => (chunks, start),
    };
    for chunk in chunks {
        if let Some(all) = chunk.get(start..start + contents.len()) {
            return all.into();
        }
        let Some(later) = start.checked_sub(chunk.len()) else { break };
        start = later;
    }
    contents.to_vec().into()
}

impl Cipher {
    pub(super) fn new((sequence, secret): (u64, ConnectionTrafficSecrets)) -> Result<Cipher, Error> {
        let ConnectionTrafficSecrets::Aes128Gcm { key, iv } = secret else {
            return Err(PeerMisbehaved::SelectedUnofferedCipherSuite.into());
        };
        let key = UnboundKey::new(&AES_128_GCM, key.as_ref()).map_err(|_| Error::EncryptError)?;
        Ok(Cipher { key: LessSafeKey::new(key), iv, sequence })
    }

    fn next_nonce(&mut self) -> Nonce {
        self.sequence += 1;
        Nonce::assume_unique_for_key(cipher::Nonce::new(&self.iv, self.sequence - 1).0)
    }

    /// Appends a record.
    pub(super) fn seal(&mut self, typ: ContentType, contents: OutboundChunks<'_>, to: &mut Vec<u8>) {
        let (header, nonce) = (make_tls13_aad(contents.len() + TRAILER), self.next_nonce());
        to.extend(header);
        let sealed = self.key.seal_out_of_place_append(nonce, Aad::from(header), &joined(&contents), &[typ.into()], to);
        sealed.expect("only a message of gigabytes is refused");
    }

    /// Decrypts the [`whole_record`] that lies from `at` to the end of the buffer. Its contents land at the start.
    pub(super) fn open<'b>(&mut self, buffer: &'b mut [u8], at: usize) -> Result<(ContentType, &'b [u8]), Error> {
        let body = at + HEADER;
        let (header, nonce) = (make_tls13_aad(buffer.len() - body), self.next_nonce());
        let padded = self.key.open_within(nonce, Aad::from(header), buffer, body..).map_err(|_| Error::DecryptError)?;
        let len = padded.iter().rposition(|byte| *byte != 0).ok_or(PeerMisbehaved::IllegalTlsInnerPlaintext)?;
        Ok((padded[len].into(), &padded[..len]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_contents_in_several_buffers_are_copied() {
        let all = OutboundChunks::new(&[b"012", b"", b"3456", b"7"]);
        for (start, end) in (0..=8).flat_map(|end| (0..end).map(move |start| (start, end))) {
            let joined = joined(&all.split_at(end).0.split_at(start).1);
            assert_eq!(*joined, b"01234567"[start..end]);
            let crosses = [3, 7].iter().any(|border| (start + 1..end).contains(border));
            assert_eq!(matches!(joined, Cow::Owned(_)), crosses, "{start}..{end}");
        }
    }
}
