//! Batches for a log that merges the messages of another one. They get new offsets and times, and a header that says
//! where they come from.
//!
//! Their stamp says how far the merge has come: the epoch times 2^31, plus the last sequence, is the offset that the
//! last record has in the other log.

use bytes::Bytes;
use liftbridge_types::{
    Compression, DELAY_HEADER, Header, ORIGIN_HEADER, Offset, Origin, ProducerEpoch, ProducerId, Timestamp,
};

use super::{EncodedBatch, KafkaRules};
use crate::batch::{BATCH_BYTES_MAX, Batch, BatchBuilder, BatchError, BatchHeader, BatchRole, ProducerStamp};
use crate::kafka::{KafkaHead, KafkaWriter};
use crate::record::Record;

const SEQUENCES: u64 = 1 << 31;
/// Records of small batches are joined up to this size.
const JOINED_BYTES_TARGET: usize = 512 * 1024;

/// The offset in the other log that a merged record with this epoch and sequence has.
pub fn merged_offset(epoch: u16, sequence: u32) -> Offset {
    Offset::new(u64::from(epoch) * SEQUENCES + u64::from(sequence))
}

impl Batch {
    /// Whether its records were merged from another log.
    pub fn is_merged(&self) -> bool {
        self.header().producer.is_some_and(|stamp| ProducerId::stored(stamp.id).is_merge())
    }
}

/// Turns the batches of one other log into merged ones.
#[derive(Debug)]
pub struct MergeWriter {
    producer: ProducerId,
    now: Timestamp,
    /// Whether an expired record still has to delete its key.
    is_compacted: bool,
    builder: BatchBuilder,
    /// The offset there of the last record that was taken.
    last: Offset,
    done: Vec<EncodedBatch>,
}

/// Where a record comes from.
struct Taken {
    /// Its offset in the log in which it was published.
    offset: Offset,
    /// The value of its header.
    origin: Bytes,
}

impl MergeWriter {
    /// A time to live is shortened by what has passed until `now`.
    pub fn new(producer: ProducerId, now: Timestamp, is_compacted: bool) -> Self {
        Self { producer, now, is_compacted, builder: BatchBuilder::new(), last: Offset::ZERO, done: Vec::new() }
    }

    /// Adds the records from `start` on for which `origin_of` gives the value of the header.
    ///
    /// # Errors
    /// When a record is malformed, or has no room for one more header.
    pub fn add(
        &mut self,
        batch: &Batch,
        start: Offset,
        mut origin_of: impl FnMut(&Record) -> Option<Bytes>,
    ) -> Result<(), BatchError> {
        let mut start = start.max(batch.header().base_offset);
        while let end = Offset::new((start.get() / SEQUENCES + 1) * SEQUENCES)
            && let Some(part) = batch.part(&(start..end))?
        {
            let mut take = |record: &Record| Some(Taken { offset: record.offset, origin: origin_of(record)? });
            self.add_in_epoch(&part, start.get() / SEQUENCES, &mut take)?;
            start = end;
        }
        Ok(())
    }

    /// Like [`Self::add`], for a batch that a third log has merged from the other one. The stamps get the offsets in
    /// the headers that `origin_of` gives, which must ascend.
    ///
    /// # Errors
    /// When the batch has no stamp, or a record is malformed.
    pub fn add_merged(
        &mut self,
        batch: &Batch,
        mut origin_of: impl FnMut(&Record) -> Option<Bytes>,
    ) -> Result<(), BatchError> {
        let stamp = batch.header().producer.ok_or(BatchError::Unsupported { feature: "a merge without a stamp" })?;
        let mut take = |record: &Record| {
            let origin = origin_of(record)?;
            let offset = Origin::parse(&origin)?.offset;
            Some(Taken { offset, origin })
        };
        self.add_in_epoch(batch, stamp.epoch.into(), &mut take)
    }

