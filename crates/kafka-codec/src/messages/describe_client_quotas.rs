//! `DescribeClientQuotas`: lists the quotas that pass a filter.

use crate::{Double, ErrorCode, messages};

messages! {
    pub struct Request {
        components: Vec<Component>,
        strict: bool,
    }

    pub struct Component {
        entity_type: String,
        match_type: i8,
        match_name: Option<String>,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        entries: Option<Vec<Entry>>,
    }

    pub struct Entry {
        entity: Vec<Entity>,
        values: Vec<Value>,
    }

    pub struct Entity {
        entity_type: String,
        entity_name: Option<String>,
    }

    pub struct Value {
        key: String,
        value: Double,
    }
}
