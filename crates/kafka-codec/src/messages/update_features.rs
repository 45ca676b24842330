//! `UpdateFeatures`: changes the versions of features.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        timeout_ms: i32 = 60_000,
        feature_updates: Vec<FeatureUpdate>,
        validate_only: bool [1..],
    }

    pub struct FeatureUpdate {
        feature: String,
        max_version_level: i16,
        allow_downgrade: bool [..=0],
        upgrade_type: i8 [1..] = 1,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        results: Vec<FeatureResult> [..=1],
    }

    pub struct FeatureResult {
        feature: String,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
