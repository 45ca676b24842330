//! One segment of a log, shared by the appender and the readers: its extent, its index and its open files.
//!
//! A lock in this module is held only to copy a few words or for one look-up in the index, never during I/O on the
//! log file. So a reader cannot delay the appender.

use std::borrow::Cow;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use liftbridge_types::{Offset, Timestamp};
use parking_lot::{Mutex, RwLock};

use crate::batch::{Batch, BatchError, BatchHeader};
use crate::encryption::KeyError;
use crate::encryption::data_key::DataKey;
use crate::error::LogError;
use crate::file_names;
use crate::segment_index::{IndexEntry, SUMMARY_BYTES, SegmentIndex, Summary};
use crate::segment_walk::{WalkPlan, walk};
use crate::small_file;
use crate::storage::{Storage, StorageFile};

/// One log file with its index.
#[derive(Debug)]
pub(crate) struct Segment {
    base: Offset,
    log_name: Arc<str>,
    extent: RwLock<Extent>,
    index: Mutex<IndexSlot>,
    /// The open log file, shared by all readers and the appender. It is closed when the last of them drops it.
    file: Mutex<Option<Weak<dyn StorageFile>>>,
    /// The key of the encrypted batches.
    key: OnceLock<Arc<DataKey>>,
    /// Whether the segment has a key file whose key is not available, or was not when the file was found.
    is_locked: AtomicBool,
    /// See [`Segment::stored_by`]. In nanoseconds.
    stored_by: AtomicI64,
    /// See [`Segment::removed_bytes`].
    removed_bytes: AtomicU64,
    /// See [`Segment::hole_bytes`].
    hole_bytes: AtomicU64,
}

/// The current end of a segment, with its counts and times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Extent {
    /// How many bytes of the log file hold batches. Readers stop there.
    pub(crate) log_bytes: u64,
    /// The offset after the last record.
    pub(crate) end: Offset,
    /// Number of records.
    pub(crate) record_count: u64,
    /// Times of the first and the newest record.
    pub(crate) times: Option<(Timestamp, Timestamp)>,
    /// The offsets that recovery found damaged.
    pub(crate) damaged: Vec<Range<Offset>>,
}

#[derive(Debug)]
enum IndexSlot {
    /// The index of the active segment. It grows in memory.
    InMemory(SegmentIndex),
    /// The index is in its file. Readers share the copy that one of them loaded.
    OnDisk(Weak<SegmentIndex>),
}

impl Segment {
    /// An empty segment that begins at `base`.
    pub(crate) fn empty(base: Offset) -> Self {
        let extent = Extent { log_bytes: 0, end: base, record_count: 0, times: None, damaged: Vec::new() };
        Self::with_extent(base, extent, IndexSlot::InMemory(SegmentIndex::default()))
    }

    /// A segment whose log file was scanned. Its index is in memory.
    pub(crate) fn walked(base: Offset, extent: Extent, index: SegmentIndex) -> Self {
        Self::with_extent(base, extent, IndexSlot::InMemory(index))
    }

    /// A segment with a valid index file.
    pub(crate) fn from_summary(summary: &Summary) -> Self {
        let extent = Extent {
            log_bytes: summary.log_bytes,
            end: summary.end,
            record_count: summary.record_count,
            times: summary.times,
            damaged: Vec::new(),
        };
        Self::with_extent(summary.base, extent, IndexSlot::OnDisk(Weak::new()))
    }

    fn with_extent(base: Offset, extent: Extent, index: IndexSlot) -> Self {
        Self {
            base,
            log_name: file_names::log(base).into(),
            extent: RwLock::new(extent),
            index: Mutex::new(index),
            file: Mutex::new(None),
            key: OnceLock::new(),
            is_locked: AtomicBool::new(false),
            stored_by: AtomicI64::new(i64::MAX),
            removed_bytes: AtomicU64::new(0),
            hole_bytes: AtomicU64::new(0),
        }
    }

    /// Gives this segment the key of `other`, because its file is made from the file of `other`.
    pub(crate) fn with_key_of(self, other: &Self) -> Self {
        other.key().into_iter().for_each(|key| self.set_key(Arc::clone(key)));
        self
    }

    /// Sets the key for the batches of this segment. Later calls have no effect.
    pub(crate) fn set_key(&self, key: Arc<DataKey>) {
        self.key.get_or_init(|| key);
    }

    /// Notes that the segment has a key that is not available.
    pub(crate) fn lock(&self) {
        self.is_locked.store(true, Ordering::Relaxed);
    }

    /// Whether the key is missing, so that encrypted batches cannot be checked for damage.
    pub(crate) fn is_locked(&self) -> bool {
        self.key().is_none() && self.is_locked.load(Ordering::Relaxed)
    }

    /// The key of the encrypted batches. `None` if the segment has none.
    pub(crate) fn key(&self) -> Option<&Arc<DataKey>> {
        self.key.get()
    }

