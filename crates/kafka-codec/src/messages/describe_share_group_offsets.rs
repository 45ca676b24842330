//! `DescribeShareGroupOffsets`: the oldest offset that a share group has not done, in each partition.

use crate::{ErrorCode, Uuid, messages};

messages! {
    pub struct Request {
        groups: Vec<RequestGroup>,
    }

    pub struct RequestGroup {
        group_id: String,
        topics: Option<Vec<RequestTopic>>,
    }

    pub struct RequestTopic {
        topic_name: String,
        partitions: Vec<i32>,
    }

    pub struct Response {
        throttle_time_ms: i32,
        groups: Vec<ResponseGroup>,
    }

    pub struct ResponseGroup {
        group_id: String,
        topics: Vec<ResponseTopic>,
        error_code: ErrorCode,
        error_message: Option<String>,
    }

    pub struct ResponseTopic {
        topic_name: String,
        topic_id: Uuid,
        partitions: Vec<ResponsePartition>,
    }

    pub struct ResponsePartition {
        partition_index: i32,
        start_offset: i64 = -1,
        leader_epoch: i32,
        lag: i64 [1..] = -1,
        error_code: ErrorCode,
        error_message: Option<String>,
    }
}
