//! Writes the answers of `Read` as an HTTP body. A large batch is a piece of its own, so the socket gets it from the
//! memory into which the log has read it. The generated code reads the result as the same answers.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::{Stream, StreamExt};
use http::HeaderMap;
use hyper::body::{Body, Frame};
use liftbridge_proto::v1::ReadResponse;
use prost::Message as _;
use tonic::Status;

use crate::grpc::wire_fields::{DELIMITED, Field, put_tagged};

const BATCHES: u8 = 1 << 3 | DELIMITED;
const HIGH_WATERMARK: u8 = 2 << 3;
/// The flag of a gRPC message that the transport has not compressed.
const UNCOMPRESSED: u8 = 0;
/// Smaller batches are copied together. Each piece costs a frame and a system call.
const PIECE_BYTES_MIN: usize = 32 * 1024;

/// The body of one call: its answers, then its status.
pub(super) struct ReadBody<S> {
    /// `None` once the status is sent.
    answers: Option<S>,
    /// The rest of the present answer.
    pieces: VecDeque<Bytes>,
}

impl<S> ReadBody<S> {
    pub(super) fn new(answers: S) -> Self {
        Self { answers: Some(answers), pieces: VecDeque::new() }
    }
}

impl<S: Stream<Item = Result<ReadResponse, Status>> + Unpin> Body for ReadBody<S> {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let status = loop {
            if let Some(piece) = this.pieces.pop_front() {
                return Poll::Ready(Some(Ok(Frame::data(piece))));
            }
            let Some(answers) = &mut this.answers else { return Poll::Ready(None) };
            match ready!(answers.poll_next_unpin(context)).map(|answer| pieces_of(answer?)) {
                Some(Ok(pieces)) => this.pieces = pieces,
                Some(Err(status)) => break status,
                None => break Status::ok(""),
            }
        };
        this.answers = None;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.answers.is_none()
    }
}

/// One answer as a gRPC message.
fn pieces_of(answer: ReadResponse) -> Result<VecDeque<Bytes>, Status> {
    let length = u32::try_from(answer.encoded_len()).map_err(|_| Status::internal("an answer exceeds 4 GiB"))?;
    let large_bytes: usize = answer.batches.iter().map(Bytes::len).filter(|bytes| *bytes >= PIECE_BYTES_MIN).sum();
    let mut gathered = BytesMut::with_capacity(size_of::<u8>() + size_of::<u32>() + length as usize - large_bytes);
    gathered.put_u8(UNCOMPRESSED);
    gathered.put_u32(length);
    // Fields may come in any order. At the end, this one would be a piece of its own.
    Field::Number(answer.high_watermark.cast_signed()).put(HIGH_WATERMARK, &mut gathered);
    let mut pieces = VecDeque::new();
    for batch in answer.batches {
        put_tagged(BATCHES, batch.len() as u64, &mut gathered);
        if batch.len() < PIECE_BYTES_MIN {
            gathered.put_slice(&batch);
        } else {
            pieces.extend([gathered.split().freeze(), batch]);
        }
    }
    if !gathered.is_empty() {
        pieces.push_back(gathered.freeze());
    }
    Ok(pieces)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn an_answer_is_what_the_generated_code_would_read_and_large_batches_are_not_copied(
            high_watermark: u64,
            sizes in prop::collection::vec(prop_oneof![0..300_usize, PIECE_BYTES_MIN - 1..=PIECE_BYTES_MIN], 0..6),
        ) {
            let batches = sizes.iter().zip(0..).map(|(size, byte)| Bytes::from(vec![byte; *size])).collect();
            let answer = ReadResponse { batches, high_watermark };
            let pieces = Vec::from(pieces_of(answer.clone()).unwrap());
            for large in answer.batches.iter().filter(|batch| batch.len() >= PIECE_BYTES_MIN) {
                prop_assert!(pieces.iter().any(|piece| piece.as_ptr() == large.as_ptr()));
            }
            let bytes = pieces.concat();
            let (prefix, message) = bytes.split_at(5);
            prop_assert_eq!(prefix, [&[0][..], &u32::try_from(message.len()).unwrap().to_be_bytes()].concat());
            prop_assert_eq!(ReadResponse::decode(message).unwrap(), answer);
        }
    }
}
