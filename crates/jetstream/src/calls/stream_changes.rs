//! The calls that create, update and delete streams.

use liftbridge_auth::Action;
use liftbridge_boxed::boxed;
use liftbridge_broker::{
    AlterStream, ChangeStreamError, CreateStream, CreateStreamError, DeleteStream, MoveReplicas, ReplicaChange,
    ReplicationFactor, SweepCause,
};
use liftbridge_nats::ApiError;
use liftbridge_types::{JetStreamSettings, Subject};
use serde_json::{Value, json};

use super::{Calling, Stream};
use crate::protocol::errors::{invalid_stream, stream_not_found};
use crate::protocol::stream_config::StreamConfig;
use crate::questions::StoreLimited;
use crate::refusals::refused;

impl Calling {
    #[boxed]
    pub(super) async fn create_stream(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let config = self.config_of(name, request)?;
        let create = CreateStream {
            name: config.stream_name()?,
            // Every stream has one subject of its own. This one does not listen to it.
            subject: Subject::new(name).map_err(invalid_stream)?,
            group: None,
            partitions: 1,
            replication_factor: ReplicationFactor::Count(replica_count(&config)),
            overrides: config.settings(self.caller.owner().as_str()),
        };
        let broker = &self.service.broker;
        self.caller.confirm(&create).map_err(refused)?;
        // Programs create their streams at each start. That is no change for the audit log and the quota.
        if broker.jetstream().stream(name).is_none() {
            let created = self.caller.change(create, |it| broker.streams().create_stream(it)).await.map_err(refused)?;
            created.or_else(|error| error_of_creation(&error).map_or(Ok(()), Err))?;
        }
        let in_use = |reason| ApiError::new(400, 10058, format!("stream name already in use {reason}"));
        let Some(stream) = broker.jetstream().find_stream(name).await.and_then(|agreed| self.with_config(agreed))
        else {
            return Err(in_use("by a stream that JetStream's API has not created: choose another name"));
        };
        if *stream.config != config {
            return Err(in_use("with a different configuration"));
        }
        let mut answer = self.describe_stream(&stream).await?;
        answer["did_create"] = true.into();
        // Clients compare this answer with that of a nats-server without a cluster.
        if let Some(fields) = answer.as_object_mut().filter(|_| broker.jetstream().other_servers().is_empty()) {
            fields.remove("cluster");
        }
        Ok(answer)
    }

    #[boxed]
    pub(super) async fn update_stream(&self, name: &str, request: &[u8]) -> Result<Value, ApiError> {
        let config = self.config_of(name, request)?;
        let before = self.stream_for(Action::AlterStream, name).await?;
        if config == *before.config {
            return self.describe_stream(&before).await;
        }
        config.check_update_of(&before.config)?;
        let creator = JetStreamSettings::of(&before.agreed.overrides.topic_configs).unwrap_or_default().creator;
        let alter = AlterStream { name: name.to_owned(), changes: config.settings(&creator), unset: Vec::new() };
        self.caller.confirm(&alter).map_err(refused)?;
        self.move_replicas(&before, &config, Trial::Only).await?;

        // From now on, finished messages would stay, and count against the limits.
        if config.retention != before.config.retention {
            self.remove_finished(&before, SweepCause::Change).await?;
        }
        // What a limit hides must not return when the limit is raised. The second time covers what it hid in between.
        if before.config.has_limit() {
            self.store_limited(&before).await?;
        }
        let broker = &self.service.broker;
        let altered = self.caller.change(alter, |it| broker.streams().alter_stream(it)).await.map_err(refused)?;
        altered.map_err(|error| error_of_change(&error))?;
        if before.config.has_limit() || config.has_limit() {
            self.store_limited(&before).await?;
        }
        self.move_replicas(&before, &config, Trial::No).await?;

        let after =
            broker.jetstream().stream(name).and_then(|agreed| self.with_config(agreed)).ok_or_else(stream_not_found)?;
        self.describe_stream(&after).await
    }

    fn config_of(&self, name: &str, request: &[u8]) -> Result<StreamConfig, ApiError> {
        let config = StreamConfig::of_request(name, request)?;
        if config.needs_removals() {
            self.check_removals_level()?;
        }
        Ok(config)
    }

    async fn store_limited(&self, stream: &Stream) -> Result<(), ApiError> {
        self.ask_leader(stream.id(), &StoreLimited { stream: stream.id().get() }).await
    }

    #[boxed]
    async fn move_replicas(&self, before: &Stream, config: &StreamConfig, trial: Trial) -> Result<(), ApiError> {
        if config.num_replicas == before.config.num_replicas {
            return Ok(());
        }
        let change = ReplicaChange::OfStream { stream: config.name.clone(), count: replica_count(config) };
        let request = MoveReplicas { change, is_dry_run: trial == Trial::Only };
        let moved = self.caller.change(request, |it| self.service.broker.admin().move_replicas(it)).await;
        moved.map_err(refused)?.map(drop).map_err(|error| ApiError::of(&error))
    }

    #[boxed]
    pub(super) async fn delete_stream(&self, name: &str) -> Result<Value, ApiError> {
        self.stream_for(Action::DeleteStream, name).await?;
        let request = DeleteStream { name: name.to_owned() };
        let deleted = self.caller.change(request, |it| self.service.broker.streams().delete_stream(it)).await;
        deleted.map_err(refused)?.map_err(|error| error_of_change(&error))?;
        Ok(json!({ "success": true }))
    }
}

/// Whether a change is only checked.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trial {
    Only,
    No,
}

fn replica_count(config: &StreamConfig) -> u32 {
    u32::try_from(config.num_replicas).unwrap_or(1)
}

fn subjects_overlap() -> ApiError {
    ApiError::new(400, 10065, "subjects overlap with an existing stream")
}

/// `None` if the stream exists, which is fine if it has the same configuration.
fn error_of_creation(error: &CreateStreamError) -> Option<ApiError> {
    Some(match error {
        CreateStreamError::Exists => return None,
        CreateStreamError::SubjectsOverlap => subjects_overlap(),
        CreateStreamError::TooManyReplicas { brokers: 1, .. } => {
            ApiError::new(500, 10074, "replicas > 1 not supported in non-clustered mode")
        }
        CreateStreamError::TooManyReplicas { .. } => ApiError::new(400, 10005, error),
        _ => ApiError::of(error),
    })
}

fn error_of_change(error: &ChangeStreamError) -> ApiError {
    match error {
        ChangeStreamError::SubjectsOverlap => subjects_overlap(),
        ChangeStreamError::StreamNotFound => stream_not_found(),
        _ => ApiError::of(error),
    }
}
