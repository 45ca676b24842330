//! `ApiVersions`: the first request of every client.

use std::ops::RangeInclusive;

use liftbridge_broker::TRANSACTIONS_LEVEL;
use liftbridge_kafka_codec::messages::api_versions::{
    ApiVersion, FinalizedFeatureKey, Request, Response, SupportedFeatureKey,
};
use liftbridge_kafka_codec::{APIS, Call as _, ErrorCode, Frame, RequestHeader};

use super::PRODUCE;
use super::features::{self, Feature};
use crate::session::Session;
use crate::supported_apis::SupportedApis;

/// Older clients fail on a feature whose lowest version is 0.
const SUPPORTED_FEATURES_VERSION: i16 = 4;

pub(super) fn api_versions(session: &mut Session, request: &Request, version: i16) -> Response {
    session.note_software(&request.client_software_name, &request.client_software_version);
    let Session { context, offer, .. } = &*session;
    // A failover brings the clients of a linked cluster here. They must not be told to bootstrap again: if Java 4.4
    // reads that answer and another one in the same poll, the poll throws an `IllegalStateException`.
    let is_foreign = |id: &String| *id != context.broker.cluster_id() && !context.broker.kafka().has_link_to(id);
    let is_other_cluster = request.cluster_id.as_ref().is_some_and(is_foreign);
    let is_me = |node: &liftbridge_broker::KafkaNode| node.number == request.node_id && node.id == *context.broker.id();
    let error_code =
        if version >= 3 && !(is_name(&request.client_software_name) && is_name(&request.client_software_version)) {
            ErrorCode::INVALID_REQUEST
        } else if is_other_cluster || (request.node_id >= 0 && !context.broker.kafka().nodes().iter().any(is_me)) {
            ErrorCode::REBOOTSTRAP_REQUIRED
        } else {
            return listed(*offer, version);
        };
    Response { error_code, ..Response::default() }
}

/// A client that is newer than this server learns which versions to try. It must not lose its connection.
pub(super) fn refuse_version(header: RequestHeader) -> Frame {
    let response = Response {
        error_code: ErrorCode::UNSUPPORTED_VERSION,
        api_keys: vec![offered(Request::API.key, &Request::API.versions)],
        ..Response::default()
    };
    RequestHeader { version: 0, ..header }.response::<Request>(&response)
}

fn listed(offer: SupportedApis, version: i16) -> Response {
    let api_keys = APIS.iter().filter_map(|api| Some(offered(api.key, &offer.versions(api)?))).collect();
    let response = Response { api_keys, ..Response::default() };
    if offer.level < TRANSACTIONS_LEVEL {
        return response;
    }
    let supported = features::of(offer).map(|&Feature { name, lowest, version, .. }| SupportedFeatureKey {
        name: name.to_owned(),
        min_version: lowest,
        max_version: version,
    });
    let finalized = features::of(offer).map(|&Feature { name, version, .. }| FinalizedFeatureKey {
        name: name.to_owned(),
        max_version_level: version,
        min_version_level: version,
    });
    Response {
        supported_features: (version >= SUPPORTED_FEATURES_VERSION).then(|| supported.collect()),
        finalized_features_epoch: Some(offer.level.into()),
        finalized_features: Some(finalized.collect()),
        ..response
    }
}

fn offered(api_key: i16, versions: &RangeInclusive<i16>) -> ApiVersion {
    // Without version 0 in the range, librdkafka before 2.11 silently stops compressing. It never sends that version.
    let min_version = if api_key == PRODUCE { 0 } else { *versions.start() };
    ApiVersion { api_key, min_version, max_version: *versions.end() }
}

fn is_name(text: &str) -> bool {
    let is_end = |byte: Option<u8>| byte.is_some_and(|byte| byte.is_ascii_alphanumeric());
    is_end(text.bytes().next())
        && is_end(text.bytes().last())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-.".contains(&byte))
}
