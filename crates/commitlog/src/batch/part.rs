//! Extracts a part of a batch, for a log that already has the rest or must not get it. The records keep their offsets
//! and times.
//!
//! Replicas compact their logs independently. So one log may have a single batch where another one has several for
//! the same offsets.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_types::{Codec, Offset, Sequence, Timestamp};

use crate::batch::records::Walk;
use crate::batch::{Batch, BatchError, BatchHeader, HEADER_BYTES, ProducerStamp};

impl Batch {
    /// The part of the batch that lies in `offsets`, as an uncompressed batch that covers only these. `None` if there
    /// is no overlap. Returns the batch unchanged if all of it lies in `offsets`.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn part(&self, offsets: &Range<Offset>) -> Result<Option<Self>, BatchError> {
        let whole = self.header.base_offset..self.header.end_offset();
        let part = whole.start.max(offsets.start)..whole.end.min(offsets.end);
        if part.is_empty() {
            return Ok(None);
        }
        if part == whole {
            return Ok(Some(self.clone()));
        }
        self.rewritten(&part, |_| true).map(Some)
    }

    /// Like [`Self::part`] for several ascending ranges. The result covers the offsets between them, without their
    /// records.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn parts(&self, ranges: &[Range<Offset>]) -> Result<Option<Self>, BatchError> {
        let Some((first, last)) = ranges.first().zip(ranges.last()) else { return Ok(None) };
        let span = first.start.max(self.header.base_offset)..last.end.min(self.header.end_offset());
        if ranges.len() == 1 || span.is_empty() {
            return self.part(&span);
        }
        let mut ranges = ranges.iter().peekable();
        let stays = |offset| {
            while ranges.next_if(|range| range.end <= offset).is_some() {}
            ranges.peek().is_some_and(|range| range.start <= offset)
        };
        self.rewritten(&span, stays).map(Some)
    }

    /// The batch without the records at these offsets, which are in ascending order. It still covers them.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn without(&self, gone: &[Offset]) -> Result<Self, BatchError> {
        self.rewritten(&(self.header.base_offset..self.header.end_offset()), |offset| {
            gone.binary_search(&offset).is_err()
        })
    }

    /// The batch without the records in these ranges. It still covers their offsets.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn without_ranges(&self, gone: &[Range<Offset>]) -> Result<Self, BatchError> {
        let whole = self.header.base_offset..self.header.end_offset();
        let overlaps = |range: &Range<Offset>| range.start.max(whole.start) < range.end.min(whole.end);
        if self.header.record_count == 0 || !gone.iter().any(overlaps) {
            return Ok(self.clone());
        }
        if gone.iter().any(|range| range.start <= whole.start && whole.end <= range.end) {
            return Ok(self.emptied());
        }
        self.rewritten(&whole, |offset| !gone.iter().any(|range| range.contains(&offset)))
    }

    /// A batch that covers `part` of the offsets of this one, with the records that stay. Our own records are not
    /// compressed again.
    fn rewritten(&self, part: &Range<Offset>, mut stays: impl FnMut(Offset) -> bool) -> Result<Self, BatchError> {
        let start = self.header.base_offset;
        let later = delta(start, part.start);
        let header = BatchHeader {
            base_offset: part.start,
            append_time: Timestamp::from_nanos(self.header.append_time.as_nanos().saturating_add(i64::from(later))),
            last_offset_delta: delta(part.start.next(), part.end),
            producer: self.header.producer.map(|stamp| {
                let base_sequence = Sequence::wrapping(stamp.base_sequence.into()).plus(later).get();
                ProducerStamp { base_sequence, ..stamp }
            }),
            ..self.header
        };
        if header.is_kafka {
            return self.kafka_part(header, |offset, _| stays(offset));
        }
        let mut bytes = vec![0; HEADER_BYTES];
        let mut record_count = 0;
        let plain = self.plain()?;
        let mut walk = Walk::new(self.header);
        while let Some(record) = walk.step(&plain)? {
            let offset = start.plus(u64::from(record.offset_delta));
            if offset >= part.end {
                break;
            }
            if offset >= part.start && stays(offset) {
                record.encode_into(&mut bytes, later).map_err(|fault| walk.error(fault))?;
                record_count += 1;
            }
        }
        let length =
            u32::try_from(bytes.len()).expect("no record grows by moving nearer to the beginning of its batch");
        let header = BatchHeader { bytes: length, record_count, codec: Codec::None, ..header };
        header.encode_into(&mut bytes, self.role());
        Ok(Self { header, bytes: Bytes::from(bytes) })
    }
}

