//! One partition as a client of Kafka's protocol sees it. The client finds the leader by itself, and looks for it
//! again after each failure.

use std::net::SocketAddr;
use std::time::Duration;

use liftbridge_commitlog::kafka::KafkaBatch;
use liftbridge_kafka_bridge::{ClientSettings, Cluster};
use liftbridge_kafka_codec::messages::{fetch, init_producer_id, metadata, produce};
use liftbridge_kafka_codec::{Call, ErrorCode, Records, Uuid};
use liftbridge_types::HostPort;

use super::read_back::Record;

/// How long a server may keep a request before it answers.
const WAIT_MS: i32 = 1000;
/// How long the client waits for an answer. A frozen server never gives one.
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// It is small, so that many fetches begin in the middle of a file or of an archived block.
const FETCH_BYTES: i32 = 64 * 1024;
/// The most bytes of a batch after its decompression.
const BATCH_BYTES_MAX: usize = 16 << 20;
const ACKS_ALL: i16 = -1;

/// Why a request has failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Setback {
    /// The server may have carried it out.
    NoAnswer,
    Refused(ErrorCode),
    /// The answer breaks the protocol.
    Malformed(String),
}

impl Setback {
    /// Whether the answer is wrong whatever the fault. Readers only ask for offsets that are committed or come next,
    /// and an idempotent producer leaves no sequence out. Kafka's clients would skip records or give up.
    pub(super) fn is_wrong(&self) -> bool {
        use ErrorCode as Code;
        match self {
            Self::NoAnswer => false,
            Self::Refused(code) => [Code::OFFSET_OUT_OF_RANGE, Code::OUT_OF_ORDER_SEQUENCE_NUMBER].contains(code),
            Self::Malformed(_) => true,
        }
    }
}

impl std::fmt::Display for Setback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::NoAnswer => f.write_str("no answer"),
            Self::Refused(code) => code.fmt(f),
            Self::Malformed(what) => write!(f, "a malformed answer: {what}"),
        }
    }
}

/// The answer to a fetch.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) records: Vec<Record>,
    pub(super) high_watermark: u64,
}

#[derive(Debug)]
struct Leader {
    address: HostPort,
    topic_id: Uuid,
}

/// A client of one partition. It has one request under way at a time.
#[derive(Debug)]
pub(super) struct KafkaPartition {
    cluster: Cluster,
    /// The first one gets the next request that any server can answer.
    servers: Vec<HostPort>,
    topic: String,
    partition: i32,
    leader: Option<Leader>,
}

impl KafkaPartition {
    pub(super) fn new(servers: &[SocketAddr], topic: &str, partition: usize) -> Self {
        Self {
            cluster: Cluster::new(ClientSettings::new(&[], "").expect("no property is given")),
            servers: servers.iter().map(|server| HostPort::new(&server.ip().to_string(), server.port())).collect(),
            topic: topic.to_owned(),
            partition: i32::try_from(partition).expect("there are few partitions"),
            leader: None,
        }
    }

    /// The id for a new idempotent producer, whose epoch is 0.
    pub(super) async fn new_producer_id(&mut self) -> Result<i64, Setback> {
        let answer = self.call_any(&init_producer_id::Request::default()).await?;
        answer.error_code.check().map_err(Setback::Refused)?;
        Ok(answer.producer_id)
    }

    /// Returns the first offset of the batch, once it is committed.
    pub(super) async fn produce(&mut self, batch: &KafkaBatch) -> Result<u64, Setback> {
        let leader = self.take_leader().await?;
        let records = Records::Batches(vec![batch.clone()]);
        let partition_data = vec![produce::PartitionProduceData { index: self.partition, records }];
        let topic_data =
            vec![produce::TopicProduceData { name: self.topic.clone(), partition_data, ..Default::default() }];
        let request = produce::Request { transactional_id: None, acks: ACKS_ALL, timeout_ms: WAIT_MS, topic_data };
        let stored = only(only(self.call(&leader.address, &request).await?.responses)?.partition_responses)?;
        stored.error_code.check().map_err(Setback::Refused)?;
        self.leader = Some(leader);
        u64::try_from(stored.base_offset).map_err(malformed)
    }

