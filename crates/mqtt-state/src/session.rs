//! The state of one session. Each message before a position is acknowledged, in flight, or not for this session.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::filter::Filter;
use crate::message::{Qos, TopicMessage};
use crate::receipts::Receipts;
use crate::window::{DeliveryTerms, InFlight, LogPlace, PartitionKey, Source, Window};

const POSITION_BYTES: usize = 48;

/// An offset in each of some partitions.
pub type Positions = BTreeMap<PartitionKey, u64>;

/// A leader epoch for each of some partitions.
pub type Epochs = BTreeMap<PartitionKey, u64>;

/// A server from one start to its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ServerRun {
    /// The id of the server.
    pub id: String,
    /// It grows with each start.
    pub incarnation: u64,
}

/// Names a connection in the whole cluster. Only the newest connection of a session can change it.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ConnectionId {
    /// The server that has it.
    pub server: ServerRun,
    /// Its number there.
    pub number: u64,
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{:x}-{:x}", self.server.id, self.server.incarnation, self.number)
    }
}

/// How a subscriber wants its messages.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionOptions {
    /// The highest quality of service.
    pub qos: Qos,
    /// Whether it leaves out the session's own messages.
    pub no_local: bool,
    /// Whether messages keep their retain flag.
    pub retain_as_published: bool,
    /// The number that its messages carry.
    pub id: Option<u32>,
}

impl SubscriptionOptions {
    /// Whether No Local leaves out a message. `is_own` says whether the subscriber's session has published it.
    pub fn leaves_out(self, is_own: bool) -> bool {
        self.no_local && is_own
    }

    /// How this subscription alone gets a message.
    pub fn terms_for(self, message: &TopicMessage) -> DeliveryTerms {
        DeliveryTerms {
            qos: self.qos.min(message.qos),
            retain: message.retain && self.retain_as_published,
            subscription_ids: Vec::from_iter(self.id),
        }
    }
}

/// One topic filter of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Subscription {
    /// The filter.
    pub filter: Filter,
    /// Its options.
    pub options: SubscriptionOptions,
    /// The ends of the partitions at its SUBSCRIBE, where the session has not reached them yet.
    pub starts: Positions,
    /// It is still owed the retained messages of the topics after this one.
    pub retained_after: Option<String>,
}

/// All that a later connection needs to go on.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionState {
    /// Each filter is there once.
    pub subscriptions: Vec<Subscription>,
    /// The next offset to look at. A partition without one is newer than the filters, and is read from its start.
    pub positions: Positions,
    /// The leaders from whose logs all its offsets are. A later leader may have given them to other messages. Offsets
    /// without an epoch cannot be lost: they are at the start of a log, or among its restored messages.
    pub epochs: Epochs,
    /// Only such a session gets restored messages. They are older than the filters of any other.
    pub is_from_backup: bool,
    /// Messages to the client.
    pub window: Window,
    /// Messages from the client.
    pub receipts: Receipts,
    /// The offsets that were removed before it passed them, and the messages that the rules have withheld.
    pub missed: u64,
    /// For operators: the offsets after its positions when it was saved, if they were known.
    pub lag: Option<u64>,
    /// For operators: why its next messages cannot be read.
    pub trouble: Option<String>,
}

impl SessionState {
    /// How a stored message is delivered: once, however many filters match. `is_own` says whether this session has
    /// published it.
    pub fn terms_for(&self, message: &TopicMessage, place: LogPlace, is_own: bool) -> Option<DeliveryTerms> {
        let matching = self.subscriptions.iter().filter(|Subscription { filter, options, starts, .. }| {
            let is_left_out = filter.is_shared() || options.leaves_out(is_own);
            let has_begun = || starts.get(&place.partition).is_none_or(|start| *start <= place.offset);
            !is_left_out && filter.matches(&message.topic) && has_begun()
        });
        matching.map(|subscription| subscription.options.terms_for(message)).reduce(|mut all, one| {
            all.qos = all.qos.max(one.qos);
            all.retain |= one.retain;
            all.subscription_ids.extend(one.subscription_ids);
            all
        })
    }

    /// Sets the positions, and forgets the starts that they have reached.
    pub fn advance(&mut self, positions: Positions) {
        for Subscription { starts, .. } in &mut self.subscriptions {
            let mut before = std::mem::take(starts);
            starts.extend(before.extract_if(.., |key, start| positions.get(key).is_some_and(|next| next < start)));
        }
        self.positions = positions;
    }

