//! Gives internal streams back to the servers after an upgrade. Up to release 0.1.2, setting the number of replicas of
//! such a stream turned it into an ordinary one, and its feature stopped.
//!
//! The metadata cannot tell such a stream from one that a user created while the name was free. So its settings and its
//! records decide. If they leave a doubt, the stream stays the user's.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_commitlog::Record;
use liftbridge_metadata_raft::{AlterStream, Command, MarkInternal, REPAIRS_LEVEL, SetReadonly, Stream};
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_schemas::Registry;
use liftbridge_types::internal_streams::{self, AUDIT, GROUPS_OF_KAFKA, QUEUES, SCHEMAS, TRANSACTIONS};
use liftbridge_types::{PartitionId, SettingOverrides, StreamId, StreamSetting};

use crate::broker::{Broker, OwnStreamCalls};
use crate::errors::NotAgreed;
use crate::node::Node;
use crate::requests::{Fetch, FetchError, FetchGoal};
use crate::streams::definition_of;

/// The time between two looks, while the feature level is too low or a partition has no leader.
const RETRY: Duration = Duration::from_millis(250);
/// Each record of `__audit` begins like this.
const AUDIT_RECORD_START: &[u8] = b"{\"seq\":";

/// Whose stream it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Creator {
    Servers,
    User,
}

/// Returns when each stream with a reserved name is either internal or known to be a user's. From feature level 16
/// on, no stream loses its mark.
pub(crate) async fn reclaim_internal_streams(node: Weak<Node>) {
    let mut of_users = BTreeSet::new();
    while let Some(broker) = Node::after(&node, RETRY).await.map(Broker::of) {
        if broker.check_level(REPAIRS_LEVEL).is_err() {
            continue;
        }
        let doubtful = broker.own_streams().unmarked_streams(&of_users);
        if doubtful.is_empty() {
            return;
        }
        for stream in doubtful {
            match broker.own_streams().creator_of(&stream).await {
                Ok(Creator::User) => {
                    tracing::warn!(stream = %stream.name,
                        "this stream has the name of an internal one, but other settings or records: it stays a user's");
                    of_users.insert(stream.id);
                }
                Ok(Creator::Servers) => match broker.own_streams().reclaim(&stream).await {
                    Ok(()) => tracing::warn!(stream = %stream.name,
                        "an earlier release had turned this internal stream into an ordinary one: it is internal again"),
                    Err(error) => tracing::debug!(stream = %stream.name, ?error, "the stream is not internal yet"),
                },
                Err(error) => tracing::debug!(stream = %stream.name, %error, "the stream cannot be read yet"),
            }
        }
    }
}

