//! Service `liftbridge.v1.Archive`: tiered storage, backups, restores and imports.

use liftbridge_auth::Action;
use liftbridge_broker::{
    Backup, BeginImport, ChangeArchive, ImportBatches, LaggingPartition, Restore, RestoreMode, RestoredStream,
};
use liftbridge_gate::Need;
use liftbridge_proto::v1::archive_server::Archive;
use liftbridge_proto::{IGNORE_SCHEMAS, v1};
use liftbridge_types::Timestamp;
use tonic::{Request, Response, Status};

use super::admission::{Call, ask};
use super::service::unary;
use super::{ApiService, convert, status};

const MANAGE: Need<'static> = Need::on_cluster(Action::ManageArchive);

#[tonic::async_trait]
impl Archive for ApiService {
    async fn archive_status(
        &self,
        request: Request<v1::ArchiveStatusRequest>,
    ) -> Result<Response<v1::ArchiveStatusResponse>, Status> {
        unary!(self.on_archive_status(request) as "ArchiveStatus")
    }

    async fn explain_archive(
        &self,
        request: Request<v1::ExplainArchiveRequest>,
    ) -> Result<Response<v1::ExplainArchiveResponse>, Status> {
        unary!(self.on_explain_archive(request) as "ExplainArchive")
    }

    async fn upload_now(
        &self,
        request: Request<v1::UploadNowRequest>,
    ) -> Result<Response<v1::UploadNowResponse>, Status> {
        unary!(self.on_upload_now(request) as "UploadNow")
    }

    async fn sweep_archive(
        &self,
        request: Request<v1::SweepArchiveRequest>,
    ) -> Result<Response<v1::SweepArchiveResponse>, Status> {
        unary!(self.on_sweep_archive(request) as "SweepArchive")
    }

    async fn verify_archive(
        &self,
        request: Request<v1::VerifyArchiveRequest>,
    ) -> Result<Response<v1::VerifyArchiveResponse>, Status> {
        unary!(self.on_verify_archive(request) as "VerifyArchive")
    }

    async fn create_backup(&self, request: Request<v1::CreateBackupRequest>) -> Result<Response<v1::Backup>, Status> {
        unary!(self.on_create_backup(request) as "CreateBackup")
    }

    async fn list_backups(
        &self,
        request: Request<v1::ListBackupsRequest>,
    ) -> Result<Response<v1::ListBackupsResponse>, Status> {
        unary!(self.on_list_backups(request) as "ListBackups")
    }

    async fn delete_backup(
        &self,
        request: Request<v1::DeleteBackupRequest>,
    ) -> Result<Response<v1::DeleteBackupResponse>, Status> {
        unary!(self.on_delete_backup(request) as "DeleteBackup")
    }

    async fn restore(&self, request: Request<v1::RestoreRequest>) -> Result<Response<v1::RestoreResponse>, Status> {
        unary!(self.on_restore(request) as "Restore")
    }

    async fn begin_import(
        &self,
        request: Request<v1::BeginImportRequest>,
    ) -> Result<Response<v1::BeginImportResponse>, Status> {
        unary!(self.on_begin_import(request) as "BeginImport")
    }

    async fn import_batches(
        &self,
        request: Request<v1::ImportBatchesRequest>,
    ) -> Result<Response<v1::ImportBatchesResponse>, Status> {
        unary!(self.on_import_batches(request) as "ImportBatches")
    }

    async fn finish_import(
        &self,
        request: Request<v1::FinishImportRequest>,
    ) -> Result<Response<v1::FinishImportResponse>, Status> {
        unary!(self.on_finish_import(request) as "FinishImport")
    }
}

