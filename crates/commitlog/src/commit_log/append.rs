//! Appends batches to the active segment and begins a new segment when one is due.

use std::borrow::Cow;
use std::io::IoSlice;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_types::{LeaderEpoch, Offset, StreamCompression, SyncPolicy, Timestamp};

use super::durability::sync_unless_failed;
use super::{Active, CommitLog};
use crate::batch::{Batch, BatchBuilder, BatchHeader, BatchRole, EncodedBatch, Watermarks};
use crate::encryption::data_key::ENCRYPTION_BYTES;
use crate::encryption::{KeyError, segment_key};
use crate::error::{AppendError, KeyFileError, LogError};
use crate::segment::Segment;
use crate::segment_index::IndexEntry;
use crate::small_file;
use crate::stored_times::{is_ahead, next_time};
use crate::{buffers, file_names};

/// An index entry stores a file position in 32 bits, so a segment must end before this limit.
const SEGMENT_BYTES_LIMIT: u64 = u32::MAX as u64;

/// The place and time of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Appended {
    /// The offsets of the appended records.
    pub offsets: Range<Offset>,
    /// The time of the first record. Record `n` of the batch is `n` nanoseconds later.
    pub time: Timestamp,
}

impl CommitLog {
    /// Appends the builder's records as one batch and empties the builder. The records are written when this returns,
    /// but not synced. Does nothing if the builder is empty.
    ///
    /// # Errors
    /// When the storage fails. Nothing was appended, and the builder still holds its records.
    pub fn append(
        &mut self,
        builder: &mut BatchBuilder,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let base = self.log_end();
        let time = next_time(self.newest_time, now);
        if builder.is_empty() {
            return Ok(Appended { offsets: base..base, time });
        }
        self.check_usable()?;
        let role = builder.role();
        self.prepare_transactions(role == BatchRole::Plain)?;
        let end = base.plus(u64::from(builder.record_count()));
        self.prepare_active((time, time), (builder.bytes() + ENCRYPTION_BYTES) as u64, end)?;
        let watermarks = self.watermarks();
        if let StreamCompression::Always(compression) = self.options.compression {
            builder.compress_with(compression);
        }
        let (header, bytes) = builder.seal(base, epoch, time, watermarks);
        let stored = self.active_segment().stored(&header, bytes).map_err(AppendError::Key)?;
        let position = self.write(&mut [IoSlice::new(&stored)])?;
        let stored_bytes = stored.len() as u64;
        let encrypted = owned(stored);
        let kept =
            if bytes.len() <= self.options.tail_bytes_max { Some(builder.take_sealed(&mut self.spare)) } else { None };
        self.keep_until_synced(position, encrypted.or_else(|| kept.clone()));
        self.publish(position, stored_bytes, header, role, kept);
        builder.clear();
        Ok(Appended { offsets: base..end, time })
    }

    /// Appends a batch that a client has encoded. Only the leader's part of its header changes. The batch is written
    /// when this returns, but not synced.
    ///
    /// # Errors
    /// When the storage fails. Nothing was appended.
    pub fn append_encoded(
        &mut self,
        batch: EncodedBatch,
        epoch: LeaderEpoch,
        now: Timestamp,
    ) -> Result<Appended, AppendError> {
        let base = self.log_end();
        let time = batch.copied_time().unwrap_or_else(|| next_time(self.newest_time, now));
        self.check_usable()?;
        let role = batch.role();
        self.prepare_transactions(role == BatchRole::Plain)?;
        let end = base.plus(u64::from(batch.offset_count()));
        self.prepare_active((time, time), (batch.bytes() + ENCRYPTION_BYTES) as u64, end)?;
        let (header, bytes) = batch.seal(base, epoch, time, self.watermarks());
        let stored = self.active_segment().stored(&header, &bytes).map_err(AppendError::Key)?;
        let position = self.write(&mut [IoSlice::new(&stored)])?;
        let stored_bytes = stored.len() as u64;
        let encrypted = owned(stored);
        let kept = Some(buffers::into_bytes(bytes)).filter(|bytes| bytes.len() <= self.options.tail_bytes_max);
        self.keep_until_synced(position, encrypted.or_else(|| kept.clone()));
        self.publish(position, stored_bytes, header, role, kept);
        Ok(Appended { offsets: base..end, time })
    }

    /// What is durable and committed now, for the header of the next batch.
    fn watermarks(&self) -> Watermarks {
        let claimed = if self.claims_only_committed { self.high_watermark } else { Offset::MAX };
        let stable_end = (self.options.sync == SyncPolicy::Commit).then(|| self.durable_end().min(claimed));
        Watermarks { stable_end, high_watermark: Some(self.high_watermark) }
    }

