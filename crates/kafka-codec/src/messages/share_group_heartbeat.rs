//! `ShareGroupHeartbeat`: a member joins a share group, stays in it, or leaves it.

pub use super::consumer_group_heartbeat::{Assignment, Response, TopicPartitions};
use crate::messages;

messages! {
    pub struct Request {
        group_id: String,
        member_id: String,
        member_epoch: i32,
        rack_id: Option<String>,
        subscribed_topic_names: Option<Vec<String>>,
    }
}
