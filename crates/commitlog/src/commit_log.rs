//! The log itself: one appender and any number of readers.
//!
//! An append goes through four states in this order: its bytes are written, readers can see them, they are durable, a
//! checkpoint covers them. The caller keeps the high watermark, which limits what readers may see, and passes in the
//! current time.

mod alone;
mod append;
pub(crate) mod claims;
mod clean;
mod compact;
mod durability;
mod holes;
mod preallocation;
mod producer_file;
mod repair;
mod reset;
mod splice;
#[cfg(test)]
mod tests;
mod transactions;
mod truncate;
mod unsynced_batches;

use std::collections::VecDeque;
use std::sync::{Arc, Weak};

use liftbridge_types::{Damage, LeaderEpoch, Offset, StreamCompression, SyncPolicy, Timestamp};
use parking_lot::Mutex;

pub use alone::AppendRecordError;
pub use append::Appended;
#[cfg(test)]
pub(crate) use claims::VOID_CLAIMS;
pub use clean::Cleaning;
pub(crate) use compact::COMPACTED_END;
pub(crate) use durability::FailedSync;
pub use durability::PendingSync;
pub(crate) use preallocation::{Preallocation, ZEROS_BYTES_MAX};
pub use repair::Repair;
pub use repair::set_aside::SetAside;

use crate::commit_log::unsynced_batches::UnsyncedBatches;
use crate::committed_note::NoteFile;
use crate::compaction::workbench::Workbench;
use crate::encryption::{KeyError, LogKeys, segment_key};
use crate::error::{AppendError, KeyFileError, LogError, OpenError, Shortage};
use crate::file_names;
use crate::known_damage::{KNOWN_DAMAGE, look_again};
use crate::leader_epochs::LeaderEpochs;
use crate::log_lock::LogLock;
use crate::options::{LogOptions, RemovalRules};
use crate::reader::LogView;
use crate::recovery::{Evidence, Recovered, RecoveryReport, recover};
use crate::segment::Segment;
use crate::shared::Shared;
use crate::small_file;
use crate::storage::{Storage, StorageFile};
use crate::transactions::loading::Stored;

/// The appending side of a log. A directory has only one; opening a second one fails. Readers come from
/// [`CommitLog::view`].
///
/// Invariants:
/// - The log assigns offsets without gaps, starting at the log end. It never assigns an offset twice, even after
///   records were truncated, damaged or deleted.
/// - Record times strictly increase within a segment. From one segment to the next they go back only if a clock had
///   been ahead.
/// - `log start <= durable end <= log end`.
/// - After a failed write or sync that leaves the state of the medium unknown, the log refuses appends until it is
///   opened again.
///
/// ```
/// use std::time::SystemTime;
///
/// use liftbridge_commitlog::{BatchBuilder, CommitLog, DiskVolume, LeaderEpoch, LogOptions, Offset, Volume};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let directory = tempfile::tempdir()?;
/// # let directory = directory.path();
/// let volume = DiskVolume::new(directory);
/// let (mut log, _recovered) = CommitLog::open(volume.directory("orders"), LogOptions::default())?;
/// let mut batch = BatchBuilder::new();
/// batch.push(Some(b"customer-7"), b"two apples", &[])?;
/// batch.push(Some(b"customer-8"), b"a pear", &[])?;
/// let appended = log.append(&mut batch, LeaderEpoch::new(1), SystemTime::now().into())?;
/// log.sync()?; // From here on it survives a power cut.
/// let batches = log.view().reader(Offset::ZERO).read(appended.offsets.end, 64 * 1024)?;
/// assert_eq!(batches.iter().flat_map(|batch| batch.records()).count(), 2);
/// log.close()?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct CommitLog {
    shared: Arc<Shared>,
    options: LogOptions,
    keys: Option<LogKeys>,
    epochs: LeaderEpochs,
    epochs_dirty: bool,
    /// The file that receives appends. `None` before the first append and while the log is parked.
    active: Option<Active>,
    newest_time: Option<Timestamp>,
    /// Every record before this offset is known to be committed. At most the log end.
    high_watermark: Offset,
    /// The high watermark that the next opening would find on disk.
    noted_high_watermark: Offset,
    /// The part of it that a note or the checkpoint calls synced.
    noted_synced_end: Offset,
    /// Whether the high watermark is also noted in a file beside the checkpoint.
    has_committed_notes: bool,
    /// The recovery offset and the high watermark in the checkpoint on disk.
    checkpointed: Option<(Offset, Offset)>,
    bytes_since_checkpoint: u64,
    /// Batches from this offset on may claim a durable end that this log did not have. A file beside the log stores
    /// the offset.
    void_from: Option<Offset>,
    /// Whether new batches claim no durable end above the high watermark.
    claims_only_committed: bool,
    /// Grows with every truncation. A sync that started before a truncation does not count as a sync of what was
    /// written after it.
    truncation_count: u64,
    /// Memory of a batch that left the tail cache. The next builder that gives its own memory away gets it.
    spare: Vec<u8>,
    /// Files that were renamed for removal and are not unlinked yet.
    released: Vec<String>,
    /// Whether the current file names survive a crash. An earlier process may have created, renamed or removed files
    /// without syncing the directory.
    names_durable: bool,
    /// Whether the length of the newest file survives a crash.
    end_durable: bool,
    failed: Option<String>,
    /// The workbench of the running compaction, if there is one.
    workbench: Weak<Workbench>,
    /// Old segments whose records were merged into another segment. Their files may still exist.
    merged: VecDeque<Arc<Segment>>,
    /// The log is compacted up to this offset. `None` until it is looked up.
    compacted_end: Option<Offset>,
    /// Whether the last compaction pass left work to the next one, usually because it ran out of memory for keys.
    has_unfinished_pass: bool,
    /// See [`CommitLog::allow_removing_tombstones`].
    tombstones_end: Offset,
    /// Compaction has removed the tombstones before this offset. `None` until its file is read.
    removed_tombstones_end: Option<Offset>,
    removal_rules: RemovalRules,
    /// The log start for which a hole was punched since the log was opened.
    freed_before: Option<Offset>,
    /// The offsets that the file of known damage lists as unreadable.
    noted_damage: Damage,
    /// The damaged offsets that were set aside here. A file beside the log lists them.
    set_aside: Damage,
    /// Whether the offsets that were set aside count as damaged, because another log may still have their records.
    misses_set_aside: bool,
    transactions: Stored,
    /// Whether the log has the file `producers`, or should have it.
    has_producers: bool,
    /// Keeps other users from opening the log. It is released last.
    lock: Option<LogLock>,
}