    /// The highest offset that it has in each partition.
    pub fn furthest_offsets(&self) -> Positions {
        let mut furthest = self.positions.clone();
        for (key, start) in self.subscriptions.iter().flat_map(|it| &it.starts) {
            furthest.entry(*key).and_modify(|offset| *offset = *start.max(offset));
        }
        furthest
    }

    /// Moves each position back to the oldest message that is in flight.
    pub(crate) fn rewind_to_unacknowledged(&mut self) {
        for message in &self.window.messages {
            if let Some(Source::Log(LogPlace { partition, offset })) = message.source {
                self.positions.entry(partition).and_modify(|position| *position = offset.min(*position));
            }
        }
    }

    /// Forgets what it knows about one partition from this offset on.
    pub fn cut_at(&mut self, end: LogPlace) {
        let uncut = |partition| LogPlace { partition, offset: u64::MAX };
        self.cut_to(|partition| Some(if partition == end.partition { end } else { uncut(partition) }));
    }

    /// Adapts the state to logs that may have become shorter. `end_of` gives the new key and the end of a partition,
    /// or `None` to forget it. New messages will get the offsets after the end, and must not count as delivered.
    pub fn cut_to(&mut self, end_of: impl Fn(PartitionKey) -> Option<LogPlace>) {
        let cut =
            |(key, offset): (&PartitionKey, &u64)| end_of(*key).map(|end| (end.partition, end.offset.min(*offset)));
        for offsets in self.subscriptions.iter_mut().map(|it| &mut it.starts).chain([&mut self.positions]) {
            *offsets = offsets.iter().filter_map(cut).collect();
        }
        self.window.messages.retain_mut(|message| {
            let Some(Source::Log(place)) = message.source else { return true };
            let end = end_of(place.partition).filter(|end| place.offset < end.offset);
            message.source = end.map(|end| Source::Log(LogPlace { partition: end.partition, ..place }));
            end.is_some() || message.terms.qos == Qos::ExactlyOnce
        });
    }

    /// The memory of its subscriptions. The client chooses that, so it may be refused.
    pub(crate) fn filter_bytes(&self) -> usize {
        self.subscriptions.iter().map(|it| size_of::<Subscription>() + it.filter.as_str().len()).sum()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let start_count: usize = self.subscriptions.iter().map(|it| it.starts.len()).sum();
        let in_flight = self.window.messages.iter().map(|message| {
            let topic_bytes = if let Some(Source::Retained(topic)) = &message.source { topic.len() } else { 0 };
            size_of::<InFlight>() + size_of_val(&message.terms.subscription_ids[..]) + topic_bytes
        });
        let positions = (start_count + self.positions.len() + self.epochs.len()) * POSITION_BYTES;
        self.filter_bytes() + positions + in_flight.sum::<usize>() + self.receipts.memory_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PARTITION: PartitionKey = PartitionKey { stream: 1, partition: 0 };

    fn state() -> SessionState {
        let subscription = |filter: &str, qos, start| Subscription {
            filter: filter.to_owned().try_into().unwrap(),
            options: SubscriptionOptions { qos, id: Some(start), ..SubscriptionOptions::default() },
            starts: [(PARTITION, start.into())].into(),
            retained_after: None,
        };
        let subscriptions = vec![subscription("#", Qos::AtMostOnce, 5), subscription("a", Qos::ExactlyOnce, 9)];
        SessionState { subscriptions, positions: [(PARTITION, 5)].into(), ..SessionState::default() }
    }

    #[test]
    fn a_filter_gets_nothing_from_before_its_subscribe_and_overlaps_give_one_copy() {
        let mut state = state();
        state.advance([(PARTITION, 8)].into());
        let message = TopicMessage { topic: "a".to_owned(), qos: Qos::AtLeastOnce, ..TopicMessage::default() };
        let terms = |offset| state.terms_for(&message, LogPlace { partition: PARTITION, offset }, false).unwrap();
        assert_eq!(terms(8), DeliveryTerms { qos: Qos::AtMostOnce, retain: false, subscription_ids: vec![5] });
        assert_eq!(terms(9), DeliveryTerms { qos: Qos::AtLeastOnce, retain: false, subscription_ids: vec![5, 9] });
    }

    #[test]
    fn positions_and_starts_go_back_to_the_end_of_a_restored_log() {
        let mut state = state();
        let partition = PartitionKey { stream: 2, partition: 0 };
        state.cut_to(|_| Some(LogPlace { partition, offset: 3 }));
        assert_eq!(state.positions, [(partition, 3)].into());
        assert!(state.subscriptions.iter().all(|it| it.starts == state.positions));
    }
}
