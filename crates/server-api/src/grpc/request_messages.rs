//! Cuts the body of a publishing call into its messages.
//!
//! The gRPC library keeps a buffer as large as the largest message of a call, for as long as the call lasts. Here an
//! idle call holds nothing, and a message that lies within one frame is not copied.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use futures_util::Stream;
use hyper::body::Body as _;
use liftbridge_broker::buffers;
use tonic::body::Body;
use tonic::{Code, Status};

use crate::grpc::status;

/// Each message starts with a flag and its length.
pub(super) const PREFIX_BYTES: usize = 5;

/// A reused buffer has its memory already, and a client is charged only for what it has sent. So a message gets such a
/// buffer when this part of it has arrived.
const ARRIVED_DIVISOR: usize = 4;

/// The decoded messages of a call. An error is the last item.
pub(super) struct RequestMessages<T> {
    body: Body,
    decode: Box<dyn FnMut(Bytes) -> Result<T, Status> + Send>,
    bytes_max: usize,
    /// The unread part of the latest frame.
    frame: Bytes,
    /// The length of the next message. `None` until its prefix is complete.
    length: Option<usize>,
    /// What earlier frames had of the next prefix or message.
    begun: Vec<u8>,
}

impl<T> RequestMessages<T> {
    /// The messages of this body. None may be larger than `bytes_max`.
    pub(super) fn new(
        body: Body,
        bytes_max: usize,
        decode: impl FnMut(Bytes) -> Result<T, Status> + Send + 'static,
    ) -> Self {
        Self { body, decode: Box::new(decode), bytes_max, frame: Bytes::new(), length: None, begun: Vec::new() }
    }

    fn poll_message(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<T>, Status>> {
        loop {
            if let Some(message) = self.next_at_hand()? {
                return Poll::Ready((self.decode)(message).map(Some));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => self.frame = frame.into_data().unwrap_or_default(),
                Some(Err(status)) if status.code() == Code::Cancelled => return Poll::Ready(Ok(None)),
                Some(Err(status)) => return Poll::Ready(Err(status)),
                None if self.length.is_none() && self.begun.is_empty() => return Poll::Ready(Ok(None)),
                None => {
                    return Poll::Ready(Err(status::because(
                        "malformed",
                        Status::internal("the call has ended within a message"),
                    )));
                }
            }
        }
    }

    fn next_at_hand(&mut self) -> Result<Option<Bytes>, Status> {
        if self.length.is_none() {
            self.length = self.next_prefix().map(|prefix| self.length_in(prefix)).transpose()?;
        }
        let message = self.length.and_then(|length| self.take(length));
        self.length.take_if(|_| message.is_some());
        Ok(message)
    }

    fn next_prefix(&mut self) -> Option<[u8; PREFIX_BYTES]> {
        // The usual case needs no handle of its own.
        if let Some(&prefix) = self.frame.first_chunk().filter(|_| self.begun.is_empty()) {
            self.frame.advance(PREFIX_BYTES);
            return Some(prefix);
        }
        self.take(PREFIX_BYTES)?.first_chunk().copied()
    }

    fn length_in(&self, [flag, length @ ..]: [u8; PREFIX_BYTES]) -> Result<usize, Status> {
        let (length, limit) = (usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX), self.bytes_max);
        match flag {
            0 if length <= limit => Ok(length),
            // The words of the gRPC library, which refuses the requests of the other calls.
            0 => Err(status::because(
                "too-large",
                Status::out_of_range(format!(
                    "Error, decoded message length too large: found {length} bytes, the limit is: {limit} bytes"
                )),
            )),
            _ => Err(status::because(
                "malformed",
                Status::internal(format!("a message has the compression flag {flag}, and its call has none")),
            )),
        }
    }

