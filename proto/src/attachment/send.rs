//! Sends the data of a slice from its own buffer.

use super::frames::{Attachment, IN_PUT_SLICE, IN_SLICE_BYTES, attach};
use crate::v1;
use std::mem::take;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codegen::{Service, http};
use tonic::transport::Channel;
use tonic::{Request, Response};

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
    use super::super::frames::PREFIX;
    use super::*;
    use crate::summed::Summed;
    use bytes::Bytes;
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
