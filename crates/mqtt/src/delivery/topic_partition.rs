//! Reads one partition, on whichever server leads it, and turns its records into MQTT's messages.

use std::borrow::Cow;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_broker::{
    Broker, Fetch, FetchError, FetchGoal, Fetched, Isolation, MessageSource, Record, StartPosition,
};
use liftbridge_mqtt_state::{Filter, PartitionKey, PartitionOffset, SessionKey, TopicMessage, TopicStreams};
use liftbridge_types::{Offset, SUBJECT_HEADER, StreamName};
use thiserror::Error;

use super::routes::Cover;
use crate::message::{Delivery, LoggedMessage};

/// Why a session waits for its next messages. Operators see this in the list of sessions.
#[derive(Clone, Debug, Error)]
#[error("{0}")]
pub(crate) struct Unreadable(String);

impl Unreadable {
    pub(crate) fn because(reason: impl ToString) -> Self {
        Self(reason.to_string())
    }
}

/// `None` if the record has no valid topic.
pub(crate) fn delivery_of(streams: &TopicStreams, stream: &StreamName, record: &Record) -> Option<Delivery> {
    Delivery::new(TopicMessage::of_stored(topic_of(streams, stream, record)?.into_owned(), record), record.time)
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
        let delivery = delivery_of(&self.streams, &self.stream, record)?;
        Some(Arc::new(LoggedMessage {
            memory_bytes: delivery.message.memory_bytes(),
            delivery,
            place: PartitionOffset { partition: self.key, offset: record.offset },
            publisher: SessionKey::of_publisher(record),
        }))
    }

    pub(super) fn message_for(&self, cover: &Cover, record: &Record) -> Option<Arc<LoggedMessage>> {
        let topic = self.topic_of(record)?;
        cover.matches(&topic).then(|| self.message_of(record))?
    }

    pub(super) async fn read(&self, start: Offset, goal: FetchGoal) -> Result<Fetched, FetchError> {
        self.fetch(StartPosition::Offset(start.get().cast_signed()), Isolation::ReadCommitted, goal).await
    }

    /// Reads records for a session.
    pub(super) async fn read_for_session(&self, start: Offset, count: u32) -> Result<Fetched, Unreadable> {
        match self.read(start, FetchGoal::Few(count)).await {
            Ok(Fetched { is_damaged: true, start, next, .. }) => {
                Err(self.trouble(format_args!("offsets {start} to {next} are damaged: repair or trim the partition")))
            }
            answer => answer.map_err(|error| self.trouble(error)),
        }
    }

    pub(super) fn trouble(&self, reason: impl std::fmt::Display) -> Unreadable {
        Unreadable(format!("partition {} of `{}` cannot be read: {reason}", self.key.partition, self.stream))
    }

    pub(super) async fn fetch(
        &self,
        start: StartPosition,
        isolation: Isolation,
        goal: FetchGoal,
    ) -> Result<Fetched, FetchError> {
        let PartitionKey { stream: stream_id, partition } = self.key;
        let fetch = Fetch { stream: self.stream.clone(), stream_id, partition, start, isolation, goal };
        // One read serves many clients. Each connection checks the right to each topic that it sends.
        self.broker.reading().fetch(Authorized::internal(fetch)).await
    }
}
