//! What MQTT's clients have sent and got, and what the servers have committed. All times are the world's.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::Record;
use liftbridge_coordinator::Machine;
use liftbridge_mqtt_state::stored::SessionRecord;
use liftbridge_mqtt_state::{SessionEntry, Sessions};
use liftbridge_test_mqtt_client::{Message, Qos};
use liftbridge_types::{Offset, Timestamp};

use crate::cluster::parcel::number_of;
use crate::cluster::words::PartitionKey;

/// The history of a run. Messages and wills are known by their numbers, which rise with time.
#[derive(Debug, Default)]
pub(in crate::cluster) struct History {
    pub(super) sent: BTreeMap<u64, Sent>,
    pub(in crate::cluster) acked_at: BTreeMap<u64, Duration>,
    /// The messages that were sent on more than one connection.
    pub(in crate::cluster) resent: BTreeSet<u64>,
    pub(in crate::cluster) wills: BTreeMap<u64, Will>,
    pub(in crate::cluster) copies: BTreeMap<u64, Vec<StoredCopy>>,
    /// The commits of servers whose power failed before their logs were read, oldest first.
    unread_commits: Vec<UnreadCommit>,
    /// By client id.
    pub(in crate::cluster) subscriptions: BTreeMap<String, Subscription>,
    /// The ids of the clients whose sessions are not persistent.
    pub(in crate::cluster) visitors: BTreeSet<String>,
    /// The logs of `__mqtt` and `__mqtt_retained`, without compaction.
    pub(in crate::cluster) tables: BTreeMap<PartitionKey, BTreeMap<Offset, TableRecord>>,
    /// The offsets before which some replica has removed the messages.
    pub(in crate::cluster) removed_to: BTreeMap<PartitionKey, Offset>,
    /// The times at which some server took the stream of the wills for read-only.
    pub(in crate::cluster) read_only_at: BTreeSet<Duration>,
    /// A time in which nothing has happened to servers, disks and the network.
    pub(in crate::cluster) calm: Range<Duration>,
    /// When a client last got anything but PINGRESP.
    pub(in crate::cluster) last_event_at: Duration,
}

#[derive(Debug)]
pub(super) struct Sent {
    pub(super) message: Message,
    pub(super) at: Duration,
}

/// The fate of the connection that has a will.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Will {
    /// When the client got its CONNACK.
    pub(in crate::cluster) accepted_at: Option<Duration>,
    pub(in crate::cluster) ending: Option<Ending>,
}

/// How a connection has ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::cluster) enum Ending {
    Broken,
    Disconnected { at: Duration },
}

/// A committed record with a message.
#[derive(Debug)]
pub(in crate::cluster) struct StoredCopy {
    pub(in crate::cluster) stream: String,
    pub(in crate::cluster) partition: PartitionKey,
    pub(in crate::cluster) offset: Offset,
    pub(in crate::cluster) committed_at: Duration,
}

/// A high watermark that a server had reached when its power failed.
#[derive(Debug)]
struct UnreadCommit {
    partition: PartitionKey,
    end: Offset,
    at: Duration,
}

/// The subscription of one client to all topics with a prefix.
#[derive(Debug)]
pub(in crate::cluster) struct Subscription {
    pub(in crate::cluster) prefix: &'static str,
    pub(in crate::cluster) qos: Qos,
    /// The times of its first SUBSCRIBE and its first SUBACK.
    pub(in crate::cluster) requested_at: Duration,
    pub(in crate::cluster) granted_at: Option<Duration>,
    pub(in crate::cluster) deliveries: Vec<Delivery>,
}

impl Subscription {
    /// The deliveries from streams, which are all but the retained messages.
    pub(super) fn streamed(&self) -> impl DoubleEndedIterator<Item = &Delivery> {
        self.deliveries.iter().filter(|delivery| !delivery.is_retained)
    }
}

/// A message that a subscriber has got.
#[derive(Debug)]
pub(in crate::cluster) struct Delivery {
    pub(in crate::cluster) number: u64,
    pub(in crate::cluster) is_retained: bool,
    pub(in crate::cluster) at: Duration,
}

/// A committed record of one of the two tables.
#[derive(Debug)]
pub(in crate::cluster) struct TableRecord {
    pub(in crate::cluster) key: Bytes,
    pub(in crate::cluster) value: Bytes,
    /// What it is the record of. A deletion has no name.
    pub(in crate::cluster) name: Option<String>,
    /// The number of a retained value that knows its offset.
    pub(in crate::cluster) placed_value: Option<u64>,
    pub(in crate::cluster) session: Option<SessionRecord>,
}

