//! The index of one stream.

use std::cell::RefCell;
use std::collections::{HashMap, VecDeque};
use std::ops::Range;

use liftbridge_types::{DiscardPolicy, JetStreamSettings, Offset, Timestamp};

use crate::block::{Block, Entry};
use crate::filter::SubjectFilter;
use crate::subjects::{SubjectId, Subjects};

/// How many full blocks keep their entries. Each consumer that is behind needs those of one block.
const LOADED_BLOCKS_MAX: usize = if cfg!(test) { 2 } else { 16 };

/// What the index needs to know of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexedMessage<'a> {
    /// Its offset.
    pub offset: Offset,
    /// Its time in the log.
    pub time: Timestamp,
    /// Its subject.
    pub subject: &'a str,
    /// See [`counted_bytes`](crate::counted_bytes).
    pub bytes: u32,
}

/// The answer needs the messages at these offsets: see [`SubjectIndex::load`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotLoaded(pub Range<Offset>);

/// The visible messages of a stream, from [`Self::start`] to [`Self::end`].
#[derive(Debug, Default)]
pub struct SubjectIndex {
    start: Offset,
    end: Offset,
    count: u64,
    bytes: u64,
    hidden_bytes: u64,
    last_time: Option<Timestamp>,
    pub(crate) subjects: Subjects,
    pub(crate) blocks: VecDeque<Block>,
    block_memory_bytes: usize,
    /// The ends of the blocks that have their entries, in the order in which they will lose them. The newest block is
    /// among them only after a load.
    loaded: VecDeque<Offset>,
    /// Offsets whose messages could not be read. They are not counted.
    damaged: Vec<Range<Offset>>,
}

impl SubjectIndex {
    /// The index of a log that begins at this offset.
    pub fn new(start: Offset) -> Self {
        Self { start, end: start, ..Self::default() }
    }

    /// `None` if the bytes of the blocks are more than any log has.
    pub(crate) fn of_parts(
        offsets: Range<Offset>,
        last_time: Option<Timestamp>,
        subjects: Subjects,
        blocks: VecDeque<Block>,
    ) -> Option<Self> {
        let bytes = blocks.iter().try_fold(0_u64, |sum, block| sum.checked_add(block.bytes))?;
        Some(Self {
            start: offsets.start,
            end: offsets.end,
            count: blocks.iter().map(|block| block.count).sum(),
            bytes: Some(bytes).filter(|bytes| i64::try_from(*bytes).is_ok())?,
            last_time,
            subjects,
            block_memory_bytes: blocks.iter().map(Block::memory_bytes).sum(),
            blocks,
            ..Self::default()
        })
    }

    /// No message before this offset is visible.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// It knows all messages before this offset.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// The number of visible messages.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Their bytes.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// The bytes of all messages that limits have hidden so far.
    pub fn hidden_bytes(&self) -> u64 {
        self.hidden_bytes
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
        self.subjects.memory_bytes() + self.block_memory_bytes
    }

