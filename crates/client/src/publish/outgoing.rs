//! A message to publish, with the choices of its publisher.

use std::collections::HashMap;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_types::{
    AckPolicy, DELAY_HEADER, DELIVER_AT_HEADER, DUPLICATE_HEADER, MESSAGE_ID_HEADER, Offset, PartitionId, Sequence,
    TIME_TO_LIVE_HEADER, TimeText, Timestamp, duration_text, message_id,
};

use crate::publish::{Partitioner, Partitioning, RoundRobin};

/// A message to publish. Without a choice of partition it goes to partition 0, even if it has a key.
/// [`Outgoing::by_key`] distributes messages by their keys. By default the partition's leader acknowledges it.
#[derive(Clone, Debug)]
#[must_use]
pub struct Outgoing {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Bytes,
    pub(crate) headers: HashMap<String, Bytes>,
    /// `None` if the publisher has not chosen a partition.
    pub(crate) partitioner: Option<Partitioner>,
    pub(crate) ack_policy: AckPolicy,
    pub(crate) expected_offset: Option<Offset>,
    pub(crate) repeats: bool,
    pub(crate) sequence: Option<Sequence>,
}

impl Outgoing {
    /// A message with this value.
    pub fn new(value: impl Into<Bytes>) -> Self {
        Self {
            key: None,
            value: value.into(),
            headers: HashMap::new(),
            partitioner: None,
            ack_policy: AckPolicy::default(),
            expected_offset: None,
            repeats: false,
            sequence: None,
        }
    }

    /// Sets the key. The key chooses the partition only together with [`Outgoing::by_key`]. The API does not
    /// distinguish an empty key from none.
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Adds a header, replacing one of the same name.
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        self.headers.insert(name.into(), value.into());
        self
    }

    /// Stops the delivery of the message after this time, counted from when it is stored.
    pub fn time_to_live(self, time: Duration) -> Self {
        self.header(TIME_TO_LIVE_HEADER, duration_text(time))
    }

    /// Makes queues deliver the message only after this time, counted from when it is stored. Other readers get it at
    /// once. The server refuses more than 30 days, and a delay beyond the stream's retention or the message's time to
    /// live. Replaces [`Self::deliver_at`].
    pub fn delay(mut self, delay: Duration) -> Self {
        self.headers.remove(DELIVER_AT_HEADER);
        self.header(DELAY_HEADER, duration_text(delay))
    }

    /// Like [`Self::delay`], which it replaces, with a [`SystemTime`](std::time::SystemTime) or a [`Timestamp`]. The
    /// server's clock decides. A time in the past means no delay.
    pub fn deliver_at(mut self, time: impl Into<Timestamp>) -> Self {
        self.headers.remove(DELAY_HEADER);
        self.header(DELIVER_AT_HEADER, Self::deliver_at_value(time.into()))
    }

    pub(crate) fn deliver_at_value(time: Timestamp) -> Bytes {
        // Servers read no time before 1970.
        Bytes::copy_from_slice(TimeText::from(time.max(Timestamp::EPOCH)).as_bytes())
    }

    /// Gives the message an id of 1 to 256 bytes. If its partition has stored a message with this id within the
    /// stream's duplicate window, it is not stored again. It gets the offset of that message, and
    /// [`Ack::duplicate`](crate::Ack::duplicate).
    ///
    /// Each partition has its own ids, so choose the partition [`by_key`](Self::by_key) or [`by_id`](Self::by_id).
    pub fn id(self, id: impl Into<Bytes>) -> Self {
        self.header(MESSAGE_ID_HEADER, id)
    }

    /// Makes a message whose [id](Self::id) is known fail with [`PublishError::Duplicate`](crate::PublishError).
    pub fn refuse_duplicate(self) -> Self {
        self.header(DUPLICATE_HEADER, "refuse")
    }

    /// Gives the message of a [named producer](crate::Client::named_producer) this sequence, for example its position
    /// in a source. In each partition the sequences must ascend, in steps of less than 2^30. Begin behind
    /// [`Producer::last_sequence`](crate::Producer::last_sequence): without that call, any first sequence is stored.
    pub fn sequence(mut self, sequence: Sequence) -> Self {
        self.sequence = Some(sequence);
        self
    }

    /// Sends it to this partition.
    pub fn partition(self, partition: PartitionId) -> Self {
        self.partitioner(Partitioner::Fixed(partition))
    }

    /// Sends it to the partition of its key, by the stream's [`KeyHash`](crate::KeyHash).
    pub fn by_key(self) -> Self {
        self.partitioner(Partitioner::ByKey)
    }

    /// Sends it to the partition of its [id](Self::id).
    pub fn by_id(self) -> Self {
        self.partitioner(Partitioner::ById)
    }

    /// Sends it to the next partition in turn.
    pub fn round_robin(self, turns: &RoundRobin) -> Self {
        self.partitioner(Partitioner::RoundRobin(turns.clone()))
    }

    /// Sets how its partition is chosen.
    pub fn partitioner(mut self, partitioner: Partitioner) -> Self {
        self.partitioner = Some(partitioner);
        self
    }

    /// Sets when the message is acknowledged.
    pub fn ack(mut self, policy: AckPolicy) -> Self {
        self.ack_policy = policy;
        self
    }

    /// Stores the message only if it gets this offset. Streams without optimistic concurrency control ignore this.
    pub fn expected_offset(mut self, offset: Offset) -> Self {
        self.expected_offset = Some(offset);
        self
    }

    /// Publishes the message again when its outcome is unknown, so it may be stored more than once.
    /// [`crate::Client::publish`] repeats it within the request timeout. A [`crate::Producer`] repeats it when the
    /// connection breaks, and keeps the order of the messages. Under [`AckPolicy::All`] the client does that anyway
    /// within the ack timeout, and stores the message only once.
    pub fn at_least_once(mut self) -> Self {
        self.repeats = true;
        self
    }

    /// Its partition in such a stream.
    pub(crate) fn partition_in(&self, stream: Partitioning) -> PartitionId {
        let Some(partitioner) = &self.partitioner else { return PartitionId::default() };
        let key = if matches!(partitioner, Partitioner::ById) { id_in(&self.headers) } else { self.key.as_deref() };
        partitioner.choose(key.unwrap_or_default(), stream)
    }

    /// Its size in bytes, as the window counts it.
    pub(crate) fn payload_bytes(&self) -> usize {
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
        self.key.as_ref().map_or(0, Bytes::len) + self.value.len() + headers
    }
}

/// The id of a message with these headers. An invalid id counts as an empty one. The server refuses it.
pub(crate) fn id_in(headers: &HashMap<String, Bytes>) -> Option<&[u8]> {
    message_id(headers.iter().map(|(name, value)| (name.as_bytes(), &value[..]))).unwrap_or(Some(&[]))
}
