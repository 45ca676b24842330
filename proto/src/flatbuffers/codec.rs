//! FlatBuffers as a codec of the gRPC transport, for servers and clients.

use std::marker::PhantomData;

use bytes::Buf;
use tonic::Status;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};

use super::read::{Decode, Malformed, decode};
use super::write::{Encode, encode};

/// Sends `E` and receives `D`. A malformed message ends the call with `INVALID_ARGUMENT`.
#[derive(Debug)]
pub struct FlatCodec<E, D>(PhantomData<fn(E) -> D>);

impl<E, D> Default for FlatCodec<E, D> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<E: Encode + Send + 'static, D: Decode + Send + 'static> Codec for FlatCodec<E, D> {
    type Encode = E;
    type Decode = D;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<E: Encode, D> Encoder for FlatCodec<E, D> {
    type Item = E;
    type Error = Status;

    fn encode(&mut self, message: E, into: &mut EncodeBuf<'_>) -> Result<(), Status> {
        encode(&message, into);
        Ok(())
    }
}

impl<E, D: Decode> Decoder for FlatCodec<E, D> {
    type Item = D;
    type Error = Status;

    fn decode(&mut self, bytes: &mut DecodeBuf<'_>) -> Result<Option<D>, Status> {
        Ok(Some(decode(&bytes.copy_to_bytes(bytes.remaining()))?))
    }
}

impl From<Malformed> for Status {
    fn from(error: Malformed) -> Self {
        Self::invalid_argument(format!("malformed FlatBuffers message: {error}"))
    }
}
