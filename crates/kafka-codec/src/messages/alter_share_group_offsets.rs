//! `AlterShareGroupOffsets`: moves a share group without members.

use crate::{ErrorCode, Uuid, messages};

messages! {
    pub struct Request {
        group_id: String,
        topics: Vec<RequestTopic>,
    }

    pub struct RequestTopic {
        topic_name: String,
        partitions: Vec<RequestPartition>,
    }

    pub struct RequestPartition {
        partition_index: i32,
        start_offset: i64,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        responses: Vec<ResponseTopic>,
    }

    pub struct ResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<ResponsePartition>,
    }

    pub struct ResponsePartition {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
