//! `DescribeQuorum`: the raft group of the metadata. Each server reports the end of its own log.

use liftbridge_auth::Action;
use liftbridge_broker::{KafkaNode, RaftProgress, ReportTopic, TroubledPage};
use liftbridge_commitlog::kafka_time;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_quorum::{
    Listener, Node, PartitionResponse, ReplicaState, Request, Response, TopicResponse,
};
use liftbridge_types::BrokerId;

use crate::failure::Failure;
use crate::session::Client;

/// Kafka's name for the log of the metadata. It has one partition.
const METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) async fn describe(client: &Client, request: Request, _version: i16) -> Response {
    try_describe(client, request).await.unwrap_or_else(|failure| Response {
        error_code: failure.code,
        error_message: failure.text,
        ..Response::default()
    })
}

async fn try_describe(client: &Client, request: Request) -> Result<Response, Failure> {
    let (question, admin) = (client.ask_for(Need::on_cluster(Action::ClusterStatus))?, client.broker().admin());
    let is_asked = matches!(&request.topics[..], [topic] if topic.topic_name == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0));
    if !is_asked {
        let text = format!("the quorum has only partition 0 of `{METADATA_TOPIC}`");
        return Err(Failure::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, text));
    }
    let reports = admin.survey(&question, ReportTopic::Server).await;
    let progress_of = |id: &BrokerId| reports.iter().find(|(of, _)| of == id)?.1.as_ref().ok()?.as_ref()?.raft;
    let cluster = admin.describe_cluster(&question, TroubledPage { skipped: 0, count_max: 0 }, |_| false);
    let no_leader =
        || Failure::new(ErrorCode::NOT_LEADER_OR_FOLLOWER, "no controller answers, or its release is older");
    let controller = cluster.controller.as_ref().ok_or_else(no_leader)?;
    let leader = progress_of(controller).ok_or_else(no_leader)?;
    let (nodes, now) = (client.nodes(), kafka_time(client.broker().kafka().now()));
    let votes = |node: &&KafkaNode| cluster.members.iter().any(|member| member.id == node.id && member.is_voter);
    let state = |node: &KafkaNode| replica_state(node.number, progress_of(&node.id), leader, now);
    let partition = PartitionResponse {
        leader_id: nodes.number(controller),
        leader_epoch: i32::try_from(leader.term).unwrap_or(i32::MAX),
        high_watermark: end_after(leader.committed),
        current_voters: nodes.all.iter().filter(votes).map(state).collect(),
        observers: nodes.all.iter().filter(|node| !votes(node)).map(state).collect(),
        ..PartitionResponse::default()
    };
    let node = |node: &KafkaNode| {
        let name = format!("LISTENER{}", nodes.listener);
        let listener =
            node.addresses.get(nodes.listener).map(|it| Listener { name, host: it.host.clone(), port: it.port });
        Node { node_id: node.number, listeners: Vec::from_iter(listener) }
    };
    Ok(Response {
        topics: vec![TopicResponse { topic_name: METADATA_TOPIC.to_owned(), partitions: vec![partition] }],
        nodes: nodes.all.iter().filter(votes).map(node).collect(),
        ..Response::default()
    })
}

/// As in Kafka, -1 means unknown.
fn replica_state(replica_id: i32, own: Option<RaftProgress>, leader: RaftProgress, now: i64) -> ReplicaState {
    ReplicaState {
        replica_id,
        // The servers answer at different moments, and tools would show a negative lag.
        log_end_offset: own.map_or(-1, |own| end_after(own.last_index.min(leader.last_index))),
        last_fetch_timestamp: own.map_or(-1, |_| now),
        last_caught_up_timestamp: own.filter(|own| own.last_index >= leader.committed).map_or(-1, |_| now),
        ..ReplicaState::default()
    }
}

fn end_after(index: u64) -> i64 {
    i64::try_from(index).unwrap_or(i64::MAX).saturating_add(1)
}
