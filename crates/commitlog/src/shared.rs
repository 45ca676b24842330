//! State that the appender and the readers of one log share: the list of segments, the ends of the log and the newest
//! batches in memory. Only the appender changes it. Readers use a snapshot and check again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use liftbridge_types::Offset;
use parking_lot::RwLock;

use crate::segment::Segment;
use crate::storage::Storage;
use crate::tail::Tail;
use crate::transactions::Transactions;

/// The segments of a log, ascending. The last one receives appends.
pub(crate) type Segments = Arc<[Arc<Segment>]>;

/// The state shared by the appender and the readers of one log.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) storage: Arc<dyn Storage>,
    segments: RwLock<Segments>,
    pub(crate) tail: RwLock<Tail>,
    /// `None` if the log never had a transaction.
    pub(crate) transactions: RwLock<Option<Transactions>>,
    log_start: AtomicU64,
    log_end: AtomicU64,
    durable_end: AtomicU64,
    /// Compaction has removed every older record that a record before this offset replaced.
    compared_end: AtomicU64,
    deleted: AtomicBool,
}

impl Shared {
    /// The state of a log with these segments that is durable up to `log_end`.
    pub(crate) fn new(
        storage: Arc<dyn Storage>,
        segments: Vec<Arc<Segment>>,
        log_start: Offset,
        log_end: Offset,
    ) -> Self {
        Self {
            storage,
            segments: RwLock::new(segments.into()),
            tail: RwLock::new(Tail::default()),
            transactions: RwLock::default(),
            log_start: AtomicU64::new(log_start.get()),
            log_end: AtomicU64::new(log_end.get()),
            durable_end: AtomicU64::new(log_end.get()),
            compared_end: AtomicU64::new(0),
            deleted: AtomicBool::new(false),
        }
    }

    /// The current segments.
    pub(crate) fn segments(&self) -> Segments {
        self.segments.read().clone()
    }

    /// Replaces the list of segments.
    pub(crate) fn replace_segments(&self, segments: Vec<Arc<Segment>>) {
        *self.segments.write() = segments.into();
    }

    /// The first offset that the log still keeps.
    pub(crate) fn log_start(&self) -> Offset {
        Offset::new(self.log_start.load(Ordering::Acquire))
    }

    pub(crate) fn set_log_start(&self, offset: Offset) {
        self.log_start.store(offset.get(), Ordering::Release);
    }

    /// The offset that the next record gets. It is set after the records before it were written to their segment.
    pub(crate) fn log_end(&self) -> Offset {
        Offset::new(self.log_end.load(Ordering::Acquire))
    }

    pub(crate) fn set_log_end(&self, offset: Offset) {
        self.log_end.store(offset.get(), Ordering::Release);
    }

    /// Compaction has removed every older record that a record before this offset replaced.
    pub(crate) fn compared_end(&self) -> Offset {
        Offset::new(self.compared_end.load(Ordering::Acquire))
    }

    pub(crate) fn set_compared_end(&self, offset: Offset) {
        self.compared_end.store(offset.get(), Ordering::Release);
    }

    /// The end of the records that are on stable storage.
    pub(crate) fn durable_end(&self) -> Offset {
        Offset::new(self.durable_end.load(Ordering::Acquire))
    }

    pub(crate) fn set_durable_end(&self, offset: Offset) {
        self.durable_end.store(offset.get(), Ordering::Release);
    }

    /// Whether the log was deleted.
    pub(crate) fn is_deleted(&self) -> bool {
        self.deleted.load(Ordering::Acquire)
    }

    pub(crate) fn mark_deleted(&self) {
        self.deleted.store(true, Ordering::Release);
        self.tail.write().clear();
    }
}

/// The index of the segment that contains `offset`. For an offset in a gap between segments, this is the segment
/// before the gap. For an offset before all segments, it is the first one. `None` if there are no segments.
pub(crate) fn segment_for(segments: &[Arc<Segment>], offset: Offset) -> Option<usize> {
    let after = segments.partition_point(|segment| segment.base() <= offset);
    after.checked_sub(1).or(if segments.is_empty() { None } else { Some(0) })
}
