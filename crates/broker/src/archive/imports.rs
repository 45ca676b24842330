//! Imports: a client sends batches that keep their offsets and times.

use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_commitlog::Batch;
use liftbridge_metadata_raft::{self as metadata, ARCHIVE_LEVEL, Command, PartitionName, ReplicaCount, TrimPartition};
use liftbridge_types::{Offset, PartitionId, StreamName, Timestamp};

use super::calls::ChangeArchive;
use crate::broker::AdminCalls;
use crate::errors::ArchiveCallError;
use crate::requests::{CreateStream, ReplicationFactor};
use crate::streams::Inflow;
use crate::streams::is_reserved;

/// How long a request waits for the commit of an earlier one.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Create a stream for an import, or continue an interrupted one.
#[derive(Clone, Debug)]
pub struct BeginImport {
    /// The stream.
    pub stream: CreateStream,
    /// The time of its oldest message.
    pub oldest_time: Option<Timestamp>,
}

/// Batches for one partition of an imported stream.
#[derive(Clone, Debug)]
pub struct ImportBatches {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: i32,
    /// Batches without a gap. Those that the partition has are skipped.
    pub batches: Bytes,
    /// Without batches: the offset at which an empty partition begins.
    pub start: Option<Offset>,
}

impl AdminCalls<'_> {
    /// Begins an import. Returns what the operator has to know.
    ///
    /// # Errors
    /// When the stream exists and is not being imported, or cannot be created.
    #[boxed]
    pub async fn begin_import(self, request: Authorized<BeginImport>) -> Result<Vec<String>, ArchiveCallError> {
        let BeginImport { stream, oldest_time } = request.into_request();
        let CreateStream { name, subject, group, partitions, replication_factor, overrides } = stream;
        self.broker.check_level(ARCHIVE_LEVEL)?;
        if self.importing(name.as_str()).is_ok() {
            return Ok(vec![format!("the interrupted import of `{name}` continues")]);
        }
        if is_reserved(name.as_str()) || self.broker.agreed(name.as_str()).is_some() {
            return Err(ArchiveCallError::Refused(format!("stream `{name}` exists, and an import never overwrites")));
        }
        if overrides.encryption == Some(true) && self.node.replicas.host.keys().is_empty() {
            return Err(ArchiveCallError::Refused(format!(
                "stream `{name}` is encrypted: give the servers a master key"
            )));
        }
        let replicas = match replication_factor {
            ReplicationFactor::Max => ReplicaCount::EveryBroker,
            ReplicationFactor::Count(count) => ReplicaCount::Exactly(count),
        };
        let (group, at) = (group.filter(|group| !group.is_empty()), self.node.replicas.clock.now());
        let mut stream = metadata::CreateStream { name, subject, group, partitions, replicas, overrides, at };
        let note = self.node.spare_old_messages(&mut stream, oldest_time);
        self.node.create_with_inflow(stream, Inflow::Import).await?;
        Ok(Vec::from_iter(note))
    }

    /// Appends batches to a partition that is led here. Returns the end of its log, which is committed.
    ///
    /// # Errors
    /// When another server leads it, or the batches do not continue it.
    #[boxed]
    pub async fn import_batches(self, request: Authorized<ImportBatches>) -> Result<Offset, ArchiveCallError> {
        let ImportBatches { stream, partition, batches: mut rest, start } = request.into_request();
        let not_led = || ArchiveCallError::Unavailable("this server does not lead the partition".to_owned());
        self.node.replicas.hear_of_stream(&stream).await;
        let (local, id) =
            self.node.replicas.streams.get(&stream).zip(PartitionId::from_wire(partition)).ok_or_else(not_led)?;
        self.importing(&stream)?;
        let replica = local.partition(id).ok_or_else(not_led)?.wait_for_certain_replica().await.ok_or_else(not_led)?;
        let (status, mut batches) = (replica.status(), Vec::new());
        while !rest.is_empty() {
            let batch = Batch::verify(&rest).map_err(|error| ArchiveCallError::Refused(error.to_string()))?;
            rest = rest.slice(batch.bytes().len()..);
            batches.extend((batch.header().end_offset() > status.log_end).then_some(batch));
        }
        let start = batches.first().map(|first| first.header().base_offset).or(start);
        if let Some(start) = start.filter(|start| *start != status.log_end) {
            if status.log_start < status.log_end || start < status.log_end {
                let end = status.log_end;
                let reason =
                    format!("`{stream}` ends at offset {end}, and the import goes on at {start}: delete the stream");
                return Err(ArchiveCallError::Refused(reason));
            }
            let partition = PartitionName { stream: local.name.clone(), stream_id: local.id, partition: id };
            self.node.member.agreement.reach(Command::TrimPartition(TrimPartition::new(partition, start))).await?;
        }
        self.node.append_copies((&local.name, id), batches).await?;
        let (end, published) = (replica.status().log_end, replica.published_state());
        while let changed = pin!(published.changed())
            && published.seen().high_watermark < end
        {
            tokio::time::timeout(COMMIT_TIMEOUT, changed).await.map_err(|_| not_led())?;
        }
        Ok(end)
    }

    /// Opens an imported stream to publishers.
    ///
    /// # Errors
    /// When it is not being imported.
    #[boxed]
    pub async fn finish_import(
        self,
        _request: Authorized<ChangeArchive>,
        stream: &str,
    ) -> Result<(), ArchiveCallError> {
        self.node.change_inflow(&self.importing(stream)?, None).await
    }

    fn importing(self, name: &str) -> Result<StreamName, ArchiveCallError> {
        let stream =
            self.broker.agreed(name).filter(|it| Inflow::of(&it.overrides.topic_configs) == Some(Inflow::Import));
        let refused = || ArchiveCallError::Refused("the stream is not being imported".to_owned());
        stream.map(|stream| stream.name.clone()).ok_or_else(refused)
    }
}
