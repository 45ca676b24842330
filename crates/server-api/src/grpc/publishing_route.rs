//! Routes `PublishAsync` and `Append` past the generated services, in protobuf and in FlatBuffers. So their messages
//! are read by [`RequestMessages`].

use bytes::Bytes;
use futures_util::Stream;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response};
use liftbridge_proto::flatbuffers::{self, Decode, FlatCodec};
use liftbridge_proto::v1::{AppendRequest, AppendResponse};
use prost::Message as _;
use tonic::Status;
use tonic::body::Body;
use tonic::codec::{BufferSettings, EncodeBody, Encoder, SingleMessageCompressionOverride};
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataValue};
use tonic_prost::ProstEncoder;

use super::ApiService;
use super::admission::Call;
use super::flatbuffers::is_asked_for;
use super::publish_async::{AnswerEncoder, PublishReader};
use super::request_messages::RequestMessages;
use crate::grpc::status;

pub(super) const PUBLISH_ASYNC_PATH: &str = "/proto.API/PublishAsync";
pub(super) const APPEND_PATH: &str = "/liftbridge.v1.Batches/Append";

/// Serves a call with one of the two paths, whose messages have at most `bytes_max` bytes. A refusal is an answer, too.
pub(super) fn serve_publishing(api: &ApiService, request: Request<Body>, bytes_max: usize) -> Response<Body> {
    begin(api, request, bytes_max).unwrap_or_else(Status::into_http)
}

fn begin(api: &ApiService, request: Request<Body>, bytes_max: usize) -> Result<Response<Body>, Status> {
    refuse_compression(request.headers())?;
    let (is_append, is_flat) = (request.uri().path() == APPEND_PATH, is_asked_for(request.headers()));
    let request = tonic::Request::from_http(request);
    let body = if is_append {
        let decode = if is_flat { decode_flat } else { decode_append };
        let answers = api.on_append(Call::of(request.map(|body| RequestMessages::new(body, bytes_max, decode)))?);
        match is_flat {
            true => encoded(FlatCodec::<_, ()>::default(), answers),
            false => encoded(ProstEncoder::<AppendResponse>::new(BufferSettings::default()), answers),
        }
    } else if is_flat {
        let answers = api.on_publish_async(request.map(|body| RequestMessages::new(body, bytes_max, decode_flat)))?;
        encoded(FlatCodec::<_, ()>::default(), answers)
    } else {
        let mut reader = PublishReader::new();
        let malformed =
            |error| status::because("malformed", Status::internal(format!("failed to decode PublishRequest: {error}")));
        let decode = move |bytes| reader.read(bytes).map_err(malformed);
        encoded(AnswerEncoder, api.on_publish_async(request.map(|body| RequestMessages::new(body, bytes_max, decode)))?)
    };
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    Ok(response)
}

pub(super) fn decode_append(bytes: Bytes) -> Result<AppendRequest, Status> {
    AppendRequest::decode(bytes).map_err(|error| status::because("malformed", Status::internal(error.to_string())))
}

#[expect(clippy::needless_pass_by_value, reason = "all decoders have one signature")]
fn decode_flat<T: Decode>(bytes: Bytes) -> Result<T, Status> {
    Ok(flatbuffers::decode(&bytes)?)
}

fn encoded<E: Encoder<Error = Status> + Send + 'static>(
    encoder: E,
    answers: impl Stream<Item = Result<E::Item, Status>> + Send + 'static,
) -> Body {
    Body::new(EncodeBody::new_server(encoder, answers, None, SingleMessageCompressionOverride::default(), None))
}

/// gRPC prescribes this refusal, and the other calls get it from the library.
fn refuse_compression(headers: &HeaderMap) -> Result<(), Status> {
    let Some(encoding) = headers.get("grpc-encoding").filter(|encoding| *encoding != "identity") else { return Ok(()) };
    let encoding = String::from_utf8_lossy(encoding.as_bytes());
    let mut refusal = status::because(
        "unsupported",
        Status::unimplemented(format!("Content is compressed with `{encoding}` which isn't supported")),
    );
    refusal.metadata_mut().insert("grpc-accept-encoding", MetadataValue::from_static("identity"));
    Err(refusal)
}
