//! What `kafka-transactions` asks: `ListTransactions`, `DescribeTransactions` and `DescribeProducers`.

use std::collections::{BTreeMap, HashSet};

use liftbridge_auth::Action;
use liftbridge_broker::{DescribeProducersError, ProducersQuery};
use liftbridge_commitlog::{kafka_offset, kafka_time};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::describe_producers::{self, PartitionResponse, ProducerState, TopicResponse};
use liftbridge_kafka_codec::messages::describe_transactions::{self, TopicData, TransactionState};
use liftbridge_kafka_codec::messages::list_transactions;
use liftbridge_transactions::{LIST_NAMES_MAX, ListNames, Name, Outcome, Phase, partition_of_name};
use tokio::task::consume_budget;

use super::distinct;
use super::transactions::{denied, numbers_of};
use crate::failure::Failure;
use crate::session::Client;

/// Kafka's states that no name has here.
const UNUSED_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];
/// The most producers of one partition in a response: those that have written last.
const PRODUCERS_MAX: usize = 10_000;

fn state_of(phase: Phase) -> &'static str {
    match phase {
        Phase::Empty => "Empty",
        Phase::Open => "Ongoing",
        Phase::Ending(Outcome::Commit) => "PrepareCommit",
        Phase::Ending(Outcome::Abort) => "PrepareAbort",
        Phase::Ended(Outcome::Commit) => "CompleteCommit",
        Phase::Ended(Outcome::Abort) => "CompleteAbort",
    }
}

/// Only those that the client may see.
async fn names(client: &Client, request: ListNames) -> Result<Vec<Name>, ErrorCode> {
    let admitted = client.caller.admit_list_names(request).map_err(denied)?;
    // After any other code, Java's client gives up a list.
    client.broker().transactions().list(admitted).await.map_err(|_| ErrorCode::COORDINATOR_LOAD_IN_PROGRESS)
}

pub(super) async fn list(
    client: &Client,
    request: list_transactions::Request,
    _version: i16,
) -> list_transactions::Response {
    let listed = matching(client, &request).await;
    let is_known = |state: &str| Phase::ALL.map(state_of).contains(&state) || UNUSED_STATES.contains(&state);
    list_transactions::Response {
        error_code: ErrorCode::of(&listed),
        unknown_state_filters: request.state_filters.into_iter().filter(|state| !is_known(state)).collect(),
        transaction_states: listed.unwrap_or_default(),
        throttle_time_ms: 0,
    }
}

/// Clients ask every server, so each one lists the names that it coordinates.
async fn matching(
    client: &Client,
    request: &list_transactions::Request,
) -> Result<Vec<list_transactions::TransactionState>, ErrorCode> {
    // A server that coordinates no name would ask for no right below.
    client.caller.admit_list_names(ListNames::default()).map_err(denied)?;
    let states: HashSet<_> = request.state_filters.iter().map(String::as_str).collect();
    let ids: HashSet<_> = request.producer_id_filters.iter().collect();
    let is_wanted = |it: &list_transactions::TransactionState| {
        (states.is_empty() || states.contains(it.transaction_state.as_str()))
            && (ids.is_empty() || ids.contains(&it.producer_id))
    };
    let older_than = Some(request.duration_filter).filter(|age| *age >= 0);
    let mut listed = Vec::new();
    // The list may have to wait for a thread.
    let mut memory = client.caller.claim();
    for partition in client.broker().transactions().coordinated() {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = names(client, ListNames { partition, after, older_than, ..ListNames::default() }).await?;
            next = page.get(LIST_NAMES_MAX - 1).map(|last| last.name.clone());
            let brief = |name: Name| list_transactions::TransactionState {
                transactional_id: name.name,
                producer_id: name.producer.id.get().cast_signed(),
                transaction_state: state_of(name.phase).to_owned(),
            };
            let wanted = Vec::from_iter(page.into_iter().map(brief).filter(is_wanted));
            let bytes: usize = wanted.iter().map(|state| size_of_val(state) + state.transactional_id.len()).sum();
            if !memory.try_resize(memory.size() + bytes) {
                memory.refuse();
                return Err(ErrorCode::COORDINATOR_LOAD_IN_PROGRESS);
            }
            listed.extend(wanted);
            tokio::task::yield_now().await;
        }
    }
    let Some(pattern) = request.transactional_id_pattern.clone().filter(|pattern| !pattern.is_empty()) else {
        return Ok(listed);
    };
    Ok(client.matching(pattern, listed, |state| &state.transactional_id).await?)
}

