//! `DescribeQuorum`: the state of the raft group that keeps the metadata.

use crate::{ErrorCode, Uuid, messages};

messages! {
    pub struct Request {
        topics: Vec<TopicRequest>,
    }

    pub struct TopicRequest {
        topic_name: String,
        partitions: Vec<PartitionRequest>,
    }

    pub struct PartitionRequest {
        partition_index: i32,
    }

    pub struct Response {
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        topics: Vec<TopicResponse>,
        nodes: Vec<Node> [2..],
    }

    pub struct TopicResponse {
        topic_name: String,
        partitions: Vec<PartitionResponse>,
    }

    pub struct PartitionResponse {
        partition_index: i32,
        error_code: ErrorCode,
        error_message: Option<String> [2..],
        leader_id: i32,
        leader_epoch: i32,
        high_watermark: i64,
        current_voters: Vec<ReplicaState>,
        observers: Vec<ReplicaState>,
    }

    pub struct ReplicaState {
        replica_id: i32,
        replica_directory_id: Uuid [2..],
        log_end_offset: i64,
        last_fetch_timestamp: i64 [1..] = -1,
        last_caught_up_timestamp: i64 [1..] = -1,
    }

    pub struct Node {
        node_id: i32,
        listeners: Vec<Listener>,
    }

    pub struct Listener {
        name: String,
        host: String,
        port: u16,
    }
}
