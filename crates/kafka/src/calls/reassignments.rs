//! `AlterPartitionReassignments` and `ListPartitionReassignments`. A reassignment is a move, queued or running.

use std::collections::{HashMap, HashSet};

use futures_util::future::join_all;
use liftbridge_auth::Action;
use liftbridge_broker::{
    AgreedPartition, Broker, CancelMoves, Move, MoveReason, MoveReplicas, MoveStage, ReplicaChange,
};
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::alter_partition_reassignments::{
    self, ReassignablePartitionResponse, ReassignableTopic, ReassignableTopicResponse,
};
use liftbridge_kafka_codec::messages::list_partition_reassignments::{
    self, OngoingPartitionReassignment, OngoingTopicReassignment,
};
use liftbridge_types::{BrokerId, PartitionId};
use tokio::task::consume_budget;

use super::elections::partition_of;
use crate::failure::Failure;
use crate::session::Client;
use crate::topics::Nodes;

/// How many changes of one request wait for the controller at once. They share the syncs of its log.
const CHANGES_AT_ONCE: usize = 32;

/// What a request asks for one partition, and the place for the answer.
struct Wish<'a> {
    topic: &'a str,
    /// `None` cancels the move.
    replicas: Option<&'a [i32]>,
    answer: &'a mut ReassignablePartitionResponse,
}

impl<'a> Wish<'a> {
    fn place(&self) -> (&'a str, i32) {
        (self.topic, self.answer.partition_index)
    }

    async fn carry_out(&mut self, client: &Client, broker: &Broker) {
        let outcome = match self.replicas {
            Some(numbers) => assign_by_numbers(client, broker, self.place(), numbers).await,
            None => cancel(client, broker, self.place()).await,
        };
        (self.answer.error_code, self.answer.error_message) = Failure::fields(&outcome);
    }
}

pub(super) async fn reassign(
    client: &Client,
    request: alter_partition_reassignments::Request,
    _version: i16,
) -> alter_partition_reassignments::Response {
    let broker = client.broker_within(request.timeout_ms);
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let mut responses = Vec::new();
    for topic in &request.topics {
        consume_budget().await;
        let resized = if allow_replication_factor_change { resize(client, &broker, topic).await } else { Ok(()) };
        let partitions = topic.partitions.iter().map(|partition| {
            let (error_code, error_message) = Failure::fields(&resized);
            ReassignablePartitionResponse { partition_index: partition.partition_index, error_code, error_message }
        });
        responses.push(ReassignableTopicResponse { name: topic.name.clone(), partitions: partitions.collect() });
    }
    let mut wishes = Vec::new();
    for (topic, response) in request.topics.iter().zip(&mut responses) {
        for (partition, answer) in topic.partitions.iter().zip(&mut response.partitions) {
            if answer.error_code == ErrorCode::NONE {
                wishes.push(Wish { topic: &topic.name, replicas: partition.replicas.as_deref(), answer });
            }
        }
    }
    carry_out_all(client, &broker, wishes).await;
    alter_partition_reassignments::Response { responses, allow_replication_factor_change, ..Default::default() }
}

async fn carry_out_all(client: &Client, broker: &Broker, wishes: Vec<Wish<'_>>) {
    // Running moves come last. The end of each starts a queued one, which the request may be about to cancel.
    let mut first = Vec::new();
    let mut last = Vec::new();
    for wish in wishes {
        consume_budget().await;
        match move_of(broker, wish.place()).map(|it| it.stage) {
            Some(MoveStage::Running) => last.push(wish),
            Some(MoveStage::Queued) | None => first.push(wish),
        }
    }
    for together in first.chunks_mut(CHANGES_AT_ONCE).chain(last.chunks_mut(CHANGES_AT_ONCE)) {
        join_all(together.iter_mut().map(|wish| wish.carry_out(client, broker))).await;
        for wish in together {
            consume_budget().await;
            // A quota that refuses many changes at once may let them pass one after the other.
            if wish.answer.error_code == ErrorCode::THROTTLING_QUOTA_EXCEEDED {
                wish.carry_out(client, broker).await;
            }
        }
    }
}

fn move_of(broker: &Broker, (topic, index): (&str, i32)) -> Option<Move> {
    broker.kafka().move_of(broker.kafka().stream(topic)?.id, PartitionId::from_wire(index)?)
}

async fn assign_by_numbers(
    client: &Client,
    broker: &Broker,
    place: (&str, i32),
    numbers: &[i32],
) -> Result<(), Failure> {
    partition_of(client, place)?;
    let replicas = client.nodes().ids(numbers)?;
    if replicas.len() != client.topic(place.0)?.replica_count as usize {
        let text = "this would change the replication factor, which the request does not allow";
        return Err(Failure::new(ErrorCode::INVALID_REPLICATION_FACTOR, text));
    }
    assign(client, broker, place, replicas).await
}

