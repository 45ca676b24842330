//! The acks in a request. Those of one partition count together or not at all.

use std::collections::BTreeMap;
use std::ops::Range;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::share_acknowledge::{AcknowledgementBatch, Topic};
use liftbridge_queues::{NotHeld, Reason, Verdict};
use liftbridge_types::Offset;

use super::TopicIdPartition;
use super::session::{ReadableTopic, SessionRequest};
use crate::failure::Failure;
use crate::group_configs::may_renew;
use crate::session::Client;

const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

/// Whether the acks of a request may renew locks. The request has to announce that.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Renewals {
    Allowed,
    Refused,
}

impl Renewals {
    pub(super) fn of(is_renew_ack: bool) -> Self {
        if is_renew_ack { Self::Allowed } else { Self::Refused }
    }
}

pub(super) fn has_acks(topic: &Topic) -> bool {
    topic.partitions.iter().any(|partition| !partition.acknowledgement_batches.is_empty())
}

/// Applies the acks. The future has the outcome for each partition that has any, once they are stored.
pub(super) fn apply(
    client: &Client,
    session: &SessionRequest,
    topics: &[Topic],
    renewals: Renewals,
) -> impl Future<Output = BTreeMap<TopicIdPartition, Result<(), Failure>>> + use<> {
    let mut applied = Vec::new();
    for topic in topics.iter().filter(|topic| has_acks(topic)) {
        let readable = ReadableTopic::of(client, topic.topic_id);
        for partition in topic.partitions.iter().filter(|it| !it.acknowledgement_batches.is_empty()) {
            let settle = || {
                let stream_partition = readable.leader_partition(partition.partition_index)?;
                let verdicts = verdicts(&partition.acknowledgement_batches, renewals)?;
                if !may_renew(&session.queue) && verdicts.iter().any(|(_, verdict)| *verdict == Verdict::Extend) {
                    return Err(Failure::new(
                        ErrorCode::INVALID_RECORD_STATE,
                        "the configs of the group allow no renewal",
                    ));
                }
                session.worker.settle_held(stream_partition, &verdicts).map_err(|error| match error {
                    NotHeld::NeverDelivered => Failure::new(ErrorCode::INVALID_REQUEST, "a record was never acquired"),
                    NotHeld::Expired => {
                        Failure::new(ErrorCode::INVALID_RECORD_STATE, "the member does not hold a record")
                    }
                })
            };
            applied.push(((topic.topic_id, partition.partition_index), settle()));
        }
    }
    async move {
        let mut outcomes = BTreeMap::new();
        for (named, stored) in applied {
            let late = || Failure::new(ErrorCode::REQUEST_TIMED_OUT, "the acks were not stored in time");
            let outcome = async { if stored?.await { Ok(()) } else { Err(late()) } }.await;
            // If a request names a partition twice, a failure must not be hidden.
            if outcome.is_err() || !outcomes.contains_key(&named) {
                outcomes.insert(named, outcome);
            }
        }
        outcomes
    }
}

fn verdicts(batches: &[AcknowledgementBatch], renewals: Renewals) -> Result<Vec<(Range<Offset>, Verdict)>, Failure> {
    let malformed =
        || Failure::new(ErrorCode::INVALID_REQUEST, "acks are ascending ranges, with one type or one for each offset");
    let mut verdicts = Vec::new();
    let mut end = Offset::ZERO;
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types: types } in batches {
        let [first, last] = [first_offset, last_offset].map(|offset| u64::try_from(*offset).ok().map(Offset::new));
        let (first, last) =
            first.zip(last).filter(|(first, last)| end <= *first && first <= last).ok_or_else(malformed)?;
        let each = match last.next().since(first) {
            count if types.len() == 1 => count,
            count if types.len() as u64 == count => 1,
            _ => return Err(malformed()),
        };
        end = first;
        for same in types.chunk_by(|one, next| one == next) {
            let start = end;
            end = start.plus(each * same.len() as u64);
            verdicts.push((start..end, verdict(same[0], renewals).ok_or_else(malformed)?));
        }
    }
    Ok(verdicts)
}

/// The errors are the texts in Kafka's own dead letters.
fn verdict(kind: i8, renewals: Renewals) -> Option<Verdict> {
    Some(match kind {
        GAP | ACCEPT => Verdict::Ack,
        RELEASE => Verdict::Retry { error: "Offset delivery count exceeded the threshold.".to_owned(), delay: None },
        REJECT => Verdict::Reject { error: "Offset rejected by client.".to_owned(), reason: Reason::Rejected },
        RENEW if renewals == Renewals::Allowed => Verdict::Extend,
        _ => return None,
    })
}
