//! The streams of topics, and their retained messages.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{CreateStream, LogIndex, ReplicaCount};
use liftbridge_mqtt_state::{MqttError, PartitionKey, TopicStreams};
use liftbridge_partition::{Classified, ErrorKind, Publish, PublishError};
use liftbridge_types::internal_streams::{MQTT_RETAINED, MQTT_SESSIONS};
use liftbridge_types::{
    AckPolicy, LeaderEpoch, Message, PartitionId, SettingOverrides, StreamId, StreamName, Subject, SyncPolicy,
    Timestamp, TopicConfigs,
};
use thiserror::Error;

use crate::broker::MqttCalls;
use crate::changes::REPLICAS_DEFAULT;
use crate::own_streams::make_own_stream;
use crate::schemas::SchemaChecker;
use crate::streams::{Inflow, LocalStream};

/// For how long the default stream recognises a message with QoS 2 that a crash has interrupted.
const DUPLICATE_WINDOW: Duration = Duration::from_hours(1);

/// A stream that has topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicStream {
    /// Its name.
    pub name: StreamName,
    /// Its id.
    pub id: StreamId,
    /// The number of its partitions.
    pub partition_count: u32,
    /// Where its new messages come from.
    pub source: MessageSource,
}

/// Where the new messages of a stream come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageSource {
    /// From clients or links.
    Publishers,
    /// From a restore that has not ended.
    Restore,
    /// From the archive of another cluster, which it follows.
    Mount,
}

/// The partition that gets a message.
struct Destination {
    stream: Arc<LocalStream>,
    partition: PartitionId,
}

/// Why a message for a topic is not stored.
#[derive(Clone, Debug, Error)]
pub enum TopicError {
    /// Its stream refuses it.
    #[error(transparent)]
    Stream(#[from] PublishError),
    /// The table of retained messages or of sessions refuses it.
    #[error(transparent)]
    Table(#[from] MqttError),
}

impl TopicError {
    /// What is wrong.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Stream(error) => error.class().kind,
            Self::Table(error) => error.class().kind,
        }
    }
}