impl OwnStreamCalls<'_> {
    fn unmarked_streams(self, of_users: &BTreeSet<StreamId>) -> Vec<Arc<Stream>> {
        let existing = internal_streams::ALL.iter().filter_map(|row| self.broker.agreed(row.name));
        existing.filter(|stream| !stream.is_internal && !of_users.contains(&stream.id)).collect()
    }

    /// The settings that the servers give a stream of this name.
    fn settings_for(self, stream: &Stream) -> Option<SettingOverrides> {
        let row = internal_streams::named(stream.name.as_str())?;
        let definition = definition_of(*row, stream.created_at);
        let has_its_shape = stream.subject == definition.subject
            && stream.group.is_none()
            && stream.partitions.len() >= row.partitions as usize;
        has_its_shape.then_some(definition.overrides)
    }

    /// While the stream was an ordinary one, clients could change its settings and publish to it. So one partition
    /// that begins with a record of the servers is enough. An empty stream must have exactly their settings.
    async fn creator_of(self, stream: &Stream) -> Result<Creator, FetchError> {
        let sets_them_all = |settings: &SettingOverrides| settings.changed_by(&stream.overrides) == stream.overrides;
        let Some(settings) = self.settings_for(stream).filter(sets_them_all) else { return Ok(Creator::User) };
        // No queue can be created while a user's stream has that name.
        if stream.name.as_str() == QUEUES.name && self.node.member.metadata.state().queues().iter().len() > 0 {
            return Ok(Creator::Servers);
        }
        let mut is_empty = true;
        for (partition, _) in stream.numbered_partitions() {
            let Some(first) = self.first_record(stream, partition).await? else { continue };
            if self.is_record_of_servers(stream.name.as_str(), &first) {
                return Ok(Creator::Servers);
            }
            is_empty = false;
        }
        Ok(if is_empty && stream.overrides == settings { Creator::Servers } else { Creator::User })
    }

    async fn first_record(self, stream: &Stream, partition: PartitionId) -> Result<Option<Record>, FetchError> {
        let mut start = StartPosition::Earliest;
        loop {
            let fetch = Fetch {
                stream: stream.name.clone(),
                stream_id: stream.id,
                partition,
                start,
                isolation: Isolation::ReadUncommitted,
                goal: FetchGoal::Few(1),
            };
            let fetched = self.broker.reading().fetch(Authorized::internal(fetch)).await?;
            if !fetched.records.is_empty() || fetched.next >= fetched.high_watermark {
                return Ok(fetched.records.into_iter().next());
            }
            if fetched.next == fetched.start {
                return Err(FetchError::unavailable(&"its records are on their way from the archive"));
            }
            start = StartPosition::Offset(fetched.next.get().cast_signed());
        }
    }

    fn is_record_of_servers(self, stream: &str, record: &Record) -> bool {
        let coordinators = &self.node.coordinators;
        match stream {
            name if name == GROUPS_OF_KAFKA.name => coordinators.kafka_groups.can_replay(record),
            name if name == TRANSACTIONS.name => coordinators.transactions.can_replay(record),
            name if name == QUEUES.name => coordinators.queues.can_replay(record),
            name if name == SCHEMAS.name => {
                let mut registry = Registry::default();
                registry.apply(record.key.as_deref().unwrap_or_default(), &record.value);
                registry.damage().is_none()
            }
            name => name == AUDIT.name && record.value.starts_with(AUDIT_RECORD_START),
        }
    }

    /// Undoes the changes that an internal stream would have refused, and marks it. It stays encrypted if it is.
    async fn reclaim(self, stream: &Stream) -> Result<(), NotAgreed> {
        let Some(mut changes) = self.settings_for(stream) else { return Ok(()) };
        let is_foreign = |setting: &StreamSetting| {
            *setting != StreamSetting::Encryption && changes.clone().without(&[*setting]) == changes
        };
        let unset = StreamSetting::all().filter(is_foreign).collect();
        stream.overrides.topic_configs.iter().for_each(|(name, _)| changes.topic_configs.set(name, ""));
        let name = stream.name.clone();
        self.broker.reach(Command::AlterStream(AlterStream { name: name.clone(), changes, unset })).await?;
        if stream.partitions.iter().any(|partition| partition.readonly) {
            let at = self.node.replicas.clock.now();
            let writable = SetReadonly { name: name.clone(), partitions: Vec::new(), readonly: false, at };
            self.broker.reach(Command::SetReadonly(writable)).await?;
        }
        self.broker.reach(Command::MarkInternal(MarkInternal { name, id: stream.id })).await
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::MemoryVolume;
    use liftbridge_metadata_raft::{CreateStream, ReplicaCount};
    use liftbridge_types::{AckPolicy, BrokerId, Message, Timestamp};

    use super::*;
    use crate::config::BrokerConfig;
    use crate::own_streams::making::make_own_stream;
    use crate::requests::Shutdown;

    /// Whose a stream named `__queues` is taken to be, if it was created like this and has these values.
    async fn creator(change: impl FnOnce(&mut CreateStream), values: &[&'static str]) -> Creator {
        let config = BrokerConfig::new(Arc::new(MemoryVolume::new()), BrokerId::new("a").unwrap());
        let broker = Broker::start(config).await.unwrap();
        let mut definition =
            CreateStream { replicas: ReplicaCount::Exactly(1), ..definition_of(QUEUES, Timestamp::EPOCH) };
        change(&mut definition);
        make_own_stream(&broker.node, definition).await.unwrap();
        for value in values {
            let message = Message { key: Some("key".into()), value: (*value).into(), ..Message::default() };
            broker
                .own_streams()
                .publish_own(QUEUES.name, PartitionId::default(), message, AckPolicy::All)
                .await
                .unwrap();
        }
        let creator = broker.own_streams().creator_of(&broker.agreed(QUEUES.name).unwrap()).await.unwrap();
        broker.shutdown(Shutdown::Fast).await;
        creator
    }

    #[tokio::test]
    async fn a_stream_with_other_settings_or_other_records_stays_the_users() {
        assert_eq!(creator(|stream| stream.overrides = SettingOverrides::default(), &[]).await, Creator::User);
        assert_eq!(creator(|stream| stream.partitions = 1, &[]).await, Creator::User);
        assert_eq!(creator(|stream| stream.overrides.min_isr = Some(1), &[]).await, Creator::User);
        assert_eq!(creator(|_| {}, &["a job"]).await, Creator::User);
    }
}
