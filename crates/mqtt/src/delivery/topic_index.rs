//! Remembers which topics each block of a partition may have, so that a device that returns skips the other blocks.
//!
//! A block has a Bloom filter. For the topic `a/b/c` it gets the prefixes `a`, `a/b` and `a/b/c`, and each level with
//! its position. The topic filter `a/+/c` asks for the prefix `a`, and for `c` as the third level. The index is only in
//! memory. Every read of the partition adds to it.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash};
use std::ops::Range;

use foldhash::quality::FixedState;
use liftbridge_mqtt_state::Filter;
use liftbridge_types::Offset;

/// The messages of a full block.
const BLOCK_MESSAGES: usize = 256;
/// Later levels are not indexed.
const LEVELS_MAX: usize = 12;
/// With these, about one block in a thousand is read in vain.
const BITS_PER_HASH: usize = 16;
const PROBES: u64 = 6;
const BLOCK_OVERHEAD_BYTES: usize = 96;
/// The most offsets of one read.
const READ_OFFSETS_MAX: u64 = 1024;
/// How often one search compares a filter with a block, at most. It holds a lock meanwhile.
const COMPARISONS_MAX: usize = 16_384;

fn hash(value: impl Hash) -> u64 {
    FixedState::default().hash_one(value)
}

/// Appends the hashes of a topic, or those that every topic has which a filter matches.
fn push_hashes(hashes: &mut Vec<u64>, text: &str) {
    let mut prefix = Some(u64::MAX);
    for (position, level) in (0_u64..).zip(text.split('/').take(LEVELS_MAX)) {
        if level == "+" || level == "#" {
            prefix = None;
        } else {
            prefix = prefix.map(|before| hash((before, level)));
            hashes.extend(prefix.into_iter().chain([hash((position, level))]));
        }
    }
}

fn bits_of(hash: u64, byte_count: usize) -> impl Iterator<Item = usize> {
    let bit = move |probe: u64| self::hash((hash, probe)) % (byte_count as u64 * 8);
    (0..PROBES).map(move |probe| usize::try_from(bit(probe)).unwrap_or(0))
}

#[derive(Debug)]
pub(super) struct Block {
    offsets: Range<Offset>,
    bits: Box<[u8]>,
}

impl Block {
    fn may_have(&self, hash: u64) -> bool {
        bits_of(hash, self.bits.len()).all(|bit| self.bits[bit / 8] & (1 << (bit % 8)) != 0)
    }

    fn memory_bytes(&self) -> usize {
        BLOCK_OVERHEAD_BYTES + self.bits.len()
    }
}

/// Makes the blocks for consecutive messages.
#[derive(Debug)]
pub(super) struct BlockBuilder {
    start: Offset,
    message_count: usize,
    hashes: Vec<u64>,
}

impl BlockBuilder {
    pub(super) fn new(start: Offset) -> Self {
        Self { start, message_count: 0, hashes: Vec::new() }
    }

    /// Returns a block if this message fills it.
    pub(super) fn push(&mut self, offset: Offset, topic: Option<&str>) -> Option<Block> {
        topic.inspect(|topic| push_hashes(&mut self.hashes, topic));
        self.message_count += 1;
        (self.message_count == BLOCK_MESSAGES).then(|| self.finish(offset.next()))
    }

    /// The block up to `end`. The next one begins there.
    pub(super) fn finish(&mut self, end: Offset) -> Block {
        let Self { start, mut hashes, .. } = std::mem::replace(self, Self::new(end));
        hashes.sort_unstable();
        hashes.dedup();
        let byte_count = 8 + hashes.len() * BITS_PER_HASH / 8;
        let mut bits = vec![0; byte_count].into_boxed_slice();
        hashes.into_iter().flat_map(|hash| bits_of(hash, byte_count)).for_each(|bit| bits[bit / 8] |= 1 << (bit % 8));
        Block { offsets: start..end, bits }
    }
}

/// The hashes of each filter of a session.
#[derive(Debug)]
pub(super) struct Query(Vec<Vec<u64>>);

impl Query {
    pub(super) fn new<'a>(filters: impl IntoIterator<Item = &'a Filter>) -> Self {
        let hashes_of = |filter: &Filter| {
            let mut hashes = Vec::new();
            push_hashes(&mut hashes, filter.pattern());
            // The last levels rule out the most blocks.
            hashes.reverse();
            hashes
        };
        Self(filters.into_iter().map(hashes_of).collect())
    }

    fn may_match(&self, block: &Block) -> bool {
        self.0.iter().any(|hashes| hashes.iter().all(|hash| block.may_have(*hash)))
    }
}

/// What a session has to do at its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Nothing before this offset is for it.
    Skip(Offset),
    /// The offsets up to this one may have something for it.
    Read(Offset),
    /// The offsets up to this one are not indexed.
    Scan(Offset),
}

