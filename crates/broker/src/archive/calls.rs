//! Backups, sweeps and checks on an operator's request.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ARCHIVE_ITEMS_MAX, ARCHIVE_LEVEL, Catalogue};
use liftbridge_tiered_storage::{ArchiveError, Folder, Pin, Swept, Verified, is_legal_backup_name, is_restore_pin};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, Timestamp};
use tokio::time::Instant;

use super::checkpoints::{Checkpoint, ROUND_TIMEOUT};
use crate::archive_access::{DAMAGE, Task};
use crate::broker::{AdminCalls, Broker};
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::streams::is_reserved;

/// The first backup of a large cluster uploads everything.
const UPLOAD_TIMEOUT: Duration = Duration::from_hours(24);
/// How often a round is repeated because leaders or schemas have changed.
const ROUNDS_MAX: usize = 3;
/// A new cluster begins its archive just after its start. A request waits so long for that.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(10);

/// A change of the archive. The variants are for the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangeArchive {
    /// Upload now.
    Upload,
    /// Delete the objects that nothing refers to.
    Sweep,
    /// Make the backup with this name.
    CreateBackup(String),
    /// Delete the backup with this name.
    DeleteBackup(String),
    /// End the import of this stream.
    FinishImport(String),
}

/// A kept state of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Backup {
    /// Its name.
    pub name: String,
    /// Everything that was committed before this time is in it.
    pub time: Timestamp,
    /// The number of its streams, without those of the servers.
    pub streams: u64,
    /// The number of their messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The master keys that a restore needs.
    pub master_keys: Vec<String>,
    /// Set if this is no backup that can be restored here, if it lacks messages, or if it needs another archive too.
    pub remark: Option<String>,
}

impl Backup {
    fn of(name: String, catalogue: &Catalogue) -> Self {
        let streams = || catalogue.streams.iter().filter(|stream| !is_reserved(stream.definition.name.as_str()));
        let pointers = || streams().flat_map(|stream| &stream.pointers);
        let keys = BTreeSet::from_iter(catalogue.pointers().flat_map(|pointer| pointer.master_keys.iter().cloned()));
        let others = catalogue.locations.iter().filter(|it| it.cluster_id != catalogue.cluster_id);
        let others = Vec::from_iter(others.map(|it| format!("{}/{}", it.url, it.cluster_id)));
        Self {
            name,
            time: catalogue.time,
            streams: streams().count() as u64,
            messages: pointers().map(|pointer| pointer.messages).sum(),
            bytes: pointers().map(|pointer| pointer.bytes).sum(),
            master_keys: keys.into_iter().collect(),
            remark: (!others.is_empty()).then(|| format!("restored streams may also need {}", others.join(", "))),
        }
    }
}

