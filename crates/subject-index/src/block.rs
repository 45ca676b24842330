//! Some thousand messages in a row.

use std::collections::VecDeque;
use std::ops::Range;

use liftbridge_types::{Offset, Timestamp};

use crate::subjects::SubjectId;

/// A block is full at this many messages or bytes. Loading its entries reads that much of the log.
const MESSAGES_MAX: u64 = if cfg!(test) { 4 } else { 8192 };
const BYTES_TARGET: u64 = 8 * 1024 * 1024;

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
    /// From its first message to behind its last one.
    pub(crate) offsets: Range<Offset>,
    pub(crate) count: u64,
    pub(crate) bytes: u64,
    pub(crate) first_time: Timestamp,
    pub(crate) newest_time: Timestamp,
    pub(crate) contents: Contents,
}

impl Block {
    pub(crate) fn of(first: Entry) -> Self {
        Self {
            offsets: first.offset..first.offset.next(),
            count: 1,
            bytes: first.bytes.into(),
            first_time: first.time,
            newest_time: first.time,
            contents: Contents::Entries([first].into()),
        }
    }

    pub(crate) fn is_full(&self) -> bool {
        self.count >= MESSAGES_MAX || self.bytes >= BYTES_TARGET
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
        self.newest_time = self.newest_time.max(entry.time);
    }

    /// Takes out the first message, if the block has its entries. It must not be the only one.
    pub(crate) fn pop(&mut self) -> Option<Entry> {
        let Contents::Entries(entries) = &mut self.contents else { return None };
        let first = entries.pop_front()?;
        self.count -= 1;
        self.bytes -= u64::from(first.bytes);
        if let Some(next) = entries.front() {
            self.offsets.start = next.offset;
            self.first_time = next.time;
        }
        Some(first)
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
