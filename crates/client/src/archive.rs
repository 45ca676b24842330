//! Tiered storage, backups, restores and imports. Requests and answers are the messages of `archive.proto`.

use std::time::Duration;

use bytes::Bytes;
pub use liftbridge_proto::v1::{
    ArchiveStatusResponse as ArchiveStatus, Backup, ExplainedTier, LaggingPartition, RestoreMode, RestoreRequest,
    RestoreResponse as Restored, RestoredStream, SweepArchiveResponse as Swept, VerifyArchiveResponse as Verified,
};
use liftbridge_proto::{IGNORE_SCHEMAS, v1 as wire};
use liftbridge_types::{Offset, PartitionId, Timestamp};
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};

use crate::client::Client;
use crate::cluster::ArchiveClient;
use crate::convert::create_stream_request;
use crate::error::CallError;
use crate::operations::ServerCalls;
use crate::retry::RetryFor;
use crate::streams::NewStream;

/// These calls move whole archives, so the timeout of requests does not apply.
const WORK_TIME_MAX: Duration = Duration::from_hours(24);

/// The calls about the cluster's archive. See [`Client::archive`]. Each fails if no server answers, or with the reason
/// that the server gives.
#[derive(Clone, Copy, Debug)]
pub struct ArchiveCalls<'a>(&'a Client);

impl Client {
    /// The calls about the cluster's archive.
    pub fn archive(&self) -> ArchiveCalls<'_> {
        ArchiveCalls(self)
    }
}