/// The blocks of one partition. They may overlap, but none lies within another.
#[derive(Debug, Default)]
pub(super) struct TopicIndex {
    by_start: BTreeMap<Offset, Block>,
    memory_bytes: usize,
}

impl TopicIndex {
    /// Adds a block, and forgets the oldest ones that do not fit.
    pub(super) fn insert(&mut self, block: Block, bytes_max: usize) {
        let Range { start, end } = block.offsets;
        if start >= end || self.block_at(start).is_some_and(|known| known.offsets.end >= end) {
            return;
        }
        for (_, covered) in self.by_start.extract_if(start..end, |_, known| known.offsets.end <= end) {
            self.memory_bytes -= covered.memory_bytes();
        }
        self.memory_bytes += block.memory_bytes();
        self.by_start.insert(start, block);
        while self.memory_bytes > bytes_max
            && let Some((_, oldest)) = self.by_start.pop_first()
        {
            self.memory_bytes -= oldest.memory_bytes();
        }
    }

    /// Forgets the blocks that reach beyond this offset.
    pub(super) fn cut_at(&mut self, end: Offset) {
        for (_, block) in self.by_start.extract_if(.., |_, block| block.offsets.end > end) {
            self.memory_bytes -= block.memory_bytes();
        }
    }

    pub(super) fn step_at(&self, position: Offset, query: &Query) -> Step {
        let mut later = self.by_start.range(position.next()..).map(|(_, block)| block);
        let Some(first) = self.block_at(position) else {
            return Step::Scan(later.next().map_or(Offset::MAX, |block| block.offsets.start));
        };
        let may_match = query.may_match(first);
        let mut end = first.offsets.end;
        for block in later.take(COMPARISONS_MAX / query.0.len().max(1)) {
            let is_enough = may_match && end.since(position) >= READ_OFFSETS_MAX;
            if is_enough || block.offsets.start > end || query.may_match(block) != may_match {
                break;
            }
            end = block.offsets.end;
        }
        if may_match { Step::Read(end) } else { Step::Skip(end) }
    }

    fn block_at(&self, offset: Offset) -> Option<&Block> {
        self.by_start.range(..=offset).next_back().map(|(_, block)| block).filter(|block| offset < block.offsets.end)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn add(index: &mut TopicIndex, topics: &[String], offsets: Range<u64>, bytes_max: usize) {
        let mut builder = BlockBuilder::new(Offset::new(offsets.start));
        for (offset, topic) in (0..).zip(topics).filter(|(offset, _)| offsets.contains(offset)) {
            builder.push(Offset::new(offset), Some(topic)).into_iter().for_each(|block| index.insert(block, bytes_max));
        }
        index.insert(builder.finish(Offset::new(offsets.end)), bytes_max);
    }

    fn offsets_to_read(index: &TopicIndex, filter: &Filter, end: u64) -> Vec<u64> {
        let query = Query::new([filter]);
        let mut offsets = Vec::new();
        let mut position = 0;
        while position < end {
            let step @ (Step::Skip(to) | Step::Read(to) | Step::Scan(to)) =
                &index.step_at(Offset::new(position), &query);
            offsets.extend((position..end.min(to.get())).filter(|_| !matches!(step, Step::Skip(_))));
            position = to.get();
        }
        offsets
    }

    #[test]
    fn a_device_reads_little_more_than_the_block_with_its_command() {
        let mut topics = Vec::from_iter((0..50_000).map(|offset| format!("fleet/{}/temp", offset % 200)));
        topics[31_000] = "fleet/7/cmd/reboot".to_owned();
        let mut index = TopicIndex::default();
        add(&mut index, &topics, 0..50_000, usize::MAX);
        for filter in ["fleet/7/cmd/#", "fleet/+/cmd/+"] {
            let offsets = offsets_to_read(&index, &filter.to_owned().try_into().unwrap(), 50_000);
            assert!(offsets.contains(&31_000) && offsets.len() <= 3 * BLOCK_MESSAGES, "{}", offsets.len());
        }
    }

    proptest! {
        #[test]
        fn no_matching_message_is_skipped(
            topics in proptest::collection::vec("[ab/]{1,5}", 60),
            reads in proptest::collection::vec((0..50_u64, 0..10_u64), 0..30),
            filter in "([ab+]?/){0,2}[ab+#]",
            bytes_max in 0..3000_usize,
        ) {
            let filter = Filter::try_from(filter).unwrap();
            let mut index = TopicIndex::default();
            reads.into_iter().for_each(|(start, count)| add(&mut index, &topics, start..start + count, bytes_max));
            prop_assert!(index.by_start.values().map(Block::memory_bytes).sum::<usize>() <= bytes_max);
            let read = offsets_to_read(&index, &filter, 60);
            prop_assert!((0..).zip(&topics).all(|(offset, topic)| !filter.matches(topic) || read.contains(&offset)));
        }
    }
}
