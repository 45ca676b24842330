//! Creating, deleting, altering, pausing and resuming streams, and making them read-only. This module checks a
//! request before it goes to the cluster. The metadata state machine then accepts or rejects it.

use std::collections::BTreeSet;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::InvalidMasterKey;
use liftbridge_metadata_raft as metadata;
use liftbridge_metadata_raft::{Command, PARTITIONS_PER_STREAM_MAX, Rejection, ReplicaCount};
use liftbridge_partition::MetadataUnavailable;
use liftbridge_types::{BrokerId, KeyHash, PartitionId, SettingOverrides, StreamName, StreamSetting};

use crate::broker::StreamCalls;
use crate::errors::{ChangeStreamError, CreateStreamError, MinimumAboveReplicas, NotAgreed};
use crate::requests::{AlterStream, CreateStream, DeleteStream, PauseStream, ReplicationFactor, SetStreamReadonly};
use crate::streams::{LocalStream, is_reserved, was_free};

impl StreamCalls<'_> {
    /// Creates a stream. Returns when its partitions take publishes, including those that come through an attached
    /// network.
    ///
    /// # Errors
    /// See [`CreateStreamError`].
    #[boxed]
    pub async fn create_stream(self, request: Authorized<CreateStream>) -> Result<(), CreateStreamError> {
        let CreateStream { name, subject, group, partitions, replication_factor, mut overrides } =
            request.into_request();
        if is_reserved(name.as_str()) {
            return Err(CreateStreamError::Reserved);
        }
        self.check_master_key(&overrides).map_err(CreateStreamError::NoMasterKey)?;
        if !self.node.member.lifecycle.is_running() {
            return Err(CreateStreamError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        if let Some(place) = self.node.replicas.host.full_disk() {
            return Err(CreateStreamError::DiskFull { place });
        }
        self.note_rules(name.as_str(), &mut overrides, &[]);
        if overrides.topic_configs.get::<String>(KeyHash::CONFIG).is_none() {
            self.note_key_hash(&mut overrides);
        }
        let created = name.clone();
        let command = Command::CreateStream(metadata::CreateStream {
            name,
            subject,
            // The API cannot tell an empty group from no group.
            group: group.filter(|group| !group.is_empty()),
            partitions,
            replicas: match replication_factor {
                ReplicationFactor::Max => ReplicaCount::EveryBroker,
                ReplicationFactor::Count(count) => ReplicaCount::Exactly(count),
            },
            overrides,
            at: self.node.replicas.clock.now(),
        });
        self.broker.check_level(command.feature_level())?;
        self.create_with_new_servers(command).await.map_err(create_refused)?;
        self.await_in_sync(&created).await;
        self.await_external_subscribers(&created).await;
        Ok(())
    }

    /// Deletes a stream and its data. Running subscriptions end.
    ///
    /// # Errors
    /// See [`ChangeStreamError`].
    #[boxed]
    pub async fn delete_stream(self, request: Authorized<DeleteStream>) -> Result<(), ChangeStreamError> {
        let DeleteStream { name } = request.into_request();
        if self.broker.is_servers_stream(&name) {
            return Err(ChangeStreamError::Reserved);
        }
        let name = StreamName::new(&name).map_err(|_| ChangeStreamError::StreamNotFound)?;
        let tables = self.broker.tables();
        let behind = tables.behind(name.as_str()).await;
        self.change(Command::DeleteStream(metadata::DeleteStream::named(name))).await?;
        tables.count_as_missed(behind).await;
        Ok(())
    }

    /// Changes settings of a stream. They apply on this server at once, and on other servers as soon as they learn
    /// of them.
    ///
    /// # Errors
    /// See [`ChangeStreamError`].
    #[boxed]
    pub async fn alter_stream(self, request: Authorized<AlterStream>) -> Result<(), ChangeStreamError> {
        let AlterStream { name, mut changes, unset } = request.into_request();
        if self.broker.is_servers_stream(&name) {
            return Err(ChangeStreamError::ReservedSettings);
        }
        self.check_master_key(&changes).map_err(ChangeStreamError::NoMasterKey)?;
        self.note_rules(&name, &mut changes, &unset);
        if let Some(stream) = self.broker.agreed(&name) {
            super::setting_rules::check_jetstream(&stream.overrides, &changes, &unset)?;
        }
        if changes.topic_configs.get::<String>(KeyHash::CONFIG).is_some_and(|hash| hash.is_empty()) {
            self.note_key_hash(&mut changes);
        }
        if let Some(stream) = self.broker.agreed(&name)
            && let Some(links) = self.node.link_service()
        {
            let overrides = stream.overrides.changed_by(&changes).without(&unset);
            let wanted = self.node.replicas.defaults.applied().streams.with_overrides(&overrides);
            if let Some(objection) = links.objection_to_settings(&name, &wanted) {
                return Err(ChangeStreamError::Linked(objection));
            }
        }
        // Clients of the API may create a stream whose minimum of in-sync replicas is above its number of replicas.
        // Such a stream can still be altered, as long as the request does not change the minimum.
        let stream = self.broker.agreed(&name).filter(|stream| stream.overrides.min_isr != changes.min_isr);
        if let Some(stream) = stream {
            check_minimum(&changes, stream.replica_count)?;
        }
        let name = StreamName::new(&name).map_err(|_| ChangeStreamError::StreamNotFound)?;
        self.change(Command::AlterStream(metadata::AlterStream { name, changes, unset })).await
    }

    /// Gives a stream the server's key hash. The stream stores it, because its keys must stay in their partitions when
    /// the server's setting changes.
    fn note_key_hash(self, changes: &mut SettingOverrides) {
        if self.node.key_hash != KeyHash::default() {
            changes.topic_configs.set(KeyHash::CONFIG, self.node.key_hash.name());
        }
    }

    /// The notes are topic configs, which the first feature levels lack.
    fn note_rules(self, name: &str, changes: &mut SettingOverrides, unset: &[StreamSetting]) {
        if self.broker.check_level(metadata::KAFKA_LEVEL).is_ok() {
            let stored = self.broker.agreed(name).map(|stream| stream.overrides.topic_configs.clone());
            super::setting_rules::note_rules(changes, unset, &stored.unwrap_or_default());
        }
    }

    /// Refuses to turn encryption on if this server has no master key. The other servers are not checked.
    fn check_master_key(self, overrides: &SettingOverrides) -> Result<(), InvalidMasterKey> {
        match overrides.encryption {
            Some(true) if self.node.replicas.host.keys().is_empty() => Err(InvalidMasterKey::Size { bytes: 0 }),
            _ => Ok(()),
        }
    }

    /// Pauses partitions. Running subscriptions end.
    ///
    /// # Errors
    /// See [`ChangeStreamError`].
    #[boxed]
    pub async fn pause_stream(self, request: Authorized<PauseStream>) -> Result<(), ChangeStreamError> {
        let PauseStream { name, partitions, resume_all } = request.into_request();
        if was_free(&name) && self.broker.agreed(&name).is_some() && self.broker.is_servers_stream(&name) {
            return Err(ChangeStreamError::Reserved);
        }
        if self.broker.jetstream().stream(&name).is_some() {
            return Err(ChangeStreamError::OfJetStream);
        }
        let (name, partitions) = self.resolve_partitions(&name, &partitions)?;
        let (resume_all, at) = (Some(resume_all), self.node.replicas.clock.now());
        self.change(Command::PauseStream(metadata::PauseStream { name, partitions, resume_all, at })).await
    }

    /// Makes partitions read-only or writable.
    ///
    /// # Errors
    /// See [`ChangeStreamError`].
    #[boxed]
    pub async fn set_stream_readonly(self, request: Authorized<SetStreamReadonly>) -> Result<(), ChangeStreamError> {
        let SetStreamReadonly { name, partitions, readonly } = request.into_request();
        if readonly && self.broker.is_servers_stream(&name) {
            return Err(ChangeStreamError::Reserved);
        }
        let (name, partitions) = self.resolve_partitions(&name, &partitions)?;
        let at = self.node.replicas.clock.now();
        self.change(Command::SetReadonly(metadata::SetReadonly { name, partitions, readonly, at })).await
    }

    /// Resumes a paused partition. If the request that paused it asked for that, all other paused partitions of the
    /// stream are resumed with it. Publishers that find the partition paused at the same time share one resumption.
    pub(crate) async fn resume(self, stream: &LocalStream, partition: PartitionId) -> Result<(), NotAgreed> {
        // Cancel safe: if this caller gives up, the next one takes the lock and checks for itself.
        let _resuming = stream.resuming.lock().await;
        if stream.partition(partition).is_none_or(|partition| !partition.is_pausing()) {
            return Ok(());
        }
        let (name, at) = (stream.name.clone(), self.node.replicas.clock.now());
        let command = metadata::ResumeStream { name, partitions: vec![partition], at };
        self.broker.reach(Command::ResumeStream(command)).await
    }

    async fn change(self, command: Command) -> Result<(), ChangeStreamError> {
        if !self.node.member.lifecycle.is_running() {
            return Err(ChangeStreamError::Metadata(MetadataUnavailable::ShuttingDown));
        }
        self.broker.check_level(command.feature_level())?;
        self.broker.reach(command).await.map_err(change_refused)
    }

    /// Checks the stream name and the partition numbers of a request. A stream or partition that cannot exist under
    /// this name or number is reported as not found.
    fn resolve_partitions(
        self,
        name: &str,
        numbers: &[i32],
    ) -> Result<(StreamName, Vec<PartitionId>), ChangeStreamError> {
        let no_stream = match numbers {
            [] => ChangeStreamError::NotFoundForAll,
            _ => ChangeStreamError::StreamNotFound,
        };
        let name = StreamName::new(name).map_err(|_| no_stream.clone())?;
        let ids: Option<BTreeSet<PartitionId>> = numbers.iter().map(|number| PartitionId::from_wire(*number)).collect();
        let possible = |id: &PartitionId| id.get() < PARTITIONS_PER_STREAM_MAX;
        match ids {
            Some(ids) if ids.iter().all(possible) => Ok((name, ids.into_iter().collect())),
            // If the stream does not exist either, say so: that is the more useful answer.
            _ if self.node.member.metadata.state().streams().get(name.as_str()).is_none() => Err(no_stream),
            _ => Err(ChangeStreamError::PartitionNotFound),
        }
    }

    /// Waits until messages published outside the cluster reach a new stream.
    pub(super) async fn await_external_subscribers(self, stream: &StreamName) {
        let Some(external) = self.node.external.get() else { return };
        let Some(here) = self.node.replicas.streams.get(stream.as_str()) else { return };
        let mut leaders: Vec<BrokerId> = here.partitions.iter().filter_map(|partition| partition.leader()).collect();
        leaders.sort();
        leaders.dedup();
        external.reaches(stream, leaders).await;
    }
}

/// Refuses a change after which the stream's own minimum of in-sync replicas would be above its number of replicas.
/// Such a minimum counts as the number of replicas, so it would promise more copies than there are. The configured
/// default minimum is not checked: it is for all streams, whatever their number of replicas.
pub(crate) fn check_minimum(settings: &SettingOverrides, replicas: u32) -> Result<(), MinimumAboveReplicas> {
    match settings.min_isr {
        // The metadata state machine rejects a stream without replicas.
        Some(minimum) if minimum > replicas && replicas > 0 => Err(MinimumAboveReplicas { minimum, replicas }),
        Some(_) | None => Ok(()),
    }
}

fn create_refused(error: NotAgreed) -> CreateStreamError {
    error.translate(CreateStreamError::Metadata, |rejection| {
        Some(match *rejection {
            Rejection::NoPartitions => CreateStreamError::NoPartitions,
            Rejection::TooManyPartitions { partitions, limit } => {
                CreateStreamError::TooManyPartitions { partitions, limit }
            }
            Rejection::NoReplicas { factor } => CreateStreamError::NoReplicas { factor: factor.into() },
            Rejection::TooManyReplicas { factor, brokers } => CreateStreamError::TooManyReplicas { factor, brokers },
            Rejection::StreamExists => CreateStreamError::Exists,
            Rejection::SubjectsOverlap => CreateStreamError::SubjectsOverlap,
            _ => return None,
        })
    })
}

fn change_refused(error: NotAgreed) -> ChangeStreamError {
    error.translate(ChangeStreamError::Metadata, |rejection| match rejection {
        Rejection::SubjectsOverlap => Some(ChangeStreamError::SubjectsOverlap),
        Rejection::NotFoundForAll => Some(ChangeStreamError::NotFoundForAll),
        Rejection::StreamNotFound => Some(ChangeStreamError::StreamNotFound),
        Rejection::PartitionNotFound => Some(ChangeStreamError::PartitionNotFound),
        _ => None,
    })
}
