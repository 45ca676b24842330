//! The reads of a subscription that go to the archive.

use std::ops::Range;

use liftbridge_types::Offset;

use super::{Subscription, bytes_of, fetched};
use crate::archive_reads::{ArchivedBlock, ReadClient};
use crate::errors::SubscriptionEnd;
use crate::read::position::ReadRange;

/// The most blocks that are fetched ahead. The archive also bounds their bytes.
const AHEAD_MAX: usize = 8;

/// One subscription's use of the archive.
#[derive(Debug, Default)]
pub(super) struct ColdRead {
    /// The block that it reads. It keeps the block, so that the cache cannot take it away.
    block: Option<ArchivedBlock>,
    /// How many blocks to fetch ahead. It grows with each block, so a reader of a few messages causes one fetch.
    ahead: usize,
    /// Offsets that are damaged in the local files.
    pub(super) damaged_here: Range<Offset>,
    /// Set if the subscription lasts only for one request of this client.
    client: Option<ReadClient>,
    /// Whether the block of that request is not in memory yet.
    is_on_its_way: bool,
}

impl ColdRead {
    /// The subscription reads local files again.
    pub(super) fn leave(&mut self) {
        (self.block, self.ahead) = (None, 0);
    }
}

impl Subscription {
    /// Makes it one request of a client that comes back. [`Self::next_committed`] then does not wait for the archive,
    /// and [`Self::committed`] does.
    pub fn serve_one_request(&mut self, client: ReadClient) {
        self.cold.client = Some(client);
    }

    /// Whether a single request has to end here: its block is on its way, or read to its end.
    pub(super) fn is_request_served(&self) -> bool {
        let is_read = |block: &ArchivedBlock| self.next_offset().is_some_and(|next| next >= block.offsets.end);
        self.cold.client.is_some() && (self.cold.is_on_its_way || self.cold.block.as_ref().is_some_and(is_read))
    }

    /// Waits until the start of `span` can be read without waiting for the archive.
    pub(super) async fn wait_for_archive(&self, span: &Range<Offset>) {
        if let Some((offset, client)) = self.next_in_archive(span).zip(self.cold.client) {
            self.partition.wait_for_block(offset, client).await;
        }
    }

    /// Gets the block that has `offset`, unless a single request would have to wait for it.
    async fn fetch_block(&mut self, offset: Offset, reverse: bool) -> Result<(), String> {
        // The client's next request would not know of damage in the local files, so it could not wait for this block.
        if let Some(client) = self.cold.client.filter(|_| offset < self.view.log_start()) {
            self.cold.block = self.partition.block_at_hand(&self.view, offset, client);
            self.cold.is_on_its_way = self.cold.block.is_none();
            return self.partition.archive_outage().filter(|_| self.cold.is_on_its_way).map_or(Ok(()), Err);
        }
        let Some((pointer, archive)) = self.partition.archive_with(&self.view, offset) else { return Ok(()) };
        self.cold.block = Some(archive.block(pointer, offset, if reverse { 0 } else { self.cold.ahead }).await?);
        self.cold.ahead = (2 * self.cold.ahead).clamp(2, AHEAD_MAX);
        Ok(())
    }

    /// The next offset of `span`, if it has to be read from the archive.
    pub(super) fn next_in_archive(&self, span: &Range<Offset>) -> Option<Offset> {
        let is_missing_here =
            |offset: &Offset| *offset < self.view.log_start() || self.cold.damaged_here.contains(offset);
        let next = match self.range {
            ReadRange::Forward { .. } => Some(span.start).filter(is_missing_here)?.max(self.log_start()),
            ReadRange::Reverse { .. } => span.end.previous()?,
        };
        let is_cold = span.contains(&next) && is_missing_here(&next);
        (is_cold && self.partition.archive_with(&self.view, next).is_some()).then_some(next)
    }

    /// Makes the next chunk of the block that has `offset`. Cancel safe.
    pub(super) async fn read_archive(&mut self, offset: Offset, span: Range<Offset>) -> Result<(), SubscriptionEnd> {
        let reverse = matches!(self.range, ReadRange::Reverse { .. });
        self.reader = None;
        self.cold.block.take_if(|block| !block.offsets.contains(&offset));
        let Some(block) = &self.cold.block else {
            // Retention may move on meanwhile, so the caller looks again.
            return self.fetch_block(offset, reverse).await.map_err(|reason| SubscriptionEnd::Archive {
                reason: format!("{reason}. This server has the messages from offset {} on", self.view.log_start()),
            });
        };
        let span = span.start.max(block.offsets.start)..span.end.min(block.offsets.end);
        match block.take(offset, reverse, self.form.read_bytes_target()) {
            Ok(batches) => {
                let share = self.partition.context.server.read_budget.share(self.owner(), bytes_of(&batches));
                self.take_in(&span, fetched(&span, self.form, batches, share))
            }
            // The local files may have the end of a lost block.
            Err(lost) if offset < self.view.log_start() => {
                Err(self.data_loss(&(lost.start..lost.end.min(self.view.log_start()))))
            }
            Err(lost) => Err(self.data_loss(&(lost.start..lost.end.min(self.cold.damaged_here.end)))),
        }
    }
}
