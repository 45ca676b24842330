//! A client of Kafka's protocol. Each request has a connection in memory to the server's listener.

use liftbridge_commitlog::kafka::{KafkaBatch, KafkaHead, KafkaWriter};
use liftbridge_commitlog::kafka_time;
use liftbridge_kafka_codec::messages::{
    consumer_group_heartbeat, fetch, find_coordinator, offset_commit, offset_fetch, produce,
};
use liftbridge_kafka_codec::{Call, ErrorCode, Frame, Records, RequestHeader, decode_response, read_body, read_length};
use liftbridge_types::{AckPolicy, Offset};
use tokio::io::DuplexStream;

use super::Client;
use crate::cluster::medium::Stored;
use crate::cluster::parcel::Parcel;
use crate::cluster::words::{Read, ReadWay, Said, Target, is_output, key_of};

/// Later versions name topics by their ids, and several groups in one request.
const FETCH_VERSION: i16 = 11;
const PRODUCE_VERSION: i16 = 9;
const OFFSETS_VERSION: i16 = 7;
const FIND_VERSION: i16 = 3;
const HEARTBEAT_VERSION: i16 = 1;
/// The buffer of a connection. It is small, so that frames cross it in pieces.
const BUFFER_BYTES: usize = 1000;

/// Sends one request. `None` if the listener closes the connection.
pub(super) async fn call_on<C: Call>(connection: &mut DuplexStream, version: i16, request: &C) -> Option<C::Response> {
    let header = RequestHeader { key: C::API.key, version, correlation_id: 1, client_id: String::new() };
    Frame::write_all(&[header.request(request)], connection).await.ok()?;
    let length = read_length(connection).await.ok()?;
    Some(decode_response::<C>(&header, read_body(connection, length).await.ok()?).expect("a response is valid"))
}

/// The messages in a response from an offset on, without the markers of transactions.
pub(super) fn unpack(fetched: Records, target: &Target, from: Offset) -> Read {
    let mut read = Read { way: ReadWay::Kafka, partition: target.key, from, records: Vec::new(), end: None };
    let mut bytes = fetched.into_bytes();
    while !bytes.is_empty() {
        let batch = KafkaBatch::take_from(&mut bytes).expect("a fetched batch is valid");
        let base = batch.end_offset() - i64::from(batch.head().last_offset_delta) - 1;
        read.end = Some(Offset::new(batch.end_offset().cast_unsigned()));
        let unpacked = batch.records(usize::MAX).expect("a fetched batch can be unpacked");
        let visited = unpacked.visit(|_, record| {
            let offset = Offset::new(base.cast_unsigned()).plus(record.offset_delta.into());
            if offset >= from && !batch.head().is_control {
                read.records.push((offset, record.value.unwrap_or_default().to_vec()));
            }
            Ok(())
        });
        visited.expect("fetched records are valid");
    }
    read
}

impl Client {
    /// `None` if there is no listener, or it does not serve yet.
    pub(super) fn connect(&self) -> Option<DuplexStream> {
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        tokio::spawn(self.kafka.as_ref()?.serve_local(far)?);
        Some(near)
    }

    /// Sends a request on a connection of its own.
    pub(super) async fn call<C: Call>(&self, version: i16, request: &C) -> Option<C::Response> {
        call_on(&mut self.connect()?, version, request).await
    }

    /// Stores a parcel. Kafka's error codes do not say whether it may be stored, so only an ack is reported.
    pub(super) async fn produce(self, target: Target, request: u64, parcel: Parcel) -> Option<()> {
        let (mut writer, now) = (KafkaWriter::default(), kafka_time(self.broker.kafka().now()));
        for ((value, _), index) in parcel.messages.iter().zip(0..) {
            writer.push((index, now), (Some(&[key_of(value)]), Some(value)), std::iter::empty());
        }
        let batch = writer.finish(0, -1, KafkaHead { last_offset_delta: parcel.count() - 1, ..KafkaHead::default() });
        let offset = self.produce_batch(&target, batch, parcel.ack_policy).await?;
        let stored = Stored { stream: &target.name, partition: target.key.partition, offset, is_duplicate: false };
        let origin = self.witness.on_acked(stored, parcel.count().into(), parcel.ack_policy);
        self.say(Said::Answered { request, origin, receipt: Ok((offset, None)) });
        Some(())
    }

