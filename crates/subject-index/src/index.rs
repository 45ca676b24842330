//! The index of one stream: what it has, and how it takes in the log.

mod limits;
mod removing;
mod searching;
mod selecting;
mod summary;

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{JetStreamSettings, Offset, Timestamp};

use crate::block::{Block, Contents, Entry, NotLoaded};
use crate::removed::Removed;
use crate::subjects::{SubjectId, Subjects};
pub use selecting::{Selection, Share};

/// How many full blocks keep their entries. Each consumer that is behind needs those of one block.
const LOADED_BLOCKS_MAX: usize = if cfg!(test) { 2 } else { 16 };
/// The memory of a message's expiry.
const EXPIRY_BYTES: usize = 32;

/// What the index needs to know of a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexedMessage<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its time in the log.
    pub time: Timestamp,
    /// Its subject.
    pub subject: &'a str,
    /// See [`counted_bytes`](crate::counted_bytes).
    pub bytes: u32,
    /// Whether it replaces all earlier messages of its subject.
    pub is_rollup: bool,
    /// After how long it expires.
    pub time_to_live: Option<Duration>,
}

/// How much an index keeps in memory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Detail {
    /// Counts for each block. It cannot follow limits for each subject, nor rollups.
    #[default]
    Blocks,
    /// Each message. So a publish can replace any of them without a read from the disk.
    Messages,
}

impl Detail {
    /// The detail that a stream needs.
    pub fn of(settings: &JetStreamSettings) -> Self {
        if settings.replaces_messages() { Self::Messages } else { Self::Blocks }
    }
}

/// The visible messages of a stream, from [`Self::start`] to [`Self::end`].
#[derive(Debug, Default)]
pub struct SubjectIndex {
    detail: Detail,
    start: Offset,
    end: Offset,
    count: u64,
    bytes: u64,
    last_time: Option<Timestamp>,
    subjects: Subjects,
    blocks: VecDeque<Block>,
    block_memory_bytes: usize,
    /// The ends of the blocks that have their entries, in the order in which they will lose them. The newest block is
    /// among them only after a load.
    loaded: VecDeque<Offset>,
    /// The ends of the blocks without entries that still count removed messages.
    stale_blocks: BTreeSet<Offset>,
    /// Offsets whose messages could not be read. They are not counted.
    damaged: Vec<Range<Offset>>,
    hidden_bytes: u64,
    /// The limits on the count and the bytes have hidden the messages before this offset.
    limited_end: Offset,
    /// No subject has more messages than this.
    subject_count_bound: Option<u64>,
    removed: Removed,
    recorded_bytes: u64,
    unrecorded_bytes: u64,
    /// No single message was removed since the index has reached this end.
    unchanged_from: Offset,
    /// From behind the last message to behind the newest removal record, if that has followed it.
    after_last_message: Range<Offset>,
    /// Some of them may be of messages that are gone.
    expiries: BTreeSet<(Timestamp, Offset)>,
}

impl SubjectIndex {
    /// The index of a log that begins at this offset.
    pub fn new(start: Offset, detail: Detail) -> Self {
        Self { detail, start, end: start, subjects: Subjects::new(detail == Detail::Messages), ..Self::default() }
    }

    /// How much it keeps in memory.
    pub fn detail(&self) -> Detail {
        self.detail
    }

    /// No message before this offset is visible.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// It knows all records before this offset.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The offset behind the last message, even if that is gone. It is that message's sequence.
    pub fn sequence_end(&self) -> Offset {
        if self.after_last_message.end == self.end { self.after_last_message.start } else { self.end }
    }

    /// The number of visible messages.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Their bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The number of subjects with a visible message.
    pub fn subject_count(&self) -> usize {
        self.subjects.len()
    }

    /// The offset and the time of the first visible message.
    pub fn first(&self) -> Option<(Offset, Timestamp)> {
        self.blocks.front().map(|block| (block.offsets.start, block.first_time))
    }

    /// The time of the last message that it has seen, even if that is gone.
    pub fn last_time(&self) -> Option<Timestamp> {
        self.last_time
    }