/// The segment that receives appends, with its open file.
#[derive(Clone, Debug)]
struct Active {
    segment: Arc<Segment>,
    file: Arc<dyn StorageFile>,
    /// How many bytes of the file are durable.
    durable_bytes: u64,
    /// Whether a sync of the file failed. A running sync holds this mutex.
    sync_failed: Arc<Mutex<Option<FailedSync>>>,
    preallocation: Preallocation,
    unsynced: UnsyncedBatches,
    /// The file `committed-end`, if it is kept open. Here it is closed together with the log file.
    notes: Option<NoteFile>,
}

impl Active {
    /// A segment whose file is durable to its end.
    fn new(segment: Arc<Segment>, file: Arc<dyn StorageFile>) -> Self {
        let durable_bytes = segment.log_bytes();
        Self {
            segment,
            file,
            durable_bytes,
            sync_failed: Arc::default(),
            preallocation: Preallocation::default(),
            unsynced: UnsyncedBatches::default(),
            notes: None,
        }
    }
}

impl CommitLog {
    /// Opens the log in `storage` and recovers it if its last user did not close it. A directory without a log counts
    /// as an empty log, and no file is created before the first append. [`crate::recovery`] lists what recovery does
    /// in each case.
    ///
    /// On disk, the directory is created if it does not exist. It stays locked until the log is closed, dropped or
    /// fails. The lock takes one file descriptor, also while the log is parked. An empty log leaves no directory
    /// behind.
    ///
    /// # Errors
    /// [`OpenError::InUse`] when the log is already open in this process or another one. Other errors when the
    /// storage fails or when a newer version wrote the log. Damaged contents are not an error.
    pub fn open(storage: Arc<dyn Storage>, options: LogOptions) -> Result<(Self, RecoveryReport), OpenError> {
        Self::open_with_keys(storage, options, None)
    }