    /// Adds the next message of the log. One that it knows already is ignored.
    pub fn push(&mut self, message: IndexedMessage<'_>) {
        if message.offset < self.end {
            return;
        }
        let entry = self.count_in_totals(message);
        self.end = message.offset.next();
        self.last_time = Some(message.time);
        match self.blocks.back_mut() {
            Some(last) if !last.is_full() && last.entries().is_some() => {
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
    }

    /// The log has no further message before `end`.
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

    /// Forgets the messages that the log has removed.
    ///
    /// # Errors
    /// Call it again after the load.
    pub fn remove_before(&mut self, start: Offset) -> Result<(), NotLoaded> {
        while let Some(first) = self.blocks.front().filter(|first| first.offsets.start < start) {
            let end = first.offsets.end;
            if end <= start {
                self.remove_first_block();
            } else {
                self.remove_first_message().map_err(|_| NotLoaded(start..end))?;
            }
        }
        self.start = self.start.max(start);
        self.pass(start);
        Ok(())
    }

    /// Hides the oldest messages until the stream is within its limits. Without `now`, none expires.
    ///
    /// # Errors
    /// Call it again after the load.
    pub fn enforce(&mut self, limits: &JetStreamSettings, now: Option<Timestamp>) -> Result<(), NotLoaded> {
        // A stream that refuses new messages keeps the old ones, also when its limit is lowered.
        let in_force = |limit: Option<u64>| limit.filter(|_| limits.discard == DiscardPolicy::Old).unwrap_or(u64::MAX);
        let count_max = in_force(limits.messages_max);
        let bytes_max = in_force(limits.bytes_max);
        let is_expired = |time| now.zip(limits.age_max).is_some_and(|(now, age)| now.since(time) >= age);
        while let Some(first) = self.blocks.front() {
            let bytes_before = self.bytes;
            if self.count - first.count >= count_max
                || self.bytes - first.bytes >= bytes_max
                || is_expired(first.newest_time)
            {
                self.remove_first_block();
            } else if self.count > count_max || self.bytes > bytes_max || is_expired(first.first_time) {
                self.remove_first_message()?;
            } else {
                break;
            }
            self.hidden_bytes += bytes_before - self.bytes;
        }
        Ok(())
    }

    /// Gives a block its entries. `messages` are all that the log has at the offsets of a [`NotLoaded`], and count
    /// instead of what the index knew about that block.
    pub fn load<'a>(&mut self, offsets: &Range<Offset>, messages: impl Iterator<Item = IndexedMessage<'a>>) {
        let Some(position) = self.position_of(offsets.end) else { return };
        let known = &self.blocks[position];
        if known.entries().is_some() {
            return;
        }
        let wanted = known.offsets.start.max(offsets.start)..offsets.end;
        let mut loaded: Option<Block> = None;
        for message in messages.filter(|message| wanted.contains(&message.offset)) {
            let entry = self.count_in_totals(message);
            match &mut loaded {
                Some(block) => block.push(entry),
                None => loaded = Some(Block::of(entry)),
            }
        }
        let Some(mut block) = loaded else {
            return self.blocks.remove(position).into_iter().for_each(|gone| self.take_from_totals(&gone));
        };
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

    /// How many visible messages among these offsets the filter matches.
    ///
    /// # Errors
    /// When the offsets begin or end within a block without entries.
    pub fn count_in(&self, filter: &SubjectFilter, offsets: &Range<Offset>) -> Result<u64, NotLoaded> {
        let matches = self.matcher(filter);
        let matches_all = filter.matches_all();
        let mut total = 0;
        for block in self.blocks_from(offsets.start).take_while(|block| block.offsets.start < offsets.end) {
            let part = block.offsets.start.max(offsets.start)..block.offsets.end.min(offsets.end);
            total += if part.is_empty() || matches_all && block.is_dense() {
                part.end.since(part.start)
            } else if part == block.offsets {
                block.counts().filter(|it| matches(it.subject)).map(|it| u64::from(it.count)).sum()
            } else {
                entries_in(block, &part)?.filter(|entry| matches(entry.subject)).count() as u64
            };
        }
        Ok(total)
    }

    /// The first visible message from this offset on that the filter matches, or that is damaged.
    ///
    /// # Errors
    /// When a block with such a message has no entries.
    pub fn first_from(&self, filter: &SubjectFilter, offset: Offset) -> Result<Option<Offset>, NotLoaded> {
        let damaged = self.damaged().filter(|offsets| offsets.end > offset).map(|offsets| offsets.start.max(offset));
        Ok(damaged.chain(self.first_readable_from(filter, offset)?).min())
    }

    fn first_readable_from(&self, filter: &SubjectFilter, offset: Offset) -> Result<Option<Offset>, NotLoaded> {
        let matches = self.matcher(filter);
        for block in self.blocks_from(offset).filter(|block| block.counts().any(|it| matches(it.subject))) {
            if filter.matches_all() && block.is_dense() {
                return Ok(Some(offset.max(block.offsets.start)));
            }
            if let Some(entry) = entries_in(block, &(offset..Offset::MAX))?.find(|entry| matches(entry.subject)) {
                return Ok(Some(entry.offset));
            }
        }
        Ok(None)
    }

    /// Where the last `count` visible messages begin. A failover of a mirror leaves a gap in the offsets, so that is
    /// not always so far before the end.
    ///
    /// # Errors
    /// When the block there has no entries.
    pub fn start_of_last(&self, count: u64) -> Result<Offset, NotLoaded> {
        let mut left = count;
        for block in self.blocks.iter().rev() {
            if left < block.count {
                let mut entries = entries_in(block, &block.offsets)?;
                let first_kept = usize::try_from(block.count - left).ok().and_then(|position| entries.nth(position));
                return Ok(first_kept.map_or(block.offsets.end, |entry| entry.offset));
            }
            left -= block.count;
        }
        Ok(self.start)
    }

    /// The last visible message that the filter matches.
    pub fn last_of(&self, filter: &SubjectFilter) -> Option<Offset> {
        if let Some(block) = self.blocks.back().filter(|block| filter.matches_all() && block.is_dense()) {
            return Some(block.offsets.start.plus(block.count - 1));
        }
        self.subjects.matching(filter).iter().map(|state| state.last).max()
    }

    /// The last damaged message, if it comes after this one. It may be the last message of any subject.
    pub fn damage_after(&self, offset: Option<Offset>) -> Option<Offset> {
        self.damaged().filter_map(|offsets| offsets.end.previous()).max().filter(|last| Some(*last) > offset)
    }

    /// Whether a visible message has this subject.
    pub fn has_subject(&self, subject: &str) -> bool {
        self.subjects.id_of(subject).is_some()
    }

    /// The subjects that the filter matches, each with the number of its visible messages, in no order.
    pub fn subjects(&self, filter: &SubjectFilter) -> impl Iterator<Item = (&str, u64)> {
        self.subjects.matching(filter).into_iter().map(|state| (&*state.name, state.count))
    }

    /// Tells which subjects the filter matches. The usual filter of one subject compares only numbers.
    fn matcher(&self, filter: &SubjectFilter) -> impl Fn(SubjectId) -> bool {
        let only = match &filter.0[..] {
            [only] if !only.has_wildcard() => Some(self.subjects.id_of(only.as_str())),
            _ => None,
        };
        // Each subject comes again in many blocks, and comparing it with several filters costs more than a lookup.
        let known = RefCell::new(HashMap::new());
        let compare = move |id| self.subjects.get(id).is_some_and(|state| filter.matches(&state.name));
        move |id| match only {
            Some(only) => only == Some(id),
            None if filter.0.len() > 1 => *known.borrow_mut().entry(id).or_insert_with(|| compare(id)),
            None => compare(id),
        }
    }

    fn blocks_from(&self, offset: Offset) -> impl Iterator<Item = &Block> {
        self.blocks.range(self.blocks.partition_point(|block| block.offsets.end <= offset)..)
    }

    fn position_of(&self, block_end: Offset) -> Option<usize> {
        self.blocks.binary_search_by_key(&block_end, |block| block.offsets.end).ok()
    }

    fn count_in_totals(&mut self, IndexedMessage { offset, time, subject, bytes }: IndexedMessage<'_>) -> Entry {
        self.count += 1;
        self.bytes += u64::from(bytes);
        Entry { offset, time, subject: self.subjects.add(subject, offset), bytes }
    }

    fn take_from_totals(&mut self, block: &Block) {
        self.count -= block.count;
        self.bytes -= block.bytes;
        self.block_memory_bytes -= block.memory_bytes();
        block.counts().for_each(|it| self.subjects.remove(it.subject, it.count.into()));
    }

    fn remove_first_block(&mut self) {
        if let Some(block) = self.blocks.pop_front() {
            self.start = block.offsets.end;
            self.take_from_totals(&block);
        }
    }

    fn remove_first_message(&mut self) -> Result<(), NotLoaded> {
        let Some(first) = self.blocks.front_mut().filter(|first| first.count > 1) else {
            self.remove_first_block();
            return Ok(());
        };
        let entry = first.pop().ok_or_else(|| NotLoaded(first.offsets.clone()))?;
        self.start = entry.offset.next();
        self.count -= 1;
        self.bytes -= u64::from(entry.bytes);
        self.block_memory_bytes -= size_of::<Entry>();
        self.subjects.remove(entry.subject, 1);
        Ok(())
    }

    fn note_loaded(&mut self, block_end: Offset) {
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

fn entries_in<'a>(
    block: &'a Block,
    offsets: &Range<Offset>,
) -> Result<impl Iterator<Item = &'a Entry> + use<'a>, NotLoaded> {
    let entries = block.entries().ok_or_else(|| NotLoaded(block.offsets.clone()))?;
    let position_of = |offset| entries.partition_point(|entry| entry.offset < offset);
    Ok(entries.range(position_of(offsets.start)..position_of(offsets.end.max(offsets.start))))
}