impl ArchiveCalls<'_> {
    /// Lets all servers upload now, and writes a catalogue.
    pub async fn upload_now(self) -> Result<(), CallError> {
        self.work(wire::UploadNowRequest {}, async |mut it, request| it.upload_now(request).await).await.map(drop)
    }

    /// Deletes the objects that nothing refers to.
    pub async fn sweep(self) -> Result<Swept, CallError> {
        self.work(wire::SweepArchiveRequest {}, async |mut it, request| it.sweep_archive(request).await).await
    }

    /// Compares the metadata with the store. With `read`, every block is read.
    pub async fn verify(self, read: bool) -> Result<Verified, CallError> {
        self.work(wire::VerifyArchiveRequest { read }, async |mut it, request| it.verify_archive(request).await).await
    }

    /// Uploads all streams, and keeps this state until the backup is deleted.
    pub async fn create_backup(self, name: &str) -> Result<Backup, CallError> {
        let request = wire::CreateBackupRequest { name: name.to_owned() };
        self.work(request, async |mut it, request| it.create_backup(request).await).await
    }

    /// The backups, oldest first.
    pub async fn list_backups(self) -> Result<Vec<Backup>, CallError> {
        Ok(self
            .work(wire::ListBackupsRequest {}, async |mut it, request| it.list_backups(request).await)
            .await?
            .backups)
    }

    /// Deletes a backup.
    pub async fn delete_backup(self, name: &str) -> Result<(), CallError> {
        let request = wire::DeleteBackupRequest { name: name.to_owned() };
        self.work(request, async |mut it, request| it.delete_backup(request).await).await.map(drop)
    }

    /// Creates streams from an archive.
    pub async fn restore(self, request: RestoreRequest) -> Result<Restored, CallError> {
        self.work(request, async |mut it, request| it.restore(request).await).await
    }

    /// Like [`Self::restore`], but leaves out the schemas of the archive. It also creates the streams that are checked
    /// against them, although their messages may then be decoded wrongly.
    pub async fn restore_ignoring_schemas(self, request: RestoreRequest) -> Result<Restored, CallError> {
        let call = async |mut it: ArchiveClient, mut request: Request<RestoreRequest>| {
            request.metadata_mut().insert(IGNORE_SCHEMAS, MetadataValue::from_static("true"));
            it.restore(request).await
        };
        self.work(request, call).await
    }

    /// Where the messages of a partition are, as its leader sees it, or else any server. Empty if it has nothing to
    /// do with a store.
    pub async fn explain(self, stream: &str, partition: PartitionId) -> Result<Vec<ExplainedTier>, CallError> {
        Ok(self.explanation(stream, partition).await?.lines)
    }

    /// A sentence about the archived messages of a partition; `None` if the archive has none.
    pub async fn describe_archived(self, stream: &str, partition: PartitionId) -> Result<Option<String>, CallError> {
        let wire::ExplainArchiveResponse { lines, has_messages } = self.explanation(stream, partition).await?;
        let text = lines.into_iter().find(|line| line.topic == "archive").map(|line| line.text);
        Ok(text.filter(|text| has_messages.unwrap_or_else(|| crate::error::names_archived_offsets(text))))
    }

    async fn explanation(
        self,
        stream: &str,
        partition: PartitionId,
    ) -> Result<wire::ExplainArchiveResponse, CallError> {
        let request = wire::ExplainArchiveRequest { stream: stream.to_owned(), partition: partition.to_wire() };
        let call = |mut it: ArchiveClient, request| async move { it.explain_archive(request).await };
        let router = self.0.router();
        match router.call_leader((stream, partition), RetryFor::Brief, request.clone(), call).await {
            Ok(answer) => Ok(answer),
            Err(_) => Ok(router.call_any(request, call).await?.0),
        }
    }

    /// Creates a stream that takes only imported batches, or continues an interrupted import. Returns notes for people.
    pub async fn begin_import(
        self,
        stream: NewStream,
        oldest_time: Option<Timestamp>,
    ) -> Result<Vec<String>, CallError> {
        let (stream, oldest_time) = (Some(create_stream_request(stream)), oldest_time.map(Timestamp::as_nanos));
        let call = |mut it: ArchiveClient, request| async move { it.begin_import(request).await };
        Ok(self.0.router().call_any(wire::BeginImportRequest { stream, oldest_time }, call).await?.0.notes)
    }

    /// Appends batches with their offsets and times. Those that the partition has are skipped. Returns its end.
    pub async fn import_batches(
        self,
        stream: &str,
        partition: PartitionId,
        batches: Bytes,
    ) -> Result<Offset, CallError> {
        self.import(stream, partition, batches, None).await
    }

    /// Lets a partition without messages begin at `start`.
    pub async fn import_empty(self, stream: &str, partition: PartitionId, start: Offset) -> Result<(), CallError> {
        self.import(stream, partition, Bytes::new(), Some(start.get())).await.map(drop)
    }

    async fn import(
        self,
        stream: &str,
        partition: PartitionId,
        batches: Bytes,
        start: Option<u64>,
    ) -> Result<Offset, CallError> {
        let request =
            wire::ImportBatchesRequest { stream: stream.to_owned(), partition: partition.to_wire(), batches, start };
        let call = |mut it: ArchiveClient, request| async move { it.import_batches(request).await };
        // With small segments, the leader creates and syncs a file for each batch. That can take minutes.
        let answer =
            self.0.router().call_leader_within((stream, partition), RetryFor::Full, Some(WORK_TIME_MAX), request, call);
        Ok(Offset::new(answer.await?.end))
    }

    /// Opens an imported stream to publishers.
    pub async fn finish_import(self, stream: &str) -> Result<(), CallError> {
        let request = wire::FinishImportRequest { stream: stream.to_owned() };
        self.work(request, async |mut it, request| it.finish_import(request).await).await.map(drop)
    }

    /// Finds a server that answers, and makes the call there once.
    async fn work<Q, R, F>(self, request: Q, call: impl FnOnce(ArchiveClient, Request<Q>) -> F) -> Result<R, CallError>
    where
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let ask = |mut it: ArchiveClient, request| async move { it.archive_status(request).await };
        let (_, address) = self.0.router().call_any(wire::ArchiveStatusRequest::default(), ask).await?;
        self.0.router().call_within(WORK_TIME_MAX, &address, request, call).await
    }
}

impl ServerCalls<'_> {
    /// The uploads of the server. `with_partitions` needs the right `ManageArchive`.
    ///
    /// # Errors
    /// When the server does not answer, or refuses.
    pub async fn archive_status(&self, with_partitions: bool) -> Result<ArchiveStatus, CallError> {
        let call = |mut it: ArchiveClient, request| async move { it.archive_status(request).await };
        self.client.router().call_at(&self.address, wire::ArchiveStatusRequest { with_partitions }, call).await
    }
}
