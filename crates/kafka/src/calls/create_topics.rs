//! `CreateTopics` and `CreatePartitions`, and the topics that their first use creates.

use std::collections::HashMap;
use std::sync::Arc;

use liftbridge_auth::Kind;
use liftbridge_broker::{
    AgreedStream, Broker, CreateStream, CreateStreamError, PARTITIONS_PER_STREAM_MAX, ReplicationFactor,
};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::create_partitions::{self, CreatePartitionsTopic, CreatePartitionsTopicResult};
use liftbridge_kafka_codec::messages::create_topics::{
    CreatableTopic, CreatableTopicConfigs, CreatableTopicResult, Request, Response,
};
use liftbridge_types::Subject;
use tokio::task::consume_budget;

use super::distinct;
use super::reassignments::assign;
use crate::failure::Failure;
use crate::session::Client;
use crate::topic_configs::{self, OwnConfigs};
use crate::topics::{check_not_reserved, topic_name};

/// Leaves a number to the server.
const DEFAULT: i32 = -1;
/// How long a question about an unknown topic waits for its creation.
const FIRST_USE_TIMEOUT_MS: i32 = 3000;

/// The first of the topics with each name, and an error if the request has that name again.
fn once_each<T>(topics: Vec<T>, name: impl Fn(&T) -> &String) -> Vec<(T, Result<(), Failure>)> {
    let mut counts: HashMap<String, usize> = HashMap::new();
    topics.iter().for_each(|topic| *counts.entry(name(topic).clone()).or_default() += 1);
    let checked = |topic| match counts.get(name(&topic)) {
        Some(2..) => (topic, Err(Failure::new(ErrorCode::INVALID_REQUEST, "the request names the topic twice"))),
        _ => (topic, Ok(())),
    };
    distinct(topics, |topic| name(topic).clone()).into_iter().map(checked).collect()
}

pub(super) async fn create_topics(client: &Client, request: Request, _version: i16) -> Response {
    let broker = client.broker_within(request.timeout_ms);
    let mut topics = Vec::new();
    for (topic, is_once) in once_each(request.topics, |topic| &topic.name) {
        consume_budget().await;
        let created = async {
            is_once?;
            create(client, &broker, &topic, request.validate_only).await
        };
        let created = created.await.map_err(|failure| existence_first(client, &topic.name, failure));
        let (error_code, error_message) = Failure::fields(&created);
        topics.push(CreatableTopicResult {
            name: topic.name,
            error_code,
            error_message,
            ..created.unwrap_or_default()
        });
    }
    Response { topics, throttle_time_ms: 0 }
}

/// Kafka says that a topic exists before it looks at the options. Programs that create their topics at each start
/// rely on that, because they ignore only this one error.
fn existence_first(client: &Client, name: &str, failure: Failure) -> Failure {
    let about_options = [
        ErrorCode::INVALID_PARTITIONS,
        ErrorCode::INVALID_REPLICATION_FACTOR,
        ErrorCode::INVALID_REPLICA_ASSIGNMENT,
        ErrorCode::INVALID_CONFIG,
    ];
    let exists = client.sees(name) && client.broker().kafka().stream(name).is_some();
    if exists && about_options.contains(&failure.code) { CreateStreamError::Exists.into() } else { failure }
}

/// Creates a topic with the server's defaults. If that takes too long, the client asks again.
pub(super) async fn create_for_first_use(client: &Client, name: &str) -> Result<Arc<AgreedStream>, ErrorCode> {
    let topic =
        CreatableTopic { name: name.to_owned(), num_partitions: DEFAULT, replication_factor: -1, ..Default::default() };
    match create(client, &client.broker_within(FIRST_USE_TIMEOUT_MS), &topic, false).await {
        Err(failure) if failure.code == ErrorCode::INVALID_TOPIC_EXCEPTION => Err(failure.code),
        // Another client may have created it, at another server.
        _ => client.broker().kafka().awaited_stream(name).await.ok_or(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION),
    }
}