    /// About the memory that it takes.
    pub fn memory_bytes(&self) -> usize {
        let of_removals = self.removed.memory_bytes() + self.expiries.len() * EXPIRY_BYTES;
        self.subjects.memory_bytes() + self.block_memory_bytes + of_removals
    }

    /// Adds the next message of the log. One that it knows already is ignored.
    ///
    /// With `limits`, an index of each message applies them at once. It has to, because a rollup or a smaller value
    /// can make room again, and what the limits had hidden before that must stay hidden. Without them, they apply at
    /// the next [`Self::enforce`].
    pub fn push(&mut self, message: IndexedMessage<'_>, limits: Option<&JetStreamSettings>) {
        if message.offset < self.end {
            return;
        }
        let subject = self.append(message);
        self.expiries.extend(message.time_to_live.map(|time| (message.time.plus(time), message.offset)));
        if self.detail == Detail::Messages {
            self.replace_by(subject, message, limits);
        }
    }

    fn append(&mut self, message: IndexedMessage<'_>) -> SubjectId {
        let entry = self.count_in_totals(message);
        self.end = message.offset.next();
        self.last_time = Some(message.time);
        match self.blocks.back_mut() {
            Some(last) if last.takes(entry.offset) => {
                last.push(entry);
                self.block_memory_bytes += size_of::<Entry>();
            }
            last => {
                let full_end = last.map(|full| full.offsets.end);
                let block = Block::of(entry);
                self.block_memory_bytes += block.memory_bytes();
                self.blocks.push_back(block);
                full_end.into_iter().for_each(|end| self.note_loaded(end));
            }
        }
        entry.subject
    }

    /// The log has no further record before `end`.
    pub fn pass(&mut self, end: Offset) {
        self.end = self.end.max(end);
    }

    /// The messages at these offsets cannot be read. Any filter may match them, so a search stops there.
    pub fn note_damage(&mut self, offsets: Range<Offset>) {
        self.damaged.retain(|known| known.end > self.start && *known != offsets);
        self.damaged.push(offsets);
    }

    /// The visible offsets whose messages could not be read.
    pub fn damaged(&self) -> impl Iterator<Item = Range<Offset>> {
        self.damaged.iter().map(|offsets| offsets.start.max(self.start)..offsets.end).filter(|it| !it.is_empty())
    }

