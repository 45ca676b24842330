//! `ShareFetch`: a share consumer acquires records, and acknowledges earlier ones.

use super::share_acknowledge::{LeaderIdAndEpoch, NodeEndpoint, Topic};
use crate::{ErrorCode, Records, Uuid, messages};

messages! {
    pub struct Request {
        group_id: Option<String>,
        member_id: Option<String>,
        share_session_epoch: i32,
        max_wait_ms: i32,
        min_bytes: i32,
        max_bytes: i32 = i32::MAX,
        max_records: i32,
        batch_size: i32,
        share_acquire_mode: i8 [2..],
        is_renew_ack: bool [2..],
        topics: Vec<Topic>,
        forgotten_topics_data: Vec<ForgottenTopic>,
    }

    pub struct ForgottenTopic {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acquisition_lock_timeout_ms: i32,
        responses: Vec<TopicResponse>,
        node_endpoints: Vec<NodeEndpoint>,
    }

    pub struct TopicResponse {
        topic_id: Uuid,
        partitions: Vec<PartitionData>,
    }

    pub struct PartitionData {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        acknowledge_error_code: ErrorCode,
        acknowledge_error_message: Option<String>,
        current_leader: LeaderIdAndEpoch,
        records: Records,
        acquired_records: Vec<AcquiredRecords>,
    }

    pub struct AcquiredRecords {
        first_offset: i64,
        last_offset: i64,
        delivery_count: i16,
    }
}
