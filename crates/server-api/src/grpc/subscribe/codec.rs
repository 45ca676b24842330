//! The codec of this call for the gRPC transport, with the sizes of its buffers.

use liftbridge_proto::api::SubscribeRequest;
use prost::Message as _;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::message::Delivered;
use crate::grpc::status;

/// How much memory the transport allocates at a time for outgoing bytes.
const BUFFER_BYTES: usize = 64 * 1024;
/// How many bytes the transport gathers before it sends them. The last message must still fit into the buffer, because
/// a buffer that grows is copied.
const GATHERED_BYTES_MAX: usize = BUFFER_BYTES - 4 * 1024;

/// Reads [`SubscribeRequest`]s, writes [`Delivered`] messages.
#[derive(Debug)]
pub(super) struct SubscribeCodec;

impl Codec for SubscribeCodec {
    type Encode = Delivered;
    type Decode = SubscribeRequest;
    type Encoder = MessageEncoder;
    type Decoder = RequestDecoder;

    fn encoder(&mut self) -> MessageEncoder {
        MessageEncoder
    }

    fn decoder(&mut self) -> RequestDecoder {
        RequestDecoder
    }
}

#[derive(Debug)]
pub(super) struct MessageEncoder;

impl Encoder for MessageEncoder {
    type Item = Delivered;
    type Error = Status;

    fn encode(&mut self, message: Delivered, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.encode(into);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        BufferSettings::new(BUFFER_BYTES, GATHERED_BYTES_MAX)
    }
}

#[derive(Debug)]
pub(crate) struct RequestDecoder;

impl Decoder for RequestDecoder {
    type Item = SubscribeRequest;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<SubscribeRequest>, Status> {
        SubscribeRequest::decode(bytes)
            .map(Some)
            .map_err(|error| status::because("malformed", Status::internal(error.to_string())))
    }
}
