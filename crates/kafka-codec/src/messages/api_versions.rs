//! `ApiVersions`: lists the requests that a broker understands.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        client_software_name: String [3..],
        client_software_version: String [3..],
        cluster_id: Option<String> [5..],
        node_id: i32 [5..] = -1,
    }

    pub struct Response {
        error_code: ErrorCode,
        api_keys: Vec<ApiVersion>,
        throttle_time_ms: i32 [1..],
        @0 supported_features: Vec<SupportedFeatureKey>,
        @1 finalized_features_epoch: i64,
        @2 finalized_features: Vec<FinalizedFeatureKey>,
    }

    pub struct SupportedFeatureKey {
        name: String,
        min_version: i16,
        max_version: i16,
    }

    pub struct FinalizedFeatureKey {
        name: String,
        max_version_level: i16,
        min_version_level: i16,
    }

    pub struct ApiVersion {
        api_key: i16,
        min_version: i16,
        max_version: i16,
    }
}
