//! `DeleteTopics`, `DeleteRecords` and `DescribeLogDirs`.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use liftbridge_auth::{Action, Kind};
use liftbridge_broker::{Broker, DeleteStream, TrimPartition, TrimPoint};
use liftbridge_commitlog::kafka_offset;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::delete_records::{
    self, DeleteRecordsPartition, DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};
use liftbridge_kafka_codec::messages::delete_topics::{self, DeletableTopicResult, DeleteTopicState};
use liftbridge_kafka_codec::messages::describe_log_dirs::{
    self, DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic,
};
use liftbridge_types::Offset;
use tokio::task::consume_budget;
use tokio::time::{Instant, timeout_at};

use super::distinct;
use crate::failure::Failure;
use crate::session::Client;
use crate::topic_configs::is_only_compacted;

/// Stands for the high watermark in `DeleteRecords`.
const HIGH_WATERMARK: i64 = -1;
/// How long `DeleteRecords` waits at most for the end of the transactions that have its records.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(5);
/// The name under which the data directory is shown. Clients need not know its path.
const LOG_DIR: &str = "/data";

pub(super) async fn delete_topics(
    client: &Client,
    request: delete_topics::Request,
    _version: i16,
) -> delete_topics::Response {
    let broker = client.broker_within(request.timeout_ms);
    let by_name =
        request.topic_names.into_iter().map(|name| DeleteTopicState { name: Some(name), ..Default::default() });
    let mut responses = Vec::new();
    for DeleteTopicState { mut name, topic_id } in
        distinct(by_name.chain(request.topics).collect(), |it| (it.name.clone(), it.topic_id))
    {
        consume_budget().await;
        let deleting = async {
            let name = match &name {
                Some(name) => name.clone(),
                None => name.insert(client.topic_by_id(topic_id)?.name.as_str().to_owned()).clone(),
            };
            Failure::of_change(
                client.caller.change(DeleteStream { name }, |it| broker.streams().delete_stream(it)).await,
            )
        };
        let (error_code, error_message) = Failure::fields(&deleting.await);
        responses.push(DeletableTopicResult { name, topic_id, error_code, error_message });
    }
    delete_topics::Response { responses, throttle_time_ms: 0 }
}

pub(super) async fn delete_records(
    client: &Client,
    request: delete_records::Request,
    _version: i16,
) -> delete_records::Response {
    let (broker, mut topics) = (client.broker_within(request.timeout_ms), Vec::new());
    let timeout = Duration::from_millis((request.timeout_ms / 2).try_into().unwrap_or_default());
    let markers_due = Instant::now() + timeout.min(MARKERS_TIMEOUT);
    for topic in request.topics {
        consume_budget().await;
        let mut partitions = Vec::new();
        for asked in &topic.partitions {
            let start = trim(client, &broker, &topic.name, asked, markers_due).await.map_err(ErrorCode::from);
            let (low_watermark, error_code) = (start.map_or(-1, kafka_offset), ErrorCode::of(&start));
            partitions.push(DeleteRecordsPartitionResult {
                partition_index: asked.partition_index,
                low_watermark,
                error_code,
            });
        }
        topics.push(DeleteRecordsTopicResult { name: topic.name, partitions });
    }
    delete_records::Response { topics, throttle_time_ms: 0 }
}

async fn trim(
    client: &Client,
    broker: &Broker,
    topic: &str,
    asked: &DeleteRecordsPartition,
    markers_due: Instant,
) -> Result<Offset, Failure> {
    let admitted = client.ask(Action::TrimPartition, topic)?;
    let stream = client.topic(topic)?;
    let led = broker.reading().led(&admitted, topic, asked.partition_index)?;
    let status = led.status();
    if is_only_compacted(&stream.overrides, &broker.kafka().stream_defaults()) {
        return Err(ErrorCode::POLICY_VIOLATION.into());
    }
    let before =
        if asked.offset == HIGH_WATERMARK { status.high_watermark } else { Offset::new(asked.offset.cast_unsigned()) };
    // Kafka Streams asks again and again, and each change would be an entry in the metadata log.
    if before <= status.log_start {
        return Ok(status.log_start);
    }
    // A producer hears of its commit before the marker is written, and may delete its records at once.
    while before <= status.high_watermark && Instant::now() < markers_due {
        let changed = led.changed();
        if before <= led.status().decided.decided_end || timeout_at(markers_due, changed).await.is_err() {
            break;
        }
    }
    let request =
        TrimPartition { stream: topic.to_owned(), partition: asked.partition_index, before: TrimPoint::Offset(before) };
    Failure::of_change(client.caller.change(request, |it| broker.admin().trim_partition(it)).await)
}

pub(super) async fn describe_log_dirs(
    client: &Client,
    request: describe_log_dirs::Request,
    _version: i16,
) -> describe_log_dirs::Response {
    let admitted = match client.caller.ask(Need::on_cluster(Action::ClusterStatus)) {
        Ok(admitted) => admitted,
        Err(refusal) => {
            return describe_log_dirs::Response {
                error_code: Failure::refused(Kind::Cluster, &refusal).code,
                ..Default::default()
            };
        }
    };
    let wanted: Option<HashMap<String, HashSet<i32>>> = request
        .topics
        .map(|topics| topics.into_iter().map(|it| (it.topic, it.partitions.into_iter().collect())).collect());
    let mut topics = Vec::new();
    for stream in client.listed_topics().unwrap_or_default() {
        let name = stream.name.as_str();
        let is_wanted =
            |index: &i32| wanted.as_ref().is_none_or(|wanted| wanted.get(name).is_some_and(|it| it.contains(index)));
        let sizes = client
            .broker()
            .kafka()
            .stored_bytes(&admitted, stream.id)
            .into_iter()
            .filter(|(index, _)| is_wanted(index));
        let partition = |(partition_index, bytes): (i32, u64)| DescribeLogDirsPartition {
            partition_index,
            partition_size: bytes.cast_signed(),
            ..Default::default()
        };
        let partitions = Vec::from_iter(sizes.map(partition));
        topics.extend((!partitions.is_empty()).then(|| DescribeLogDirsTopic { name: name.to_owned(), partitions }));
    }
    let results = vec![DescribeLogDirsResult { log_dir: LOG_DIR.to_owned(), topics, ..Default::default() }];
    describe_log_dirs::Response { results, ..Default::default() }
}