    /// Reads from the offset `next` on. Waits a moment if there is nothing yet.
    pub(super) async fn fetch(&mut self, next: u64) -> Result<Fetched, Setback> {
        let leader = self.take_leader().await?;
        let partitions = vec![fetch::FetchPartition {
            partition: self.partition,
            fetch_offset: next.cast_signed(),
            partition_max_bytes: FETCH_BYTES,
            ..Default::default()
        }];
        let topics = vec![fetch::FetchTopic { topic: self.topic.clone(), topic_id: leader.topic_id, partitions }];
        let request = fetch::Request { max_wait_ms: WAIT_MS, min_bytes: 1, topics, ..Default::default() };
        let answer = self.call(&leader.address, &request).await?;
        answer.error_code.check().map_err(Setback::Refused)?;
        let data = only(only(answer.responses)?.partitions)?;
        data.error_code.check().map_err(Setback::Refused)?;
        self.leader = Some(leader);
        let (mut bytes, mut records) = (data.records.into_bytes(), Vec::new());
        while !bytes.is_empty() {
            let batch = KafkaBatch::take_from(&mut bytes).map_err(malformed)?;
            let visited = batch.records(BATCH_BYTES_MAX).map_err(malformed)?.visit(|_, record| {
                records.push(Record::of_kafka(batch.base_offset, &record));
                Ok(())
            });
            visited.map_err(malformed)?;
        }
        // The first batch may begin before the offset.
        records.drain(..records.iter().take_while(|record| record.offset < next).count());
        Ok(Fetched { records, high_watermark: u64::try_from(data.high_watermark).map_err(malformed)? })
    }

    /// The caller puts the leader back after a good answer. So each failure causes a new search.
    async fn take_leader(&mut self) -> Result<Leader, Setback> {
        if let Some(leader) = self.leader.take() {
            return Ok(leader);
        }
        let topic = metadata::MetadataRequestTopic { name: Some(self.topic.clone()), ..Default::default() };
        let request =
            metadata::Request { topics: Some(vec![topic]), allow_auto_topic_creation: false, ..Default::default() };
        let answer = self.call_any(&request).await?;
        let topic = only(answer.topics)?;
        topic.error_code.check().map_err(Setback::Refused)?;
        let partition = only(topic.partitions.iter().filter(|it| it.partition_index == self.partition))?;
        let broker = answer.brokers.into_iter().find(|broker| broker.node_id == partition.leader_id);
        let broker = broker.ok_or(Setback::Refused(ErrorCode::LEADER_NOT_AVAILABLE))?;
        let address = HostPort::new(&broker.host, u16::try_from(broker.port).map_err(malformed)?);
        Ok(Leader { address, topic_id: topic.topic_id })
    }

    /// The servers take turns, because one that is cut off goes on naming itself as the leader.
    async fn call_any<C: Call>(&mut self, request: &C) -> Result<C::Response, Setback> {
        self.servers.rotate_left(1);
        self.call(&self.servers[0], request).await
    }

    async fn call<C: Call>(&self, server: &HostPort, request: &C) -> Result<C::Response, Setback> {
        match tokio::time::timeout(ANSWER_MAX, self.cluster.call(server, request)).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(trouble)) if !trouble.is_passing() => Err(malformed(trouble)),
            Ok(Err(_)) | Err(_) => Err(Setback::NoAnswer),
        }
    }
}

/// The answer for the one topic or partition that a request has named.
fn only<T>(answers: impl IntoIterator<Item = T>) -> Result<T, Setback> {
    answers.into_iter().next().ok_or_else(|| malformed("it lacks the partition"))
}

fn malformed(what: impl ToString) -> Setback {
    Setback::Malformed(what.to_string())
}