    /// Opens a log that is encrypted or may become encrypted. See [`CommitLog::open`].
    ///
    /// # Errors
    /// As [`CommitLog::open`]. Also when the key of an encrypted segment, or the master key for new segments, is
    /// missing.
    pub fn open_with_keys(
        storage: Arc<dyn Storage>,
        options: LogOptions,
        keys: Option<LogKeys>,
    ) -> Result<(Self, RecoveryReport), OpenError> {
        let lock = storage.lock()?;
        let recovered = recover(&*storage, &options, &Evidence::read(&*storage)?)?;
        hand_out_keys(&recovered, keys.as_ref()).map_err(OpenError::Key)?;
        if options.encryption && keys.as_ref().is_none_or(|keys| keys.ring.is_empty()) {
            let file = file_names::key(recovered.log_end);
            return Err(OpenError::Key(KeyFileError::Key { file, source: KeyError::NoMasterKey }));
        }
        let shared = Shared::new(storage, recovered.segments, recovered.log_start, recovered.log_end);
        let mut log = Self {
            shared: Arc::new(shared),
            options,
            keys,
            epochs: recovered.epochs,
            epochs_dirty: !recovered.report.clean,
            active: None,
            newest_time: recovered.newest_time,
            high_watermark: recovered.high_watermark,
            noted_high_watermark: recovered.high_watermark,
            noted_synced_end: recovered.noted_synced_end,
            has_committed_notes: recovered.has_committed_notes,
            checkpointed: None,
            bytes_since_checkpoint: 0,
            void_from: None,
            claims_only_committed: false,
            truncation_count: 0,
            spare: Vec::new(),
            released: Vec::new(),
            names_durable: false,
            // An opening that scans the newest segment also syncs it.
            end_durable: !recovered.report.clean,
            failed: None,
            workbench: Weak::new(),
            merged: VecDeque::new(),
            compacted_end: None,
            has_unfinished_pass: false,
            tombstones_end: Offset::ZERO,
            removed_tombstones_end: None,
            removal_rules: RemovalRules::default(),
            freed_before: None,
            noted_damage: recovered.noted_damage,
            set_aside: recovered.set_aside,
            misses_set_aside: false,
            transactions: Stored::Nothing,
            has_producers: recovered.has_producers,
            lock,
        };
        log.set_aside.trim(log.log_start());
        // Readers need this even if compaction was switched off since.
        log.compacted_end();
        let mut report = recovered.report;
        if recovered.has_transactions {
            log.load_transactions()?;
        }
        let suspects = log.noted_damage.ranges().iter().chain(log.unread_transactions().ranges()).cloned().collect();
        let known = look_again(&suspects, &log.view());
        report.damaged.extend(known.ranges().iter().filter(|range| !report.knows(range)).cloned().collect::<Vec<_>>());
        Ok((log, report))
    }