impl MqttCalls<'_> {
    /// The longest time for which the cluster keeps a session. `None` if this server was not configured with one.
    pub fn session_expiry_max(self) -> Option<std::time::Duration> {
        self.node.replicas.defaults.applied().session_expiry_max
    }

    /// The time of the server's clock.
    pub fn now(self) -> Timestamp {
        self.node.replicas.clock.now()
    }

    /// The last change of the metadata that this server has carried out. A stream with a higher id is not known yet.
    pub fn metadata_version(self) -> u64 {
        self.node.member.agreement.carried_out().get()
    }

    /// Waits for a later [`Self::metadata_version`]. `None` when the server stops.
    #[boxed]
    pub async fn metadata_version_after(self, version: u64) -> Option<u64> {
        self.node.member.agreement.carried_out_after(LogIndex::new(version)).await.map(LogIndex::get)
    }

    /// Those of the streams that exist, by id.
    pub fn streams(self, streams: &TopicStreams) -> Vec<TopicStream> {
        let mut all = self.node.replicas.streams.all();
        all.retain(|stream| streams.contains(stream.name.as_str()));
        all.sort_by_key(|stream| stream.id);
        let described = all.iter().map(|stream| TopicStream {
            name: stream.name.clone(),
            id: stream.id,
            source: match self
                .broker
                .agreed(stream.name.as_str())
                .and_then(|it| Inflow::of(&it.overrides.topic_configs))
            {
                Some(Inflow::Restore | Inflow::Copy) => MessageSource::Restore,
                Some(Inflow::Mount(..)) => MessageSource::Mount,
                _ => MessageSource::Publishers,
            },
            partition_count: stream.partitions.len().try_into().unwrap_or(u32::MAX),
        });
        described.collect()
    }

    /// The leader epoch of a partition, as far as this server knows.
    pub fn leader_epoch(self, key: PartitionKey) -> Option<LeaderEpoch> {
        let stream = self.node.replicas.streams.get_by_id(key.stream)?;
        Some(stream.partitions.get(key.partition.get() as usize)?.leader_epoch())
    }

    pub(super) async fn make_default_stream(self, streams: &TopicStreams) -> Result<(), MqttError> {
        let name = streams.default.as_str();
        if self.broker.publishing().knows_stream(name) {
            return Ok(());
        }
        let invalid = || MqttError::Refused(format!("`{name}` cannot be the name of a stream: change `mqtt.stream`"));
        let mut overrides = SettingOverrides {
            sync: Some(SyncPolicy::Commit),
            duplicate_window: Some(DUPLICATE_WINDOW),
            // With compaction as the server's default, a message would replace the earlier ones of its topic.
            compact_enabled: Some(false),
            ..SettingOverrides::default()
        };
        // Otherwise the right to one subject would let a client publish to every topic.
        overrides.topic_configs.set(TopicConfigs::LISTENS, "false");
        let stream = CreateStream {
            name: StreamName::new(name).map_err(|_| invalid())?,
            subject: Subject::new(name).map_err(|_| invalid())?,
            group: None,
            partitions: 1,
            replicas: ReplicaCount::UpTo(REPLICAS_DEFAULT),
            overrides,
            at: self.now(),
        };
        make_own_stream(self.node, stream).await.map_err(MqttError::unavailable)?;
        self.node.replicas.hear_of_stream(name).await;
        Ok(())
    }

    /// The partition for new messages of a topic. The topic is their key.
    pub fn partition_of(self, streams: &TopicStreams, topic: &str) -> Option<PartitionKey> {
        let Destination { stream, partition } = self.destination_of(streams, topic)?;
        Some(PartitionKey { stream: stream.id, partition })
    }

    fn destination_of(self, streams: &TopicStreams, topic: &str) -> Option<Destination> {
        let is_usable = |name: &str| !streams.is_for_sparkplug(name) || self.has_parts_level();
        let stream = streams.find(topic, |name| self.node.replicas.streams.get(name).filter(|_| is_usable(name)))?;
        let partition = stream.partition_of_key(topic.as_bytes());
        Some(Destination { stream, partition })
    }

    /// The request that stores a message of a topic. It goes to the partition of an `earlier` attempt, if that exists.
    pub fn route(
        self,
        streams: &TopicStreams,
        topic: &str,
        earlier: Option<PartitionKey>,
        message: Message,
    ) -> Publish {
        let earlier = earlier.and_then(|key| {
            let stream = self.node.replicas.streams.get_by_id(key.stream)?;
            Some(Destination { stream, partition: key.partition })
        });
        match earlier.or_else(|| self.destination_of(streams, topic)) {
            Some(Destination { stream, partition }) => {
                Publish::new(stream.name.as_str().into(), partition.to_wire(), message, AckPolicy::All)
            }
            None => Publish::new(streams.default.as_str().into(), 0, message, AckPolicy::All),
        }
    }

    /// Checks a will, which gets into a table before its stream sees it.
    ///
    /// # Errors
    /// When the stream would refuse its content, or the tables would not protect it as the stream does.
    #[boxed]
    pub async fn check_for_table(self, request: &Authorized<Publish>) -> Result<(), TopicError> {
        let Some(stream) = self.node.replicas.streams.get(&request.request().stream) else { return Ok(()) };
        self.check_fits_tables(&stream, request.request())?;
        let mut checker = SchemaChecker::of(self.broker, &stream, request.owner());
        SchemaChecker::check(checker.as_mut(), request.request().clone(), None).await?;
        Ok(())
    }

    pub(super) fn check_fits_tables(self, stream: &LocalStream, publish: &Publish) -> Result<(), TopicError> {
        stream.policy.check_message(&publish.message)?;
        let is_plain =
            |name: &&str| self.node.replicas.streams.get(name).is_some_and(|table| !table.settings.encryption);
        if stream.settings.encryption
            && let Some(table) = [MQTT_RETAINED.name, MQTT_SESSIONS.name].into_iter().find(is_plain)
        {
            let text = format!("the topic's stream is encrypted and `{table}` is not: set `streams.encryption`");
            return Err(MqttError::Refused(text).into());
        }
        Ok(())
    }

    /// Gives NATS subscribers the payload of a committed message.
    pub fn announce(self, subject: &str, payload: Bytes) {
        if let Some(external) = self.node.external.get() {
            external.announce_payload(subject, payload);
        }
    }
}
