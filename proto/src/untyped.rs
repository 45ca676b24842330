//! Carries the messages of unary calls through tonic without their types.
//!
//! tonic's transport is generic over both messages, so it would be compiled again for each of more than a hundred
//! RPCs, in servers and in clients. The generated code calls this module instead: see `tests/generated.rs`. The bytes
//! on the wire are those of tonic's own codec. A malformed message gets the same error too, but only once its sender
//! has ended the stream.

use bytes::{Buf as _, Bytes};
use prost::Message;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body, BoxFuture, StdError};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status};

/// A protobuf message of any type, on its way out.
pub(crate) type AnyMessage = Box<dyn EncodeInto>;

/// The part of [`Message`] that a trait object can have.
pub(crate) trait EncodeInto: Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message> EncodeInto for M {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode(buffer).expect("a buffer that grows has room");
    }
}

/// Encodes any message, and leaves a received one as its bytes.
#[derive(Clone, Copy)]
pub(crate) struct UntypedCodec;

impl Codec for UntypedCodec {
    type Encode = AnyMessage;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for UntypedCodec {
    type Item = AnyMessage;
    type Error = Status;

    fn encode(&mut self, message: AnyMessage, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        (*message).encode_into(buffer);
        Ok(())
    }
}

impl Decoder for UntypedCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// gRPC prescribes `INTERNAL` for a message that cannot be parsed.
fn decode<M: Message + Default>(bytes: Bytes) -> Result<M, Status> {
    M::decode(bytes).map_err(|error| Status::internal(error.to_string()))
}

fn any(message: impl Message + 'static) -> AnyMessage {
    Box::new(message)
}

/// Makes a unary call.
pub(crate) async fn call<T, Q, A>(
    client: &mut Grpc<T>,
    request: Request<Q>,
    path: PathAndQuery,
    codec: UntypedCodec,
) -> Result<Response<A>, Status>
where
    T: GrpcService<tonic::body::Body>,
    T::ResponseBody: Body + Send + 'static,
    <T::ResponseBody as Body>::Error: Into<StdError>,
    Q: Message + 'static,
    A: Message + Default,
{
    let (metadata, bytes, extensions) = client.unary(request.map(any), path, codec).await?.into_parts();
    Ok(Response::from_parts(metadata, decode(bytes)?, extensions))
}

type Answering = BoxFuture<Response<AnyMessage>, Status>;

/// The handler of a unary call.
pub(crate) struct UntypedService(Box<dyn FnMut(Request<Bytes>) -> Result<Answering, Status> + Send>);

impl UntypedService {
    pub(crate) fn new<Q, S>(mut typed: S) -> Self
    where
        Q: Message + Default,
        S: UnaryService<Q, Response: Message + 'static, Future: Send + 'static> + Send + 'static,
    {
        Self(Box::new(move |request| {
            let (metadata, extensions, bytes) = request.into_parts();
            let answering = typed.call(Request::from_parts(metadata, extensions, decode(bytes)?));
            Ok(Box::pin(async move { Ok(answering.await?.map(any)) }))
        }))
    }
}

impl UnaryService<Bytes> for UntypedService {
    type Response = AnyMessage;
    type Future = Answering;

    fn call(&mut self, request: Request<Bytes>) -> Answering {
        self.0(request).unwrap_or_else(|refusal| Box::pin(std::future::ready(Err(refusal))))
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use tonic::Code;

    use super::*;

    /// Refuses each request with its text.
    struct Refuser;

    impl UnaryService<String> for Refuser {
        type Response = ();
        type Future = std::future::Ready<Result<Response<()>, Status>>;

        fn call(&mut self, request: Request<String>) -> Self::Future {
            std::future::ready(Err(Status::not_found(request.into_inner())))
        }
    }

    fn refusal_of(request: &'static [u8]) -> Status {
        let mut answering = UntypedService::new(Refuser).call(Request::new(Bytes::from_static(request)));
        match answering.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Err(status)) => status,
            _ => panic!("the request is not refused"),
        }
    }

    #[test]
    fn only_a_well_formed_request_reaches_the_handler() {
        assert_eq!(refusal_of(b"\x0A\x03tea").message(), "tea");
        let malformed = refusal_of(b"\x0A\x04tea");
        assert_eq!(malformed.code(), Code::Internal);
        assert!(malformed.message().starts_with("failed to decode Protobuf message"), "{malformed}");
    }
}
