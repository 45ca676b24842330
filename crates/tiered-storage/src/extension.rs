//! Adds batches to the archived messages of a partition, and writes the next manifest.
//!
//! The manifest has the newest blocks itself, and links to leaves with the older ones. Small leaves are joined. So a
//! round writes a few kilobytes for each partition, and any block is found with two requests.

use std::collections::BTreeSet;

use liftbridge_commitlog::{Batch, KeyRing};
use liftbridge_types::{ArchivePointer, Offset, Place};

use crate::archives::Archives;
use crate::error::ArchiveError;
use crate::format::{Span, encode_manifest, sealing_place, total};
use crate::packer::Packer;

/// The most bytes of a block, unless a single batch is larger. A reader fetches a block with one request.
const BLOCK_BYTES_TARGET: usize = 4 * 1024 * 1024;
/// So many blocks in a manifest become a leaf.
const LOOSE_BLOCKS_MAX: usize = 16;
const LEAF_BLOCKS_MAX: usize = 4096;
/// The last links are joined once so many of them have fewer blocks than this.
const JOINS: [(usize, u32); 2] = [(16, 256), (32, 4096)];

/// The next pointer of one partition, while its blocks are written.
#[derive(Debug)]
pub struct Extension {
    archives: Archives,
    before: ArchivePointer,
    is_encrypted: bool,
    /// Whether the manifest and all leaves are written anew.
    rewrites: bool,
    blocks: Vec<Span>,
    /// The block that is being filled. Its offsets begin at the end of the last block.
    open: Span,
    content: Vec<u8>,
}

impl Extension {
    /// Continues at the end of `before`.
    pub fn new(archives: &Archives, before: ArchivePointer, is_encrypted: bool) -> Self {
        let open = empty_block(before.end);
        Self {
            archives: archives.clone(),
            before,
            is_encrypted,
            rewrites: false,
            blocks: Vec::new(),
            open,
            content: Vec::new(),
        }
    }

    /// Says whether the manifest and all leaves are written anew, even without a new batch.
    pub(crate) fn rewriting(self, rewrites: bool) -> Self {
        Self { rewrites, ..self }
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Offset {
        self.open.offsets.end
    }

    /// Adds a batch that begins at [`Self::end`] or later. Offsets in between count as lost.
    ///
    /// # Errors
    /// When an upload fails, or there is no master key.
    pub async fn push(&mut self, packer: &mut Packer, batch: &Batch) -> Result<(), ArchiveError> {
        if !self.content.is_empty() && self.content.len() + batch.bytes().len() > BLOCK_BYTES_TARGET {
            self.close_block(packer).await?;
        }
        self.content.extend_from_slice(batch.bytes());
        let (open, header) = (&mut self.open, batch.header());
        open.offsets.end = header.end_offset();
        open.messages += u64::from(header.record_count);
        open.newest_time = open.newest_time.max(header.latest_time());
        open.client_time = open.client_time.max(batch.latest_client_time());
        Ok(())
    }

    async fn close_block(&mut self, packer: &mut Packer) -> Result<(), ArchiveError> {
        let extra = if self.is_encrypted { KeyRing::SEALING_BYTES } else { 0 };
        let next = empty_block(self.end());
        let mut block = std::mem::replace(&mut self.open, next);
        (block.place, block.bytes) = (packer.reserve(self.content.len() + extra).await?, self.content.len() as u64);
        if self.is_encrypted {
            let (key, sealed) = self.archives.0.keys.seal_apart(&sealing_place(block.place), &self.content)?;
            (block.key, self.content) = (key.into(), sealed);
        }
        packer.push(&self.content);
        self.content.clear();
        self.blocks.push(block);
        Ok(())
    }

    /// Writes the manifest. The pointer may be used once the packer is flushed. With `rewraps`, all data keys are
    /// wrapped with the current master key.
    ///
    /// # Errors
    /// When the former manifest cannot be read, or an upload fails.
    pub async fn finish(mut self, packer: &mut Packer, rewraps: bool) -> Result<ArchivePointer, ArchiveError> {
        if !self.content.is_empty() {
            self.close_block(packer).await?;
        }
        let rewrites = self.rewrites || rewraps;
        if self.blocks.is_empty() && !(rewrites && self.before.manifest.is_some()) {
            return Ok(self.before);
        }
        let (mut spans, mut loose) = self.former_spans(rewrites).await?;
        // A link here stands for a lost manifest. If it comes back, its blocks still need their old keys.
        let keeps_keys = !rewraps || loose.iter().any(Span::is_link);
        let mut master_keys = BTreeSet::from_iter(self.before.master_keys.iter().filter(|_| keeps_keys).cloned());
        for block in loose.iter_mut().filter(|block| rewraps && !block.key.is_empty()) {
            block.key = self.archives.0.keys.rewrap_apart(&sealing_place(block.place), &block.key)?.into();
        }
        loose.extend(self.blocks.iter().cloned());
        master_keys.extend(loose.iter().filter_map(|block| KeyRing::sealed_by(&block.key)));
        if loose.len() < LOOSE_BLOCKS_MAX {
            spans.extend(loose);
        } else {
            for leaf in loose.chunks(LEAF_BLOCKS_MAX) {
                spans.push(Span::link(leaf, write_manifest(packer, leaf).await?));
            }
        }
        let (place, before) = (write_manifest(packer, &spans).await?, &self.before);
        self.archives.remember(place, spans);
        let first_new = self.blocks.first().filter(|_| before.manifest.is_none());
        Ok(ArchivePointer {
            manifest: Some(place),
            end: self.end(),
            bytes: before.bytes + total(&self.blocks, |block| block.bytes),
            messages: before.messages + total(&self.blocks, |block| block.messages),
            oldest_time: first_new.map_or(before.oldest_time, |block| block.newest_time),
            newest_time: self.blocks.last().map_or(before.newest_time, |block| block.newest_time),
            master_keys: master_keys.into_iter().collect(),
            ..before.clone()
        })
    }

    /// The links that stay as they are, and all blocks after them.
    async fn former_spans(&self, opens_all: bool) -> Result<(Vec<Span>, Vec<Span>), ArchiveError> {
        let mut links = self.archives.spans_or_loss(&self.before).await?;
        let whole_count = links.iter().take_while(|span| span.is_link() && span.offsets.end <= self.before.end).count();
        let joined_count = JOINS.iter().filter_map(|(count_min, size)| {
            let small = links.iter().take(whole_count).rev().take_while(|link| link.linked_count < *size);
            Some(small.count()).filter(|count| count >= count_min)
        });
        let kept_count = if opens_all { 0 } else { whole_count - joined_count.max().unwrap_or(0) };
        let mut blocks = Vec::new();
        for span in links.split_off(kept_count) {
            blocks.extend(self.archives.blocks_or_loss(&span, &self.before.offsets()).await?);
        }
        Ok((links, blocks))
    }
}

fn empty_block(start: Offset) -> Span {
    Span { offsets: start..start, ..Span::link(&[], Place::default()) }
}

async fn write_manifest(packer: &mut Packer, spans: &[Span]) -> Result<Place, ArchiveError> {
    let bytes = encode_manifest(spans);
    let place = packer.reserve(bytes.len()).await?;
    packer.push(&bytes);
    packer.table.add_manifest(place.position, bytes);
    Ok(place)
}
