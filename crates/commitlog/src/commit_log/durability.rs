//! Makes appended records durable: sync, checkpoint and parking. The caller decides when each of them is due.

use std::borrow::Cow;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_types::{Offset, SyncPolicy};
use parking_lot::Mutex;

use super::CommitLog;
use super::unsynced_batches::SyncBatches;
use crate::batch::Batch;
use crate::checkpoint::Checkpoint;
use crate::committed_note::NoteFile;
use crate::error::{AppendError, LogError, Shortage};
use crate::file_names;
use crate::small_file;
use crate::storage::StorageFile;

/// A sync that is due. The caller takes it from the log, runs it without holding the log, and hands it back. Records
/// appended while it runs share the next sync.
///
/// Syncs of one file run one at a time. After one of them fails, all later ones fail, too: the medium reports a
/// failure only once and may have dropped the bytes.
#[derive(Debug)]
#[must_use = "nothing is durable before it ran and was handed back to `CommitLog::finish_sync`"]
pub struct PendingSync {
    file: Arc<dyn StorageFile>,
    file_name: Arc<str>,
    failed: Arc<Mutex<Option<FailedSync>>>,
    /// The part of the file that is not durable yet.
    unsynced: Range<u64>,
    /// The bytes of that part, if the log still had them in memory.
    batches: Option<SyncBatches>,
    end: Offset,
    truncation_count: u64,
}

impl PendingSync {
    /// Forces the bytes to the medium. Blocks.
    ///
    /// # Errors
    /// The error of the medium, also if an earlier sync of the same file failed.
    pub fn run(&self) -> io::Result<()> {
        sync_unless_failed(&*self.file, &self.failed)
    }

    /// How many bytes it makes durable.
    pub fn bytes(&self) -> u64 {
        self.unsynced.end.saturating_sub(self.unsynced.start)
    }

    pub(crate) fn file_name(&self) -> &str {
        &self.file_name
    }

    /// Another sync of the same file, which shares its failures with this one.
    pub(crate) fn duplicate(&self) -> Self {
        let (file, file_name, failed) = (Arc::clone(&self.file), Arc::clone(&self.file_name), Arc::clone(&self.failed));
        Self { file, file_name, failed, unsynced: self.unsynced.clone(), batches: None, ..*self }
    }

    /// The file position of the first byte that it makes durable.
    pub(crate) fn position(&self) -> u64 {
        self.unsynced.start
    }

    /// The bytes that it makes durable, in pieces of whole batches.
    pub(crate) fn batches(&self) -> Option<Cow<'_, [Bytes]>> {
        self.batches.as_deref().map(Cow::Borrowed).or_else(|| Some(vec![self.read_back()?].into()))
    }

    /// `None` if the file does not show whole batches, for example because the system has failed to write them and has
    /// dropped them.
    fn read_back(&self) -> Option<Bytes> {
        let mut bytes = vec![0; usize::try_from(self.bytes()).ok()?];
        self.file.read_at(&mut bytes, self.unsynced.start).ok().filter(|count| *count == bytes.len())?;
        let bytes = Bytes::from(bytes);
        let mut verified = 0;
        while verified < bytes.len() {
            verified += Batch::verify(&bytes.slice(verified..)).ok()?.bytes().len();
        }
        Some(bytes)
    }
}

/// Why a sync of a file has failed. The journal may have run that sync, so that no caller has seen the cause.
#[derive(Debug)]
pub(crate) struct FailedSync(String);

impl FailedSync {
    pub(crate) fn of(error: &io::Error) -> Self {
        Self(error.to_string())
    }

    /// The error of each later sync. It is never a shortage, because free space does not bring the bytes back.
    pub(crate) fn later_error(&self) -> io::Error {
        io::Error::other(format!("an earlier sync of this file failed: {}", self.0))
    }
}

/// Syncs a file, unless an earlier sync of it has `failed`.
pub(super) fn sync_unless_failed(file: &dyn StorageFile, failed: &Mutex<Option<FailedSync>>) -> io::Result<()> {
    let mut failed = failed.lock();
    if let Some(failed) = &*failed {
        return Err(failed.later_error());
    }
    file.sync().inspect_err(|error| *failed = Some(FailedSync::of(error)))
}

