//! The frames of a message with an attachment.

use bytes::{BufMut, Bytes};
use http_body::Frame;
use prost::encoding::{WireType, encode_key, encode_varint};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tonic::Status;
use tonic::body::Body;

/// The numbers of the fields that lead to the data, the innermost first.
pub(super) const IN_PUT_SLICE: &[u32] = &[2];
pub(super) const IN_SLICE_BYTES: &[u32] = &[1, 1];
/// The bytes that gRPC puts before a message: a flag for compression, and the length.
pub(super) const PREFIX: usize = 5;

#[derive(Clone)]
pub(super) struct Attachment {
    pub(super) fields: &'static [u32],
    pub(super) data: Bytes,
}

impl Attachment {
    /// Returns everything that comes before the data. `encoded` is the message without it, with gRPC's prefix.
    pub(super) fn head(&self, encoded: &[u8]) -> Bytes {
        with_length([encoded, &keys(self.fields, self.data.len())].concat(), self.data.len())
    }
}

/// Returns the keys and lengths of the fields that lead to data of this length.
pub(super) fn keys(fields: &[u32], len: usize) -> Vec<u8> {
    fields.iter().fold(Vec::new(), |inner, field| {
        let mut outer = Vec::new();
        encode_key(*field, WireType::LengthDelimited, &mut outer);
        encode_varint((inner.len() + len) as u64, &mut outer);
        [outer, inner].concat()
    })
}

/// Sets the length in the prefix of a message that has `later` more bytes than these.
pub(super) fn with_length(mut frame: Vec<u8>, later: usize) -> Bytes {
    let len = frame.len() - PREFIX + later;
    (&mut frame[1..PREFIX]).put_u32(len as u32);
    frame.into()
}

/// Appends an attachment to the body of a single message, which tonic yields as one frame.
pub(super) fn attach(body: Body, attachment: Option<Attachment>) -> Body {
    if attachment.is_some() { Body::new(Attached { body, attachment, due: None }) } else { body }
}

/// Puts a frame before a body.
pub(super) fn prepend(frame: Bytes, body: Body) -> Body {
    Body::new(Attached { body, attachment: None, due: Some(frame) })
}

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
