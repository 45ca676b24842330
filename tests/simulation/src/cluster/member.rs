//! A member of a Kafka group of the type `consumer`: its heartbeats, and the partitions that it reads.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_kafka_codec::messages::consumer_group_heartbeat::{Request, Response, TopicPartitions};
use liftbridge_kafka_codec::{ErrorCode, Uuid};

pub(super) const GROUP: &str = "members";
/// It matches all streams for clients, which operators create and delete.
const PATTERN: &str = "s[0-9]+";
/// How long a coordinator keeps a silent member.
pub(super) const SESSION: Duration = Duration::from_secs(3);
/// No member takes this long to give up a partition, so only its silence is a reason to remove it.
const REBALANCE_TIMEOUT_MS: i32 = 60_000;

/// A partition as Kafka's clients name it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TopicPartition {
    topic: Uuid,
    number: i32,
}

/// A heartbeat without an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Awaited {
    pub(super) request: u64,
    pub(super) sent_at: Duration,
}

/// One process of a member.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) id: u64,
    /// 0 = it has to join.
    pub(super) epoch: i32,
    pub(super) assigned: BTreeSet<TopicPartition>,
    /// It gives up partitions some time after it has heard of that.
    pub(super) reads: BTreeSet<TopicPartition>,
    pub(super) awaited: Option<Awaited>,
    /// From then on, its coordinator may have removed it.
    pub(super) session_end: Duration,
    pub(super) still_until: Duration,
}

impl Member {
    /// Its next heartbeat. It has all fields, as after a lost answer.
    pub(super) fn heartbeat(&self) -> Request {
        let mut topics = BTreeMap::<Uuid, Vec<i32>>::new();
        self.reads.iter().for_each(|it| topics.entry(it.topic).or_default().push(it.number));
        let topics = topics.into_iter().map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions });
        Request {
            group_id: GROUP.to_owned(),
            member_id: self.id.to_string(),
            member_epoch: self.epoch,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_regex: Some(PATTERN.to_owned()),
            topic_partitions: Some(topics.collect()),
            ..Request::default()
        }
    }

    pub(super) fn on_answer(&mut self, response: &Response, sent_at: Duration) {
        match response.error_code {
            ErrorCode::NONE => (self.epoch, self.session_end) = (response.member_epoch, sent_at + SESSION),
            ErrorCode::UNKNOWN_MEMBER_ID | ErrorCode::FENCED_MEMBER_EPOCH => self.lose_all(),
            _ => {}
        }
        let Some(assignment) = &response.assignment else { return };
        let topics = assignment.topic_partitions.iter();
        let partitions =
            topics.flat_map(|it| it.partitions.iter().map(|&number| TopicPartition { topic: it.topic_id, number }));
        self.assigned = partitions.collect();
        self.reads.extend(&self.assigned);
    }

    pub(super) fn lose_all(&mut self) {
        (self.epoch, self.assigned, self.reads) = Default::default();
    }
}
