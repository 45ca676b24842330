//! `DeleteGroups`: deletes groups without members.

use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        groups_names: Vec<String>,
    }

    pub struct Response {
        throttle_time_ms: i32,
        results: Vec<DeletableGroupResult>,
    }

    pub struct DeletableGroupResult {
        group_id: String,
        error_code: ErrorCode,
        error_message: Option<String> [3..],
    }
}