    /// Gives a block its entries. `messages` are all that the log has at the offsets of a [`NotLoaded`], and count
    /// instead of what the index knew about that block.
    pub fn load<'a>(&mut self, offsets: &Range<Offset>, messages: impl Iterator<Item = IndexedMessage<'a>>) {
        let Some(position) = self.position_of(offsets.end) else { return };
        let known = &self.blocks[position];
        if known.entries().is_some() {
            return;
        }
        let wanted = known.part_of(offsets);
        let removed = self.removed.all.clone();
        let removed = removed.read();
        let mut loaded: Option<Block> = None;
        for message in messages.filter(|message| wanted.contains(&message.offset)) {
            if removed.contains(message.offset) {
                continue;
            }
            let entry = self.count_in_totals(message);
            match &mut loaded {
                Some(block) => block.push(entry),
                None => loaded = Some(Block::of(entry)),
            }
        }
        let bytes_left = loaded.as_ref().map_or(0, |block| block.bytes);
        if self.stale_blocks.contains(&offsets.end) {
            self.recorded_bytes += self.blocks[position].bytes.saturating_sub(bytes_left);
        }
        let Some(mut block) = loaded else { return self.remove_block(position) };
        block.offsets.end = offsets.end;
        self.block_memory_bytes += block.memory_bytes();
        let replaced = std::mem::replace(&mut self.blocks[position], block);
        self.take_from_totals(&replaced);
        self.note_loaded(offsets.end);
    }

    /// Frees the entries that questions have needed.
    pub fn drop_loaded(&mut self) {
        while !self.loaded.is_empty() {
            self.drop_oldest_loaded();
        }
    }

    /// Whether its answers reflect all removals. If not, [`Self::enforce`] has work to do.
    pub fn is_settled(&self) -> bool {
        self.stale_blocks.is_empty() && self.subjects.with_stale_last.is_empty()
    }

    /// Counts the blocks anew that have lost messages, and finds the last message of each subject that has lost it.
    fn settle(&mut self) -> Result<(), NotLoaded> {
        if let Some(position) = self.stale_blocks.first().and_then(|end| self.position_of(*end)) {
            return Err(NotLoaded(self.blocks[position].offsets.clone()));
        }
        let stale = self.subjects.with_stale_last.iter().filter_map(|id| self.subjects.get(*id));
        let Some(newest) = stale.map(|state| state.last).max() else { return Ok(()) };
        for block in self.blocks.iter().rev().skip_while(|block| block.offsets.start > newest) {
            if self.subjects.with_stale_last.is_empty() {
                break;
            }
            if block.counts().any(|it| self.subjects.with_stale_last.contains(&it.subject)) {
                block.entries_in(&block.offsets)?.rev().for_each(|it| self.subjects.note_last(it.subject, it.offset));
            }
        }
        self.subjects.with_stale_last.clear();
        Ok(())
    }

    /// The blocks that span some of these offsets.
    fn blocks_in(&self, offsets: &Range<Offset>) -> impl DoubleEndedIterator<Item = &Block> + use<'_> {
        let first = self.position_from(offsets.start);
        self.blocks.range(first..self.blocks.partition_point(|block| block.offsets.start < offsets.end).max(first))
    }

    /// The position of the first block that ends after this offset.
    fn position_from(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.offsets.end <= offset)
    }

    fn position_of(&self, block_end: Offset) -> Option<usize> {
        self.blocks.binary_search_by_key(&block_end, |block| block.offsets.end).ok()
    }

    fn count_in_totals(&mut self, IndexedMessage { offset, time, subject, bytes, .. }: IndexedMessage<'_>) -> Entry {
        self.count += 1;
        self.bytes += u64::from(bytes);
        Entry { offset, time, subject: self.subjects.add(subject, offset), bytes }
    }

    fn take_from_totals(&mut self, block: &Block) {
        self.count -= block.count;
        self.bytes -= block.bytes;
        self.block_memory_bytes -= block.memory_bytes();
        self.stale_blocks.remove(&block.offsets.end);
        match &block.contents {
            Contents::Entries(entries) => {
                entries.iter().for_each(|it| self.subjects.remove(it.subject, 1, &(it.offset..it.offset.next())));
            }
            Contents::Counts(counts) => {
                counts.iter().for_each(|it| self.subjects.remove(it.subject, it.count.into(), &block.offsets));
            }
        }
    }

    fn remove_block(&mut self, position: usize) {
        if let Some(block) = self.blocks.remove(position) {
            self.take_from_totals(&block);
        }
    }

    /// Call this with the entries that the block at this position has given up.
    fn on_taken(&mut self, position: usize, taken: &[Entry]) {
        for entry in taken {
            self.count -= 1;
            self.bytes -= u64::from(entry.bytes);
            self.block_memory_bytes -= size_of::<Entry>();
            self.subjects.remove(entry.subject, 1, &(entry.offset..entry.offset.next()));
        }
        if self.blocks[position].count == 0 {
            self.remove_block(position);
        }
    }

    fn note_loaded(&mut self, block_end: Offset) {
        if self.detail == Detail::Messages {
            return;
        }
        // The newest block comes here when it is loaded, and again when it is full. Listed twice, it would lose its
        // entries too early.
        self.loaded.retain(|end| *end != block_end);
        self.loaded.push_back(block_end);
        if self.loaded.len() > LOADED_BLOCKS_MAX {
            self.drop_oldest_loaded();
        }
    }

    /// The first block keeps its entries, because limits need them for each further message.
    fn drop_oldest_loaded(&mut self) {
        let position = self.loaded.pop_front().and_then(|end| self.position_of(end)).filter(|position| *position > 0);
        if let Some(block) = position.and_then(|position| self.blocks.get_mut(position)) {
            self.block_memory_bytes -= block.memory_bytes();
            block.drop_entries();
            self.block_memory_bytes += block.memory_bytes();
        }
    }
}