async fn create(
    client: &Client,
    broker: &Broker,
    topic: &CreatableTopic,
    is_dry_run: bool,
) -> Result<CreatableTopicResult, Failure> {
    let assignments = assignments_of(client, topic)?;
    let (partitions, replicas) = counts_of(client, broker, topic, &assignments).await?;
    let configs = topic.configs.iter().map(|config| (config.name.as_str(), config.value.as_deref()));
    let (subject, overrides) = OwnConfigs::of_new_topic(configs)?;
    let name = topic_name(&topic.name)?;
    check_not_reserved(&topic.name)?;
    // A topic that does not listen has a subject all the same, which readers of its messages see.
    let subject = subject
        .or_else(|| Subject::new(&topic.name).or_else(|_| Subject::new("_")).ok())
        .ok_or(ErrorCode::INVALID_TOPIC_EXCEPTION)?;
    let described = topic_configs::describe(&overrides, &broker.kafka().stream_defaults(), replicas as usize);
    let stream = CreateStream {
        name,
        subject,
        group: None,
        partitions,
        replication_factor: ReplicationFactor::Count(replicas),
        overrides,
    };
    if is_dry_run {
        client.caller.confirm(&stream).map_err(|refusal| Failure::refused(Kind::Stream, &refusal))?;
        broker.kafka().stream(&topic.name).map_or(Ok(()), |_| Err(CreateStreamError::Exists))?;
    } else {
        Failure::of_change(client.caller.change(stream, |it| broker.streams().create_stream(it)).await)?;
        for (partition, replicas) in (0..).zip(assignments) {
            assign(client, broker, (&topic.name, partition), replicas).await?;
        }
    }
    let config = |it: topic_configs::Described| CreatableTopicConfigs {
        name: it.name.to_owned(),
        read_only: it.is_shown_read_only,
        config_source: it.source(),
        value: Some(it.own.unwrap_or(it.default)),
        ..Default::default()
    };
    Ok(CreatableTopicResult {
        topic_id: broker
            .kafka()
            .stream(&topic.name)
            .map(|stream| client.context.topic_ids.of(stream.id))
            .unwrap_or_default(),
        num_partitions: partitions.cast_signed(),
        replication_factor: replicas.try_into().unwrap_or(i16::MAX),
        configs: Some(described.into_iter().map(config).collect()),
        ..Default::default()
    })
}

/// The servers of each partition, if the client has chosen them.
fn assignments_of(client: &Client, topic: &CreatableTopic) -> Result<Vec<Vec<String>>, Failure> {
    let mut assignments = Vec::from_iter(&topic.assignments);
    if assignments.is_empty() {
        return Ok(Vec::new());
    }
    if topic.num_partitions != DEFAULT || i32::from(topic.replication_factor) != DEFAULT {
        return Err(Failure::new(
            ErrorCode::INVALID_REQUEST,
            "a topic has either assignments, or numbers of partitions and replicas",
        ));
    }
    assignments.sort_by_key(|assignment| assignment.partition_index);
    if !(0..).zip(&assignments).all(|(index, assignment)| assignment.partition_index == index) {
        return Err(Failure::new(
            ErrorCode::INVALID_REPLICA_ASSIGNMENT,
            "the partitions must be numbered from 0, without gaps",
        ));
    }
    alike(client, assignments.iter().map(|assignment| &assignment.broker_ids), None)
}

/// The ids of the servers of each partition. All partitions must have the same number of replicas.
fn alike<'a>(
    client: &Client,
    numbers: impl Iterator<Item = &'a Vec<i32>>,
    count: Option<usize>,
) -> Result<Vec<Vec<String>>, Failure> {
    let nodes = client.nodes();
    let assignments = numbers.map(|numbers| nodes.ids(numbers)).collect::<Result<Vec<_>, _>>()?;
    let count = count.or(assignments.first().map(Vec::len));
    match assignments.iter().all(|replicas| Some(replicas.len()) == count) {
        true => Ok(assignments),
        false => {
            Err(Failure::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, "all partitions need the same number of replicas"))
        }
    }
}