    /// The next `count` bytes, once they have all arrived.
    fn take(&mut self, count: usize) -> Option<Bytes> {
        if self.begun.is_empty() && self.frame.len() >= count {
            return Some(self.frame.split_to(count));
        }
        let missing = count - self.begun.len();
        let part = self.frame.split_to(missing.min(self.frame.len()));
        if self.frame.is_empty() {
            // An empty part would still keep the connection's buffer in memory.
            self.frame = Bytes::new();
        }
        if !part.is_empty() {
            self.make_room(part.len(), count);
            self.begun.extend_from_slice(&part);
        }
        (part.len() == missing).then(|| buffers::into_bytes(std::mem::take(&mut self.begun)))
    }

    /// Makes room for the next part of a message.
    fn make_room(&mut self, part_bytes: usize, message_bytes: usize) {
        let is_small = message_bytes < buffers::BUFFER_BYTES_MIN;
        let first_bytes = if is_small { message_bytes } else { message_bytes / ARRIVED_DIVISOR };
        if self.begun.len() + part_bytes <= first_bytes {
            // The system gives a page its memory only when it is written to.
            self.begun.reserve_exact(first_bytes - self.begun.len());
        } else if self.begun.capacity() < message_bytes {
            let arrived = std::mem::replace(&mut self.begun, buffers::with_capacity(message_bytes));
            self.begun.extend_from_slice(&arrived);
        }
    }
}

impl<T> Stream for RequestMessages<T> {
    type Item = Result<T, Status>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = ready!(self.poll_message(context));
        if !matches!(next, Ok(Some(_))) {
            (self.body, self.frame, self.length, self.begun) = (Body::empty(), Bytes::new(), None, Vec::new());
        }
        Poll::Ready(next.transpose())
    }
}

#[cfg(test)]
mod tests {
    use std::convert::Infallible;

    use futures_util::{FutureExt as _, StreamExt as _, stream};

    use super::*;

    fn framed(message: &[u8]) -> Vec<u8> {
        [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes(), message].concat()
    }

    fn frames(bytes: &[u8], size: usize) -> impl Stream<Item = Result<Vec<u8>, Infallible>> + use<> {
        stream::iter(Vec::from_iter(bytes.chunks(size).map(|frame| Ok(frame.to_vec()))))
    }

    fn messages(frames: impl Stream<Item = Result<Vec<u8>, Infallible>> + Send + 'static) -> RequestMessages<Bytes> {
        RequestMessages::new(Body::new(axum::body::Body::from_stream(frames)), 300, Ok)
    }

    #[tokio::test]
    async fn messages_do_not_depend_on_where_frames_are_cut_and_an_idle_call_holds_nothing() {
        let sent = [vec![], vec![1; 3], vec![2; 300], vec![], vec![3; 7]];
        let body = sent.each_ref().map(|message| framed(message)).concat();
        for size in 1..=body.len() {
            let mut messages = messages(frames(&body, size).chain(stream::pending()));
            for message in &sent {
                assert_eq!(messages.next().await.unwrap().unwrap(), message, "frames of {size}");
            }
            assert!(messages.next().now_or_never().is_none());
            assert_eq!((messages.begun.capacity(), messages.frame.len()), (0, 0));
        }
    }

    #[tokio::test]
    async fn a_large_message_is_whole_after_it_has_changed_its_buffer() {
        let sent = Vec::from_iter((0..=250).cycle().take(200_000));
        for size in [1000, 50_005, 150_000] {
            let mut messages = RequestMessages { bytes_max: sent.len(), ..messages(frames(&framed(&sent), size)) };
            assert!(messages.next().await.unwrap().unwrap() == sent, "frames of {size}");
        }
    }

    #[tokio::test]
    async fn a_call_ends_at_a_message_that_is_too_large_compressed_or_cut_off() {
        let cut_off = framed(b"abc")[..7].to_vec();
        let cases = [
            (framed(&[0; 301]), Code::OutOfRange),
            (vec![1, 0, 0, 0, 0], Code::Internal),
            (cut_off, Code::Internal),
            (vec![0], Code::Internal),
        ];
        for (bad, code) in cases {
            let all = messages(frames(&[framed(b"a"), bad].concat(), 100)).map(|item| item.map_err(|it| it.code()));
            assert_eq!(all.collect::<Vec<_>>().await, [Ok("a".into()), Err(code)]);
        }
    }
}
