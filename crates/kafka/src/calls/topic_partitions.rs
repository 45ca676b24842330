//! `DescribeTopicPartitions`: what `Metadata` says about topics, in pages.

use liftbridge_auth::Resource;
use liftbridge_broker::AgreedPartition;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_topic_partitions::{
    Cursor, PartitionResponse, Request, Response, TopicResponse,
};
use liftbridge_types::PartitionId;

use super::acl_mapping::authorized_operations;
use super::metadata::describe_partition;
use crate::session::Client;
use crate::topics::Nodes;

/// The most partitions in one response, as in Kafka.
const PARTITIONS_MAX: i32 = 2000;

pub(super) async fn describe(client: &Client, request: Request, _version: i16) -> Response {
    let Cursor { topic_name: first_name, partition_index: first_index } = request.cursor.unwrap_or_default();
    let mut names = Vec::from_iter(request.topics.into_iter().map(|topic| topic.name));
    if names.is_empty() {
        names.extend(client.listed_topics().unwrap_or_default().iter().map(|stream| stream.name.to_string()));
    }
    names.sort_unstable();
    names.dedup();
    let (nodes, mut response) = (client.nodes(), Response::default());
    let mut room = request.response_partition_limit.clamp(1, PARTITIONS_MAX).unsigned_abs() as usize;
    for name in names.into_iter().filter(|name| *name >= first_name) {
        if room == 0 {
            response.next_cursor.get_or_insert(Cursor { topic_name: name, partition_index: 0 });
            break;
        }
        let mut topic = TopicResponse { name: Some(name.clone()), ..TopicResponse::default() };
        match client.topic(&name) {
            Err(failure) => topic.error_code = failure.code,
            Ok(stream) => {
                let is_passed = |id: PartitionId| name == first_name && id.to_wire() < first_index;
                let mut left = stream.numbered_partitions().filter(|(id, _)| !is_passed(*id));
                let fixed_epoch = client.fixed_epoch_of(stream.id);
                topic.partitions =
                    left.by_ref().take(room).map(|it| described(client, it, &nodes, fixed_epoch)).collect();
                room -= topic.partitions.len();
                topic.topic_id = client.context.topic_ids.of(stream.id);
                topic.is_internal = client.is_internal(&stream);
                topic.topic_authorized_operations = authorized_operations(client, Resource::stream(&name), true);
                response.next_cursor =
                    left.next().map(|(id, _)| Cursor { topic_name: name.clone(), partition_index: id.to_wire() });
            }
        }
        response.topics.push(topic);
    }
    response
}

/// As in Kafka, a partition without a leader is no error here.
fn described(
    client: &Client,
    (id, partition): (PartitionId, &AgreedPartition),
    nodes: &Nodes,
    fixed_epoch: Option<i32>,
) -> PartitionResponse {
    let known = describe_partition(client, (id, partition), nodes, fixed_epoch);
    PartitionResponse {
        error_code: ErrorCode::NONE,
        partition_index: known.partition_index,
        leader_id: known.leader_id,
        leader_epoch: known.leader_epoch,
        replica_nodes: known.replica_nodes,
        isr_nodes: known.isr_nodes,
        eligible_leader_replicas: Some(nodes.numbers(&*partition.eligible)),
        last_known_elr: Some(Vec::new()),
        offline_replicas: known.offline_replicas,
    }
}