impl AdminCalls<'_> {
    /// Lets all servers upload the tiered streams now, and writes a catalogue.
    ///
    /// # Errors
    /// When a server could not upload everything.
    #[boxed]
    pub async fn upload_now(self, _request: Authorized<ChangeArchive>) -> Result<(), ArchiveCallError> {
        self.node.own_folder().await?;
        let Checkpoint { catalogue, gap, .. } = self.node.complete_round(false).await?;
        let written = self.node.write_catalogue(&catalogue).await;
        gap.map_or(written, |gap| Err(ArchiveCallError::Refused(format!("not everything is uploaded: {gap}"))))
    }

    /// Makes a checkpoint, and deletes the objects that nothing refers to.
    ///
    /// # Errors
    /// When the store fails.
    #[boxed]
    pub async fn sweep_archive(self, _request: Authorized<ChangeArchive>) -> Result<Swept, ArchiveCallError> {
        self.node.own_folder().await?;
        let catalogue = self.node.run_round(false, Vec::new(), ROUND_TIMEOUT).await?.catalogue;
        self.node.write_catalogue(&catalogue).await?;
        self.node.sweep(&catalogue).await
    }

    /// Compares the metadata with the store, and has damaged ranges uploaded again.
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn verify_archive(self, _request: &Authorized<()>, reads: bool) -> Result<Verified, ArchiveCallError> {
        if self.node.member.metadata.state().archive().locations.is_empty() {
            self.node.own_folder().await?;
        }
        self.node.verify(reads).await
    }

    /// Uploads all streams, and keeps this state under `name`.
    ///
    /// # Errors
    /// When the name is taken, or a server could not upload everything. Then there is no backup.
    #[boxed]
    pub async fn create_backup(
        self,
        _request: Authorized<ChangeArchive>,
        name: &str,
    ) -> Result<Backup, ArchiveCallError> {
        if !is_legal_backup_name(name) {
            let rule = "1 to 64 letters, digits, `-`, `_` or `.`, and begins neither with `.` nor with `clone-`";
            return Err(ArchiveCallError::Refused(format!("the name of a backup has {rule}")));
        }
        let folder = self.node.own_folder().await?;
        folder.check_open().await?;
        // In a folder on macOS or on a Windows share, `Nightly` would replace `nightly`.
        if let Some(taken) = folder.pins().await?.iter().find(|pin| pin.eq_ignore_ascii_case(name)) {
            return Err(ArchiveCallError::Refused(format!("the backup `{taken}` exists: choose another name")));
        }
        let Checkpoint { catalogue, gap, .. } = self.node.complete_round(true).await?;
        if let Some(gap) = gap {
            return Err(ArchiveCallError::Refused(format!("no backup was made: {gap}")));
        }
        // The old archive of restored streams may be away. That must not stop the backups of the others.
        let damage = match self.node.lasting_loss().await {
            Ok(damage) => damage.map(str::to_owned),
            Err(error) => Some(format!("its earlier objects were not checked: {error}")),
        };
        let catalogue = self.node.write_backup(name, catalogue.time).await?;
        let lack = (!self.node.has_all_schemas(&catalogue).await)
            .then(|| "schemas have changed meanwhile: messages from after its time may lack theirs".to_owned());
        let backup = Backup::of(name.to_owned(), &catalogue);
        let others = [lack, backup.remark].into_iter().flatten().reduce(|first, second| format!("{first}; {second}"));
        Ok(Backup { remark: damage.or(others), ..backup })
    }

    /// The backups, and the pins of restored streams, oldest first.
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn list_backups(self, _request: &Authorized<()>) -> Result<Vec<Backup>, ArchiveCallError> {
        let (folder, mut backups) = (self.node.own_folder().await?, Vec::new());
        folder.check_marker().await?;
        for name in folder.pins().await? {
            let remark = match self.node.replicas.archive.archives().pin(&folder, &name).await {
                Ok(Some(Pin::Catalogue(catalogue))) => {
                    backups.push(Backup::of(name, &catalogue));
                    continue;
                }
                Ok(Some(Pin::Objects(objects))) => {
                    format!("no backup: keeps {} objects for restored streams", objects.len())
                }
                Ok(None) => continue,
                Err(error @ ArchiveError::Store(_)) => return Err(error.into()),
                Err(error) => error.to_string(),
            };
            backups.push(Backup { name, remark: Some(remark), ..Backup::default() });
        }
        backups.sort_by_key(|backup| backup.time);
        Ok(backups)
    }

    /// Deletes a backup. A later sweep deletes the objects that only it referred to.
    ///
    /// # Errors
    /// When there is none with this name, or the store refuses.
    #[boxed]
    pub async fn delete_backup(self, _request: Authorized<ChangeArchive>, name: &str) -> Result<(), ArchiveCallError> {
        let folder = self.node.own_folder().await?;
        folder.check_open().await?;
        if is_restore_pin(name) {
            return Err(ArchiveCallError::Refused(
                "this is no backup, but the pin of restored streams, which would lose messages. If their cluster is gone, \
                 delete it in the folder `pins` of the store"
                    .to_owned(),
            ));
        }
        let missing = || ArchiveCallError::Refused("there is no backup with this name: see `backup list`".to_owned());
        folder.unpin(name).await?.then_some(()).ok_or_else(missing)
    }
}