impl ApiService {
    async fn on_archive_status(
        &self,
        call: Call<v1::ArchiveStatusRequest>,
    ) -> Result<v1::ArchiveStatusResponse, Status> {
        let (caller, v1::ArchiveStatusRequest { with_partitions }) = call.into_parts();
        let admitted = ask(&caller, if with_partitions { MANAGE } else { Need::on_cluster(Action::ClusterStatus) })?;
        let found = self.broker.admin().archive_status(&admitted);
        let lagging = found.lagging.into_iter().filter(|_| with_partitions).map(
            |LaggingPartition { stream, partition, bytes }| v1::LaggingPartition {
                stream: stream.to_string(),
                partition: partition.get(),
                bytes,
            },
        );
        Ok(v1::ArchiveStatusResponse {
            url: found.url,
            troubles: found.troubles,
            stored_bytes: found.stored_bytes,
            lag_bytes: found.lag_bytes,
            lag_seconds: found.lag.as_secs(),
            lagging: lagging.collect(),
        })
    }

    async fn on_explain_archive(
        &self,
        call: Call<v1::ExplainArchiveRequest>,
    ) -> Result<v1::ExplainArchiveResponse, Status> {
        let (caller, v1::ExplainArchiveRequest { stream, partition }) = call.into_parts();
        let admitted = ask(&caller, Need::on(Action::ExplainPartition, &stream))?;
        let lines = self.broker.admin().explain_archive(&admitted, &stream, partition).into_iter();
        let lines = lines.map(|(topic, text)| v1::ExplainedTier { topic: topic.to_owned(), text }).collect();
        let has_messages = Some(self.broker.admin().has_archived(&admitted, &stream, partition));
        Ok(v1::ExplainArchiveResponse { lines, has_messages })
    }

    async fn on_upload_now(&self, call: Call<v1::UploadNowRequest>) -> Result<v1::UploadNowResponse, Status> {
        let changed = call.caller.change(ChangeArchive::Upload, |it| self.broker.admin().upload_now(it)).await;
        changed.map_err(status::refused)?.map(|()| v1::UploadNowResponse {}).map_err(|error| status::of(&error))
    }

    async fn on_sweep_archive(&self, call: Call<v1::SweepArchiveRequest>) -> Result<v1::SweepArchiveResponse, Status> {
        let changed = call.caller.change(ChangeArchive::Sweep, |it| self.broker.admin().sweep_archive(it)).await;
        let swept = changed.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        Ok(v1::SweepArchiveResponse {
            deleted_objects: swept.deleted_objects,
            deleted_bytes: swept.deleted_bytes,
            kept_objects: swept.kept_objects,
        })
    }

    async fn on_verify_archive(
        &self,
        call: Call<v1::VerifyArchiveRequest>,
    ) -> Result<v1::VerifyArchiveResponse, Status> {
        let (caller, v1::VerifyArchiveRequest { read }) = call.into_parts();
        let verified = self
            .broker
            .admin()
            .verify_archive(&ask(&caller, MANAGE)?, read)
            .await
            .map_err(|error| status::of(&error))?;
        Ok(v1::VerifyArchiveResponse { blocks: verified.blocks, bytes: verified.bytes, faults: verified.faults })
    }

    async fn on_create_backup(&self, call: Call<v1::CreateBackupRequest>) -> Result<v1::Backup, Status> {
        let (caller, v1::CreateBackupRequest { name }) = call.into_parts();
        let change = ChangeArchive::CreateBackup(name.clone());
        let changed = caller.change(change, |it| self.broker.admin().create_backup(it, &name)).await;
        changed.map_err(status::refused)?.map(backup).map_err(|error| status::of(&error))
    }

    async fn on_list_backups(&self, call: Call<v1::ListBackupsRequest>) -> Result<v1::ListBackupsResponse, Status> {
        let backups =
            self.broker.admin().list_backups(&ask(&call.caller, MANAGE)?).await.map_err(|error| status::of(&error))?;
        Ok(v1::ListBackupsResponse { backups: backups.into_iter().map(backup).collect() })
    }

    async fn on_delete_backup(&self, call: Call<v1::DeleteBackupRequest>) -> Result<v1::DeleteBackupResponse, Status> {
        let (caller, v1::DeleteBackupRequest { name }) = call.into_parts();
        let change = ChangeArchive::DeleteBackup(name.clone());
        let changed = caller.change(change, |it| self.broker.admin().delete_backup(it, &name)).await;
        changed.map_err(status::refused)?.map(|()| v1::DeleteBackupResponse {}).map_err(|error| status::of(&error))
    }

