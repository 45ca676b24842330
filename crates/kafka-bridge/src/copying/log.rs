//! The requests to the leader of one partition.

use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_kafka_codec::messages::delete_records::{self, DeleteRecordsPartition, DeleteRecordsTopic};
use liftbridge_kafka_codec::messages::fetch::{self, FetchPartition, FetchTopic};
use liftbridge_kafka_codec::messages::list_offsets::{self, ListOffsetsPartition, ListOffsetsTopic};
use liftbridge_kafka_codec::messages::produce::{self, PartitionProduceData, TopicProduceData};
use liftbridge_kafka_codec::{ErrorCode, Records, Uuid};
use liftbridge_types::HostPort;

use super::committed::{Fetched, committed};
use crate::client::Cluster;
use crate::trouble::Trouble;

/// The bytes of one fetch. A partition has one fetch in memory at a time.
const FETCH_BYTES: i32 = 2 * 1024 * 1024;
const FETCH_WAIT_MS: i32 = 1000;
const TIMEOUT_MS: i32 = 30_000;
const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// A partition at its leader.
#[derive(Debug)]
pub(crate) struct Log<'a> {
    cluster: &'a Cluster,
    leader: HostPort,
    topic: &'a str,
    pub(super) topic_id: Uuid,
    partition: i32,
}

impl<'a> Log<'a> {
    pub(crate) async fn find(cluster: &'a Cluster, topic: &'a str, partition: i32) -> Result<Self, Trouble> {
        let found = cluster.topic(topic).await?;
        Ok(Self { cluster, leader: cluster.leader(&found, partition)?, topic, topic_id: found.topic_id, partition })
    }

    pub(crate) async fn start(&self) -> Result<i64, Trouble> {
        self.offset(EARLIEST, READ_UNCOMMITTED).await
    }

    /// The high watermark.
    pub(crate) async fn end(&self) -> Result<i64, Trouble> {
        self.offset(LATEST, READ_UNCOMMITTED).await
    }

    /// Where the first open transaction begins, or the high watermark.
    pub(super) async fn stable_end(&self) -> Result<i64, Trouble> {
        self.offset(LATEST, READ_COMMITTED).await
    }

    async fn offset(&self, timestamp: i64, isolation_level: i8) -> Result<i64, Trouble> {
        let partitions =
            vec![ListOffsetsPartition { partition_index: self.partition, timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: self.topic.to_owned(), partitions }];
        let request = list_offsets::Request { replica_id: -1, isolation_level, topics, timeout_ms: TIMEOUT_MS };
        let found = Trouble::only(Trouble::only(self.cluster.call(&self.leader, &request).await?.topics)?.partitions)?;
        Trouble::check("find the ends of the partition", found.error_code, None).map(|()| found.offset)
    }

    /// Waits a moment if there is nothing at `next` yet.
    pub(super) async fn fetch(&self, next: i64) -> Result<Fetched, Trouble> {
        let partition = FetchPartition {
            partition: self.partition,
            fetch_offset: next,
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        };
        let topics =
            vec![FetchTopic { topic: self.topic.to_owned(), topic_id: self.topic_id, partitions: vec![partition] }];
        let request = fetch::Request {
            max_wait_ms: FETCH_WAIT_MS,
            min_bytes: 1,
            isolation_level: READ_COMMITTED,
            topics,
            ..Default::default()
        };
        let response = self.cluster.call(&self.leader, &request).await?;
        self.cluster.note_throttle(&self.leader, response.throttle_time_ms);
        Trouble::check("read", response.error_code, None)?;
        // A broker that throttles the bridge sends nothing.
        let Some(data) = response.responses.into_iter().flat_map(|topic| topic.partitions).next() else {
            return Ok(Fetched { batches: Vec::new(), end: next });
        };
        Trouble::check("read", data.error_code, None)?;
        committed(data.records.into_bytes(), data.aborted_transactions.unwrap_or_default(), next)
            .map_err(|error| Trouble::lasting(format!("cannot read from the offset {next} on: {error}")))
    }

    /// The first offset from `next` on that has a committed record, or may get one from an open transaction.
    pub(crate) async fn first_record_from(&self, next: i64) -> Result<Option<i64>, Trouble> {
        let (mut next, end) = (next.max(self.start().await?), self.end().await?);
        while next < end {
            if self.stable_end().await? <= next {
                return Ok(Some(next));
            }
            let fetched = self.fetch(next).await?;
            if let Some(batch) = fetched.batches.first() {
                return Ok(Some(batch.base_offset));
            }
            if fetched.end == next {
                return Err(Trouble::passing(format!("the source sends nothing from the offset {next} on")));
            }
            next = fetched.end;
        }
        Ok(None)
    }

    /// Returns the offset of the first batch, once all are committed.
    pub(super) async fn produce(&self, batches: Vec<KafkaBatch>) -> Result<i64, Trouble> {
        let partition_data = vec![PartitionProduceData { index: self.partition, records: Records::Batches(batches) }];
        let topic_data = vec![TopicProduceData { name: self.topic.to_owned(), partition_data, ..Default::default() }];
        let request = produce::Request { transactional_id: None, acks: -1, timeout_ms: TIMEOUT_MS, topic_data };
        let response = self.cluster.call(&self.leader, &request).await?;
        self.cluster.note_throttle(&self.leader, response.throttle_time_ms);
        let stored = Trouble::only(Trouble::only(response.responses)?.partition_responses)?;
        Trouble::check(&format!("write to `{}`", self.topic), stored.error_code, stored.error_message.as_deref())
            .map(|()| stored.base_offset)
            .map_err(with_remedy)
    }

    /// Makes the partition begin at `offset`, if the topic and the rights of the bridge allow that.
    pub(super) async fn try_to_begin_at(&self, offset: i64) -> Result<(), Trouble> {
        let partitions = vec![DeleteRecordsPartition { partition_index: self.partition, offset }];
        let topics = vec![DeleteRecordsTopic { name: self.topic.to_owned(), partitions }];
        self.cluster.call(&self.leader, &delete_records::Request { topics, timeout_ms: TIMEOUT_MS }).await.map(drop)
    }
}

/// A source can hold records that its configs refuse today, and so do the configs of its copy.
fn with_remedy(trouble: Trouble) -> Trouble {
    let remedy = match trouble.code {
        Some(ErrorCode::INVALID_RECORD | ErrorCode::CORRUPT_MESSAGE) => {
            "a compacted topic takes no record without a key; set `cleanup.policy=delete` and `retention.ms=-1` on the \
             copy, and run the bridge again"
        }
        Some(ErrorCode::INVALID_TIMESTAMP) => {
            "raise `message.timestamp.before.max.ms` and `message.timestamp.after.max.ms` of the copy, and run the \
             bridge again"
        }
        Some(ErrorCode::MESSAGE_TOO_LARGE) => "raise `max.message.bytes` of the copy, and run the bridge again",
        _ => return trouble,
    };
    trouble.with_remedy(remedy)
}
