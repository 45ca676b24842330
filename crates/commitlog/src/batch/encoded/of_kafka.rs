//! Checks a batch from a Kafka producer, and puts our header in front of it.

use std::ops::RangeInclusive;

use liftbridge_types::{ProducerEpoch, is_traceparent};

use super::{Content, EncodedBatch, Encoding, PLAIN_BYTES_MAX, SLACK_BYTES};
use crate::batch::BatchRole;
use crate::batch::header::{BatchHeader, HEADER_BYTES, ProducerStamp};
use crate::buffers;
use crate::kafka::{KafkaBatch, KafkaBatchError, KafkaHead, KafkaProducer, KafkaRecord, NO_TIME};

/// The most records in a batch. With more, the batch could be too large in our own encoding.
const RECORDS_MAX: usize = 1 << 20;

/// What a log accepts from Kafka's producers. Times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub struct KafkaRules {
    /// Most bytes of a record: its key, its value and its headers.
    pub message_bytes_max: usize,
    /// Whether every record needs a key.
    pub needs_keys: bool,
    /// The times that records may have. A record may also have none.
    pub times: RangeInclusive<i64>,
    /// The time that replaces those of the producer, if the topic has `LogAppendTime`.
    pub append_time: Option<i64>,
    /// Whether the batch is a copy from another log. It may then lack records, or have none.
    pub is_copy: bool,
}

impl KafkaRules {
    /// The errors of the first `count_max` records that lack a key or have a wrong time. Clients fail these records
    /// with their own errors, and the other records of the batch with a general one.
    pub fn offences(&self, batch: &KafkaBatch, count_max: usize) -> Vec<KafkaBatchError> {
        let mut offences = Vec::new();
        let note = |index, record: KafkaRecord<'_>| {
            offences.extend(self.check(index, &record).err().filter(|_| offences.len() < count_max));
            Ok(())
        };
        // A malformed record ends the list.
        let _ = batch.records(self.plain_bytes_max()).and_then(|records| records.visit(note));
        offences
    }

    #[inline]
    fn check(&self, index: u32, KafkaRecord { key, time, .. }: &KafkaRecord<'_>) -> Result<(), KafkaBatchError> {
        if self.needs_keys && key.is_none() {
            return Err(KafkaBatchError::NoKey { index });
        }
        if *time != NO_TIME && self.append_time.is_none() && !self.times.contains(time) {
            return Err(KafkaBatchError::Time {
                index,
                time: *time,
                first: *self.times.start(),
                last: *self.times.end(),
            });
        }
        Ok(())
    }

    /// The most bytes of the records of one batch after decompression.
    pub fn plain_bytes_max(&self) -> usize {
        self.message_bytes_max.saturating_add(SLACK_BYTES).max(PLAIN_BYTES_MAX)
    }
}

impl EncodedBatch {
    /// Checks every record of a Kafka batch, because a malformed one would stop all consumers for good. The records
    /// are stored as they are, compressed or not.
    ///
    /// # Errors
    /// The first error found.
    pub fn of_kafka(batch: &KafkaBatch, rules: &KafkaRules) -> Result<Self, KafkaBatchError> {
        if batch.head().is_transactional {
            return Err(KafkaBatchError::Transaction);
        }
        Self::of_kafka_and_inspect(batch, rules, &mut |_, _| {})
    }

    /// Like [`Self::of_kafka`], with the `inspect` of [`Self::check_and_inspect`]. The batch may be transactional.
    ///
    /// # Errors
    /// The first error found.
    pub fn of_kafka_and_inspect(
        batch: &KafkaBatch,
        rules: &KafkaRules,
        inspect: &mut dyn FnMut(u32, Content<'_>),
    ) -> Result<Self, KafkaBatchError> {
        let head = *batch.head();
        check_head(&head, rules)?;
        let (payload_bytes, max_time, has_trace_contexts) = check_records(batch, rules, inspect)?;
        // Some producers leave the latest time out, and lookups by time rely on it.
        let stored = batch.with_head(match rules.append_time {
            Some(max_time) => KafkaHead { has_append_time: true, max_time, ..head },
            None => KafkaHead { max_time, ..head },
        });
        let section = if head.record_count == 0 { &[][..] } else { stored.section() };
        let mut bytes = buffers::with_capacity(HEADER_BYTES + section.len());
        bytes.resize(HEADER_BYTES, 0);
        bytes.extend_from_slice(section);
        let header = BatchHeader {
            bytes: u32::try_from(bytes.len()).expect("`check_records` has limited the size"),
            last_offset_delta: head.last_offset_delta,
            record_count: head.record_count,
            producer: head.producer.map(stamp).transpose()?,
            is_kafka: head.record_count > 0,
            ..BatchHeader::unplaced()
        };
        header.encode_into(&mut bytes, if head.is_transactional { BatchRole::Transactional } else { BatchRole::Plain });
        Ok(Self { header, bytes, payload_bytes, has_message_ids: false, has_trace_contexts, copied_time: None })
    }
}

fn check_head(head: &KafkaHead, rules: &KafkaRules) -> Result<(), KafkaBatchError> {
    if head.is_control || head.is_transactional && (rules.is_copy || head.producer.is_none()) {
        return Err(KafkaBatchError::Transaction);
    }
    if head.record_count as usize > RECORDS_MAX {
        return Err(KafkaBatchError::TooLarge { limit: RECORDS_MAX, unit: "records" });
    }
    if !rules.is_copy && head.record_count != head.last_offset_delta + 1 {
        return Err(KafkaBatchError::Field { field: "record count", value: head.record_count.into() });
    }
    if !rules.is_copy && head.has_append_time {
        return Err(KafkaBatchError::Field { field: "timestamp type", value: 1 });
    }
    Ok(())
}

/// Returns the bytes of all keys, values and headers, and the latest time.
fn check_records(
    batch: &KafkaBatch,
    rules: &KafkaRules,
    inspect: &mut dyn FnMut(u32, Content<'_>),
) -> Result<(usize, i64, bool), KafkaBatchError> {
    let limit = rules.plain_bytes_max();
    if batch.wire_bytes() > limit {
        return Err(KafkaBatchError::TooLarge { limit, unit: "bytes" });
    }
    let (mut payload_bytes, mut max_time, mut has_trace_contexts) = (0, NO_TIME, false);
    batch.records(limit)?.visit(|index, record| {
        let bytes = record.payload_bytes();
        inspect(index, Content { encoding: Encoding::Kafka(&record), payload_bytes: bytes });
        if bytes > rules.message_bytes_max {
            return Err(KafkaBatchError::TooLarge { limit: rules.message_bytes_max, unit: "bytes in one record" });
        }
        rules.check(index, &record)?;
        (payload_bytes, max_time) = (payload_bytes + bytes, max_time.max(record.time));
        has_trace_contexts |= record.headers().any(|(name, _)| is_traceparent(name));
        Ok(())
    })?;
    Ok((payload_bytes, max_time, has_trace_contexts))
}

fn stamp(KafkaProducer { id, epoch, base_sequence }: KafkaProducer) -> Result<ProducerStamp, KafkaBatchError> {
    let impossible = |field, value: i32| KafkaBatchError::Field { field, value: value.into() };
    let valid_epoch = u16::try_from(epoch).ok().filter(|epoch| *epoch <= ProducerEpoch::MAX.get());
    Ok(ProducerStamp {
        id: id.unsigned_abs(),
        epoch: valid_epoch.ok_or(impossible("producer epoch", epoch.into()))?,
        base_sequence: u32::try_from(base_sequence).map_err(|_| impossible("base sequence", base_sequence))?,
    })
}
