//! Joins the archive and the local files into one log. Every read that may leave the local files asks here.

use std::cell::Cell;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use liftbridge_commitlog::{LogView, TimeLookupError};
use liftbridge_types::{ArchivePointer, Offset, Timestamp};

use crate::archive_reads::{ArchiveReads, ArchivedBlock, ComingBlock, ReadClient, ReturningReader};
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
        self.published_state().log_start(view)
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

    /// The archived block with `offset`, if it is in memory. Otherwise its download goes on, and the client can wait
    /// with [`Self::wait_for_block`].
    pub(super) fn block_at_hand(&self, view: &LogView, offset: Offset, client: ReadClient) -> Option<ArchivedBlock> {
        // Without `unconstrained`, a task that has used up its turn would find no block at hand.
        let block = std::pin::pin!(tokio::task::unconstrained(self.held_block(view, offset, client)?));
        let Poll::Ready(block) = block.poll(&mut Context::from_waker(Waker::noop())) else { return None };
        if block.batches.is_empty() {
            // The block is lost. The next read asks the store again, because its object may be brought back.
            self.pass_blocks(block.offsets.end, client);
        }
        Some(block)
    }

    /// Waits until the archived block with `offset` is in memory. The caller limits the time, and then asks for
    /// [`Self::archive_outage`]. Cancel safe.
    pub async fn wait_for_block(&self, offset: Offset, client: ReadClient) {
        if let Some(block) = self.readable().ok().and_then(|(_, view)| self.held_block(&view, offset, client)) {
            block.await;
        }
    }

    /// Why the store has failed for longer than a reader waits, if it has.
    pub fn archive_outage(&self) -> Option<String> {
        self.context.server.archive.as_ref()?.outage()
    }

    /// Frees the archived blocks before `next` that are held for this client.
    pub fn pass_blocks(&self, next: Offset, client: ReadClient) {
        if let Some(archive) = self.published_state().archived().and(self.context.server.archive.as_ref()) {
            archive.pass(ReturningReader { client, route: self.route() }, next);
        }
    }

    fn held_block(&self, view: &LogView, offset: Offset, client: ReadClient) -> Option<ComingBlock> {
        let (pointer, archive) = self.archive_with(view, offset)?;
        Some(archive.held_block(pointer, offset, ReturningReader { client, route: self.route() }))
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