    /// Appends batches from another log unchanged, after verifying all of them.
    ///
    /// # Errors
    /// When a batch does not verify or does not continue this log. Nothing was appended then. Also when the storage
    /// fails. Batches with ascending times are written together, and a new group starts where the time goes back. A
    /// storage error discards the current group and those after it; earlier groups stay.
    pub fn append_batches(&mut self, bytes: &Bytes) -> Result<Appended, AppendError> {
        let base = self.log_end();
        let (batches, end) = self.parse_continuation(bytes)?;
        let Some(first) = batches.first() else {
            return Ok(Appended { offsets: base..base, time: self.newest_time.unwrap_or_default() });
        };
        self.check_usable()?;
        self.prepare_transactions(batches.iter().all(|batch| batch.role() == BatchRole::Plain))?;
        let mut rest = bytes.clone();
        for run in batches.chunk_by(|a, b| a.header().latest_time() < b.header().append_time) {
            let run_bytes = run.iter().map(|batch| batch.bytes().len()).sum();
            self.append_run(run, &rest.split_to(run_bytes))?;
        }
        Ok(Appended { offsets: base..end, time: first.header().append_time })
    }

    /// Appends batches with ascending times. `bytes` holds all of them.
    fn append_run(&mut self, batches: &[Batch], bytes: &Bytes) -> Result<(), AppendError> {
        let (Some(first), Some(last)) = (batches.first(), batches.last()) else { return Ok(()) };
        let times = (first.header().append_time, last.header().append_time);
        let bytes_max = (bytes.len() + batches.len() * ENCRYPTION_BYTES) as u64;
        self.prepare_active(times, bytes_max, last.header().end_offset())?;
        let mut extra_bytes = 0;
        let mut position = match self.active_segment().key().cloned() {
            None => self.write(&mut [IoSlice::new(bytes)])?,
            Some(key) => {
                extra_bytes = ENCRYPTION_BYTES as u64;
                let mut sealed = Vec::new();
                for batch in batches {
                    key.seal(batch.header(), batch.bytes(), &mut sealed).map_err(AppendError::Key)?;
                }
                let position = self.write(&mut [IoSlice::new(&sealed)])?;
                self.keep_until_synced(position, Some(sealed.into()));
                position
            }
        };
        for batch in batches {
            // Copied, because the batch shares memory with all other batches of this call.
            let bytes = batch.bytes();
            let kept =
                (bytes.len() <= self.options.tail_bytes_max).then(|| buffers::into_bytes(buffers::copy_of(bytes)));
            if self.active_segment().key().is_none() {
                self.keep_until_synced(position, kept.clone());
            }
            let stored_bytes = batch.bytes().len() as u64 + extra_bytes;
            self.publish(position, stored_bytes, *batch.header(), batch.role(), kept);
            position += stored_bytes;
        }
        Ok(())
    }

