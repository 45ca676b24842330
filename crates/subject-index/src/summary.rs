//! An index as bytes, so that a start need not read the whole stream. Numbers are little-endian.
//!
//! ```text
//! start, end           u64, u64
//! last time            i64        the least i64 if it has seen no message
//! subject count        u32
//!   last offset        u64
//!   name               u32 length, then UTF-8
//! block count          u32
//!   start, end         u64, u64
//!   bytes              u64
//!   first, newest time i64, i64
//!   subject count      u32
//!     subject, count   u32, u32   the subject's position in the list above
//! ```

use std::collections::VecDeque;

use liftbridge_types::{Offset, Timestamp};

use crate::block::{Block, Contents, SubjectCount};
use crate::index::SubjectIndex;
use crate::subjects::{SubjectId, Subjects};

const NO_TIME: i64 = i64::MIN;

impl SubjectIndex {
    /// Appends the index without the entries of its blocks, and without its damaged offsets.
    pub fn write_summary(&self, out: &mut Vec<u8>) {
        out.extend(self.start().get().to_le_bytes());
        out.extend(self.end().get().to_le_bytes());
        out.extend(self.last_time().map_or(NO_TIME, Timestamp::as_nanos).to_le_bytes());

        // The ids in memory have gaps.
        let mut positions = Vec::<SubjectId>::new();
        write_length(out, self.subjects.len());
        for (position, (id, state)) in (0..).zip(self.subjects.iter()) {
            positions.resize(id as usize + 1, position);
            out.extend(state.last.get().to_le_bytes());
            write_length(out, state.name.len());
            out.extend(state.name.as_bytes());
        }

        write_length(out, self.blocks.len());
        for block in &self.blocks {
            out.extend(
                [block.offsets.start.get(), block.offsets.end.get(), block.bytes].map(u64::to_le_bytes).concat(),
            );
            out.extend([block.first_time, block.newest_time].map(|time| time.as_nanos().to_le_bytes()).concat());
            let counts = block.summed_counts();
            write_length(out, counts.len());
            for SubjectCount { subject, count } in counts {
                out.extend(positions[subject as usize].to_le_bytes());
                out.extend(count.to_le_bytes());
            }
        }
    }

    /// The index from [`Self::write_summary`]. `None` if these bytes are no such summary.
    pub fn read_summary(bytes: &[u8]) -> Option<Self> {
        let mut input = Input(bytes);
        let offsets = input.offset()?..input.offset()?;
        let last_time = Some(input.time()?).filter(|time| time.as_nanos() != NO_TIME);

        let mut subjects = Subjects::default();
        for _ in 0..input.u32()? {
            let last = input.offset().filter(|last| offsets.contains(last))?;
            subjects.add_uncounted(input.text()?, last)?;
        }

        let mut blocks = VecDeque::new();
        let mut reached = offsets.start;
        for _ in 0..input.u32()? {
            let block = input.block().filter(|block| reached <= block.offsets.start)?;
            block.counts().try_for_each(|it| subjects.count_more(it.subject, it.count.into()))?;
            reached = block.offsets.end;
            blocks.push_back(block);
        }

        let is_whole = input.0.is_empty() && reached <= offsets.end && subjects.iter().all(|(_, it)| it.count > 0);
        is_whole.then(|| Self::of_parts(offsets, last_time, subjects, blocks))?
    }
}

fn write_length(out: &mut Vec<u8>, length: usize) {
    out.extend(u32::try_from(length).expect("so many do not fit into memory").to_le_bytes());
}

struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.0.split_off(..N)?.try_into().ok()
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    fn offset(&mut self) -> Option<Offset> {
        self.take().map(u64::from_le_bytes).map(Offset::new)
    }

    fn time(&mut self) -> Option<Timestamp> {
        self.take().map(i64::from_le_bytes).map(Timestamp::from_nanos)
    }

    fn text(&mut self) -> Option<&'a str> {
        let length = self.u32()? as usize;
        str::from_utf8(self.0.split_off(..length)?).ok()
    }

    fn block(&mut self) -> Option<Block> {
        let offsets = self.offset()?..self.offset()?;
        let bytes = self.take().map(u64::from_le_bytes)?;
        let first_time = self.time()?;
        let newest_time = self.time()?;
        let mut counts = Vec::new();
        for _ in 0..self.u32()? {
            counts.push(SubjectCount { subject: self.u32()?, count: self.u32().filter(|count| *count > 0)? });
        }
        let count = counts.iter().map(|it| u64::from(it.count)).sum();
        let fits = !offsets.is_empty() && (1..=offsets.end.since(offsets.start)).contains(&count);
        let contents = Contents::Counts(counts.into());
        fits.then_some(Block { offsets, count, bytes, first_time, newest_time, contents })
    }
}
