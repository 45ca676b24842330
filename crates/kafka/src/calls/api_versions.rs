//! `ApiVersions`: the first request of every client.

use liftbridge_kafka_codec::messages::api_versions::{ApiVersion, Request, Response};
use liftbridge_kafka_codec::{APIS, Api, Call as _, ErrorCode, Frame, RequestHeader};

use super::PRODUCE;
use crate::context::Context;

pub(super) fn api_versions(context: &Context, request: &Request, version: i16) -> Response {
    let is_other_cluster = request.cluster_id.as_ref().is_some_and(|id| *id != context.broker.cluster_id());
    let is_me = |node: &liftbridge_broker::KafkaNode| node.number == request.node_id && node.id == *context.broker.id();
    let error_code =
        if version >= 3 && !(is_name(&request.client_software_name) && is_name(&request.client_software_version)) {
            ErrorCode::INVALID_REQUEST
        } else if is_other_cluster || (request.node_id >= 0 && !context.broker.kafka().nodes().iter().any(is_me)) {
            ErrorCode::REBOOTSTRAP_REQUIRED
        } else {
            return Response { api_keys: APIS.iter().map(offered).collect(), ..Response::default() };
        };
    Response { error_code, ..Response::default() }
}

/// A client that is newer than this server learns which versions to try. It must not lose its connection.
pub(super) fn refuse_version(header: RequestHeader) -> Frame {
    let response = Response {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: vec![offered(&Request::API)],
        ..Response::default()
    };
    RequestHeader { version: 0, ..header }.response::<Request>(&response)
}

fn offered(api: &Api) -> ApiVersion {
    // Without version 0 in the range, librdkafka before 2.11 silently stops compressing. It never sends that version.
    let min_version = if api.key == PRODUCE { 0 } else { *api.versions.start() };
    ApiVersion { api_key: api.key, min_version, max_version: *api.versions.end() }
}

fn is_name(text: &str) -> bool {
    let is_end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    is_end(text.bytes().next())
        && is_end(text.bytes().last())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
}
