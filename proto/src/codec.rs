//! Every message carries its own checksum as its last field. With it, the receiver finds bits that changed on the way,
//! which TCP's own checksum of 16 bits misses now and then. Such an error ends the stream, and everything under way is
//! sent again.
//!
//! The checksum is an ordinary field with a number that no message uses. A client without this module sends none, and
//! skips it when it reads. Slices are large and have their own checksums, which were made earlier
//! ([`Summed`](crate::Summed)).

use crate::checksum::crc32c;
use crate::{items, v1};
use bytes::{Buf, BufMut, Bytes};
use prost::Message;
use std::any::TypeId;
use std::marker::PhantomData;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

/// The header of the field: the largest possible field number, with the type for four bytes.
const FIELD: [u8; 5] = [0xfd, 0xff, 0xff, 0xff, 0x0f];
const SUM: usize = 4;

/// Encodes messages with prost and appends a checksum.
pub(crate) struct Checked<T, U>(PhantomData<(T, U)>);

/// One direction of the codec.
pub(crate) struct OneWay<T>(PhantomData<T>);

impl<T, U> Default for Checked<T, U> {
    fn default() -> Self {
        Checked(PhantomData)
    }
}

impl<T, U> Codec for Checked<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = OneWay<T>;
    type Decoder = OneWay<U>;

    fn encoder(&mut self) -> OneWay<T> {
        OneWay(PhantomData)
    }

    fn decoder(&mut self) -> OneWay<U> {
        OneWay(PhantomData)
    }
}

impl<T: Message + 'static> Encoder for OneWay<T> {
    type Item = T;
    type Error = Status;

    fn encode(&mut self, message: T, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        if has_own_sums::<T>() {
            return message.encode(into).map_err(|error| Status::internal(error.to_string()));
        }
        let bytes = message.encode_to_vec();
        into.reserve(bytes.len() + FIELD.len() + SUM);
        into.put_slice(&bytes);
        into.put_slice(&FIELD);
        into.put_u32_le(crc32c(&bytes));
        Ok(())
    }
}

impl<U: Message + Default + 'static> Decoder for OneWay<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        if !has_own_sums::<U>() && !is_whole(&bytes) {
            return Err(Status::data_loss("a message changed on its way: its checksum does not fit"));
        }
        if !items::are_few::<U>(&bytes) {
            return Err(Status::invalid_argument("a message is malformed, or its lists are too long"));
        }
        U::decode(bytes).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

fn has_own_sums<T: 'static>() -> bool {
    [TypeId::of::<v1::PutSlice>(), TypeId::of::<v1::SliceBytes>()].contains(&TypeId::of::<T>())
}

/// Whether the checksum matches. A message without one passes.
fn is_whole(bytes: &Bytes) -> bool {
    let Some((rest, sum)) = bytes.split_last_chunk::<SUM>() else { return true };
    rest.strip_suffix(&FIELD).is_none_or(|message| crc32c(message) == u32::from_le_bytes(*sum))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Encodes a message as the codec does.
    fn sent(message: &impl Message) -> Vec<u8> {
        let bytes = message.encode_to_vec();
        [&bytes[..], &FIELD, &crc32c(&bytes).to_le_bytes()].concat()
    }

    #[test]
    fn a_changed_bit_is_found_or_changes_nothing() {
        let message = v1::PeerHello { node: 3, wire_version: 11, address: "host:7400".into(), ..Default::default() };
        let sent = sent(&message);
        assert!(is_whole(&sent.clone().into()));
        for bit in 0..sent.len() * 8 {
            let mut changed = sent.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            let is_found = !is_whole(&changed.clone().into());
            let reads = v1::PeerHello::decode(&changed[..]);
            assert!(is_found || reads.is_err() || reads.as_ref() == Ok(&message), "bit {bit}: {reads:?}");
        }
    }

    #[test]
    fn a_client_without_checksums_is_understood_and_understands() {
        let message = v1::ChangeMembersReply { node: 5, next: 6, ..Default::default() };
        assert!(is_whole(&message.encode_to_vec().into()));
        assert!(is_whole(&Bytes::new()));
        assert_eq!(v1::ChangeMembersReply::decode(&sent(&message)[..]), Ok(message));
    }
}