    async fn on_restore(&self, call: Call<v1::RestoreRequest>) -> Result<v1::RestoreResponse, Status> {
        let ignores_schemas = call.request.metadata().contains_key(IGNORE_SCHEMAS);
        let (caller, wire) = call.into_parts();
        let mode = match v1::RestoreMode::try_from(wire.mode).map_err(|_| status::invalid(&"unknown `mode`"))? {
            v1::RestoreMode::Refer => RestoreMode::Refer,
            v1::RestoreMode::Copy => RestoreMode::Copy,
            v1::RestoreMode::Adopt => RestoreMode::Adopt,
            v1::RestoreMode::Mount => RestoreMode::Mount,
            v1::RestoreMode::MountPinned => RestoreMode::MountPinned,
        };
        let v1::RestoreRequest { url, cluster_id, backup, at, streams, rename, dry_run, .. } = wire;
        // The audit log has the URL, so it must not have a password or a token.
        if url.contains(['@', '?']) && !url.starts_with("file://") {
            return Err(status::invalid(&"the URL of a store has no credentials: the servers use their own"));
        }
        let at = at.map(Timestamp::from_nanos);
        let request =
            Restore { url, cluster_id, backup, at, streams, rename, mode, ignores_schemas, is_trial: dry_run };
        let changed = caller.change(request, |it| self.broker.admin().restore(it)).await;
        let restored = changed.map_err(status::refused)?.map_err(|error| status::of(&error))?;
        let stream = |RestoredStream { name, partitions, messages, bytes, newest_time }| v1::RestoredStream {
            name,
            partitions,
            messages,
            bytes,
            newest_time: newest_time.map(Timestamp::as_nanos),
        };
        Ok(v1::RestoreResponse {
            cluster_id: restored.cluster_id,
            time: restored.time.as_nanos(),
            streams: restored.streams.into_iter().map(stream).collect(),
            notes: restored.notes,
        })
    }

    async fn on_begin_import(&self, call: Call<v1::BeginImportRequest>) -> Result<v1::BeginImportResponse, Status> {
        let (caller, v1::BeginImportRequest { stream, oldest_time }) = call.into_parts();
        let stream = convert::create_stream(stream.unwrap_or_default());
        let stream = stream.map_err(|error| status::invalid(&error))?;
        let request = BeginImport { stream, oldest_time: oldest_time.map(Timestamp::from_nanos) };
        let changed = caller.change(request, |it| self.broker.admin().begin_import(it)).await;
        changed
            .map_err(status::refused)?
            .map(|notes| v1::BeginImportResponse { notes })
            .map_err(|error| status::of(&error))
    }

    async fn on_import_batches(
        &self,
        call: Call<v1::ImportBatchesRequest>,
    ) -> Result<v1::ImportBatchesResponse, Status> {
        let (caller, v1::ImportBatchesRequest { stream, partition, batches, start }) = call.into_parts();
        let request = caller
            .admit(ImportBatches { stream, partition, batches, start: start.map(liftbridge_types::Offset::new) })
            .map_err(status::refused)?;
        Ok(v1::ImportBatchesResponse {
            end: self.broker.admin().import_batches(request).await.map_err(|error| status::of(&error))?.get(),
        })
    }

    async fn on_finish_import(&self, call: Call<v1::FinishImportRequest>) -> Result<v1::FinishImportResponse, Status> {
        let (caller, v1::FinishImportRequest { stream }) = call.into_parts();
        let change = ChangeArchive::FinishImport(stream.clone());
        let changed = caller.change(change, |it| self.broker.admin().finish_import(it, &stream)).await;
        changed.map_err(status::refused)?.map(|()| v1::FinishImportResponse {}).map_err(|error| status::of(&error))
    }
}

fn backup(Backup { name, time, streams, messages, bytes, master_keys, remark }: Backup) -> v1::Backup {
    v1::Backup { name, time: time.as_nanos(), streams, messages, bytes, master_keys, remark }
}
