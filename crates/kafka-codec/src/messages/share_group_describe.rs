//! `ShareGroupDescribe`: the members of share groups.

pub use super::consumer_group_describe::{Assignment, TopicPartitions};
use crate::{ErrorCode, messages};

messages! {
    pub struct Request {
        group_ids: Vec<String>,
        include_authorized_operations: bool,
    }

    pub struct Response {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    pub struct DescribedGroup {
        error_code: ErrorCode,
        error_message: Option<String>,
        group_id: String,
        group_state: String,
        group_epoch: i32,
        assignment_epoch: i32,
        assignor_name: String,
        members: Vec<Member>,
        authorized_operations: i32 = i32::MIN,
    }

    pub struct Member {
        member_id: String,
        rack_id: Option<String>,
        member_epoch: i32,
        client_id: String,
        client_host: String,
        subscribed_topic_names: Vec<String>,
        assignment: Assignment,
    }
}
