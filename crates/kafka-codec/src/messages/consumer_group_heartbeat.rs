//! `ConsumerGroupHeartbeat`: a member joins a group of the type `consumer`, stays in it, or leaves it.

use crate::{DecodeError, ErrorCode, Field, Reader, Uuid, Writer, messages};

messages! {
    pub struct Request {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        instance_id: Option<String>,
        rack_id: Option<String>,
        rebalance_timeout_ms: i32 = -1,
        subscribed_topic_names: Option<Vec<String>>,
        subscribed_topic_regex: Option<String> [1..],
        server_assignor: Option<String>,
        topic_partitions: Option<Vec<TopicPartitions>>,
    }

    pub struct TopicPartitions {
        topic_id: Uuid,
        partitions: Vec<i32>,
    }

    pub struct Response {
        throttle_time_ms: i32,
        error_code: ErrorCode,
        error_message: Option<String>,
        member_id: Option<String>,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        assignment: Option<Assignment>,
    }

    pub struct Assignment {
        topic_partitions: Vec<TopicPartitions>,
    }
}

/// A struct that may be null follows a byte: -1 for null, or else 1.
impl Field for Option<Assignment> {
    fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        (i8::read(reader)? >= 0).then(|| Assignment::read(reader)).transpose()
    }

    fn write(&self, writer: &mut Writer) {
        self.as_ref().map_or(-1_i8, |_| 1).write(writer);
        self.iter().for_each(|assignment| assignment.write(writer));
    }
}
