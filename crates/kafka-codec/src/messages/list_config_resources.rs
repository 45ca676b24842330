//! `ListConfigResources`: lists what has configs.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        resource_types: Vec<i8> [1..],
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        config_resources: Vec<ConfigResource>,
    }

    pub struct ConfigResource {
        resource_name: String,
        resource_type: i8 [1..] = 16,
    }
}
