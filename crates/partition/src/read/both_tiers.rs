//! Joins the archive and the local files into one log. Every read that may leave the local files asks here.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_commitlog::{LogView, TimeLookupError};
use liftbridge_types::{ArchivePointer, Offset, Timestamp};

use crate::archive_reads::ArchiveReads;
use crate::errors::SubscribeError;
use crate::partition::Partition;
use crate::read::position::TimeIndex;

type First = Result<Option<Range<Offset>>, TimeLookupError>;
type Last = Result<Range<Offset>, TimeLookupError>;

/// The answers to the lookups of one subscription: at most one for its start, and one for its stop.
#[derive(Default)]
pub(super) struct FoundTimes {
    pub(super) first: Cell<Option<First>>,
    pub(super) last: Cell<Option<Last>>,
}

impl TimeIndex for FoundTimes {
    fn first_at_or_after(&self, _time: Timestamp, _end: Offset) -> First {
        self.first.take().unwrap_or(Ok(None))
    }

    fn last_at_or_before(&self, _time: Timestamp, _end: Offset) -> Last {
        self.last.take().unwrap_or(Err(TimeLookupError::Empty))
    }
}

impl Partition {
    /// The first offset of the whole log.
    pub(super) fn log_start(&self, view: &LogView) -> Offset {
        let local_start = view.log_start();
        self.published_state().archived().map_or(local_start, |pointer| pointer.log_start(local_start))
    }

    /// The archive, if it has `offset` and the log has not removed it.
    pub(super) fn archive_with(
        &self,
        view: &LogView,
        offset: Offset,
    ) -> Option<(Arc<ArchivePointer>, &dyn ArchiveReads)> {
        let pointer = self.published_state().archived()?;
        let has_it = pointer.offsets().contains(&offset) && pointer.log_start(view.log_start()) <= offset;
        has_it.then_some((pointer, self.context.server.archive.as_deref()?))
    }

    /// The messages that only the archive has, if there are any.
    pub(super) fn before_files(&self, view: &LogView) -> Option<(ArchivePointer, &dyn ArchiveReads)> {
        let end = view.log_start();
        let (pointer, archive) = self.archive_with(view, end.previous()?)?;
        Some((ArchivePointer { end, ..Arc::unwrap_or_clone(pointer) }, archive))
    }

    /// Corrects what the local files have answered about the first record at or after `time`.
    pub(super) async fn first_in_both(
        &self,
        view: &LogView,
        time: Timestamp,
        local: First,
    ) -> Result<First, SubscribeError> {
        // An earlier record in the files proves that the archive has only earlier ones, too.
        let is_final = match &local {
            Ok(Some(found)) => found.start > view.log_start(),
            Ok(None) => view.log_start() < view.log_end(),
            Err(error) => !matches!(error, TimeLookupError::Empty),
        };
        let Some((pointer, archive)) = self.before_files(view).filter(|_| !is_final) else { return Ok(local) };
        let found = archive.find_time(pointer, time).await.map_err(|reason| SubscribeError::Archive { reason })?;
        Ok(found.map_or(local, |offset| Ok(Some(offset..offset.next()))))
    }

    /// The same for the last record at or before `time`.
    pub(super) async fn last_in_both(
        &self,
        view: &LogView,
        time: Timestamp,
        local: Last,
    ) -> Result<Last, SubscribeError> {
        let is_final = !matches!(local, Err(TimeLookupError::Empty | TimeLookupError::BeforeBeginning));
        let Some((pointer, archive)) = self.before_files(view).filter(|_| !is_final) else { return Ok(local) };
        let (offsets, later) = (pointer.offsets(), Timestamp::from_nanos(time.as_nanos().saturating_add(1)));
        let found = archive.find_time(pointer, later).await.map_err(|reason| SubscribeError::Archive { reason })?;
        let last = found.unwrap_or(offsets.end).previous().filter(|last| *last >= offsets.start);
        Ok(last.map(|last| last..last.next()).ok_or(TimeLookupError::BeforeBeginning))
    }
}
