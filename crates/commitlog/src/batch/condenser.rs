//! Rewrites batches without some of their records. Every offset stays covered by a batch of the epoch in which it was
//! appended. The caller decides which records are removed.
//!
//! Recovery, readers and followers treat an offset that no batch covers as lost. So a batch that loses records keeps
//! its offset range, its times, its stable end and its high watermark. If a batch loses all its records, the batch
//! before it is extended over its offsets, provided both have the same epoch. Otherwise the header of the empty batch
//! stays.
//!
//! The remains of an expired record are marked as expired and are never longer than the record.

use std::time::Duration;

use liftbridge_types::{Codec, Compression, Offset};

use crate::batch::records::Walk;
use crate::batch::{Batch, BatchError, BatchHeader, BatchRole, HEADER_BYTES};
use crate::compression::Packer;
use crate::kafka::KafkaRecord;
use crate::record::RecordParts;

/// What happens to a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The record stays unchanged.
    Stays,
    /// The record has expired. Only its key stays, hidden from readers: see [`RecordParts::encode_remains_into`].
    Expires,
    /// The record is removed.
    Goes,
}

/// Collects batches that will be written to a file.
#[derive(Debug, Default)]
pub(crate) struct Condenser {
    bytes: Vec<u8>,
    /// The last batch. It may still be extended over later offsets.
    last: Option<Last>,
    packer: Packer,
}

#[derive(Debug)]
struct Last {
    /// Position of the batch in `bytes`.
    at: usize,
    header: BatchHeader,
    role: BatchRole,
    /// Whether the header in `bytes` is outdated.
    is_changed: bool,
}

