//! An index as bytes, so that a start need not read the whole stream. Numbers are little-endian. A list begins with its
//! length as a u32, and a range is two u64.
//!
//! ```text
//! start, end             u64, u64
//! last time              i64        the least i64 if it has seen no message
//! subjects               list
//!   last offset          u64
//!   name                 u32 length, then UTF-8
//! detail                 u8         0 = blocks follow, 1 = messages follow
//! blocks                 list
//!   offsets              range
//!   bytes                u64
//!   first, newest time   i64, i64
//!   counts               list
//!     subject, count     u32, u32   the subject's position in the list above
//! messages               list
//!   offset, time         u64, i64
//!   subject, bytes       u32, u32
//! limited end            u64
//! after the last message range
//! unrecorded bytes       u64
//! removed offsets        3 lists of ranges: all, unrecorded, unerased
//! removal records        list
//!   offset, range count  u64, u32
//!   first named, erases  u64, u8
//! expiries               list
//!   time, offset         i64, u64
//! ```

use std::ops::Range;

use liftbridge_types::{Offset, Timestamp};

use super::{Detail, IndexedMessage, SubjectIndex};
use crate::block::{Block, Contents, SubjectCount};
use crate::offset_set::OffsetSet;
use crate::removed::NeededRecord;
use crate::subjects::SubjectId;

const NO_TIME: i64 = i64::MIN;

/// A subject as the summary lists it.
struct ListedSubject<'a> {
    last: Offset,
    name: &'a str,
}

impl SubjectIndex {
    /// Appends a [settled](Self::is_settled) index without its damaged offsets, and without the entries that a load can
    /// bring back.
    pub fn write_summary(&self, out: &mut Vec<u8>) {
        write_range(out, &(self.start..self.end));
        out.extend(self.last_time.map_or(NO_TIME, Timestamp::as_nanos).to_le_bytes());

        // The ids in memory have gaps.
        let mut positions = Vec::<SubjectId>::new();
        write_length(out, self.subjects.len());
        for (position, (id, state)) in (0..).zip(self.subjects.iter()) {
            positions.resize(id as usize + 1, position);
            out.extend(state.last.get().to_le_bytes());
            write_length(out, state.name.len());
            out.extend(state.name.as_bytes());
        }

        out.push((self.detail == Detail::Messages).into());
        match self.detail {
            Detail::Blocks => self.write_blocks(out, &positions),
            Detail::Messages => self.write_messages(out, &positions),
        }
        self.write_removals(out);
    }

    fn write_blocks(&self, out: &mut Vec<u8>, positions: &[SubjectId]) {
        write_length(out, self.blocks.len());
        for block in &self.blocks {
            write_range(out, &block.offsets);
            out.extend(block.bytes.to_le_bytes());
            out.extend([block.first_time, block.newest_time].map(|time| time.as_nanos().to_le_bytes()).concat());
            let counts = block.summed_counts();
            write_length(out, counts.len());
            for SubjectCount { subject, count } in counts {
                out.extend(positions[subject as usize].to_le_bytes());
                out.extend(count.to_le_bytes());
            }
        }
    }

    fn write_messages(&self, out: &mut Vec<u8>, positions: &[SubjectId]) {
        let entries = || self.blocks.iter().filter_map(Block::entries);
        write_length(out, entries().map(|entries| entries.len()).sum());
        for entry in entries().flatten() {
            out.extend(entry.offset.get().to_le_bytes());
            out.extend(entry.time.as_nanos().to_le_bytes());
            out.extend(positions[entry.subject as usize].to_le_bytes());
            out.extend(entry.bytes.to_le_bytes());
        }
    }

    fn write_removals(&self, out: &mut Vec<u8>) {
        out.extend(self.limited_end.get().to_le_bytes());
        write_range(out, &self.after_last_message);
        out.extend(self.unrecorded_bytes.to_le_bytes());
        for set in [&*self.removed.all.read(), &self.removed.unrecorded, &self.removed.unerased] {
            write_length(out, set.range_count());
            set.ranges().for_each(|offsets| write_range(out, &offsets));
        }
        write_length(out, self.removed.records.len());
        for record in &self.removed.records {
            out.extend(record.offset.get().to_le_bytes());
            write_length(out, record.range_count);
            out.extend(record.first_named.get().to_le_bytes());
            out.push(record.erases.into());
        }
        write_length(out, self.expiries.len());
        for (time, offset) in &self.expiries {
            out.extend(time.as_nanos().to_le_bytes());
            out.extend(offset.get().to_le_bytes());
        }
    }

