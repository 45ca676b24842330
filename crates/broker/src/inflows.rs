//! Streams that the servers fill themselves, and the one way of copied batches into a partition. Restores, imports
//! and links use it. A stream with an inflow refuses publishers.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Batch;
use liftbridge_metadata_raft::{AlterStream, Command, CreateStream, ReplicaCount};
use liftbridge_partition::{CheckedBatch, PublishError, StreamPolicy};
use liftbridge_types::{AckPolicy, PartitionId, SettingOverrides, StreamId, StreamName, TopicConfigs};
use tokio::time::Instant;

use crate::broker::Broker;
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::publish::BatchPublisher;
use crate::requests::AppendBatches;
use crate::schemas::Checked;
use crate::streams::Inflow;

/// Appends copies to a partition that is led here. After a batch that was not stored, it stores no later one.
#[derive(Debug)]
pub struct Copier(BatchPublisher);

impl Copier {
    pub(crate) async fn of(broker: &Broker, stream: &StreamName, partition: PartitionId) -> Result<Self, PublishError> {
        let request = AppendBatches {
            stream: stream.as_str().into(),
            partition: partition.to_wire(),
            ack_policy: AckPolicy::All,
        };
        Ok(Self(broker.publishing().append_batches(Authorized::internal(request)).await?.without_others()))
    }

    /// Returns when all batches are committed.
    ///
    /// # Errors
    /// That of the first batch that is not.
    #[boxed]
    pub async fn append(&self, batches: Vec<CheckedBatch>) -> Result<(), PublishError> {
        let mut outcomes = Vec::new();
        for batch in batches {
            outcomes.push(self.0.publish(Checked::exempt(batch), None).await?.outcome);
        }
        for outcome in outcomes {
            outcome.await.unwrap_or(Err(PublishError::Closed))?;
        }
        Ok(())
    }
}

fn set_inflow(configs: &mut TopicConfigs, inflow: Option<Inflow>) {
    set_inflow_text(configs, &inflow.map(|inflow| inflow.to_string()).unwrap_or_default());
}

/// Makes a stream refuse publishers, and stores why. An empty text opens it to them.
pub(crate) fn set_inflow_text(configs: &mut TopicConfigs, text: &str) {
    configs.set(TopicConfigs::MIRROR, if text.is_empty() { "" } else { "true" });
    configs.set(TopicConfigs::INFLOW, text);
}

impl Node {
    /// Creates a stream that refuses publishers. In a smaller cluster it gets more replicas as servers join.
    pub(crate) async fn create_with_inflow(
        &self,
        mut stream: CreateStream,
        inflow: Inflow,
    ) -> Result<StreamId, ArchiveCallError> {
        set_inflow(&mut stream.overrides.topic_configs, Some(inflow));
        if let ReplicaCount::Exactly(count) = stream.replicas
            && count as usize > self.member.metadata.state().brokers().iter().len()
        {
            stream.replicas = ReplicaCount::UpTo(count);
        }
        let deadline = Instant::now() + Duration::from_secs(5);
        Ok(StreamId::new(self.member.agreement.reach_by(Command::CreateStream(stream), deadline).await?.get()))
    }

    /// Changes why the servers write to a stream. `None` opens it to publishers.
    pub(crate) async fn change_inflow(
        &self,
        name: &StreamName,
        inflow: Option<Inflow>,
    ) -> Result<(), ArchiveCallError> {
        let mut changes = SettingOverrides::default();
        set_inflow(&mut changes.topic_configs, inflow);
        let command = AlterStream { name: name.clone(), changes, unset: Vec::new() };
        Ok(self.member.agreement.reach(Command::AlterStream(command)).await?)
    }

    /// Appends archived or imported batches with their offsets and times. Returns when they are committed.
    pub(crate) async fn append_copies(
        self: &Arc<Self>,
        (stream, partition): (&StreamName, PartitionId),
        batches: Vec<Batch>,
    ) -> Result<(), ArchiveCallError> {
        let copies = batches.iter().map(StreamPolicy::check_inflow).collect::<Result<_, _>>();
        let copies = copies.map_err(|error| ArchiveCallError::Refused(error.to_string()))?;
        let appended =
            async { Copier::of(&Broker::of(Arc::clone(self)), stream, partition).await?.append(copies).await };
        appended.await.map_err(|error| ArchiveCallError::Unavailable(error.to_string()))
    }
}