impl Condenser {
    /// Adds `batch` without the records that `fate` removes. Returns how many records were removed or expired. If no
    /// record is left, the batch keeps its stamp only with `needs_stamp`.
    ///
    /// # Errors
    /// When the records are malformed. Nothing was added then.
    pub(crate) fn push(
        &mut self,
        batch: &Batch,
        needs_stamp: bool,
        mut fate: impl FnMut(Offset, &RecordParts<'_>) -> Fate,
    ) -> Result<u32, BatchError> {
        let header = *batch.header();
        let plain = batch.plain()?;
        let at = self.bytes.len();
        self.bytes.extend(batch.bytes().iter().take(HEADER_BYTES));
        let (mut record_count, mut changed_count) = (0, 0);
        let mut walk = Walk::new(header);
        loop {
            let record = match walk.step(&plain) {
                Ok(Some(record)) => record,
                Ok(None) => break,
                Err(error) => {
                    self.bytes.truncate(at);
                    return Err(error);
                }
            };
            let fate = fate(header.base_offset.plus(u64::from(record.offset_delta)), &record);
            match fate {
                Fate::Stays => record.encode_into(&mut self.bytes, 0).map_err(|fault| walk.error(fault))?,
                Fate::Expires => record.encode_remains_into(&mut self.bytes),
                Fate::Goes => {}
            }
            record_count += u32::from(fate != Fate::Goes);
            changed_count += u32::from(fate != Fate::Stays);
        }
        let producer = header.producer.filter(|_| record_count > 0 || needs_stamp || batch.role().is_marker());
        let role = if producer == header.producer { batch.role() } else { BatchRole::Plain };
        let is_changed = changed_count > 0 || producer != header.producer;
        let header = BatchHeader { producer, is_kafka: false, ..header };
        // The end of the newest batch with records is where readers of committed messages stop. So such a batch takes
        // no offsets of markers, of aborted records or of gaps.
        let had_messages = batch.header().record_count > 0 && batch.role() == BatchRole::Plain;
        let spans = |last: &mut Last| (had_messages || last.header.record_count == 0) && last.span(&header);
        if record_count == 0 && role == BatchRole::Plain && self.last.as_mut().is_some_and(spans) {
            self.bytes.truncate(at);
        } else {
            self.seal_last(at);
            let codec = self.pack_again(at, batch, changed_count > 0);
            let bytes = u32::try_from(self.bytes.len() - at).expect("a batch does not grow by losing records");
            let header = BatchHeader { record_count, bytes, codec, ..header };
            self.last = Some(Last { at, header, role, is_changed });
        }
        Ok(changed_count)
    }

    /// Like [`Self::push`], for a batch with a Kafka section.
    pub(crate) fn push_kafka(
        &mut self,
        batch: &Batch,
        needs_stamp: bool,
        stays: impl Fn(Offset, &KafkaRecord<'_>) -> bool,
    ) -> Result<u32, BatchError> {
        let kept = batch.kafka_part(*batch.header(), stays)?;
        let header = *kept.header();
        if header.record_count == 0 {
            self.push(&kept, needs_stamp, |_, _| Fate::Stays)?;
        } else {
            let at = self.bytes.len();
            self.seal_last(at);
            self.bytes.extend_from_slice(kept.bytes());
            self.last = Some(Last { at, header, role: kept.role(), is_changed: false });
        }
        Ok(batch.header().record_count - header.record_count)
    }

    /// Adds a batch without records that covers the offsets from `start` up to the batch `next`.
    pub(crate) fn cover(&mut self, start: Offset, next: &BatchHeader) {
        let count = next.base_offset.since(start);
        let header = BatchHeader {
            base_offset: start,
            leader_epoch: next.leader_epoch,
            append_time: next.append_time.minus(Duration::from_nanos(count)),
            last_offset_delta: u32::try_from(count.saturating_sub(1)).unwrap_or(u32::MAX),
            ..BatchHeader::unplaced()
        };
        let at = self.bytes.len();
        self.seal_last(at);
        self.bytes.resize(at + HEADER_BYTES, 0);
        self.last = Some(Last { at, header, role: BatchRole::Plain, is_changed: true });
    }

    /// Compresses the records of the batch at position `at` with the original codec, if that still makes them
    /// smaller. An unchanged batch is not compressed again.
    fn pack_again(&mut self, at: usize, batch: &Batch, is_changed: bool) -> Codec {
        let codec = batch.header().codec;
        if codec == Codec::None {
            return codec;
        }
        let records = self.bytes.get(at + HEADER_BYTES..).unwrap_or_default();
        let packed = match is_changed {
            false => &batch.bytes()[..],
            true if self.packer.pack(Compression::of(codec), records) => self.packer.batch(),
            true => return Codec::None,
        };
        self.bytes.truncate(at);
        self.bytes.extend_from_slice(packed);
        codec
    }

    /// The number of bytes collected.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Discards all batches.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.last = None;
    }

    /// Returns all batches except the last one.
    pub(crate) fn take_settled(&mut self) -> Vec<u8> {
        let Some(last) = &mut self.last else { return std::mem::take(&mut self.bytes) };
        let rest = self.bytes.split_off(last.at);
        last.at = 0;
        std::mem::replace(&mut self.bytes, rest)
    }

    /// Returns all batches. The next batch cannot extend any of them.
    pub(crate) fn take_all(&mut self) -> Vec<u8> {
        self.seal_last(self.bytes.len());
        self.last = None;
        std::mem::take(&mut self.bytes)
    }

    /// Writes the header of the last batch if it changed. The batch ends at `end` in `bytes`.
    fn seal_last(&mut self, end: usize) {
        if let Some(last) = self.last.as_ref().filter(|last| last.is_changed)
            && let Some(batch) = self.bytes.get_mut(last.at..end)
        {
            last.header.encode_into(batch, last.role);
        }
    }
}

impl Last {
    /// Extends this batch over the offsets of the empty batch after it. Returns false if that is not possible.
    ///
    /// Times stay in order, because they grow by at least one nanosecond per offset.
    fn span(&mut self, emptied: &BatchHeader) -> bool {
        let continues = self.header.end_offset() == emptied.base_offset
            && self.header.leader_epoch == emptied.leader_epoch
            // A Kafka section names its last offset itself, and consumers go by that.
            && !self.header.is_kafka
            // The offsets that a batch with a stamp covers tell its sequences.
            && self.header.producer.is_none()
            && emptied.producer.is_none();
        let delta = emptied.last_offset_delta.checked_add(1).and_then(|n| self.header.last_offset_delta.checked_add(n));
        let Some(last_offset_delta) = delta.filter(|_| continues) else { return false };
        self.header.last_offset_delta = last_offset_delta;
        self.is_changed = true;
        true
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use liftbridge_types::{LeaderEpoch, Timestamp};

    use super::*;
    use crate::batch::{BatchBuilder, Watermarks};

    fn batch(base: u64, epoch: u64, keys: &[&str]) -> Batch {
        let mut builder = BatchBuilder::new();
        keys.iter().for_each(|key| builder.push(Some(key.as_bytes()), b"some value", &[]).unwrap());
        let time = Timestamp::from_nanos(base.cast_signed() * 1000);
        let (_, bytes) = builder.seal(Offset::new(base), LeaderEpoch::new(epoch), time, Watermarks::default());
        Batch::parse(&Bytes::copy_from_slice(bytes)).unwrap()
    }

    /// The resulting batches: base offset, end, epoch and keys of each.
    fn parse(bytes: Vec<u8>) -> Vec<(u64, u64, u64, String)> {
        let mut rest = Bytes::from(bytes);
        let mut found = Vec::new();
        while !rest.is_empty() {
            let batch = Batch::parse(&rest).unwrap();
            let keys: Vec<_> = batch.records().map(|record| record.unwrap().key.unwrap()).collect();
            let header = batch.header();
            let keys = String::from_utf8(keys.concat()).unwrap();
            found.push((header.base_offset.get(), header.end_offset().get(), header.leader_epoch.get(), keys));
            rest = rest.slice(batch.bytes().len()..);
        }
        found
    }

    fn condense(batches: &[Batch], gone: &str) -> Vec<u8> {
        let mut condenser = Condenser::default();
        let mut bytes = Vec::new();
        for batch in batches {
            let fate = |_, record: &RecordParts<'_>| match record.key {
                Some(key) if gone.as_bytes().contains(&key[0]) => Fate::Goes,
                _ => Fate::Stays,
            };
            condenser.push(batch, true, fate).unwrap();
            bytes.extend(condenser.take_settled());
        }
        bytes.extend(condenser.take_all());
        bytes
    }