impl History {
    /// Notes a new message, and puts its number in front of its payload.
    pub(in crate::cluster) fn numbered(&mut self, mut message: Message, now: Duration) -> Message {
        let number = self.sent.len() as u64 + 1;
        message.payload = [&number.to_be_bytes(), &message.payload[..]].concat();
        self.sent.insert(number, Sent { message: message.clone(), at: now });
        message
    }

    /// The number of a message, which must have the topic and the payload that were sent.
    pub(in crate::cluster) fn number_of(&self, message: &Message) -> Result<u64, String> {
        let is_same = |sent: &Sent| sent.message.topic == message.topic && sent.message.payload == message.payload;
        let number = number_of(&message.payload).filter(|number| self.sent.get(number).is_some_and(is_same));
        number.ok_or_else(|| format!("nobody has published {message:?}"))
    }

    pub(in crate::cluster) fn note_unread_commit(&mut self, partition: PartitionKey, end: Offset, at: Duration) {
        self.unread_commits.push(UnreadCommit { partition, end, at });
    }

    /// The time of the first unread commit that includes this offset.
    pub(in crate::cluster) fn unread_commit_at(&self, partition: PartitionKey, offset: Offset) -> Option<Duration> {
        self.unread_commits.iter().find(|it| it.partition == partition && offset < it.end).map(|it| it.at)
    }

    /// The sessions that `__mqtt` has now.
    pub(in crate::cluster) fn sessions(&self) -> impl Iterator<Item = SessionEntry> {
        let logs = self.tables.values().filter(|log| log.values().any(|record| record.session.is_some()));
        logs.flat_map(|log| {
            let mut table = Sessions::default();
            for (&offset, TableRecord { key, value, .. }) in log {
                let key = Some(key.clone());
                // A planted fault changes the keys.
                let _ = table.replay(&Record {
                    offset,
                    time: Timestamp::EPOCH,
                    key,
                    value: value.clone(),
                    headers: vec![],
                });
            }
            table.begin(0);
            Vec::from_iter(table.all().cloned())
        })
    }

    pub(super) fn topic(&self, number: u64) -> &str {
        &self.sent[&number].message.topic
    }

    pub(super) fn copies_of(&self, number: u64) -> &[StoredCopy] {
        self.copies.get(&number).map_or(&[], Vec::as_slice)
    }

    /// Whether a resent message with QoS 1 is stored both before a newer one and after its last copy. Nothing can stop
    /// an append that the server of the broken connection has passed on.
    pub(super) fn has_late_duplicate(&self, number: u64, newer: u64) -> bool {
        let Some(last) = self.copies_of(newer).iter().map(|copy| copy.offset).max() else { return false };
        let copies = self.copies_of(number);
        self.resent.contains(&number)
            && self.sent[&number].message.qos == Qos::AtLeastOnce
            && copies.iter().any(|copy| copy.offset < last)
            && copies.iter().any(|copy| copy.offset > last)
    }

    pub(super) fn persistent_subscriptions(&self) -> impl Iterator<Item = (&String, &Subscription)> {
        self.subscriptions.iter().filter(|(client, _)| !self.visitors.contains(*client))
    }

    /// A message with its history, for the report of a failure.
    pub(super) fn describe(&self, number: u64) -> String {
        let Sent { message, at } = &self.sent[&number];
        let kind = if self.wills.contains_key(&number) { "will" } else { "message" };
        let mut facts = vec![message.topic.clone(), format!("QoS {}", message.qos as u8), format!("made at {at:?}")];
        facts.extend(self.acked_at.get(&number).map(|at| format!("acknowledged at {at:?}")));
        for StoredCopy { partition, offset, committed_at, .. } in self.copies_of(number) {
            facts.push(format!("offset {offset} of {partition} at {committed_at:?}"));
        }
        format!("{kind} {number} ({})", facts.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{PartitionId, StreamId};

    use super::*;

    #[test]
    fn an_unread_commit_dates_only_the_records_before_its_end() {
        let key = |stream| PartitionKey { stream: StreamId::new(stream), partition: PartitionId::default() };
        let mut history = History::default();
        history.note_unread_commit(key(1), Offset::new(13), Duration::from_secs(18));
        history.note_unread_commit(key(1), Offset::new(14), Duration::from_secs(30));
        let second = |stream, offset| history.unread_commit_at(key(stream), Offset::new(offset)).map(|at| at.as_secs());
        assert_eq!([second(1, 12), second(1, 13), second(1, 14), second(2, 12)], [Some(18), Some(30), None, None]);
    }
}