pub(super) async fn describe(
    client: &Client,
    request: describe_transactions::Request,
    _version: i16,
) -> describe_transactions::Response {
    let mut transaction_states = Vec::new();
    for transactional_id in distinct(request.transactional_ids, String::clone) {
        let found = described(client, &transactional_id).await;
        let error_code = ErrorCode::of(&found);
        transaction_states.push(TransactionState { error_code, transactional_id, ..found.unwrap_or_default() });
        tokio::task::consume_budget().await;
    }
    describe_transactions::Response { transaction_states, throttle_time_ms: 0 }
}

async fn described(client: &Client, name: &str) -> Result<TransactionState, ErrorCode> {
    let request = ListNames { partition: partition_of_name(name), name: Some(name.to_owned()), ..ListNames::default() };
    let name = names(client, request).await?.pop().ok_or(ErrorCode::TRANSACTIONAL_ID_NOT_FOUND)?;
    let mut by_stream = BTreeMap::<_, Vec<_>>::new();
    name.participants.iter().for_each(|it| by_stream.entry(it.stream).or_default().push(it.partition.to_wire()));
    let topics = by_stream.into_iter().filter_map(|(stream, partitions)| {
        let topic = client.broker().kafka().stream_by_id(stream)?.name.as_str().to_owned();
        client.sees(&topic).then_some(TopicData { topic, partitions })
    });
    let (producer_id, producer_epoch) = numbers_of(name.producer);
    Ok(TransactionState {
        transaction_state: state_of(name.phase).to_owned(),
        transaction_timeout_ms: name.timeout.try_into().unwrap_or(i32::MAX),
        transaction_start_time_ms: if name.phase == Phase::Empty { -1 } else { name.began_at },
        producer_id,
        producer_epoch,
        topics: topics.collect(),
        ..TransactionState::default()
    })
}

pub(super) async fn describe_producers(
    client: &Client,
    request: describe_producers::Request,
    _version: i16,
) -> describe_producers::Response {
    let mut topics = Vec::new();
    for topic in distinct(request.topics, |topic| topic.name.clone()) {
        consume_budget().await;
        let mut partitions = Vec::new();
        for partition_index in distinct(topic.partition_indexes, |index| *index) {
            consume_budget().await;
            let found = producers_of(client, &topic.name, partition_index).await;
            let (error_code, active_producers) = (ErrorCode::of(&found), found.unwrap_or_default());
            partitions.push(PartitionResponse { partition_index, error_code, error_message: None, active_producers });
        }
        topics.push(TopicResponse { name: topic.name, partitions });
    }
    describe_producers::Response { topics, throttle_time_ms: 0 }
}

async fn producers_of(client: &Client, topic: &str, partition: i32) -> Result<Vec<ProducerState>, ErrorCode> {
    // A reader sees the same ids in the batches.
    let admitted = client.ask(Action::Subscribe, topic)?;
    let led = client.broker().reading().led(&admitted, topic, partition).map_err(Failure::from)?;
    let query = ProducersQuery::Latest(PRODUCERS_MAX);
    let producers = match client.broker().publishing().describe_producers(&admitted, (topic, partition), query).await {
        Ok(described) => described.report.producers,
        // A search through all partitions must neither fail at an idle one nor resume it.
        Err(DescribeProducersError::Paused) => Vec::new(),
        Err(_) => return Err(ErrorCode::NOT_LEADER_OR_FOLLOWER),
    };
    let states = producers.iter().filter_map(|producer| {
        let newest = producer.runs.last()?;
        Some(ProducerState {
            producer_id: producer.id.get().cast_signed(),
            producer_epoch: newest.epoch.get().into(),
            last_sequence: newest.last().get().cast_signed(),
            last_timestamp: kafka_time(producer.last_time),
            coordinator_epoch: -1,
            current_txn_start_offset: led.transaction_start(producer.id).map_or(-1, kafka_offset),
        })
    });
    Ok(states.collect())
}
