//! Reads blocks for subscribers, and finds messages by time and by epoch.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_commitlog::{Batch, BatchHeader, KeyError, TimeGoal, TimedOffset};
use liftbridge_types::{ArchivePointer, LeaderEpoch, Offset, Timestamp};
use tokio::sync::futures::Notified;
use tokio::time::Instant;

use crate::archives::{Archives, DOWNLOADS_MAX};
use crate::cache::{Download, Pinned};
use crate::error::ArchiveError;
use crate::format::{Span, sealing_place};
use crate::holds::{Holder, Stage, Want};
use crate::metrics::{CACHE_HITS, CACHE_MISSES};

/// The most bytes that are fetched ahead for one reader.
const AHEAD_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// Downloads that are left to readers that wait.
const DOWNLOADS_RESERVED: usize = 4;

/// The batches of some offsets.
#[derive(Clone, Debug)]
pub struct Block {
    /// The offsets that count. One that no batch covers is lost.
    pub offsets: Range<Offset>,
    /// Ascending.
    pub batches: Arc<[Batch]>,
    /// Why all of the offsets are lost, if an object is.
    pub loss: Option<ArchiveError>,
}

impl Block {
    /// Whether every offset has its batch.
    pub fn is_whole(&self) -> bool {
        let follow = |end: Offset, batch: &Batch| {
            if batch.header().base_offset <= end { batch.header().end_offset() } else { end }
        };
        self.batches.iter().fold(self.offsets.start, follow) >= self.offsets.end
    }

    fn of(offsets: Range<Offset>, downloaded: Result<Arc<[Batch]>, ArchiveError>) -> Result<Self, ArchiveError> {
        match downloaded {
            Ok(batches) => Ok(Self { offsets, batches, loss: None }),
            Err(error) => Self::lost(offsets, error),
        }
    }

    fn lost(offsets: Range<Offset>, error: ArchiveError) -> Result<Self, ArchiveError> {
        if error.is_loss() { Ok(Self { offsets, batches: Arc::default(), loss: Some(error) }) } else { Err(error) }
    }
}

type BlockDownload = Download<Arc<[Batch]>>;

/// A block that stays in the cache, or the error of its download until the reader has seen it.
#[derive(Debug)]
pub(crate) struct HeldBlock {
    download: BlockDownload,
    /// The offset that the reader asked for first. `None` = the block was fetched ahead.
    asked: Option<Offset>,
    _pinned: Pinned<Arc<[Batch]>>,
}

/// Where the manifest has an offset.
enum Listed {
    /// In `block`. The spans after it are `later`.
    At {
        block: Span,
        later: Vec<Span>,
    },
    Lost(Block),
}

impl Archives {
    /// The block with `offset`. Up to `ahead` later blocks are fetched in the background. Cancel safe: downloads go on.
    ///
    /// # Errors
    /// When the store does not answer, or a master key is missing. Lost messages are no error.
    pub async fn block(&self, pointer: &ArchivePointer, offset: Offset, ahead: usize) -> Result<Block, ArchiveError> {
        let (block, later) = match self.list(pointer, offset, ahead).await? {
            Listed::At { block, later } => (block, later),
            Listed::Lost(lost) => return Ok(lost),
        };
        let download = self.fetch(&block, false);
        // This reader keeps its block itself. Only the blocks ahead of it need a hold.
        let holder = Holder { client: u64::MAX, partition: 0, may_browse: false };
        self.end_holds(holder, |want| want.place == block.place);
        self.fetch_ahead(later, offset..pointer.end, holder);
        Block::of(block.offsets, download.await)
    }

    /// The same for a reader that does not keep the block. The cache keeps it until [`Self::pass`], even if this call
    /// is cancelled. `None` = the cache has no room yet, see [`Self::room`].
    ///
    /// # Errors
    /// As [`Self::block`].
    pub async fn held_block(
        &self,
        pointer: &ArchivePointer,
        offset: Offset,
        ahead: usize,
        holder: Holder,
    ) -> Result<Option<Block>, ArchiveError> {
        self.pass(holder, offset);
        let (block, later) = match self.list(pointer, offset, ahead).await? {
            Listed::At { block, later } => (block, later),
            Listed::Lost(lost) => return Ok(Some(lost)),
        };
        let want = want_of(&block, holder, Stage::Unread);
        let held = self.hold(&block, want, Some(offset));
        let Some((download, asked)) = held.or_else(|| Some((self.0.blocks.peek(block.place)?, None))) else {
            return Ok(None);
        };
        let downloaded = download.await;
        match &downloaded {
            Ok(batches) => {
                let read = Want { stage: Stage::Read, bytes: memory_of(&block, batches), ..want };
                if self.0.holds.lock().renew(read, Instant::now()) && !(holder.may_browse && asked == Some(offset)) {
                    self.fetch_ahead(later, offset..pointer.end, holder);
                }
            }
            Err(_) => self.end_holds(holder, |want| want.place == block.place),
        }
        Block::of(block.offsets, downloaded).map(Some)
    }