    /// The index from [`Self::write_summary`]. `None` if these bytes are no such summary.
    pub fn read_summary(bytes: &[u8]) -> Option<Self> {
        let mut input = Input(bytes);
        let offsets = input.range()?;
        let last_time = Some(input.time()?).filter(|time| time.as_nanos() != NO_TIME);
        let subjects: Vec<_> = input.list(|input| {
            Some(ListedSubject { last: input.offset().filter(|last| offsets.contains(last))?, name: input.text()? })
        })?;
        let mut index = match input.take()? {
            [0] => Self::read_blocks(&mut input, offsets.start, &subjects)?,
            [1] => Self::read_messages(&mut input, offsets.start, &subjects)?,
            _ => return None,
        };
        let fits = index.end <= offsets.end && i64::try_from(index.bytes).is_ok();
        index.end = offsets.end;
        index.unchanged_from = offsets.end;
        index.last_time = last_time;
        index.read_removals(&mut input)?;
        (fits && input.0.is_empty()).then_some(index)
    }

    fn read_blocks(input: &mut Input<'_>, start: Offset, subjects: &[ListedSubject<'_>]) -> Option<Self> {
        let mut index = Self::new(start, Detail::Blocks);
        subjects.iter().try_for_each(|it| index.subjects.add_uncounted(it.name, it.last).map(drop))?;
        for _ in 0..input.u32()? {
            let block = input.block().filter(|block| index.end <= block.offsets.start)?;
            block.counts().try_for_each(|it| index.subjects.count_more(it.subject, it.count.into()))?;
            index.end = block.offsets.end;
            index.count += block.count;
            index.bytes = index.bytes.checked_add(block.bytes)?;
            index.block_memory_bytes += block.memory_bytes();
            index.blocks.push_back(block);
        }
        let has_no_empty_subject = index.subjects.iter().all(|(_, state)| state.count > 0);
        has_no_empty_subject.then_some(index)
    }

    fn read_messages(input: &mut Input<'_>, start: Offset, subjects: &[ListedSubject<'_>]) -> Option<Self> {
        let mut index = Self::new(start, Detail::Messages);
        for _ in 0..input.u32()? {
            index.append(IndexedMessage {
                offset: input.offset().filter(|offset| (index.end..Offset::MAX).contains(offset))?,
                time: input.time()?,
                subject: subjects.get(input.u32()? as usize)?.name,
                bytes: input.u32()?,
                ..IndexedMessage::default()
            });
        }
        Some(index)
    }

    fn read_removals(&mut self, input: &mut Input<'_>) -> Option<()> {
        self.limited_end = input.offset()?;
        self.after_last_message = input.range()?;
        self.unrecorded_bytes = input.u64().filter(|bytes| i64::try_from(*bytes).is_ok())?;
        let end = self.end;
        let mut set = || input.list::<_, OffsetSet>(|input| input.range().filter(|offsets| offsets.end <= end));
        *self.removed.all.write() = set()?;
        self.removed.unrecorded = set()?;
        self.removed.unerased = set()?;
        self.removed.records = input.list(|input| {
            Some(NeededRecord {
                offset: input.offset()?,
                range_count: input.u32()? as usize,
                first_named: input.offset()?,
                erases: input.take()? != [0],
            })
        })?;
        self.expiries = input.list(|input| input.time().zip(input.offset()))?;
        Some(())
    }
}

fn write_length(out: &mut Vec<u8>, length: usize) {
    out.extend(u32::try_from(length).expect("so many do not fit into memory").to_le_bytes());
}

fn write_range(out: &mut Vec<u8>, offsets: &Range<Offset>) {
    out.extend(offsets.start.get().to_le_bytes());
    out.extend(offsets.end.get().to_le_bytes());
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn offset(&mut self) -> Option<Offset> {
        self.u64().map(Offset::new)
    }

    fn range(&mut self) -> Option<Range<Offset>> {
        Some(self.offset()?..self.offset()?)
    }

    fn time(&mut self) -> Option<Timestamp> {
        self.take().map(i64::from_le_bytes).map(Timestamp::from_nanos)
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = self.u32()? as usize;
        str::from_utf8(self.0.split_off(..length)?).ok()
    }

    fn list<T, L: FromIterator<T>>(&mut self, mut item: impl FnMut(&mut Self) -> Option<T>) -> Option<L> {
        (0..self.u32()?).map(|_| item(self)).collect()
    }

    fn block(&mut self) -> Option<Block> {
        let offsets = self.range()?;
        let bytes = self.u64()?;
        let first_time = self.time()?;
        let newest_time = self.time()?;
        let counts: Box<[_]> =
            self.list(|it| Some(SubjectCount { subject: it.u32()?, count: it.u32().filter(|count| *count > 0)? }))?;
        let count = counts.iter().map(|it| u64::from(it.count)).sum();
        let fits = !offsets.is_empty() && (1..=offsets.end.since(offsets.start)).contains(&count);
        let contents = Contents::Counts(counts);
        fits.then_some(Block { offsets, count, bytes, added_bytes: bytes, first_time, newest_time, contents })
    }
}