/// The numbers of partitions and of replicas.
async fn counts_of(
    client: &Client,
    broker: &Broker,
    topic: &CreatableTopic,
    assignments: &[Vec<String>],
) -> Result<(u32, u32), CreateStreamError> {
    let count = |length: usize| u32::try_from(length).unwrap_or(u32::MAX);
    let defaults = client.context.config.topics;
    let (partitions, factor) = match (assignments.first(), topic.num_partitions, i32::from(topic.replication_factor)) {
        (Some(first), ..) => (count(assignments.len()), count(first.len())),
        (None, ..=-2 | 0, _) => return Err(CreateStreamError::NoPartitions),
        (None, _, factor @ (..=-2 | 0)) => return Err(CreateStreamError::NoReplicas { factor: factor.into() }),
        (None, partitions, factor) => (
            partitions.try_into().unwrap_or(defaults.partitions),
            match factor {
                DEFAULT => broker.streams().default_replicas(defaults.replicas).await,
                _ => factor.unsigned_abs(),
            },
        ),
    };
    let brokers = count(client.nodes().all.len());
    if partitions > PARTITIONS_PER_STREAM_MAX {
        return Err(CreateStreamError::TooManyPartitions { partitions, limit: PARTITIONS_PER_STREAM_MAX });
    }
    if factor > brokers {
        Err(CreateStreamError::TooManyReplicas { factor, brokers })
    } else {
        Ok((partitions, factor))
    }
}

pub(super) async fn create_partitions(
    client: &Client,
    request: create_partitions::Request,
    _version: i16,
) -> create_partitions::Response {
    let broker = client.broker_within(request.timeout_ms);
    let mut results = Vec::new();
    for (topic, is_once) in once_each(request.topics, |topic| &topic.name) {
        consume_budget().await;
        let grown = async {
            is_once?;
            grow(client, &broker, &topic, request.validate_only).await
        };
        let (error_code, error_message) = Failure::fields(&grown.await);
        results.push(CreatePartitionsTopicResult { name: topic.name, error_code, error_message });
    }
    create_partitions::Response { results, throttle_time_ms: 0 }
}

async fn grow(
    client: &Client,
    broker: &Broker,
    topic: &CreatePartitionsTopic,
    is_dry_run: bool,
) -> Result<(), Failure> {
    let stream = client.topic(&topic.name)?;
    let present = i32::try_from(stream.partitions.len()).unwrap_or(i32::MAX);
    if topic.count <= present || topic.count.unsigned_abs() > PARTITIONS_PER_STREAM_MAX {
        let text =
            format!("the topic has {present} partitions, and can only get more, up to {PARTITIONS_PER_STREAM_MAX}");
        return Err(Failure::new(ErrorCode::INVALID_PARTITIONS, text));
    }
    let chosen = topic.assignments.iter().flatten().map(|assignment| &assignment.broker_ids);
    let assignments = alike(client, chosen, Some(stream.replica_count as usize))?;
    if !assignments.is_empty() && assignments.len() != (present..topic.count).len() {
        return Err(Failure::new(ErrorCode::INVALID_REPLICA_ASSIGNMENT, "each new partition needs one assignment"));
    }
    let request = broker.streams().request_partitions(topic.name.clone(), topic.count.unsigned_abs());
    if is_dry_run {
        return client.caller.confirm(&request).map_err(|refusal| Failure::refused(Kind::Stream, &refusal));
    }
    Failure::of_change(client.caller.change(request, |it| broker.streams().add_partitions(it)).await)?;
    for (partition, replicas) in (present..).zip(assignments) {
        assign(client, broker, (&topic.name, partition), replicas).await?;
    }
    Ok(())
}
