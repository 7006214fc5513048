//! # The bytes of a slice go to the connection without a copy
//!
//! gRPC encodes a message into one buffer. But protobuf allows fields in any order, and merges a nested message that
//! comes twice. So the sender encodes a message without its data, and appends that field from the data's own buffer:
//!
//! ```text
//!   | flag, length of all | the other fields | keys and lengths of the data's field |    | data |
//! ```
//! Invariant: every receiver of protobuf reads the same message as without this module.

use crate::v1;
use bytes::{BufMut, Bytes};
use http_body::Frame;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::mem::take;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// The numbers of the fields that lead to the data, the innermost first.
const IN_PUT_SLICE: &[u32] = &[2];
const IN_SLICE_BYTES: &[u32] = &[1, 1];
/// The bytes that gRPC puts before a message: a flag for compression, and the length.
const PREFIX: usize = 5;

#[derive(Clone)]
struct Attachment {
    fields: &'static [u32],
    data: Bytes,
}

impl Attachment {
    /// Returns everything that comes before the data. `encoded` is the message without it, with gRPC's prefix.
    fn head(&self, encoded: &[u8]) -> Bytes {
        let keys = self.fields.iter().fold(Vec::new(), |inner, field| {
            let mut outer = Vec::new();
            encode_key(*field, WireType::LengthDelimited, &mut outer);
            encode_varint((inner.len() + self.data.len()) as u64, &mut outer);
            [outer, inner].concat()
        });
        let mut head = [encoded, &keys].concat();
        let len = head.len() - PREFIX + self.data.len();
        (&mut head[1..PREFIX]).put_u32(len as u32);
        head.into()
    }
}

/// The body of a single message, which tonic yields as one frame, and then the attachment.
struct Attached {
    body: Body,
    attachment: Option<Attachment>,
    due: Option<Bytes>,
}

impl http_body::Body for Attached {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(data) = self.due.take() {
            return Poll::Ready(Some(Ok(Frame::data(data))));
        }
        let mut frame = ready!(Pin::new(&mut self.body).poll_frame(context)?);
        if let Some(encoded) = frame.as_mut().and_then(Frame::data_mut)
            && let Some(attachment) = self.attachment.take()
        {
            *encoded = attachment.head(encoded);
            self.due = Some(attachment.data);
        }
        Poll::Ready(frame.map(Ok))
    }
}

fn attach(body: Body, attachment: Option<Attachment>) -> Body {
    if attachment.is_some() { Body::new(Attached { body, attachment, due: None }) } else { body }
}

/// Returns an answer without its data. The server has to pass it through [`attach_data`] once it is encoded.
pub fn detach_data(mut answer: v1::SliceBytes) -> Response<v1::SliceBytes> {
    let Some(v1::slice_bytes::Is::Got(got)) = &mut answer.is else { return Response::new(answer) };
    let attachment = Attachment { fields: IN_SLICE_BYTES, data: take(&mut got.data) };
    let mut response = Response::new(answer);
    response.extensions_mut().insert(attachment);
    response
}

/// Completes an answer from [`detach_data`]. Any other answer stays as it is.
pub fn attach_data(mut response: http::Response<Body>) -> http::Response<Body> {
    let attachment = response.extensions_mut().remove();
    response.map(|body| attach(body, attachment))
}

/// Returns a request without its data, for an [`Attaching`] channel.
pub(crate) fn detach_put(mut put: v1::PutSlice) -> Request<v1::PutSlice> {
    let attachment = Attachment { fields: IN_PUT_SLICE, data: take(&mut put.data) };
    let mut request = Request::new(put);
    request.extensions_mut().insert(attachment);
    request
}

/// A channel that sends the attachments of its requests.
#[derive(Clone)]
pub(crate) struct Attaching(pub(crate) Channel);

impl Service<http::Request<Body>> for Attaching {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = tonic::transport::channel::ResponseFuture;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let attachment = request.extensions_mut().remove();
        self.0.call(request.map(|body| attach(body, attachment)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::summed::Summed;
    use prost::Message;

    /// Sends a message and its attachment, and returns the message that arrives.
    fn arriving<M: Message + Default>(message: &M, attachment: &Attachment) -> M {
        let encoded = [&[0; PREFIX][..], &message.encode_to_vec()].concat();
        let sent = [attachment.head(&encoded), attachment.data.clone()].concat();
        assert_eq!(sent[1..PREFIX], ((sent.len() - PREFIX) as u32).to_be_bytes());
        M::decode(&sent[PREFIX..]).unwrap()
    }

    #[test]
    fn a_message_with_attached_data_reads_like_an_ordinary_one() {
        for len in [0, 1, 125, 126, 127, 128, 16_383, 16_384, 4 << 20] {
            let data = Bytes::from(vec![7; len]);
            let put = v1::PutSlice { data: data.clone(), sums: vec![1, 2], file: Some(3), ..Default::default() };
            let detached = detach_put(put.clone());
            assert!(arriving(detached.get_ref(), detached.extensions().get().unwrap()) == put);

            let answer = v1::SliceBytes::from(Ok(Summed::new(data)));
            let detached = detach_data(answer.clone());
            assert!(detached.get_ref().encoded_len() < 300);
            assert!(arriving(detached.get_ref(), detached.extensions().get().unwrap()) == answer);
        }
    }
}
