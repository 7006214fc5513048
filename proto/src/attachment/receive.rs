//! Receives the data of a slice into the node's own memory. A request of any other shape takes gRPC's usual way.

use super::frames::{Attachment, IN_PUT_SLICE, PREFIX, keys, prepend, with_length};
use crate::v1;
use baton_core::limits::SLICE_MAX;
use bytes::Bytes;
use http_body_util::BodyExt;
use prost::Message;
use tonic::body::Body;
use tonic::codegen::http;
use tonic::{Request, Status};

/// Takes the data out of a request for `Slices/Put`, if `memory` returns a buffer of its length. The service gets the
/// data back by [`attach_put`].
pub async fn receive_put<M: AsRef<[u8]> + AsMut<[u8]> + Send + 'static>(
    request: http::Request<Body>,
    memory: impl FnOnce(usize) -> Option<M>,
) -> Result<http::Request<Body>, Status> {
    let (mut parts, mut body) = request.into_parts();
    let first = next_data(&mut body).await?.unwrap_or_default();
    let Some((message, mut memory)) = detached(&first).and_then(|(message, len)| Some((message, memory(len)?))) else {
        return Ok(http::Request::from_parts(parts, prepend(first, body)));
    };
    fill(memory.as_mut(), body).await?;
    parts.extensions.insert(Attachment { fields: IN_PUT_SLICE, data: Bytes::from_owner(memory) });
    Ok(http::Request::from_parts(parts, prepend(message, Body::empty())))
}

/// Returns the whole message of a request that may have passed [`receive_put`].
pub fn attach_put(request: Request<v1::PutSlice>) -> v1::PutSlice {
    let (_, mut extensions, put) = request.into_parts();
    match extensions.remove() {
        Some(Attachment { data, .. }) => v1::PutSlice { data, ..put },
        None => put,
    }
}

/// Returns the message without its data and the length of the data, if just the data follows this frame.
fn detached(frame: &[u8]) -> Option<(Bytes, usize)> {
    let (&[0, length @ ..], fields) = frame.split_first_chunk::<PREFIX>()? else { return None };
    let len = (u32::from_be_bytes(length) as usize).checked_sub(fields.len()).filter(|len| *len <= SLICE_MAX)?;
    let message = frame.strip_suffix(&keys(IN_PUT_SLICE, len)[..])?;
    // Bytes inside another field may look like these keys.
    v1::PutSlice::decode(message.get(PREFIX..)?).ok()?;
    Some((with_length(message.to_vec(), 0), len))
}

async fn fill(mut memory: &mut [u8], mut body: Body) -> Result<(), Status> {
    let wrong_length = || Status::invalid_argument("the request does not have the length that it has announced");
    while let Some(data) = next_data(&mut body).await? {
        memory.split_off_mut(..data.len()).ok_or_else(wrong_length)?.copy_from_slice(&data);
    }
    if memory.is_empty() { Ok(()) } else { Err(wrong_length()) }
}

async fn next_data(body: &mut Body) -> Result<Option<Bytes>, Status> {
    Ok(body.frame().await.transpose()?.and_then(|frame| frame.into_data().ok()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::sample::Index;

    fn put(data: &[u8]) -> v1::PutSlice {
        v1::PutSlice { data: data.to_vec().into(), sums: vec![1, 2], file: Some(3), ..Default::default() }
    }

    fn encoded(put: &v1::PutSlice) -> Bytes {
        with_length([&[0; PREFIX][..], &put.encode_to_vec()].concat(), 0)
    }

    fn head(data: &[u8]) -> Bytes {
        Attachment { fields: IN_PUT_SLICE, data: data.to_vec().into() }.head(&encoded(&put(&[])))
    }

    /// Returns the message that a service gets, and whether its data has passed beside gRPC.
    fn received(frames: &[&[u8]], has_memory: bool) -> Option<(v1::PutSlice, bool)> {
        let body = frames.iter().rfold(Body::empty(), |body, frame| prepend(frame.to_vec().into(), body));
        tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(async {
            let request = receive_put(http::Request::new(body), |len| has_memory.then(|| vec![0; len]));
            let (parts, body) = request.await.ok()?.into_parts();
            let (bytes, is_beside) = (body.collect().await.ok()?.to_bytes(), !parts.extensions.is_empty());
            Some((attach_put(Request::from_http(http::Request::from_parts(parts, decoded(&bytes)?))), is_beside))
        })
    }

    fn decoded(bytes: &[u8]) -> Option<v1::PutSlice> {
        let (&[0, length @ ..], message) = bytes.split_first_chunk::<PREFIX>()? else { return None };
        v1::PutSlice::decode(message).ok().filter(|_| message.len() == u32::from_be_bytes(length) as usize)
    }

    #[test]
    fn attached_data_arrives_in_the_given_memory_if_there_is_any() {
        for len in [1, 127, 128, 16_384, SLICE_MAX] {
            let data = Vec::from_iter((0..len).map(|at| (at % 251) as u8));
            let frames = [&head(&data), &data[..len / 3], &data[len / 3..]];
            for has_memory in [true, false] {
                assert!(received(&frames, has_memory) == Some((put(&data), has_memory)), "{len}");
            }
        }
    }

    #[test]
    fn data_of_another_length_than_announced_is_refused() {
        assert_eq!(received(&[&head(b"four"), b"fou"], true), None);
        assert_eq!(received(&[&head(b"four"), b"four", b"!"], true), None);
    }

    #[test]
    fn no_memory_is_asked_for_more_than_a_slice() {
        assert_eq!(detached(&head(&vec![0; SLICE_MAX + 1])), None);
    }

    #[test]
    fn data_that_looks_like_the_keys_is_not_taken_for_them() {
        let put = v1::PutSlice { data: [&keys(IN_PUT_SLICE, 4)[..], b"data"].concat().into(), ..Default::default() };
        let all = encoded(&put);
        let (first, second) = all.split_at(all.len() - 4);
        assert_eq!(received(&[first, second], true), Some((put, false)));
    }

    proptest! {
        /// Any frames read as they would in one buffer.
        #[test]
        fn fuzz_attachments(data: Vec<u8>, change: Option<(Index, u8)>, cut: Option<Index>) {
            let mut all = [&head(&data)[..], &data].concat();
            change.inspect(|(at, byte)| *at.get_mut(&mut all) = *byte);
            let (first, second) = all.split_at(cut.map_or(all.len() - data.len(), |cut| cut.index(all.len())));
            prop_assert_eq!(received(&[first, second], true).map(|(put, _)| put), decoded(&all));
        }
    }
}
