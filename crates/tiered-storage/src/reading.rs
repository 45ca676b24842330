//! Reads blocks for subscribers, and finds messages by time.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_commitlog::{Batch, BatchHeader, KeyError, TimeGoal, TimedOffset};
use liftbridge_types::{ArchivePointer, LeaderEpoch, Offset, Timestamp};

use crate::archives::{Archives, DOWNLOADS_MAX};
use crate::cache::Download;
use crate::error::ArchiveError;
use crate::format::{Span, sealing_place};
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

    fn lost(offsets: Range<Offset>, error: ArchiveError) -> Result<Self, ArchiveError> {
        if error.is_loss() { Ok(Self { offsets, batches: Arc::default(), loss: Some(error) }) } else { Err(error) }
    }
}

impl Archives {
    /// The block with `offset`. Up to `ahead` later blocks are fetched in the background. Cancel safe: downloads go on.
    ///
    /// # Errors
    /// When the store does not answer, or a master key is missing. Lost messages are no error.
    pub async fn block(&self, pointer: &ArchivePointer, offset: Offset, ahead: usize) -> Result<Block, ArchiveError> {
        let wanted = offset..pointer.end;
        let spans = match self.spans(&pointer.starting_at(offset)).await {
            Ok(spans) => spans,
            Err(error) => return Block::lost(pointer.offsets(), error),
        };
        let unlisted = || ArchiveError::Other(format!("the manifest does not list offset {offset}"));
        let (first, later) = spans.split_first().ok_or_else(unlisted)?;
        let mut blocks = match self.blocks_of(first, &wanted).await {
            Ok(blocks) => blocks,
            Err(error) => return Block::lost(first.offsets.start..first.offsets.end.min(pointer.end), error),
        };
        let block = blocks.first().filter(|block| block.offsets.contains(&offset)).cloned().ok_or_else(unlisted)?;
        let download = self.fetch(&block, false);
        blocks.extend(later.iter().take(ahead).cloned());
        self.fetch_ahead(blocks.into_iter().skip(1).take(ahead).collect(), wanted);
        match download.await {
            Ok(batches) => Ok(Block { offsets: block.offsets, batches, loss: None }),
            Err(error) => Block::lost(block.offsets, error),
        }
    }

    /// Begins the downloads of the next blocks. A reader meets their errors when it gets there.
    fn fetch_ahead(&self, spans: Vec<Span>, offsets: Range<Offset>) {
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
                    drop(archives.fetch(&block, true));
                }
            }
            Some(())
        });
    }

    fn fetch(&self, block: &Span, is_ahead: bool) -> Download<Arc<[Batch]>> {
        let (archives, span) = (self.clone(), block.clone());
        let download = async move {
            let batches = archives.download_block(&span).await?;
            let bytes = span.place.length as usize + batches.len() * size_of::<Batch>();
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
            let bytes = self.download(block.place).await?;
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
