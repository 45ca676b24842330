//! `AlterClientQuotas`: sets and removes quotas.

use super::describe_client_quotas::Entity;
use crate::{Double, ErrorCode, messages};

messages! {
    pub struct Request {
        entries: Vec<Entry>,
        validate_only: bool,
    }

    pub struct Entry {
        entity: Vec<Entity>,
        ops: Vec<Op>,
    }

    pub struct Op {
        key: String,
        value: Double,
        remove: bool,
    }

    pub struct Response {
        throttle_time_ms: i32,
        entries: Vec<EntryResult>,
    }

    pub struct EntryResult {
        error_code: ErrorCode,
        error_message: Option<String>,
        entity: Vec<Entity>,
    }
}