    fn add_in_epoch(
        &mut self,
        batch: &Batch,
        epoch: u64,
        take: &mut impl FnMut(&Record) -> Option<Taken>,
    ) -> Result<(), BatchError> {
        let is_full = self.builder.bytes() >= JOINED_BYTES_TARGET;
        let compression = Compression::of(batch.codec());
        let is_alike = !batch.header().is_kafka && compression == self.builder.compression();
        if is_full || !is_alike || epoch != self.last.get() / SEQUENCES {
            self.close()?;
        }
        self.builder.compress_with(compression);
        if batch.header().is_kafka { self.add_kafka(batch, take) } else { self.add_own(batch, take) }
    }

    /// The batches, in their order.
    ///
    /// # Errors
    /// When the offsets of the other log are too high for a stamp.
    pub fn finish(mut self) -> Result<Vec<EncodedBatch>, BatchError> {
        self.close().map(|()| self.done)
    }

    fn add_own(&mut self, batch: &Batch, take: &mut impl FnMut(&Record) -> Option<Taken>) -> Result<(), BatchError> {
        for record in batch.records() {
            let mut record = record?;
            let Some(Taken { offset, origin }) = take(&record) else { continue };
            if self.is_compacted && record.is_expired(self.now) {
                record.value.clear();
            }
            let Some(Record { key, value, mut headers, .. }) = record.to_store_anew(self.now) else { continue };
            headers.retain(|header| header.name != ORIGIN_HEADER);
            headers.push(Header { name: ORIGIN_HEADER.into(), value: origin });
            let pushed = self.builder.push(key.as_deref(), &value, &headers);
            pushed.map_err(|_| BatchError::Unsupported { feature: "a message without room for its origin" })?;
            self.last = offset;
        }
        Ok(())
    }

    /// It stays a Kafka section, so null values and the producer's times stay.
    fn add_kafka(&mut self, batch: &Batch, take: &mut impl FnMut(&Record) -> Option<Taken>) -> Result<(), BatchError> {
        struct Chosen {
            taken: Taken,
            delay_left: Option<Bytes>,
        }
        let mut chosen = Vec::new();
        for record in batch.records() {
            let record = record?;
            chosen.push(take(&record).map(|taken| Chosen { taken, delay_left: record.delay_left(self.now) }));
        }
        let (mut writer, name) = (KafkaWriter::default(), ORIGIN_HEADER.as_bytes());
        batch.kafka_records()?.visit(|index, record| {
            if let Some(Some(Chosen { taken: Taken { offset, origin }, delay_left })) = chosen.get(index as usize) {
                let mut headers = Vec::from_iter(record.headers().filter(|(it, _)| *it != name));
                if let Some((_, delay)) = headers.iter_mut().find(|(it, _)| *it == DELAY_HEADER.as_bytes()) {
                    *delay = delay_left.as_deref().or(*delay);
                }
                let headers = headers.into_iter().chain([(name, Some(&origin[..]))]);
                writer.push((writer.record_count(), record.time), (record.key, record.value), headers);
                self.last = *offset;
            }
            Ok(())
        })?;
        let Some(last_offset_delta) = writer.record_count().checked_sub(1) else { return Ok(()) };
        let head = KafkaHead { last_offset_delta, producer: None, ..*batch.kafka_section()?.head() };
        let (message_bytes_max, times) = (BATCH_BYTES_MAX as usize / 2, i64::MIN..=i64::MAX);
        let rules = KafkaRules { message_bytes_max, needs_keys: false, times, append_time: None, is_copy: true };
        self.stamp(EncodedBatch::of_kafka(&writer.finish(0, 0, head), &rules)?)
    }

    fn close(&mut self) -> Result<(), BatchError> {
        let Some(bytes) = self.builder.encode() else { return Ok(()) };
        self.stamp(EncodedBatch::unchecked(BatchHeader::unverified(&bytes)?, bytes.into()))
    }