    /// The reader needs no offset before `next` any more. A holder that browses passes only the block that ends there,
    /// because its earlier blocks may be those of another reader.
    pub fn pass(&self, holder: Holder, next: Offset) {
        self.end_holds(holder, |want| want.end == next || want.end < next && !holder.may_browse);
    }

    /// Becomes ready when a reader has passed a block. Holds also end with time, which this does not report.
    pub fn room(&self) -> Notified<'_> {
        self.0.room.notified()
    }

    fn end_holds(&self, holder: Holder, is_over: impl Fn(&Want) -> bool) {
        let mut holds = self.0.holds.lock();
        holds.pass_time(Instant::now());
        if holds.end(holder, is_over) {
            self.0.room.notify_waiters();
        }
    }

    /// The download of the held block, and [`HeldBlock::asked`]. `None` = there is no room.
    fn hold(&self, block: &Span, want: Want, asked: Option<Offset>) -> Option<(BlockDownload, Option<Offset>)> {
        let begin = || HeldBlock {
            asked,
            _pinned: self.0.blocks.pin(block.place),
            download: self.fetch(block, want.stage == Stage::Ahead),
        };
        self.0.holds.lock().ask(want, Instant::now(), begin).map(|held| (held.download.clone(), held.asked))
    }

    /// Finds the block with `offset`, and up to `ahead` spans after it.
    async fn list(&self, pointer: &ArchivePointer, offset: Offset, ahead: usize) -> Result<Listed, ArchiveError> {
        let spans = match self.spans(&pointer.starting_at(offset)).await {
            Ok(spans) => spans,
            Err(error) => return Block::lost(pointer.offsets(), error).map(Listed::Lost),
        };
        let unlisted = || ArchiveError::Other(format!("the manifest does not list offset {offset}"));
        let (first, later) = spans.split_first().ok_or_else(unlisted)?;
        let mut blocks = match self.blocks_of(first, &(offset..pointer.end)).await {
            Ok(blocks) => blocks.into_iter(),
            Err(error) => {
                return Block::lost(first.offsets.start..first.offsets.end.min(pointer.end), error).map(Listed::Lost);
            }
        };
        let block = blocks.next().filter(|block| block.offsets.contains(&offset)).ok_or_else(unlisted)?;
        Ok(Listed::At { block, later: blocks.chain(later.iter().cloned()).take(ahead).collect() })
    }

    /// Begins the downloads of the next blocks, as far as the cache can hold them. A reader meets their errors when it
    /// gets there.
    fn fetch_ahead(&self, spans: Vec<Span>, offsets: Range<Offset>, holder: Holder) {
        if spans.is_empty() {
            return;
        }
        let archives = self.clone();
        tokio::spawn(async move {
            let cache = &archives.0.blocks;
            let (mut count, mut room) = (spans.len(), AHEAD_BYTES_MAX.min(cache.bytes_max() as u64 / 4));
            for span in &spans {
                for block in archives.blocks_of(span, &offsets).await.ok()? {
                    (count, room) = (count.checked_sub(1)?, room.checked_sub(block.place.length.into())?);
                    (cache.download_count() < DOWNLOADS_MAX - DOWNLOADS_RESERVED).then_some(())?;
                    drop(archives.hold(&block, want_of(&block, holder, Stage::Ahead), None)?);
                }
            }
            Some(())
        });
    }

    fn fetch(&self, block: &Span, is_ahead: bool) -> BlockDownload {
        let (archives, span) = (self.clone(), block.clone());
        let download = async move {
            let batches = archives.download_block(&span).await?;
            let bytes = memory_of(&span, &batches);
            Ok((batches, Some(bytes)))
        };
        let (download, is_known) = self.0.blocks.get(block.place, is_ahead, download);
        if !(is_known && is_ahead) {
            metrics::counter!(if is_known { CACHE_HITS } else { CACHE_MISSES }).increment(1);
        }
        download
    }

    /// The batches of a block that verify, from the store itself.
    pub(crate) async fn download_block(&self, block: &Span) -> Result<Arc<[Batch]>, ArchiveError> {
        let mut batches = Vec::new();
        // The first answer may have been damaged on its way.
        for _ in 0..2 {
            let bytes = self.download(block.place, &self.0.block_turns).await?;
            let is_whole;
            (batches, is_whole) = self.decode_block(block, bytes)?;
            if is_whole {
                return Ok(batches.into());
            }
        }
        tracing::error!(error = %self.damaged(block.place), start = %block.offsets.start, end = %block.offsets.end,
            "archived messages are damaged");
        Ok(batches.into())
    }

    /// The batches that verify, and whether all do.
    fn decode_block(&self, block: &Span, mut rest: Bytes) -> Result<(Vec<Batch>, bool), ArchiveError> {
        let mut is_whole = rest.len() == block.place.length as usize;
        if !block.key.is_empty() {
            match self.0.keys.open_apart(&sealing_place(block.place), &block.key, &rest) {
                Ok(plain) => rest = plain.into(),
                Err(KeyError::Damaged) => return Ok((Vec::new(), false)),
                Err(error) => return Err(error.into()),
            }
        }
        let (mut batches, mut end) = (Vec::new(), block.offsets.start);
        while let Ok(leader_part) = BatchHeader::peek(&rest) {
            let bytes = rest.split_to(rest.len().min(leader_part.bytes as usize));
            match Batch::verify(&bytes) {
                Ok(batch) if batch.header().base_offset >= end => {
                    end = batch.header().end_offset();
                    // The epochs of another cluster may be above all of this one, and Kafka's clients compare them.
                    let is_foreign = block.place.object.archive != self.own_id();
                    batches.push(if is_foreign { batch.with_leader_epoch(LeaderEpoch::default()) } else { batch });
                }
                _ => is_whole = false,
            }
        }
        Ok((batches, is_whole && rest.is_empty()))
    }

    /// The first offset whose message was stored at or after `time`. If lost messages may hide it, the first of them.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub async fn find_time(&self, pointer: &ArchivePointer, time: Timestamp) -> Result<Option<Offset>, ArchiveError> {
        let in_block = |block: &Block, offsets: &Range<Offset>| {
            let mut end = offsets.start;
            for batch in block.batches.iter().filter(|batch| batch.header().end_offset() > offsets.start) {
                let is_late = batch.header().latest_time() >= time;
                if is_late && batch.header().base_offset > end {
                    break;
                }
                let records = is_late.then(|| batch.records().flatten()).into_iter().flatten();
                if let Some(found) =
                    records.filter(|record| record.time >= time).find(|it| offsets.contains(&it.offset))
                {
                    return Some(found.offset);
                }
                end = batch.header().end_offset();
            }
            Some(end).filter(|end| *end < offsets.end)
        };
        self.search(pointer, |span| span.newest_time >= time, in_block).await
    }

    /// Finds a message by the time that Kafka's consumers see. Lost messages are skipped.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub async fn find_client_time(
        &self,
        pointer: &ArchivePointer,
        goal: TimeGoal,
    ) -> Result<Option<TimedOffset>, ArchiveError> {
        let time = match goal {
            TimeGoal::AtOrAfter(time) => time,
            TimeGoal::Latest => {
                self.spans_or_loss(pointer).await?.iter().map(|span| span.client_time).fold(0, i64::max)
            }
        };
        let in_block = |block: &Block, offsets: &Range<Offset>| {
            let mut late = block.batches.iter().filter(|batch| batch.latest_client_time() >= time);
            late.find_map(|batch| batch.find_client_time(time, offsets))
        };
        self.search(pointer, |span| span.client_time >= time, in_block).await
    }

    /// The offset before which all messages are of `epoch` or earlier, at most `end`. Lost ones count as later.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub async fn end_of_epoch(
        &self,
        pointer: &ArchivePointer,
        epoch: LeaderEpoch,
        end: Offset,
    ) -> Result<Offset, ArchiveError> {
        let (mut low, mut high) = (pointer.start.min(end), pointer.end.min(end));
        // The last message usually answers it.
        let mut probe = high.previous().unwrap_or_default();
        while low < high {
            let block = self.block(pointer, probe, 0).await?;
            let headers = block.batches.iter().map(Batch::header);
            // Compaction leaves offsets without a batch. These count for the batch before them, or for the first one.
            match headers.clone().rfind(|it| it.base_offset <= probe).or_else(|| headers.clone().next()) {
                Some(it) if it.leader_epoch <= epoch => low = it.end_offset().clamp(probe.plus(1), high),
                Some(it) => high = it.base_offset.clamp(low, probe),
                None => high = probe,
            }
            probe = low.plus(high.since(low) / 2);
        }
        Ok(low)
    }

    /// The first result of `in_block` among the blocks that may have one.
    async fn search<T>(
        &self,
        pointer: &ArchivePointer,
        may_have: impl Fn(&Span) -> bool,
        in_block: impl Fn(&Block, &Range<Offset>) -> Option<T>,
    ) -> Result<Option<T>, ArchiveError> {
        let mut spans = self.spans_or_loss(pointer).await?;
        spans.retain(&may_have);
        for span in spans {
            let mut blocks = self.blocks_or_loss(&span, &pointer.offsets()).await?;
            blocks.retain(&may_have);
            for span in blocks {
                let offsets = span.offsets.start.max(pointer.start)..span.offsets.end;
                if let Some(found) = in_block(&self.block(pointer, offsets.start, 0).await?, &offsets) {
                    return Ok(Some(found));
                }
            }
        }
        Ok(None)
    }
}

fn want_of(block: &Span, holder: Holder, stage: Stage) -> Want {
    Want { holder, place: block.place, end: block.offsets.end, bytes: memory_of(block, &[]), stage }
}

fn memory_of(block: &Span, batches: &[Batch]) -> usize {
    block.place.length as usize + size_of_val(batches)
}