impl CommitLog {
    /// Forces all appended records to the medium and returns the new durable end.
    ///
    /// # Errors
    /// When the medium refuses. The log is then read-only until it is opened again. With [`SyncPolicy::Commit`], the
    /// records that were not durable are cut off if possible: the kernel may have dropped their bytes while reporting
    /// them as clean, so they cannot be relied on.
    pub fn sync(&mut self) -> Result<Offset, AppendError> {
        let Some(pending) = self.prepare_sync()? else { return Ok(self.durable_end()) };
        let outcome = pending.run();
        self.finish_sync(&pending, outcome)
    }

    /// The sync that is due. `None` when everything is durable.
    ///
    /// # Errors
    /// When an earlier failure made the log read-only.
    pub fn prepare_sync(&self) -> Result<Option<PendingSync>, AppendError> {
        self.check_usable()?;
        let end = self.log_end();
        let due = self.active.as_ref().filter(|_| self.durable_end() < end);
        Ok(due.map(|active| PendingSync {
            file: Arc::clone(&active.file),
            file_name: active.segment.shared_log_name(),
            failed: Arc::clone(&active.sync_failed),
            unsynced: active.durable_bytes..active.segment.log_bytes(),
            batches: active.unsynced.filling(&(active.durable_bytes..active.segment.log_bytes())),
            end,
            truncation_count: self.truncation_count,
        }))
    }

    /// Records the outcome of a sync and returns the new durable end.
    ///
    /// # Errors
    /// As [`CommitLog::sync`].
    pub fn finish_sync(&mut self, pending: &PendingSync, outcome: io::Result<()>) -> Result<Offset, AppendError> {
        // Another sync may have failed in the meantime, and cut these records off.
        self.check_usable()?;
        // If the log began a new segment in the meantime, it synced the old file itself, and another file is active
        // now.
        let active = self.active.as_mut().filter(|active| Arc::ptr_eq(&active.file, &pending.file));
        match outcome {
            // The synced records may have been truncated since, with other records in their place.
            Ok(()) if pending.truncation_count != self.truncation_count => Ok(self.durable_end()),
            Ok(()) => {
                if let Some(active) = active {
                    active.durable_bytes = active.durable_bytes.max(pending.unsynced.end);
                    active.unsynced.drop_before(active.durable_bytes);
                }
                let durable_end = self.durable_end().max(pending.end);
                self.shared.set_durable_end(durable_end);
                Ok(durable_end)
            }
            Err(error) => {
                let name = active.as_ref().map_or(".", |active| active.segment.log_name());
                let error = LogError::new("sync", name, error);
                if let Some(active) = active.filter(|_| self.options.sync == SyncPolicy::Commit) {
                    // Best effort. A medium that fails to sync may also fail to truncate, and the next opening checks
                    // the file again.
                    drop(active.file.truncate(active.durable_bytes));
                }
                Err(self.fail(error))
            }
        }
    }