    /// Decrypts a batch of this segment. Returns [`BatchError::SetAside`] if the batch only stands for
    /// records that were set aside.
    pub(crate) fn open_batch(&self, batch: Batch) -> Result<Batch, BatchError> {
        if batch.header().record_count == 0 && self.damage_at(batch.header().base_offset).is_some() {
            return Err(BatchError::SetAside);
        }
        if !batch.header().is_encrypted {
            return Ok(batch);
        }
        self.key().ok_or(BatchError::Encrypted)?.open(&batch)
    }

    /// The batch in the form in which the log file stores it.
    pub(crate) fn stored<'a>(&self, header: &BatchHeader, batch: &'a [u8]) -> Result<Cow<'a, [u8]>, KeyError> {
        let Some(key) = self.key() else { return Ok(Cow::Borrowed(batch)) };
        let mut sealed = Vec::new();
        key.seal(header, batch, &mut sealed)?;
        Ok(Cow::Owned(sealed))
    }

    /// The offset of the first record, also if there is none yet.
    pub(crate) fn base(&self) -> Offset {
        self.base
    }

    /// The name of the log file.
    pub(crate) fn log_name(&self) -> &str {
        &self.log_name
    }

    pub(crate) fn shared_log_name(&self) -> Arc<str> {
        Arc::clone(&self.log_name)
    }

    /// The current extent.
    pub(crate) fn extent(&self) -> Extent {
        self.extent.read().clone()
    }

    /// How many bytes of the log file hold batches.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.extent.read().log_bytes
    }

    /// How many of these bytes lie before the log start, as of the last cleaning or trim since the log was opened.
    pub(crate) fn removed_bytes(&self) -> u64 {
        self.removed_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn note_removed_bytes(&self, bytes: u64) {
        self.removed_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The size of the hole that was punched into its file since the log was opened.
    pub(crate) fn hole_bytes(&self) -> u64 {
        self.hole_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn note_hole_bytes(&self, bytes: u64) {
        self.hole_bytes.store(bytes, Ordering::Relaxed);
    }

    /// The bytes of the batches that the log still keeps.
    pub(crate) fn kept_bytes(&self) -> u64 {
        self.log_bytes().saturating_sub(self.removed_bytes())
    }

    /// The offset after the last record.
    pub(crate) fn end(&self) -> Offset {
        self.extent.read().end
    }

    /// Times of the first and the newest record.
    pub(crate) fn times(&self) -> Option<(Timestamp, Timestamp)> {
        self.extent.read().times
    }

    /// A time before which all records of the segment were stored, whatever their own times say. [`Timestamp::MAX`]
    /// if unknown.
    pub(crate) fn stored_by(&self) -> Timestamp {
        Timestamp::from_nanos(self.stored_by.load(Ordering::Relaxed))
    }

    /// Notes that all records of the segment were stored before `time`. [`Timestamp::MAX`] if that is no longer
    /// known.
    pub(crate) fn note_stored_by(&self, time: Timestamp) {
        self.stored_by.store(time.as_nanos(), Ordering::Relaxed);
    }

    /// The damaged range that contains `offset`, if recovery found one.
    pub(crate) fn damage_at(&self, offset: Offset) -> Option<Range<Offset>> {
        self.extent.read().damaged.iter().find(|range| range.contains(&offset)).cloned()
    }

    /// Whether the last offsets are damaged.
    pub(crate) fn ends_damaged(&self) -> bool {
        let extent = self.extent.read();
        extent.damaged.iter().any(|range| range.end >= extent.end)
    }

    /// Changes the extent. Readers see either the old or the new one.
    pub(crate) fn update_extent<R>(&self, change: impl FnOnce(&mut Extent) -> R) -> R {
        change(&mut self.extent.write())
    }

    /// The log file. It is opened if no reader or appender has it open.
    pub(crate) fn open_file(&self, storage: &dyn Storage) -> Result<Arc<dyn StorageFile>, LogError> {
        let mut slot = self.file.lock();
        if let Some(file) = slot.as_ref().and_then(Weak::upgrade) {
            return Ok(file);
        }
        let file = storage.open(&self.log_name).map_err(|e| LogError::new("open", &self.log_name, e))?;
        *slot = Some(Arc::downgrade(&file));
        Ok(file)
    }

    /// Creates the log file.
    pub(crate) fn create_file(&self, storage: &dyn Storage) -> Result<Arc<dyn StorageFile>, LogError> {
        let file = storage.create(&self.log_name).map_err(|e| LogError::new("create", &self.log_name, e))?;
        *self.file.lock() = Some(Arc::downgrade(&file));
        Ok(file)
    }

    /// Uses `file` as the log file while it stays open. It may still have another name on disk.
    pub(crate) fn adopt_file(&self, file: &Arc<dyn StorageFile>) {
        *self.file.lock() = Some(Arc::downgrade(file));
    }

    /// Adds an index entry if the last one is at least `interval` bytes before it. Only has an effect on the active
    /// segment.
    pub(crate) fn maybe_index(&self, entry: IndexEntry, interval: u32) {
        if let IndexSlot::InMemory(index) = &mut *self.index.lock() {
            let due = index
                .newest_position()
                .is_none_or(|newest| u64::from(entry.file_position) >= newest + u64::from(interval));
            if due {
                index.push(entry);
            }
        }
    }

    /// Looks up a value in the index and loads the index if necessary. The caller keeps the loaded index in `held`
    /// while it reads this segment. An index that cannot be loaded is rebuilt from the log file. If that fails, too,
    /// the look-up returns the beginning of the file, which is slower but never wrong.
    pub(crate) fn look_up<R>(
        &self,
        storage: &dyn Storage,
        held: &mut Option<Arc<SegmentIndex>>,
        find: impl FnOnce(&SegmentIndex) -> R,
    ) -> R {
        let mut slot = self.index.lock();
        match &mut *slot {
            IndexSlot::InMemory(index) => find(index),
            IndexSlot::OnDisk(weak) => {
                let index = weak.upgrade().unwrap_or_else(|| {
                    let index = self.load_index(storage).or_else(|| self.rebuild_index(storage).ok());
                    Arc::new(index.unwrap_or_default())
                });
                *weak = Arc::downgrade(&index);
                find(held.insert(index))
            }
        }
    }

    /// The same without any wait. `None` unless the index is in memory.
    pub(crate) fn look_up_loaded<R>(&self, find: impl FnOnce(&SegmentIndex) -> R) -> Option<R> {
        match &*self.index.try_lock()? {
            IndexSlot::InMemory(index) => Some(find(index)),
            IndexSlot::OnDisk(weak) => weak.upgrade().map(|index| find(&index)),
        }
    }

    fn load_index(&self, storage: &dyn Storage) -> Option<SegmentIndex> {
        let content = small_file::read(storage, &file_names::index(self.base), INDEX_BYTES_MAX).ok()??;
        let (index, summary) = SegmentIndex::decode(&content)?;
        let extent = self.extent.read();
        (summary.base == self.base && summary.log_bytes <= extent.log_bytes).then_some(index)
    }

    fn rebuild_index(&self, storage: &dyn Storage) -> Result<SegmentIndex, LogError> {
        let file = self.open_file(storage)?;
        let extent = self.extent();
        let plan = WalkPlan::whole(&self.log_name, self.base, extent.log_bytes, extent.end);
        Ok(walk(&*file, &plan)?.index)
    }

    /// Loads the index into memory, so that it can grow. Rebuilds it if its file is unusable.
    pub(crate) fn hold_index(&self, storage: &dyn Storage) -> Result<(), LogError> {
        let mut slot = self.index.lock();
        if let IndexSlot::OnDisk(_) = &*slot {
            let index = match self.load_index(storage) {
                Some(index) => index,
                None => self.rebuild_index(storage)?,
            };
            *slot = IndexSlot::InMemory(index);
        }
        Ok(())
    }

    /// Writes the index and the summary of the segment to the index file. The next opening continues from there. As
    /// durable as [`small_file::replace`].
    pub(crate) fn snapshot_index(&self, storage: &dyn Storage) -> Result<(), LogError> {
        let summary = self.summary();
        let content = match &*self.index.lock() {
            IndexSlot::InMemory(index) => index.encode(&summary),
            IndexSlot::OnDisk(_) => return Ok(()),
        };
        small_file::replace(storage, &file_names::index(self.base), &content)
    }

    /// Frees the index in memory. The index file must be up to date.
    pub(crate) fn release_index(&self) {
        *self.index.lock() = IndexSlot::OnDisk(Weak::new());
    }

    fn summary(&self) -> Summary {
        let extent = self.extent.read();
        Summary {
            base: self.base,
            log_bytes: extent.log_bytes,
            end: extent.end,
            record_count: extent.record_count,
            times: extent.times,
        }
    }

    /// Reads the summary of the segment at `base` from its index file. `None` if the file is missing or damaged.
    pub(crate) fn load_summary(storage: &dyn Storage, base: Offset) -> Result<Option<Summary>, LogError> {
        let name = file_names::index(base);
        let file = match storage.open(&name) {
            Ok(file) => file,
            Err(error) if small_file::is_no_file(&error) => return Ok(None),
            Err(error) => return Err(LogError::new("open", &name, error)),
        };
        let mut head = [0; SUMMARY_BYTES];
        let read = file.read_at(&mut head, 0).map_err(|e| LogError::new("read", &name, e))?;
        Ok(head.get(..read).and_then(Summary::decode).filter(|summary| summary.base == base))
    }
}

/// More than the index of the largest segment needs, even with an entry for every batch.
const INDEX_BYTES_MAX: u64 = 1 << 30;