impl Node {
    async fn own_folder(self: &Arc<Self>) -> Result<Folder, ArchiveCallError> {
        Broker::of(Arc::clone(self)).check_level(ARCHIVE_LEVEL)?;
        let access = &self.replicas.archive;
        let deadline = Instant::now() + BEGIN_TIMEOUT;
        let is_beginning = || access.config.url.is_some() && self.member.metadata.state().archive_location().is_none();
        while is_beginning() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        let agreed = self.member.metadata.state().archive_location().cloned();
        let Some(location) = agreed else {
            return Err(ArchiveCallError::Refused(match (&access.config.url, access.troubles().pop()) {
                (None, _) => "the cluster has no archive: set `storage.tiered.remote.type` and `bucket` on all servers"
                    .to_owned(),
                (Some(_), Some(trouble)) => format!("the archive is not begun {trouble}"),
                (Some(url), None) => format!("the archive in {url} is not begun yet: try again in a moment"),
            }));
        };
        Ok(access.archives().learn(&location)?)
    }

    /// A round that is repeated if leaders change during it, or the schemas during that of a backup.
    async fn complete_round(self: &Arc<Self>, is_backup: bool) -> Result<Checkpoint, ArchiveCallError> {
        for _ in 1..ROUNDS_MAX {
            let checkpoint = self.run_round(is_backup, Vec::new(), UPLOAD_TIMEOUT).await?;
            let needs_schemas = is_backup && checkpoint.gap.is_none();
            if !checkpoint.has_moved && (!needs_schemas || self.has_all_schemas(&checkpoint.catalogue).await) {
                return Ok(checkpoint);
            }
        }
        self.run_round(is_backup, Vec::new(), UPLOAD_TIMEOUT).await
    }

    /// Whether a catalogue has the whole registry as it is now. Leaders upload at different moments, so a message may
    /// name a schema that was registered after the upload of `__schemas`.
    async fn has_all_schemas(self: &Arc<Self>, catalogue: &Catalogue) -> bool {
        let (broker, request) = (Broker::of(Arc::clone(self)), Authorized::internal(()));
        if broker.agreed(SCHEMAS.name).is_none() || broker.schemas().local_registry(&request).is_err() {
            return true;
        }
        let stream = catalogue.streams.iter().find(|it| it.definition.name.as_str() == SCHEMAS.name);
        let archived = stream.and_then(|it| it.pointers.first()).map_or(Offset::ZERO, |pointer| pointer.end);
        let is_read = broker.schemas().registry(&request).await.is_ok();
        is_read && self.schemas.copy.followed.lock().end <= archived
    }

    /// Why a backup may lack messages of earlier uploads. Lost ones are uploaded again first, if a leader has them.
    async fn lasting_loss(&self) -> Result<Option<&'static str>, ArchiveCallError> {
        let access = &self.replicas.archive;
        if self.has_lost_messages().await? {
            self.verify(false).await?;
            if self.has_lost_messages().await? {
                return Ok(Some("it lacks messages that the store has lost: see `archive verify`"));
            }
        }
        Ok(access.has_trouble(Task::Damage).then_some("it may have damaged messages: see `archive verify --read`"))
    }

    async fn has_lost_messages(&self) -> Result<bool, ArchiveError> {
        let present = self.present(self.replicas.clock.now());
        Ok(!self.replicas.archive.archives().losses(&present.streams).await?.incomplete.is_empty())
    }

    pub(super) async fn verify(&self, reads: bool) -> Result<Verified, ArchiveCallError> {
        let (access, present) = (&self.replicas.archive, self.present(self.replicas.clock.now()));
        let verified = access.archives().verify(&present, reads.then(|| self.replicas.host.scrub_rate())).await?;
        let trouble = "objects are missing or damaged. `liftbridge-admin archive verify` names them";
        access.note(Task::Loss, (!verified.faults.is_empty() && !verified.has_wrong_bytes).then(|| trouble.to_owned()));
        if reads {
            access.note(Task::Damage, verified.has_wrong_bytes.then(|| DAMAGE.to_owned()));
        }
        let damaged = Vec::from_iter(verified.damaged.iter().copied());
        let has_archive = self.member.metadata.state().archive_location().is_some();
        for some in damaged.chunks(ARCHIVE_ITEMS_MAX).filter(|_| has_archive) {
            self.run_round(false, some.to_vec(), ROUND_TIMEOUT).await?;
        }
        Ok(verified)
    }
}
