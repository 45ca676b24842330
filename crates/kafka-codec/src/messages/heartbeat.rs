//! `Heartbeat`: keeps a member in its group.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        group_id: String,
        generation_id: i32,
        member_id: String,
        group_instance_id: Option<String> [3..],
    }

    pub struct Response {
        throttle_time_ms: i32 [1..],
        error_code: ErrorCode,
    }
}