    /// The offset of the batch, if it is acknowledged.
    pub(super) async fn produce_batch(
        &self,
        target: &Target,
        batch: KafkaBatch,
        ack_policy: AckPolicy,
    ) -> Option<Offset> {
        let (index, records) = (target.key.partition.to_wire(), Records::Batches(vec![batch]));
        let partition_data = vec![produce::PartitionProduceData { index, records }];
        let topic_data =
            vec![produce::TopicProduceData { name: target.name.to_string(), partition_data, ..Default::default() }];
        let acks = if ack_policy == AckPolicy::All { -1 } else { 1 };
        let asked = produce::Request { transactional_id: None, acks, timeout_ms: 5000, topic_data };
        self.has(target).then_some(())?;
        let response = self.call(PRODUCE_VERSION, &asked).await.filter(|_| self.has(target))?;
        let answer = response.responses.first()?.partition_responses.first()?;
        answer.error_code.check().ok()?;
        Some(Offset::new(answer.base_offset.cast_unsigned()))
    }

    /// Reads once, from an offset that was committed when the client chose it.
    pub(in crate::cluster) async fn fetch_by_kafka(self, target: Target, from: Offset, bytes_max: i32) -> Option<()> {
        let partitions = vec![fetch::FetchPartition {
            partition: target.key.partition.to_wire(),
            fetch_offset: from.get().cast_signed(),
            partition_max_bytes: bytes_max,
            ..Default::default()
        }];
        let topics = vec![fetch::FetchTopic { topic: target.name.to_string(), partitions, ..Default::default() }];
        let isolation_level = is_output(target.name.as_str()).into();
        let asked = fetch::Request {
            isolation_level,
            max_wait_ms: 300,
            min_bytes: bytes_max / 2,
            topics,
            ..Default::default()
        };
        self.has(&target).then_some(())?;
        let mut response = self.call(FETCH_VERSION, &asked).await.filter(|_| self.has(&target))?;
        let answer = response.responses.pop()?.partitions.pop()?;
        if answer.error_code == ErrorCode::OFFSET_OUT_OF_RANGE {
            self.say(Said::OutOfRange { partition: target.key, offset: from });
        }
        answer.error_code.check().ok()?;
        self.say(Said::Read(unpack(answer.records, &target, from)));
        Some(())
    }

    /// The number of the server that coordinates a group.
    pub(in crate::cluster) async fn find_coordinator(&self, group: &str) -> Option<u64> {
        let asked = find_coordinator::Request { key: group.to_owned(), ..Default::default() };
        let response = self.call(FIND_VERSION, &asked).await?;
        response.error_code.check().ok().and(response.port.try_into().ok())
    }

    pub(in crate::cluster) async fn send_heartbeat(
        &self,
        heartbeat: &consumer_group_heartbeat::Request,
    ) -> Option<consumer_group_heartbeat::Response> {
        self.call(HEARTBEAT_VERSION, heartbeat).await
    }

    /// Commits an offset for a group without members.
    pub(in crate::cluster) async fn commit_offset(&self, group: &str, target: &Target, offset: i64) -> Option<()> {
        let partitions = vec![offset_commit::OffsetCommitRequestPartition {
            partition_index: target.key.partition.to_wire(),
            committed_offset: offset,
            ..Default::default()
        }];
        let name = target.name.to_string();
        let topics = vec![offset_commit::OffsetCommitRequestTopic { name, partitions, ..Default::default() }];
        let asked = offset_commit::Request { group_id: group.to_owned(), topics, ..Default::default() };
        self.call(OFFSETS_VERSION, &asked).await?.topics.first()?.partitions.first()?.error_code.check().ok()
    }

    /// The offset of a group; -1 = it has none.
    pub(in crate::cluster) async fn fetch_offset(&self, group: &str, target: &Target) -> Option<i64> {
        let (name, partition_indexes) = (target.name.to_string(), vec![target.key.partition.to_wire()]);
        let topics = Some(vec![offset_fetch::OffsetFetchRequestTopic { name, partition_indexes }]);
        let asked = offset_fetch::Request { group_id: group.to_owned(), topics, ..Default::default() };
        let response = self.call(OFFSETS_VERSION, &asked).await?;
        let answer = response.topics.first()?.partitions.first()?;
        response.error_code.check().and(answer.error_code.check()).ok().map(|()| answer.committed_offset)
    }
}