    /// Syncs, then writes a checkpoint: how far the log is known to be valid, and its `high_watermark`. With it, the
    /// next opening scans less and can tell rot from torn writes. Writes nothing if nothing changed.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn checkpoint(&mut self, high_watermark: Offset) -> Result<(), AppendError> {
        self.sync()?;
        self.note_high_watermark(high_watermark);
        self.store_transactions()?;
        if self.checkpointed == Some((self.log_end(), high_watermark)) {
            return Ok(());
        }
        self.write_checkpoint(self.log_start(), high_watermark)
    }

    /// Whether neither a note nor the checkpoint says yet that everything before `high_watermark` is committed, and how
    /// much of that is synced. The batches may say so, but they prove nothing once their file is cut.
    pub fn is_behind(&self, high_watermark: Offset) -> bool {
        self.noted_high_watermark < high_watermark.min(self.log_end())
            || self.noted_synced_end < high_watermark.min(self.durable_end())
    }

    /// Notes on disk that everything before `high_watermark` is committed, if no file says so yet. This is much
    /// cheaper than a checkpoint. The note survives a crash of the process, but perhaps not a crash of the machine.
    /// If these records are synced and a later opening does not find them, it reports them as damaged.
    ///
    /// # Errors
    /// When the storage fails. The log is as usable as before.
    pub fn note_committed(&mut self, high_watermark: Offset) -> Result<(), LogError> {
        let noted = self.note_committed_and_keep_open(high_watermark);
        self.close_notes();
        noted
    }

    /// Like [`CommitLog::note_committed`], but the next note needs only one system call. That takes a second file
    /// descriptor until the next checkpoint, or until the log is parked.
    ///
    /// # Errors
    /// As [`CommitLog::note_committed`].
    pub fn note_committed_and_keep_open(&mut self, high_watermark: Offset) -> Result<(), LogError> {
        self.note_high_watermark(high_watermark);
        if !self.is_behind(high_watermark) {
            return Ok(());
        }
        let synced_end = self.high_watermark.min(self.durable_end());
        let has_more_synced = self.noted_synced_end < synced_end;
        // A failed note is not retried, because a newer one will follow.
        self.noted_high_watermark = self.high_watermark;
        self.noted_synced_end = synced_end;
        // Without the epoch of a committed record there is no note to write.
        if self.high_watermark.previous().and_then(|last| self.epochs.at(last)).is_none() {
            return Ok(());
        }
        self.has_committed_notes = true;
        let kept_open = self.active.as_mut().and_then(|active| active.notes.take());
        let mut notes = kept_open.map_or_else(|| NoteFile::open(self.storage()), Ok)?;
        if has_more_synced && synced_end < self.high_watermark {
            notes.write(&self.epochs, synced_end, self.durable_end())?;
        }
        notes.write(&self.epochs, self.high_watermark, self.durable_end())?;
        if let Some(active) = &mut self.active {
            active.notes = Some(notes);
        }
        Ok(())
    }

    /// Call this before `committed-end` is removed or replaced. Otherwise later notes would go to the old file.
    pub(super) fn close_notes(&mut self) {
        if let Some(active) = &mut self.active {
            active.notes = None;
        }
    }

    /// Calls [`CommitLog::checkpoint`] if enough bytes were appended since the last checkpoint.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn maybe_checkpoint(&mut self, high_watermark: Offset) -> Result<(), AppendError> {
        if self.bytes_since_checkpoint < self.options.checkpoint_interval_bytes {
            return Ok(());
        }
        self.checkpoint(high_watermark)
    }

    /// Syncs and writes a checkpoint with the given log start.
    pub(super) fn write_checkpoint(&mut self, log_start: Offset, high_watermark: Offset) -> Result<(), AppendError> {
        self.close_notes();
        self.sync()?;
        let Some(newest) = self.shared.segments().last().cloned() else { return Ok(()) };
        self.store_epochs()?;
        newest.snapshot_index(self.storage())?;
        let checkpoint = Checkpoint {
            segment: newest.base(),
            file_position: newest.log_bytes(),
            recovery_offset: self.log_end(),
            log_start,
            high_watermark,
            newest_time: self.newest_time,
            has_transactions: self.has_transactions(),
            has_producers: self.has_producers,
        };
        checkpoint.write(self.storage())?;
        self.restore_claims();
        self.checkpointed = Some((self.log_end(), high_watermark));
        self.noted_high_watermark = high_watermark;
        self.noted_synced_end = high_watermark;
        if self.has_committed_notes {
            small_file::remove(self.storage(), file_names::COMMITTED_END)?;
            self.has_committed_notes = false;
        }
        self.bytes_since_checkpoint = 0;
        Ok(())
    }

    /// Syncs, writes a checkpoint, and closes every file and cache, so that the next opening scans nothing. The log
    /// stays usable: the next append or read opens the files that it needs.
    ///
    /// # Errors
    /// When the storage fails. The log is then as usable as before. If file descriptors ran out, the log still closes
    /// its own file.
    pub fn park(&mut self, high_watermark: Offset) -> Result<(), AppendError> {
        let written_since_open = self.active.is_some();
        self.sync_and_trim()?;
        match self.checkpoint(high_watermark) {
            // Everything is synced at this point. If every log waited for a free descriptor before it closed its own
            // file, no log would ever get one.
            Err(AppendError::Storage(error)) if error.shortage() == Some(Shortage::Files) => {
                self.active = None;
                self.checkpoint(high_watermark)?;
            }
            written => written?,
        }
        if written_since_open {
            self.sync_directory()?;
        }
        // This comes last, so that after any failure above the index in memory keeps growing.
        if let Some(newest) = self.shared.segments().last() {
            newest.release_index();
        }
        self.active = None;
        self.clear_tail();
        Ok(())
    }

    /// Writes the table of leader epochs if it changed. This must happen before an index is stored: recovery does not
    /// scan a segment for epochs if its index is valid.
    pub(super) fn store_epochs(&mut self) -> Result<(), AppendError> {
        if self.epochs_dirty {
            small_file::replace(self.storage(), file_names::LEADER_EPOCHS, &self.epochs.encode())?;
            // A crash must not keep the index and lose the epochs of its segment.
            self.sync_directory()?;
            self.epochs_dirty = false;
        }
        Ok(())
    }
}
