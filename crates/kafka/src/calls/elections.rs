//! `ElectLeaders`.

use liftbridge_broker::{AgreedPartition, Broker, ElectLeader, PreferLeader};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::elect_leaders::{self, PartitionResult, ReplicaElectionResult, TopicPartitions};
use liftbridge_types::PartitionId;

use crate::failure::Failure;
use crate::session::Client;

/// The election that may lose records. The other one gives the leadership to the first replica.
const UNCLEAN: i8 = 1;

pub(super) fn partition_of(client: &Client, (topic, index): (&str, i32)) -> Result<AgreedPartition, Failure> {
    // Only the code, because a request can name many partitions, and the text would repeat the topic for each.
    let stream = client.topic(topic).map_err(|failure| failure.code)?;
    Ok(PartitionId::from_wire(index)
        .and_then(|id| stream.partition(id))
        .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?
        .clone())
}

pub(super) async fn elect_leaders(
    client: &Client,
    request: elect_leaders::Request,
    _version: i16,
) -> elect_leaders::Response {
    let broker = client.broker_within(request.timeout_ms);
    let is_for_all = request.topic_partitions.is_none();
    let all = || {
        let streams = client.listed_topics().unwrap_or_default().into_iter();
        streams
            .map(|it| TopicPartitions {
                topic: it.name.as_str().to_owned(),
                partitions: (0..).take(it.partitions.len()).collect(),
            })
            .collect()
    };
    let mut replica_election_results = Vec::new();
    for TopicPartitions { topic, partitions } in request.topic_partitions.unwrap_or_else(all) {
        let mut partition_result = Vec::new();
        for partition_id in partitions {
            tokio::task::consume_budget().await;
            let (error_code, error_message) =
                Failure::fields(&elect(client, &broker, (&topic, partition_id), request.election_type).await);
            if !is_for_all || error_code != ErrorCode::ELECTION_NOT_NEEDED {
                partition_result.push(PartitionResult { partition_id, error_code, error_message });
            }
        }
        replica_election_results.push(ReplicaElectionResult { topic, partition_result });
    }
    elect_leaders::Response { replica_election_results, ..Default::default() }
}

async fn elect(client: &Client, broker: &Broker, place: (&str, i32), election_type: i8) -> Result<(), Failure> {
    let agreed = partition_of(client, place)?;
    let stream = place.0.to_owned();
    let partition = place.1;
    let preferred = agreed.staying().next();
    if agreed.leader.is_some() && (election_type == UNCLEAN || agreed.leader.as_ref() == preferred) {
        return Err(ErrorCode::ELECTION_NOT_NEEDED.into());
    }
    if election_type == UNCLEAN {
        let request = ElectLeader { stream, partition, leader: None };
        return Failure::of_change(client.caller.change(request, |it| broker.admin().elect_leader(it)).await).map(drop);
    }
    let leader = preferred.filter(|id| agreed.isr.contains(id)).ok_or(ErrorCode::PREFERRED_LEADER_NOT_AVAILABLE)?;
    let request = PreferLeader { stream, partition, leader: leader.as_str().to_owned() };
    Failure::of_change(client.caller.change(request, |it| broker.admin().prefer_leader(it)).await).map(drop)
}
