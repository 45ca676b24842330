//! Serves the calls whose content type asks for FlatBuffers. Only the codec differs: the paths, the limits and the
//! handlers are those of protobuf.

mod messages;

use futures_util::FutureExt;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, HeaderValue, Request, Response};
use liftbridge_proto::api::api_server::Api;
use liftbridge_proto::flatbuffers::{self, Decode, Encode, FlatCodec};
use liftbridge_proto::v1::batches_server::Batches;
use tonic::Status;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::service::Routes;
use tower::service_fn;

use super::ApiService;
use super::publishing_route::{APPEND_PATH, PUBLISH_ASYNC_PATH, serve_publishing};
use crate::grpc::status;

/// Whether a request asks for FlatBuffers. A content type has no case, and may have parameters.
pub(super) fn is_asked_for(headers: &HeaderMap) -> bool {
    let name = headers.get(CONTENT_TYPE).and_then(|value| value.as_bytes().split(|byte| *byte == b';').next());
    name.is_some_and(|name| name.trim_ascii().eq_ignore_ascii_case(flatbuffers::CONTENT_TYPE.as_bytes()))
}

/// The routes of all such calls, for requests of at most `request_bytes_max` bytes.
pub(super) fn routes(api: ApiService, request_bytes_max: usize) -> Routes {
    let every_call = service_fn(move |request| serve(api.clone(), request_bytes_max, request).map(Ok));
    Routes::from(axum::Router::new().fallback_service(every_call)).prepare()
}

async fn serve(api: ApiService, request_bytes_max: usize, request: Request<axum::body::Body>) -> Response<Body> {
    let api = &api;
    let mut response = match request.uri().path() {
        "/proto.API/Publish" => {
            let call = service_fn(|request| api.publish(request));
            transport().max_decoding_message_size(request_bytes_max).unary(call, request).await
        }
        PUBLISH_ASYNC_PATH | APPEND_PATH => serve_publishing(api, request.map(Body::new), request_bytes_max),
        "/proto.API/Subscribe" => {
            let call = service_fn(|request| api.begin_subscription(request));
            transport().server_streaming(call, request).await
        }
        "/liftbridge.v1.Batches/Read" => {
            let call = service_fn(|request| api.read(request));
            transport().server_streaming(call, request).await
        }
        _ => status::because("unsupported", Status::unimplemented(ONLY_FIVE)).into_http(),
    };
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(flatbuffers::CONTENT_TYPE));
    response
}

/// The refusal of all other calls.
const ONLY_FIVE: &str =
    "only `Publish`, `PublishAsync`, `Subscribe`, `Append` and `Read` take FlatBuffers: use protobuf for this call";

fn transport<E: Encode + Send + 'static, D: Decode + Send + 'static>() -> Grpc<FlatCodec<E, D>> {
    Grpc::new(FlatCodec::default())
}

#[cfg(test)]
mod tests;