/// Gives a partition these replicas, unless it has them or is about to get them.
pub(super) async fn assign(
    client: &Client,
    broker: &Broker,
    place: (&str, i32),
    replicas: Vec<String>,
) -> Result<(), Failure> {
    let planned = move_of(broker, place);
    let agreed = partition_of(client, place)?;
    // Automatic balancing would move a partition that is in the right place only by chance.
    let can_pin = broker.kafka().balancing().is_on && client.caller.may(Need::on(Action::MoveReplicas, place.0));
    let is_assigned = match planned {
        // The cluster may drop a move that it has planned itself.
        Some(it) => it.reason == MoveReason::Requested && it.to.iter().map(BrokerId::as_str).eq(&replicas),
        None => !can_pin && agreed.staying().map(BrokerId::as_str).eq(&replicas),
    };
    if is_assigned {
        return Ok(());
    }
    let change = ReplicaChange::OfPartition { stream: place.0.to_owned(), partition: place.1, replicas };
    move_replicas(client, broker, change).await
}

async fn move_replicas(client: &Client, broker: &Broker, change: ReplicaChange) -> Result<(), Failure> {
    let request = MoveReplicas { change, is_dry_run: false };
    Failure::of_change(client.caller.change(request, |it| broker.admin().move_replicas(it)).await).map(drop)
}

async fn cancel(client: &Client, broker: &Broker, place: (&str, i32)) -> Result<(), Failure> {
    let planned = move_of(broker, place);
    let agreed = partition_of(client, place)?;
    match planned {
        None if agreed.leaving.is_empty() => Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS.into()),
        None => {
            let text = "the former replicas of this reassignment are not recorded: to cancel it, assign them";
            Err(Failure::new(ErrorCode::INVALID_REQUEST, text))
        }
        Some(it) if !it.can_be_cancelled() => {
            let text = "a change of the replication factor cannot be cancelled, because it belongs to the whole \
                        topic: assign the former replicas to all its partitions, with `--execute --additional`";
            Err(Failure::new(ErrorCode::INVALID_REPLICATION_FACTOR, text))
        }
        Some(_) => {
            let request = CancelMoves::OfPartition { stream: place.0.to_owned(), partition: place.1 };
            let cancelled =
                Failure::of_change(client.caller.change(request, |it| broker.admin().cancel_moves(it)).await)?;
            if cancelled.is_empty() { Err(ErrorCode::NO_REASSIGNMENT_IN_PROGRESS.into()) } else { Ok(()) }
        }
    }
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
    for numbers in plan.partitions.iter().filter_map(|it| it.replicas.as_ref()) {
        client.nodes().ids(numbers)?;
    }
    if !stream.numbered_partitions().all(|(id, _)| counts.get(&id.to_wire()) == Some(&count)) {
        let text = "the replication factor belongs to the whole topic: to change it, give every partition of the \
                    topic the same number of replicas in one request";
        return Err(Failure::new(ErrorCode::INVALID_REPLICATION_FACTOR, text));
    }
    move_replicas(client, broker, ReplicaChange::OfStream { stream: plan.name.clone(), count }).await
}

pub(super) async fn list(
    client: &Client,
    request: list_partition_reassignments::Request,
    _version: i16,
) -> list_partition_reassignments::Response {
    let nodes = client.nodes();
    let mut wanted = HashMap::<&str, HashSet<i32>>::new();
    for topic in request.topics.iter().flatten() {
        wanted.entry(&topic.name).or_default().extend(&topic.partition_indexes);
    }
    let mut topics = Vec::new();
    for stream in client.listed_topics().unwrap_or_default() {
        consume_budget().await;
        let name = stream.name.as_str();
        let is_wanted = |index| request.topics.is_none() || wanted.get(name).is_some_and(|it| it.contains(&index));
        let mut partitions = Vec::new();
        for (id, agreed) in stream.numbered_partitions().filter(|(id, _)| is_wanted(id.to_wire())) {
            match client.broker().kafka().move_of(stream.id, id) {
                Some(planned) => partitions.push(of_move(&nodes, id, &planned)),
                None if agreed.leaving.is_empty() => {}
                None => partitions.push(of_unrecorded_move(&nodes, id, agreed)),
            }
        }
        topics.extend((!partitions.is_empty()).then(|| OngoingTopicReassignment { name: name.to_owned(), partitions }));
    }
    list_partition_reassignments::Response { topics, ..Default::default() }
}

/// As in Kafka, the replicas are the target, followed by those that leave.
fn of_move(nodes: &Nodes, id: PartitionId, planned: &Move) -> OngoingPartitionReassignment {
    let leaving = || planned.from.iter().filter(|server| !planned.to.contains(server));
    OngoingPartitionReassignment {
        partition_index: id.to_wire(),
        replicas: nodes.numbers(planned.to.iter().chain(leaving())),
        adding_replicas: nodes.numbers(planned.arriving()),
        removing_replicas: nodes.numbers(leaving()),
    }
}

/// Until an upgrade is finalized, the metadata has only the replicas that leave.
fn of_unrecorded_move(nodes: &Nodes, id: PartitionId, agreed: &AgreedPartition) -> OngoingPartitionReassignment {
    OngoingPartitionReassignment {
        partition_index: id.to_wire(),
        replicas: nodes.numbers(&*agreed.replicas),
        adding_replicas: nodes.numbers(agreed.staying().filter(|server| !agreed.isr.contains(server))),
        removing_replicas: nodes.numbers(&*agreed.leaving),
    }
}
