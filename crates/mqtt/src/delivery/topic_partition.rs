//! Reads one partition, on whichever server leads it, and turns its records into MQTT's messages.

use std::borrow::Cow;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_broker::{
    Broker, Fetch, FetchError, FetchGoal, Fetched, Isolation, MessageSource, Record, StartPosition,
};
use liftbridge_mqtt_state::{Filter, LogPlace, PartitionKey, SessionKey, TopicMessage, TopicStreams, subject_of};
use liftbridge_types::{PartitionId, SUBJECT_HEADER, StreamId, StreamName, Timestamp};

/// A message on its way to subscribers.
#[derive(Debug)]
pub(crate) struct Delivery {
    pub(crate) message: TopicMessage,
    /// The subject of its topic, for the rules.
    pub(crate) subject: String,
    /// The time from which its expiry interval counts.
    pub(crate) stored_at: Timestamp,
}

impl Delivery {
    pub(crate) fn new(message: TopicMessage, stored_at: Timestamp) -> Option<Self> {
        Some(Self { subject: subject_of(&message.topic).ok()?, message, stored_at })
    }

    /// `None` if the record has no valid topic.
    pub(crate) fn of_record(streams: &TopicStreams, stream: &StreamName, record: &Record) -> Option<Self> {
        Self::new(TopicMessage::of_stored(topic_of(streams, stream, record)?.into_owned(), record), record.time)
    }
}

/// A message of a partition. All subscribers of the tail share it.
#[derive(Debug)]
pub(crate) struct LoggedMessage {
    pub(crate) delivery: Delivery,
    pub(crate) place: LogPlace,
    pub(crate) publisher: Option<SessionKey>,
    pub(super) memory_bytes: usize,
}

fn topic_of<'a>(streams: &TopicStreams, stream: &StreamName, record: &'a Record) -> Option<Cow<'a, str>> {
    let subject = record.headers.iter().find(|header| header.name == SUBJECT_HEADER);
    streams.topic_in(stream.as_str(), record.key.as_deref(), subject.map(|header| &header.value[..]))
}

/// A partition of a stream that has topics.
#[derive(Debug)]
pub(crate) struct TopicPartition {
    pub(super) broker: Broker,
    pub(super) streams: TopicStreams,
    pub(crate) stream: StreamName,
    pub(super) key: PartitionKey,
    pub(super) source: MessageSource,
}

impl TopicPartition {
    pub(super) fn can_match(&self, filter: &Filter) -> bool {
        self.streams.can_match(self.stream.as_str(), filter)
    }

    pub(super) fn topic_of<'a>(&self, record: &'a Record) -> Option<Cow<'a, str>> {
        topic_of(&self.streams, &self.stream, record)
    }

    pub(super) fn message_of(&self, record: &Record) -> Option<Arc<LoggedMessage>> {
        let delivery = Delivery::of_record(&self.streams, &self.stream, record)?;
        Some(Arc::new(LoggedMessage {
            memory_bytes: delivery.message.memory_bytes(),
            delivery,
            place: LogPlace { partition: self.key, offset: record.offset.get() },
            publisher: SessionKey::of_publisher(record),
        }))
    }

    pub(super) fn message_for(&self, filters: &[Filter], record: &Record) -> Option<Arc<LoggedMessage>> {
        let topic = self.topic_of(record)?;
        filters.iter().any(|filter| filter.matches(&topic)).then(|| self.message_of(record))?
    }

    pub(super) async fn read(&self, start: u64, goal: FetchGoal) -> Result<Fetched, FetchError> {
        self.fetch(StartPosition::Offset(start.cast_signed()), Isolation::ReadCommitted, goal).await
    }

    /// Reads records for a session. The error says to an operator why the session waits.
    pub(super) async fn read_for_session(&self, start: u64, count: u32) -> Result<Fetched, String> {
        match self.read(start, FetchGoal::Few(count)).await {
            Ok(Fetched { is_damaged: true, start, next, .. }) => {
                Err(self.trouble(format_args!("offsets {start} to {next} are damaged: repair or trim the partition")))
            }
            answer => answer.map_err(|error| self.trouble(error)),
        }
    }

    pub(super) fn trouble(&self, reason: impl std::fmt::Display) -> String {
        format!("partition {} of `{}` cannot be read: {reason}", self.key.partition, self.stream)
    }

    pub(super) async fn fetch(
        &self,
        start: StartPosition,
        isolation: Isolation,
        goal: FetchGoal,
    ) -> Result<Fetched, FetchError> {
        let stream_id = StreamId::new(self.key.stream);
        let partition = PartitionId::new(self.key.partition).ok_or(FetchError::NotFound)?;
        let fetch = Fetch { stream: self.stream.clone(), stream_id, partition, start, isolation, goal };
        // One read serves many clients. Each connection checks the right to each topic that it sends.
        self.broker.reading().fetch(Authorized::internal(fetch)).await
    }
}
