//! `DescribeTopicPartitions`: describes topics in pages.

use crate::{DecodeError, ErrorCode, Field, Reader, Uuid, Writer, messages};

messages! {
    pub struct Request {
        topics: Vec<TopicRequest>,
        response_partition_limit: i32 = 2000,
        cursor: Option<Cursor>,
    }

    pub struct TopicRequest {
        name: String,
    }

    pub struct Cursor {
        topic_name: String,
        partition_index: i32,
    }

    pub struct Response {
        throttle_time_ms: i32,
        topics: Vec<TopicResponse>,
        next_cursor: Option<Cursor>,
    }

    pub struct TopicResponse {
        error_code: ErrorCode,
        name: Option<String>,
        topic_id: Uuid,
        is_internal: bool,
        partitions: Vec<PartitionResponse>,
        topic_authorized_operations: i32 = i32::MIN,
    }

    pub struct PartitionResponse {
        error_code: ErrorCode,
        partition_index: i32,
        leader_id: i32,
        leader_epoch: i32 = -1,
        replica_nodes: Vec<i32>,
        isr_nodes: Vec<i32>,
        eligible_leader_replicas: Option<Vec<i32>>,
        last_known_elr: Option<Vec<i32>>,
        offline_replicas: Vec<i32>,
    }
}

/// A byte before the struct says whether it is there.
impl Field for Option<Cursor> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        (i8::read(reader)? >= 0).then(|| Cursor::read(reader)).transpose()
    }

    fn write(&self, writer: &mut Writer) {
        (if self.is_some() { 1_i8 } else { -1 }).write(writer);
        self.iter().for_each(|cursor| cursor.write(writer));
    }
}