    /// Whether `storage` holds a log: a segment, or a checkpoint of an earlier one. Changes nothing.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn is_in(storage: &dyn Storage) -> Result<bool, LogError> {
        let files = storage.list().map_err(|error| LogError::new("list", ".", error))?;
        Ok(files.iter().any(|file| Self::is_shown_by(&file.name)))
    }

    /// Whether `storage` holds a log, or other files that prove that it held records. Opening it then reports these
    /// records as damaged. Changes nothing.
    ///
    /// # Errors
    /// When the medium cannot be read.
    pub fn is_or_was_in(storage: &dyn Storage) -> Result<bool, LogError> {
        Ok(Self::is_in(storage)? || Evidence::read(storage)?.durable_end > Offset::ZERO)
    }

    /// Whether a file with this name makes [`CommitLog::is_in`] true. A log may create other files before it.
    pub fn is_shown_by(name: &str) -> bool {
        name == file_names::CHECKPOINT || file_names::parse_log(name).is_some()
    }

    /// The reading side. It is cheap to clone and can be sent to other threads.
    pub fn view(&self) -> LogView {
        LogView::new(self.shared.clone())
    }

    /// The first offset that the log still keeps.
    pub fn log_start(&self) -> Offset {
        self.shared.log_start()
    }

    /// The offset that the next record gets.
    pub fn log_end(&self) -> Offset {
        self.shared.log_end()
    }

    /// The end of the records that are on stable storage.
    pub fn durable_end(&self) -> Offset {
        self.shared.durable_end()
    }

    /// Every leader epoch with records in the log, with the offset where it starts. Ascending.
    pub fn leader_epochs(&self) -> Vec<(LeaderEpoch, Offset)> {
        self.epochs.entries().to_vec()
    }

    /// Bytes of batches in the log.
    pub fn size_bytes(&self) -> u64 {
        self.view().size_bytes()
    }

    /// The time of the newest record. After [`CommitLog::note_time_ahead`] found that time ahead of the clock, the
    /// time of that call. `None` if the log never had a record.
    pub fn newest_time(&self) -> Option<Timestamp> {
        self.newest_time
    }

    /// The newest high watermark that this log was told, also before it was last opened. Never above the log end. A
    /// crash loses at most the high watermarks that the log was told after the newest batch was appended.
    pub fn high_watermark(&self) -> Offset {
        self.high_watermark
    }

    /// Notes that everything before `end` is committed. Later batches carry this high watermark, so the log still
    /// knows it when it is opened again.
    pub fn note_high_watermark(&mut self, end: Offset) {
        self.high_watermark = self.high_watermark.max(end.min(self.log_end()));
        self.with_transactions(|state| state.settle(end));
    }

    /// Whether the log has no file open for appends, as after [`CommitLog::park`] or before the first append.
    pub fn is_parked(&self) -> bool {
        self.active.is_none()
    }

    /// Bytes of the batches kept in memory for readers near the end.
    pub fn tail_bytes(&self) -> usize {
        self.shared.tail.read().bytes()
    }

    /// Frees the batches kept in memory. Readers continue from the files.
    pub fn clear_tail(&mut self) {
        self.spare = Vec::new();
        self.shared.tail.write().clear();
    }

    /// When appended records are forced to the medium.
    pub fn sync_policy(&self) -> SyncPolicy {
        self.options.sync
    }

    /// How appended records are compressed.
    pub fn compression(&self) -> StreamCompression {
        self.options.compression
    }

    /// Replaces the options. They apply from now on.
    pub fn set_options(&mut self, options: LogOptions) {
        self.options = options;
    }

    /// Tells every reader that the log was deleted, and refuses further appends. The caller removes the directory.
    pub fn mark_deleted(&mut self) {
        self.shared.mark_deleted();
        self.end("the log was deleted".to_owned());
    }

    /// Refuses every later append with this reason. Nothing more is written, so the lock is released and the log can
    /// be opened again.
    fn end(&mut self, reason: String) {
        self.end_compaction();
        self.active = None;
        self.failed = Some(reason);
        self.lock = None;
    }

    /// Notes on disk which offsets are unreadable. The next opening checks them again and reports those that are
    /// still damaged. Does nothing if exactly this damage is already noted.
    ///
    /// # Errors
    /// When the storage fails. The log stays usable, and the same damage is not written again.
    pub fn note_damage(&mut self, damage: &Damage) -> Result<(), LogError> {
        if self.noted_damage == *damage {
            return Ok(());
        }
        self.noted_damage = damage.clone();
        KNOWN_DAMAGE.write(self.storage(), damage)
    }

    fn storage(&self) -> &dyn Storage {
        &*self.shared.storage
    }

    fn check_usable(&self) -> Result<(), AppendError> {
        match &self.failed {
            Some(reason) => Err(AppendError::Failed { reason: reason.clone(), shortage: None }),
            None => Ok(()),
        }
    }

    /// Refuses every later append and returns the cause. The cause is never a plain shortage: that would promise that
    /// the log works again, without being reopened, once the shortage is over.
    fn fail(&mut self, error: LogError) -> AppendError {
        let reason = error.to_string();
        self.end(reason.clone());
        match error.shortage() {
            Some(shortage) => AppendError::Failed { reason, shortage: Some(shortage) },
            None => AppendError::Storage(error),
        }
    }

    /// [`Self::fail`] for an error of the storage. Other errors leave the log usable.
    fn fail_if_storage(&mut self, error: AppendError) -> AppendError {
        match error {
            AppendError::Storage(error) => self.fail(error),
            other => other,
        }
    }

    fn sync_directory(&mut self) -> Result<(), AppendError> {
        self.names_durable = false;
        match small_file::sync_directory(self.storage()) {
            Ok(()) => {
                self.names_durable = true;
                Ok(())
            }
            // The directory could not be opened, so nothing was attempted and the caller can retry.
            Err(error) if error.shortage() == Some(Shortage::Files) => Err(error.into()),
            Err(error) => Err(self.fail(error)),
        }
    }
}

/// Gives each encrypted segment its key.
fn hand_out_keys(recovered: &Recovered, keys: Option<&LogKeys>) -> Result<(), KeyFileError> {
    for segment in recovered.segments.iter() {
        let Some(wrapped) = recovered.keys.get(&segment.base()) else { continue };
        let Some(keys) = keys else {
            return Err(KeyFileError::Key { file: file_names::key(segment.base()), source: KeyError::NoMasterKey });
        };
        segment.set_key(segment_key::open(keys, segment.base(), wrapped)?);
    }
    Ok(())
}

/// Stops a running compaction, so that it does not write into the directory when the next user opens it.
impl Drop for CommitLog {
    fn drop(&mut self) {
        self.end_compaction();
    }
}