    #[track_caller]
    fn check(gone: &str, expected: &[(u64, u64, u64, &str)]) {
        let batches =
            [batch(0, 1, &["a", "b", "c"]), batch(3, 1, &["d"]), batch(4, 2, &["e"]), batch(5, 2, &["f", "g"])];
        let found = parse(condense(&batches, gone));
        let expected: Vec<_> = expected.iter().map(|(a, b, c, keys)| (*a, *b, *c, (*keys).to_owned())).collect();
        assert_eq!(found, expected, "without `{gone}`");
    }

    #[test]
    fn every_offset_stays_spanned_by_its_epoch() {
        check("", &[(0, 3, 1, "abc"), (3, 4, 1, "d"), (4, 5, 2, "e"), (5, 7, 2, "fg")]);
        check("b", &[(0, 3, 1, "ac"), (3, 4, 1, "d"), (4, 5, 2, "e"), (5, 7, 2, "fg")]);
        check("d", &[(0, 4, 1, "abc"), (4, 5, 2, "e"), (5, 7, 2, "fg")]);
        check("abce", &[(0, 3, 1, ""), (3, 4, 1, "d"), (4, 5, 2, ""), (5, 7, 2, "fg")]);
        check("cdfg", &[(0, 4, 1, "ab"), (4, 7, 2, "e")]);
        check("abcdefg", &[(0, 4, 1, ""), (4, 7, 2, "")]);
    }

    #[test]
    fn batches_that_lose_no_record_stay_byte_for_byte() {
        let batches = [batch(0, 1, &["a", "b"]), batch(2, 1, &["c"])];
        let bytes: Vec<u8> = batches.iter().flat_map(|batch| batch.bytes().to_vec()).collect();
        assert_eq!(condense(&batches, ""), bytes);
    }

    #[test]
    fn condensing_again_spans_more_with_fewer_batches() {
        let first = condense(&[batch(0, 1, &["a"]), batch(1, 1, &["b"]), batch(2, 1, &["c"])], "b");
        let first = Bytes::from(first);
        let one = Batch::parse(&first).unwrap();
        let two = Batch::parse(&first.slice(one.bytes().len()..)).unwrap();
        assert_eq!(
            parse(condense(&[one, two, batch(3, 1, &["d"])], "ac")),
            [(0, 3, 1, String::new()), (3, 4, 1, "d".to_owned())]
        );
    }
}
