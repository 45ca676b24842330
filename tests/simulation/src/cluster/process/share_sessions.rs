//! Kafka's share consumers as workers of the queue. A session lives as long as the connection that has opened it.

use std::time::Duration;

use liftbridge_broker::SettleResult;
use liftbridge_commitlog::kafka_offset;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::share_acknowledge::{self, AcknowledgementBatch, Partition, Topic};
use liftbridge_kafka_codec::messages::{metadata, share_fetch};
use liftbridge_queues::Verdict;
use liftbridge_types::{Offset, PartitionId};
use tokio::sync::oneshot;

use super::Client;
use super::kafka::{call_on, unpack};
use super::queueing::WAIT;
use crate::cluster::checkers::{DeliveredMessage, Handle, Position, ShareSession};
use crate::cluster::parcel::number_of;
use crate::cluster::words::{OUTPUT, QUEUE, QueueTold, Said, Target};

const METADATA_VERSION: i16 = 12;
const SHARE_VERSION: i16 = 2;
const CLOSE_EPOCH: i32 = -1;
/// Kafka's outcomes. Its release is a retry.
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;

/// The request that opens a session.
#[derive(Debug)]
pub(in crate::cluster) struct ShareFetch {
    pub(in crate::cluster) sent_at: Duration,
    pub(in crate::cluster) session: ShareSession,
    pub(in crate::cluster) target: Target,
    pub(in crate::cluster) limit: u32,
    pub(in crate::cluster) end: SessionEnd,
}

/// How a consumer leaves its session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum SessionEnd {
    Close,
    Disconnect,
}

fn acknowledgement(session: ShareSession, epoch: i32, topics: Vec<Topic>) -> share_acknowledge::Request {
    share_acknowledge::Request {
        group_id: Some(QUEUE.to_owned()),
        member_id: Some(session.member.to_string()),
        share_session_epoch: epoch,
        is_renew_ack: false,
        topics,
    }
}

impl Client {
    /// A partition of the queue as requests name it, with the id of its topic.
    async fn share_topic(&self, partition: PartitionId, acks: Vec<AcknowledgementBatch>) -> Option<Topic> {
        let topic = metadata::MetadataRequestTopic { name: Some(OUTPUT.to_owned()), ..Default::default() };
        let asked = metadata::Request { topics: Some(vec![topic]), ..Default::default() };
        let topic_id = self.call(METADATA_VERSION, &asked).await?.topics.first()?.topic_id;
        let partitions = vec![Partition { partition_index: partition.to_wire(), acknowledgement_batches: acks }];
        Some(Topic { topic_id, partitions })
    }

    /// Opens a session and fetches once. If it gets messages, it keeps the session until `ended`.
    pub(in crate::cluster) async fn share_fetch(self, fetch: ShareFetch, ended: oneshot::Receiver<()>) -> Option<()> {
        let ShareFetch { sent_at, session, target, limit, end } = fetch;
        let asked = share_fetch::Request {
            group_id: Some(QUEUE.to_owned()),
            member_id: Some(session.member.to_string()),
            max_wait_ms: WAIT.as_millis().try_into().expect("it is short"),
            max_records: limit.cast_signed(),
            topics: vec![self.share_topic(target.key.partition, Vec::new()).await?],
            ..Default::default()
        };
        let mut connection = self.connect()?;
        let mut response = call_on(&mut connection, SHARE_VERSION, &asked).await.filter(|_| self.has(&target))?;
        let answer = response.responses.pop()?.partitions.pop()?;
        answer.error_code.check().ok()?;

        // A batch can have records that the session has not acquired, and it can come more than once.
        let mut records = unpack(answer.records, &target, Offset::ZERO).records;
        records.sort();
        records.dedup();
        let mut delivered = Vec::new();
        for acquired in &answer.acquired_records {
            let offsets = acquired.first_offset..=acquired.last_offset;
            for (offset, value) in records.iter().filter(|(offset, _)| offsets.contains(&kafka_offset(*offset))) {
                delivered.push(DeliveredMessage {
                    position: Position { partition: target.key, offset: *offset },
                    handle: Handle::Session(session),
                    tries: acquired.delivery_count.cast_unsigned(),
                    number: number_of(value).unwrap_or_default(),
                });
            }
        }
        self.say(Said::Queue(QueueTold::Taken { sent_at, delivered }));

        let _ = ended.await;
        if end == SessionEnd::Close {
            call_on(&mut connection, SHARE_VERSION, &acknowledgement(session, CLOSE_EPOCH, Vec::new())).await?;
        }
        Some(())
    }

    /// Sends one outcome. `None` if the listener does not answer.
    pub(in crate::cluster) async fn share_acknowledge(
        &self,
        session: ShareSession,
        epoch: i32,
        position: Position,
        verdict: &Verdict,
    ) -> Option<SettleResult> {
        let kind = match verdict {
            Verdict::Ack => ACCEPT,
            Verdict::Reject { .. } => REJECT,
            _ => RELEASE,
        };
        let offset = kafka_offset(position.offset);
        let ack = AcknowledgementBatch { first_offset: offset, last_offset: offset, acknowledge_types: vec![kind] };
        let topic = self.share_topic(position.partition.partition, vec![ack]).await?;
        let response = self.call(SHARE_VERSION, &acknowledgement(session, epoch, vec![topic])).await?;
        if response.error_code.check().is_err() {
            return Some(SettleResult::Expired);
        }
        Some(match response.responses.first()?.partitions.first()?.error_code {
            ErrorCode::NONE => SettleResult::Ok,
            ErrorCode::REQUEST_TIMED_OUT => SettleResult::Unavailable,
            _ => SettleResult::Expired,
        })
    }
}
