//! Some thousand messages in a row.

use std::collections::VecDeque;
use std::ops::Range;

use liftbridge_types::{Offset, Timestamp};

use crate::subjects::SubjectId;

/// A block is full at this many offsets or bytes. Loading its entries reads that much of the log.
const OFFSETS_MAX: u64 = if cfg!(test) { 4 } else { 8192 };
const BYTES_TARGET: u64 = 8 * 1024 * 1024;

/// The answer needs the messages at these offsets: see [`SubjectIndex::load`](crate::SubjectIndex::load).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotLoaded(pub Range<Offset>);

/// One message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry {
    pub(crate) offset: Offset,
    pub(crate) time: Timestamp,
    pub(crate) subject: SubjectId,
    pub(crate) bytes: u32,
}

/// The messages of one subject in a block.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SubjectCount {
    pub(crate) subject: SubjectId,
    pub(crate) count: u32,
}

#[derive(Debug)]
pub(crate) enum Contents {
    Entries(VecDeque<Entry>),
    Counts(Box<[SubjectCount]>),
}

/// It has at least one message.
#[derive(Debug)]
pub(crate) struct Block {
    /// From its first message to behind the last one that was added. That end names the block.
    pub(crate) offsets: Range<Offset>,
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    /// With the messages that were removed since.
    pub(crate) added_bytes: u64,
    pub(crate) first_time: Timestamp,
    /// No message is newer.
    pub(crate) newest_time: Timestamp,
    pub(crate) contents: Contents,
}

impl Block {
    pub(crate) fn of(first: Entry) -> Self {
        Self {
            offsets: first.offset..first.offset.next(),
            count: 1,
            bytes: first.bytes.into(),
            added_bytes: first.bytes.into(),
            first_time: first.time,
            newest_time: first.time,
            contents: Contents::Entries([first].into()),
        }
    }

    /// Whether the message at this offset can be added.
    pub(crate) fn takes(&self, offset: Offset) -> bool {
        self.entries().is_some() && offset.since(self.offsets.start) < OFFSETS_MAX && self.added_bytes < BYTES_TARGET
    }

    /// Whether each of its offsets has a message.
    pub(crate) fn is_dense(&self) -> bool {
        self.offsets.end.since(self.offsets.start) == self.count
    }

    pub(crate) fn entries(&self) -> Option<&VecDeque<Entry>> {
        if let Contents::Entries(entries) = &self.contents { Some(entries) } else { None }
    }

    /// Adds a message to a block that has its entries.
    pub(crate) fn push(&mut self, entry: Entry) {
        let Contents::Entries(entries) = &mut self.contents else { return };
        entries.push_back(entry);
        self.offsets.end = entry.offset.next();
        self.count += 1;
        self.bytes += u64::from(entry.bytes);
        self.added_bytes += u64::from(entry.bytes);
        self.newest_time = self.newest_time.max(entry.time);
    }

    /// The entry of the message at this offset, if the block has its entries.
    pub(crate) fn entry_at(&self, offset: Offset) -> Option<&Entry> {
        let entries = self.entries()?;
        entries.get(entries.binary_search_by_key(&offset, |entry| entry.offset).ok()?)
    }

    /// Takes out the message at this offset, if the block has its entries. The caller drops a block that is empty.
    pub(crate) fn take(&mut self, offset: Offset) -> Option<Entry> {
        let Contents::Entries(entries) = &mut self.contents else { return None };
        let is_first = offset == self.offsets.start;
        let position = if is_first { 0 } else { entries.binary_search_by_key(&offset, |entry| entry.offset).ok()? };
        let taken = entries.remove(position)?;
        self.on_taken(&[taken]);
        Some(taken)
    }

    /// The same for all messages at some offsets.
    pub(crate) fn take_all(&mut self, is_taken: impl Fn(Offset) -> bool) -> Vec<Entry> {
        let Contents::Entries(entries) = &mut self.contents else { return Vec::new() };
        let mut taken = Vec::new();
        entries.retain(|entry| {
            let goes = is_taken(entry.offset);
            taken.extend(goes.then_some(*entry));
            !goes
        });
        self.on_taken(&taken);
        taken
    }

    fn on_taken(&mut self, taken: &[Entry]) {
        let Contents::Entries(entries) = &mut self.contents else { return };
        self.count -= taken.len() as u64;
        self.bytes -= taken.iter().map(|entry| u64::from(entry.bytes)).sum::<u64>();
        if let Some(first) = entries.front() {
            self.offsets.start = first.offset;
            self.first_time = first.time;
        }
        if entries.capacity() > 2 * entries.len() + 64 {
            entries.shrink_to(entries.len() + entries.len() / 4);
        }
    }

    /// Its entries among these offsets.
    pub(crate) fn entries_in(
        &self,
        offsets: &Range<Offset>,
    ) -> Result<impl DoubleEndedIterator<Item = &Entry> + use<'_>, NotLoaded> {
        let entries = self.entries().ok_or_else(|| NotLoaded(self.offsets.clone()))?;
        let position_of = |offset| entries.partition_point(|entry| entry.offset < offset);
        Ok(entries.range(position_of(offsets.start)..position_of(offsets.end.max(offsets.start))))
    }

    /// Those of these offsets that it spans.
    pub(crate) fn part_of(&self, offsets: &Range<Offset>) -> Range<Offset> {
        self.offsets.start.max(offsets.start)..self.offsets.end.min(offsets.end)
    }

    /// Its messages by subject. A subject may be listed several times.
    pub(crate) fn counts(&self) -> impl Iterator<Item = SubjectCount> {
        let of_entries = self.entries().into_iter().flatten().map(|it| SubjectCount { subject: it.subject, count: 1 });
        let counts = if let Contents::Counts(counts) = &self.contents { &counts[..] } else { &[] };
        of_entries.chain(counts.iter().copied())
    }

    /// Keeps only a count for each subject.
    pub(crate) fn drop_entries(&mut self) {
        if self.entries().is_some() {
            self.contents = Contents::Counts(self.summed_counts());
        }
    }

    /// Its messages by subject, with each subject once.
    pub(crate) fn summed_counts(&self) -> Box<[SubjectCount]> {
        let Some(entries) = self.entries() else { return self.counts().collect() };
        let mut ids = Vec::from_iter(entries.iter().map(|entry| entry.subject));
        ids.sort_unstable();
        let count_of = |same: &[SubjectId]| SubjectCount { subject: same[0], count: same.iter().map(|_| 1).sum() };
        ids.chunk_by(PartialEq::eq).map(count_of).collect()
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        size_of::<Self>()
            + match &self.contents {
                Contents::Entries(entries) => entries.len() * size_of::<Entry>(),
                Contents::Counts(counts) => size_of_val(&**counts),
            }
    }
}