    fn stamp(&mut self, mut batch: EncodedBatch) -> Result<(), BatchError> {
        let epoch = u16::try_from(self.last.get() / SEQUENCES).ok().filter(|it| *it <= ProducerEpoch::MAX.get());
        let base_sequence = ((self.last.get() % SEQUENCES) as u32).checked_sub(batch.header.last_offset_delta);
        let unfit = || BatchError::Field { field: "offset for a merge", value: self.last.get() };
        let epoch = epoch.ok_or_else(unfit)?;
        let base_sequence = base_sequence.ok_or_else(unfit)?;
        batch.header.producer = Some(ProducerStamp { id: self.producer.get(), epoch, base_sequence });
        batch.header.encode_into(&mut batch.bytes, BatchRole::Plain);
        self.done.push(batch);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{LeaderEpoch, TIME_TO_LIVE_HEADER};

    use super::*;
    use crate::batch::Watermarks;

    fn source(base: u64, headers: &[Header]) -> Batch {
        let mut builder = BatchBuilder::new();
        (0..4).for_each(|key| builder.push(Some(&[key]), b"value", headers).unwrap());
        let (_, bytes) = builder.seal(Offset::new(base), LeaderEpoch::new(1), Timestamp::EPOCH, Watermarks::default());
        Batch::parse(&Bytes::copy_from_slice(bytes)).unwrap()
    }

    fn merged(batch: &Batch, is_compacted: bool, left_out: u8) -> Vec<EncodedBatch> {
        let mut writer = MergeWriter::new(ProducerId::stored(1 << 63), Timestamp::from_nanos(1 << 40), is_compacted);
        writer.add(batch, Offset::ZERO, |it| (it.key.as_deref() != Some(&[left_out])).then(|| "there".into())).unwrap();
        writer.finish().unwrap()
    }

    #[test]
    fn each_stamp_names_the_last_offset_of_the_other_log_also_across_an_epoch() {
        let last = |batch: &EncodedBatch| {
            let stamp = batch.producer().unwrap();
            (batch.record_count(), merged_offset(stamp.epoch, stamp.base_sequence + batch.record_count() - 1).get())
        };
        let batches = merged(&source(SEQUENCES - 2, &[]), false, 2);
        assert_eq!(Vec::from_iter(batches.iter().map(last)), [(2, SEQUENCES - 1), (1, SEQUENCES + 1)]);
    }

    #[test]
    fn a_delay_goes_on_from_its_original_in_both_encodings() {
        let own = source(0, &[Header { name: DELAY_HEADER.into(), value: "2000s".into() }]);
        let times = i64::MIN..=i64::MAX;
        let rules =
            KafkaRules { message_bytes_max: 1 << 20, needs_keys: false, times, append_time: None, is_copy: true };
        let encoded = EncodedBatch::of_kafka(&own.to_kafka().unwrap()[0], &rules).unwrap();
        let (_, bytes) = encoded.seal(Offset::ZERO, LeaderEpoch::new(1), Timestamp::EPOCH, Watermarks::default());
        let of_kafka = Batch::parse(&Bytes::from(bytes)).unwrap();
        for batch in [own, of_kafka] {
            let opened = merged(&batch, false, 9)[0].open();
            let record = opened.records().next().unwrap();
            let (_, delay) = record.headers().find(|(name, _)| *name == DELAY_HEADER.as_bytes()).unwrap();
            assert_eq!(delay, format!("{}ns", 2_000_000_000_000_i64 - (1 << 40)).as_bytes());
        }
    }

    #[test]
    fn an_expired_record_travels_only_to_delete_its_key_and_no_origin_can_be_forged() {
        let header = |name: &'static str, value: &'static str| Header { name: name.into(), value: value.into() };
        let batch = source(0, &[header(ORIGIN_HEADER, "forged"), header(TIME_TO_LIVE_HEADER, "5")]);
        assert!(merged(&batch, false, 9).is_empty());
        let opened = merged(&batch, true, 9)[0].open();
        let record = opened.records().next().unwrap();
        let origins = record.headers().filter(|(name, _)| *name == ORIGIN_HEADER.as_bytes());
        assert_eq!((record.value(), Vec::from_iter(origins.map(|(_, value)| value))), (&b""[..], vec![&b"there"[..]]));
    }
}
