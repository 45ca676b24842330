//! The file `transactions`. After the first 8 bytes, each number has 8 bytes and is little-endian. A list begins with
//! its length.
//!
//! ```text
//! "LBT", format version 1, CRC-32C of the rest
//! start, end, visible end
//! list of open transactions   producer, epoch, first offset, its time, last sequence, visible end, list of ends
//! list of aborted ranges      producer, end, start
//! list of unknown ranges      the same
//! list of unread ranges       start, end
//! ```

use liftbridge_types::{Offset, Sequence, Timestamp};

use super::{Open, OpenTransaction, ProducerRanges, Transactions};
use crate::checksum::crc32c;
use crate::codec::Cursor;

/// Stored on disk: never reuse it.
const MAGIC: [u8; 4] = *b"LBT\x01";

impl Transactions {
    /// Encodes the settled part.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut numbers = Vec::from([self.settled.start, self.settled.end, self.visible_end].map(Offset::get));
        numbers.push(self.open.len() as u64);
        for Open { shown, visible_before, ends } in self.open.values() {
            let (time, sequence) = (shown.first_time.as_nanos().cast_unsigned(), shown.last_sequence.get().into());
            numbers.extend([shown.producer, shown.epoch.into(), shown.first_offset.get(), time, sequence]);
            numbers.extend([visible_before.get(), ends.len() as u64]);
            numbers.extend(ends.iter().map(|end| end.get()));
        }
        for ranges in [&self.aborted, &self.unknown] {
            numbers.push(ranges.len() as u64);
            numbers.extend(ranges.iter().flat_map(|((producer, end), start)| [*producer, end.get(), start.get()]));
        }
        let mut unread = self.unread.clone();
        unread.truncate(self.settled.end);
        numbers.push(unread.ranges().len() as u64);
        numbers.extend(unread.ranges().iter().flat_map(|range| [range.start.get(), range.end.get()]));
        let body = Vec::from_iter(numbers.into_iter().flat_map(u64::to_le_bytes));
        [&MAGIC[..], &crc32c(&body).to_le_bytes(), &body].concat()
    }

    /// `None` if the file is damaged.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes.strip_prefix(&MAGIC)?);
        cursor.u32().ok().filter(|stored| *stored == crc32c(cursor.rest()))?;
        let mut numbers = Numbers(cursor);
        let (settled, visible_end) = (numbers.offset()?..numbers.offset()?, numbers.offset()?);
        let open: Vec<Open> = numbers.list(Numbers::open)?;
        Some(Self {
            settled,
            visible_end,
            first_offsets: open.iter().map(|open| (open.shown.producer, open.shown.first_offset)).collect(),
            open: open.into_iter().map(|open| (open.shown.first_offset, open)).collect(),
            aborted: numbers.ranges()?,
            unknown: numbers.ranges()?,
            unread: numbers.list(|numbers| Some(numbers.offset()?..numbers.offset()?))?,
            ..Self::default()
        })
    }
}

struct Numbers<'a>(Cursor<'a>);

impl Numbers<'_> {
    fn next(&mut self) -> Option<u64> {
        self.0.u64().ok()
    }

    fn offset(&mut self) -> Option<Offset> {
        self.next().map(Offset::new)
    }

    fn list<T, L: FromIterator<T>>(&mut self, item: fn(&mut Self) -> Option<T>) -> Option<L> {
        (0..self.next()?).map(|_| item(self)).collect()
    }

    fn ranges(&mut self) -> Option<ProducerRanges> {
        self.list(|numbers| Some(((numbers.next()?, numbers.offset()?), numbers.offset()?)))
    }

    fn open(&mut self) -> Option<Open> {
        let shown = OpenTransaction {
            producer: self.next()?,
            epoch: self.next()?.try_into().ok()?,
            first_offset: self.offset()?,
            first_time: Timestamp::from_nanos(self.next()?.cast_signed()),
            last_sequence: Sequence::wrapping(self.next()?),
        };
        Some(Open { shown, visible_before: self.offset()?, ends: self.list(Self::offset)? })
    }
}
