//! `ElectLeaders`, `AlterPartitionReassignments` and `ListPartitionReassignments`.

use std::collections::{HashMap, HashSet};

use liftbridge_broker::{AgreedPartition, Broker, ElectLeader, MoveReplicas, PreferLeader, ReplicaChange};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartition, ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};
use liftbridge_kafka_codec::messages::elect_leaders::{self, PartitionResult, ReplicaElectionResult, TopicPartitions};
use liftbridge_kafka_codec::messages::list_partition_reassignments::{
    self, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use liftbridge_types::{BrokerId, PartitionId};

use crate::failure::Failure;
use crate::session::Client;

/// The election that may lose records. The other one gives the leadership to the first replica.
const UNCLEAN: i8 = 1;

fn partition_of(client: &Client, (topic, index): (&str, i32)) -> Result<AgreedPartition, Failure> {
    // Only the code, because a request can name many partitions, and the text would repeat the topic for each.
    let stream = client.topic(topic).map_err(|failure| failure.code)?;
    Ok(PartitionId::from_wire(index)
        .and_then(|id| stream.partition(id))
        .ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)?
        .clone())
}

/// Gives a partition these replicas, unless it has them.
pub(super) async fn assign(
    client: &Client,
    broker: &Broker,
    place: (&str, i32),
    replicas: Vec<String>,
) -> Result<(), Failure> {
    if partition_of(client, place)?.staying().map(BrokerId::as_str).eq(&replicas) {
        return Ok(());
    }
    let change = ReplicaChange::OfPartition { stream: place.0.to_owned(), partition: place.1, replicas };
    move_replicas(client, broker, change).await
}

async fn move_replicas(client: &Client, broker: &Broker, change: ReplicaChange) -> Result<(), Failure> {
    let request = MoveReplicas { change, is_dry_run: false };
    Failure::of_change(client.caller.change(request, |it| broker.admin().move_replicas(it)).await).map(drop)
}

pub(super) async fn elect_leaders(
    client: &Client,
    request: elect_leaders::Request,
    _version: i16,
) -> elect_leaders::Response {
    let (broker, is_for_all) = (client.broker_within(request.timeout_ms), request.topic_partitions.is_none());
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
    let (agreed, stream, partition) = (partition_of(client, place)?, place.0.to_owned(), place.1);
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

pub(super) async fn reassign(
    client: &Client,
    request: alter_partition_reassignments::Request,
    _version: i16,
) -> alter_partition_reassignments::Response {
    let (broker, mut responses) = (client.broker_within(request.timeout_ms), Vec::new());
    for topic in request.topics {
        let resized = match request.allow_replication_factor_change {
            true => resize(client, &broker, &topic).await,
            false => Ok(()),
        };
        let mut partitions = Vec::new();
        for ReassignablePartition { partition_index, replicas } in topic.partitions {
            tokio::task::consume_budget().await;
            let place = (topic.name.as_str(), partition_index);
            let moving = async {
                resized.clone()?;
                let agreed = partition_of(client, place)?;
                let ids = match replicas {
                    Some(numbers) => client.nodes().ids(&numbers)?,
                    None if agreed.leaving.is_empty() => return Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS.into()),
                    None => {
                        return Err(Failure::new(
                            ErrorCode::INVALID_REQUEST,
                            "to cancel a reassignment, assign the former replicas",
                        ));
                    }
                };
                assign(client, &broker, place, ids).await
            };
            let (error_code, error_message) = Failure::fields(&moving.await);
            partitions.push(ReassignablePartitionResponse { partition_index, error_code, error_message });
        }
        responses.push(ReassignableTopicResponse { name: topic.name, partitions });
    }
    let allow_replication_factor_change = request.allow_replication_factor_change;
    alter_partition_reassignments::Response { responses, allow_replication_factor_change, ..Default::default() }
}

/// All partitions of a stream have the same number of replicas. So only a plan for all of them can change that number.
async fn resize(client: &Client, broker: &Broker, plan: &ReassignableTopic) -> Result<(), Failure> {
    let stream = client.topic(&plan.name).map_err(|failure| failure.code)?;
    let counts = HashMap::<_, _>::from_iter(
        plan.partitions
            .iter()
            .filter_map(|it| Some((it.partition_index, u32::try_from(it.replicas.as_ref()?.len()).ok()?))),
    );
    let Some(&count) = counts.values().find(|count| **count != stream.replica_count) else { return Ok(()) };
    if !stream.numbered_partitions().all(|(id, _)| counts.get(&id.to_wire()) == Some(&count)) {
        let text = "to change the replication factor, give every partition of the topic the same number of replicas";
        return Err(Failure::new(ErrorCode::INVALID_REPLICATION_FACTOR, text));
    }
    for numbers in plan.partitions.iter().filter_map(|it| it.replicas.as_ref()) {
        client.nodes().ids(numbers)?;
    }
    move_replicas(client, broker, ReplicaChange::OfStream { stream: plan.name.clone(), count }).await
}

pub(super) async fn list_reassignments(
    client: &Client,
    request: list_partition_reassignments::Request,
    _version: i16,
) -> list_partition_reassignments::Response {
    let (nodes, mut topics) = (client.nodes(), Vec::new());
    let mut wanted = HashMap::<&str, HashSet<i32>>::new();
    for topic in request.topics.iter().flatten() {
        wanted.entry(&topic.name).or_default().extend(&topic.partition_indexes);
    }
    for stream in client.listed_topics().unwrap_or_default() {
        let name = stream.name.as_str();
        let is_wanted = |index| request.topics.is_none() || wanted.get(name).is_some_and(|it| it.contains(&index));
        let moving =
            stream.numbered_partitions().filter(|(id, agreed)| !agreed.leaving.is_empty() && is_wanted(id.to_wire()));
        let partitions = Vec::from_iter(moving.map(|(id, agreed)| OngoingPartitionReassignment {
            partition_index: id.to_wire(),
            replicas: nodes.numbers(&*agreed.replicas),
            adding_replicas: nodes.numbers(agreed.staying().filter(|id| !agreed.isr.contains(id))),
            removing_replicas: nodes.numbers(&*agreed.leaving),
        }));
        topics.extend((!partitions.is_empty()).then(|| OngoingTopicReassignment { name: name.to_owned(), partitions }));
    }
    list_partition_reassignments::Response { topics, ..Default::default() }
}