    fn parse_continuation(&self, bytes: &Bytes) -> Result<(Vec<Batch>, Offset), AppendError> {
        let mut batches = Vec::new();
        let mut rest = bytes.clone();
        let mut end = self.log_end();
        let mut newest = self.epochs.newest().unwrap_or_default();
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).map_err(AppendError::Malformed)?;
            let header = *batch.header();
            if header.base_offset != end {
                return Err(AppendError::NotContiguous { base: header.base_offset, end });
            }
            if header.leader_epoch < newest {
                return Err(AppendError::StaleEpoch { epoch: header.leader_epoch, newest });
            }
            newest = header.leader_epoch;
            end = header.end_offset();
            rest = rest.slice(batch.bytes().len()..);
            batches.push(batch);
        }
        Ok((batches, end))
    }

    /// Writes at the end of the active segment and returns the position. If the write fails, its bytes are cut off
    /// again. If that fails, too, or the error is not a full disk, the log is read-only until it is opened again.
    pub(super) fn write(&mut self, buffers: &mut [IoSlice<'_>]) -> Result<u64, AppendError> {
        let active = self.active.as_ref().expect("`prepare_active` opened it");
        let position = active.segment.log_bytes();
        let Err(error) = active.file.append(position, buffers) else { return Ok(position) };
        let error = LogError::new("write", active.segment.log_name(), error);
        // Synced at once, because the segment may be sealed without another sync. A crash must not bring these bytes
        // back then.
        let taken_back =
            active.file.truncate(position).and_then(|()| sync_unless_failed(&*active.file, &active.sync_failed));
        let name = active.segment.log_name();
        match taken_back.map_err(|e| LogError::new("take back what was written to", name, e)) {
            Ok(()) if error.is_disk_full() => Err(error.into()),
            Ok(()) => Err(self.fail(error)),
            Err(doubt) => Err(self.fail(doubt)),
        }
    }

    fn keep_until_synced(&mut self, position: u64, stored: Option<Bytes>) {
        if self.options.sync == SyncPolicy::Commit
            && let Some(stored) = stored
            && let Some(active) = &mut self.active
        {
            active.unsynced.push(position, stored);
        }
    }

    fn active_segment(&self) -> &Segment {
        &self.active.as_ref().expect("`prepare_active` opened it").segment
    }

    /// Makes a batch visible to readers. The batch takes `stored_bytes` at `position`. `kept` holds its bytes if
    /// readers near the end may read them from memory.
    fn publish(&mut self, position: u64, stored_bytes: u64, header: BatchHeader, role: BatchRole, kept: Option<Bytes>) {
        self.with_transactions(|state| state.push(header, role));
        let active = self.active.as_ref().expect("the batch was written to it");
        let segment = &active.segment;
        let entry = IndexEntry::new(segment.base(), header.base_offset, position, header.append_time);
        if let Some(entry) = entry {
            segment.maybe_index(entry, self.options.index_interval_bytes);
        }
        segment.update_extent(|extent| {
            extent.log_bytes = position + stored_bytes;
            extent.end = header.end_offset();
            extent.record_count += u64::from(header.record_count);
            let first = extent.times.map_or(header.append_time, |(first, _)| first);
            extent.times = Some((first, header.latest_time()));
        });
        segment.note_stored_by(Timestamp::MAX);
        self.epochs_dirty |= self.epochs.note(header.leader_epoch, header.base_offset);
        self.newest_time = Some(header.latest_time());
        self.bytes_since_checkpoint += stored_bytes;
        if let Some(bytes) = kept {
            let batch = Batch::from_sealed(header, bytes);
            let reusable = self.shared.tail.write().push(batch, self.options.tail_bytes_max);
            if let Some(memory) = reusable {
                self.spare = memory;
            }
        } else {
            self.shared.tail.write().clear();
        }
        self.shared.set_log_end(header.end_offset());
    }

    /// Ensures that an open segment has room for `bytes` more bytes up to the offset `end`. The times are those of
    /// the first and the last batch to append.
    fn prepare_active(
        &mut self,
        (first, last): (Timestamp, Timestamp),
        bytes: u64,
        end: Offset,
    ) -> Result<(), AppendError> {
        let segments = self.shared.segments();
        let Some(newest) = segments.last() else { return self.begin_segment() };
        let log_bytes = newest.log_bytes();
        let unaddressable = log_bytes + bytes > SEGMENT_BYTES_LIMIT || end.since(newest.base()) > u64::from(u32::MAX);
        let full = log_bytes >= self.options.segment_bytes_max
            || unaddressable
            || self.has_share_of_limit(newest, segments.len());
        let lacks_key = self.options.encryption && newest.key().is_none();
        let goes_back = newest.times().is_some_and(|(_, newest)| newest >= first);
        if log_bytes > 0 && (full || lacks_key || goes_back || self.is_due_by_age(newest, last)) {
            return self.roll();
        }
        if lacks_key {
            self.make_key(newest)?;
            self.names_durable = false;
        }
        if !self.names_durable {
            self.sync_directory()?;
        }
        if self.active.is_none() {
            self.active = Some(self.open_active(newest.clone())?);
        }
        self.ensure_end_durable()
    }

    /// Makes the length of the active file durable before the first append. An earlier process may have truncated the
    /// file without syncing it. If a crash brought the old bytes back after newer records were appended, recovery
    /// could not tell them from rot.
    fn ensure_end_durable(&mut self) -> Result<(), AppendError> {
        let Some(active) = self.active.as_ref().filter(|_| !self.end_durable) else { return Ok(()) };
        match active.file.sync() {
            Ok(()) => self.end_durable = true,
            Err(error) => {
                let error = LogError::new("sync", active.segment.log_name(), error);
                return Err(self.fail(error));
            }
        }
        Ok(())
    }

    /// Whether the first record of a segment is so old that a new segment must begin.
    pub(super) fn is_due_by_age(&self, segment: &Segment, now: Timestamp) -> bool {
        let (Some(age_max), Some((first, _))) = (self.options.segment_age_max, segment.times()) else { return false };
        // A record whose time is ahead of the clock would never grow old by its own time.
        let stored = if is_ahead(first, now) { segment.stored_by() } else { first };
        now.since(stored) >= age_max
    }

    /// Seals the active segment and begins another one at the log end. The sealed segment, its index and the leader
    /// epochs are durable before the name of the new file is. So recovery can trust every segment except the newest.
    pub(super) fn roll(&mut self) -> Result<(), AppendError> {
        self.sync_and_trim()?;
        self.store_epochs()?;
        if self.has_transactions() || self.has_producers {
            // Recovery does not scan a sealed segment, so only the checkpoint can tell it of the transactions and
            // producers there.
            self.write_checkpoint(self.log_start(), self.high_watermark.min(self.log_end()))?;
        }
        if let Some(newest) = self.shared.segments().last() {
            newest.snapshot_index(self.storage())?;
            newest.release_index();
        }
        self.begin_segment()
    }

    pub(super) fn begin_segment(&mut self) -> Result<(), AppendError> {
        let segment = Segment::empty(self.log_end());
        if self.options.encryption {
            self.make_key(&segment)?;
        }
        self.activate(segment)
    }

    /// Creates the file of an empty segment, which gets the next appends.
    pub(super) fn activate(&mut self, segment: Segment) -> Result<(), AppendError> {
        let segment = Arc::new(segment);
        let file = segment.create_file(self.storage())?;
        let mut segments = self.shared.segments().to_vec();
        segments.push(segment.clone());
        self.shared.replace_segments(segments);
        self.active = None;
        // If this fails, the file stays, and the next append syncs its name. A server may have noted that the file
        // exists, and would take a log without it for lost.
        self.sync_directory()?;
        self.active = Some(Active::new(segment, file));
        Ok(())
    }

    /// Creates the key of an empty segment. The key must be durable before the first record is written.
    fn make_key(&self, segment: &Segment) -> Result<(), AppendError> {
        let keys = self.keys.as_ref().ok_or(AppendError::Key(KeyError::NoMasterKey))?;
        segment.set_key(segment_key::create(self.storage(), keys, segment.base())?);
        Ok(())
    }

    /// Removes the key of a segment whose log file is removed for good, or which is no longer encrypted. A damaged
    /// key file is removed, too: otherwise it would seem to belong to the next segment with the same base offset.
    pub(super) fn remove_key(&self, segment: &Segment) -> Result<(), LogError> {
        small_file::remove(self.storage(), &file_names::key(segment.base()))
    }

    /// Replaces the lost key of a segment. This must happen before records encrypted with the old key are replaced.
    pub(super) fn replace_lost_key(&mut self, segment: &Segment) -> Result<(), AppendError> {
        if segment.key().is_some() {
            return Ok(());
        }
        if self.options.encryption {
            self.make_key(segment)?
        } else {
            self.remove_key(segment)?
        }
        self.sync_directory()
    }

    /// Rewrites key files that are damaged on the medium, as long as the log still has the keys in memory. Returns
    /// how many it rewrote.
    ///
    /// # Errors
    /// When the storage fails or the master key is missing. The log stays usable.
    pub fn mend_keys(&mut self) -> Result<usize, AppendError> {
        self.check_usable()?;
        let mut count = 0;
        for segment in self.shared.segments().iter() {
            if let (Some(keys), Some(key)) = (&self.keys, segment.key()) {
                count += usize::from(segment_key::mend(self.storage(), keys, segment.base(), key)?);
            }
        }
        if count > 0 {
            self.sync_directory()?;
        }
        Ok(count)
    }

    /// Wraps every data key with the current master key. See [`LogKeys::rewrap`](crate::LogKeys::rewrap).
    ///
    /// # Errors
    /// When a key cannot be read or written. The log stays usable.
    pub fn rewrap_keys(&mut self) -> Result<usize, KeyFileError> {
        self.keys.as_ref().map_or(Ok(0), |keys| keys.rewrap(self.storage()))
    }

    fn open_active(&self, segment: Arc<Segment>) -> Result<Active, AppendError> {
        let file = segment.open_file(self.storage())?;
        segment.hold_index(self.storage())?;
        Ok(Active::new(segment, file))
    }
}

/// The stored form of a batch, if it differs from the batch.
fn owned(stored: Cow<'_, [u8]>) -> Option<Bytes> {
    match stored {
        Cow::Owned(encrypted) => Some(encrypted.into()),
        Cow::Borrowed(_) => None,
    }
}