fn delta(from: Offset, to: Offset) -> u32 {
    u32::try_from(to.since(from)).expect("both lie in one batch")
}

#[cfg(test)]
mod tests {
    use liftbridge_types::LeaderEpoch;

    use super::*;
    use crate::batch::{BatchBuilder, Watermarks};

    fn offsets(start: u64, end: u64) -> Range<Offset> {
        Offset::new(start)..Offset::new(end)
    }

    /// Ten records at the offsets 100 to 109.
    fn batch() -> Batch {
        let mut builder = BatchBuilder::new();
        (0..10).for_each(|number| builder.push(Some(b"key"), format!("value {number}").as_bytes(), &[]).unwrap());
        let watermarks = Watermarks { stable_end: Some(Offset::new(90)), high_watermark: Some(Offset::new(80)) };
        let (_, bytes) = builder.seal(Offset::new(100), LeaderEpoch::new(3), Timestamp::from_nanos(5), watermarks);
        Batch::parse(&Bytes::copy_from_slice(bytes)).unwrap()
    }

    #[test]
    fn a_part_holds_the_same_records_at_the_same_offsets_and_times() {
        let whole = batch();
        let all: Vec<_> = whole.records().map(Result::unwrap).collect();
        for (start, end) in (100..110).flat_map(|start| (start + 1..=110).map(move |end| (start, end))) {
            let part = whole.part(&offsets(start, end)).unwrap().unwrap();
            assert_eq!(Batch::parse(part.bytes()).unwrap(), part, "{start}..{end}");
            let records: Vec<_> = part.records().map(Result::unwrap).collect();
            let expected = all.iter().filter(|record| (start..end).contains(&record.offset.get()));
            assert!(records.iter().eq(expected), "{start}..{end}");
            let header = part.header();
            assert_eq!(header.base_offset..header.end_offset(), offsets(start, end));
            assert_eq!((header.stable_end, header.high_watermark), (Some(Offset::new(90)), Some(Offset::new(80))));
        }
    }

    #[test]
    fn a_batch_without_ranges_keeps_exactly_the_other_records() {
        for (start, end) in (99..112).flat_map(|start| (start..112).map(move |end| (start, end))) {
            let rest = batch().without_ranges(&[offsets(0, 1), offsets(start, end)]).unwrap();
            let expected = (100..110).filter(|offset| !(start..end).contains(offset));
            assert!(rest.records().map(|record| record.unwrap().offset.get()).eq(expected), "{start}..{end}");
            assert_eq!(rest.header().base_offset..rest.header().end_offset(), offsets(100, 110));
        }
    }

    #[test]
    fn a_batch_without_some_records_still_covers_their_offsets() {
        let whole = batch();
        let rest = whole.without(&[Offset::new(100), Offset::new(104), Offset::new(109)]).unwrap();
        assert_eq!(Batch::parse(rest.bytes()).unwrap(), rest);
        let kept: Vec<u64> = rest.records().map(|record| record.unwrap().offset.get()).collect();
        assert_eq!(kept, [101, 102, 103, 105, 106, 107, 108]);
        assert_eq!(rest.header().base_offset..rest.header().end_offset(), offsets(100, 110));
    }

    #[test]
    fn a_range_beside_the_batch_has_no_part_of_it_and_a_range_around_it_has_the_whole() {
        let whole = batch();
        assert_eq!(whole.part(&offsets(0, 100)).unwrap(), None);
        assert_eq!(whole.part(&offsets(110, 200)).unwrap(), None);
        assert_eq!(whole.part(&offsets(0, 200)).unwrap(), Some(whole));
    }
}
