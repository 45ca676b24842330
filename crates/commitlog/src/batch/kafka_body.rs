//! Batches whose body is a Kafka section (flag 7), and the conversions between Kafka's records and ours.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_types::{
    Codec, Header, LeaderEpoch, Offset, REPLY_HEADER, SUBJECT_HEADER, TIME_TO_LIVE_HEADER, Timestamp,
};

use super::{BATCH_BYTES_MAX, Batch, BatchError, BatchHeader, HEADER_BYTES, RecordView};
use crate::kafka::{
    KafkaBatch, KafkaBatchError, KafkaHead, KafkaProducer, KafkaRecord, KafkaRecords, KafkaWriter, NO_TIME,
};
use crate::record::encode_record;

/// The header in which other readers get the time that a Kafka producer gave a record, in milliseconds since 1970.
pub const KAFKA_TIME_HEADER: &str = "Kafka-Timestamp";
/// The header by which other readers tell Kafka's null value from an empty one.
pub const KAFKA_NULL_HEADER: &str = "Kafka-Null";
/// The value of [`KAFKA_NULL_HEADER`].
pub const KAFKA_NULL_MARK: &str = "true";
/// Headers that have a meaning in our encoding. In a Kafka record they have none, so they get [`PREFIX`].
const MEANINGFUL_HEADERS: [&[u8]; 5] = [
    SUBJECT_HEADER,
    REPLY_HEADER,
    TIME_TO_LIVE_HEADER.as_bytes(),
    KAFKA_TIME_HEADER.as_bytes(),
    KAFKA_NULL_HEADER.as_bytes(),
];
const PREFIX: &str = "Kafka-";
/// The size at which our records are split into several Kafka batches. Our batches can be larger than clients accept.
const CONVERTED_BYTES_TARGET: usize = 1000 * 1000;
/// What a record of a Kafka batch takes in our encoding besides its payload. An estimate.
const CONVERTED_RECORD_BYTES: usize = 40;
/// By how much compressed records are assumed to grow. Kafka's formats do not tell it in advance.
const ASSUMED_RATIO: usize = 4;

/// An offset as Kafka writes it.
pub fn kafka_offset(offset: Offset) -> i64 {
    i64::try_from(offset.get()).unwrap_or(i64::MAX)
}

/// A leader epoch as Kafka writes it. Clients read -1 as unknown.
pub fn kafka_epoch(epoch: LeaderEpoch) -> i32 {
    i32::try_from(epoch.get()).unwrap_or(-1)
}

/// A time as Kafka writes it: in milliseconds since 1970.
pub fn kafka_time(time: Timestamp) -> i64 {
    time.as_nanos().div_euclid(1_000_000)
}

impl From<KafkaBatchError> for BatchError {
    fn from(error: KafkaBatchError) -> Self {
        Self::Kafka(error)
    }
}

impl Batch {
    /// The batch as Kafka's consumers get it. A Kafka section is not touched. Our own records are converted, into
    /// several batches if they are large. A copy of a Kafka record gets its null value, its time and the names of its
    /// headers back.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn to_kafka(&self) -> Result<Vec<KafkaBatch>, BatchError> {
        if self.header.is_kafka {
            return Ok(vec![self.kafka_section()?]);
        }
        if let Some(marker) = self.kafka_marker() {
            return Ok(vec![marker]);
        }
        let (mut batches, mut writer, mut base) = (Vec::new(), KafkaWriter::default(), self.header.base_offset);
        let mut finish = |writer: &mut KafkaWriter, base: &mut Offset, end: Offset, has_append_time: bool| {
            while *base < end {
                // A batch of ours can cover more offsets than Kafka's field holds.
                let last_offset_delta = u32::try_from(end.since(*base) - 1).unwrap_or(u32::MAX).min(i32::MAX as u32);
                let head = KafkaHead { has_append_time, last_offset_delta, ..KafkaHead::default() };
                batches.push(writer.finish(kafka_offset(*base), kafka_epoch(self.header.leader_epoch), head));
                *base = base.plus(u64::from(last_offset_delta) + 1);
            }
        };
        // A record without a producer's time gets that of the batch, as in a Kafka topic with `LogAppendTime`.
        let (append_time, mut has_append_time) = (kafka_time(self.header.append_time), true);
        for record in &self.open()? {
            let own_time = record.producer_time();
            // Kafka has one kind of time for a whole batch.
            let is_other_kind = own_time.is_none() != has_append_time;
            let is_full = writer.bytes() + record.payload_bytes() > CONVERTED_BYTES_TARGET;
            if (writer.record_count() > 0 && (is_full || is_other_kind)) || record.offset.since(base) > i32::MAX as u64
            {
                finish(&mut writer, &mut base, record.offset, has_append_time);
            }
            has_append_time = own_time.is_none();
            let (delta, is_null) = (u32::try_from(record.offset.since(base)).unwrap_or_default(), record.is_null());
            let is_turned_back = |name: &[u8]| {
                (is_null && name == KAFKA_NULL_HEADER.as_bytes())
                    || (own_time.is_some() && name == KAFKA_TIME_HEADER.as_bytes())
            };
            let headers = record.headers().filter(|(name, _)| !is_turned_back(name));
            let headers = headers.map(|(name, value)| (original_name(name), Some(value)));
            let value = (!is_null).then(|| record.value());
            writer.push((delta, own_time.unwrap_or(append_time)), (record.key(), value), headers);
        }
        finish(&mut writer, &mut base, self.header.end_offset(), has_append_time);
        Ok(batches)
    }

    /// The batch with its records in our own encoding, for readers that know no Kafka section.
    ///
    /// # Errors
    /// When a record is malformed although the checksums match.
    pub fn into_native(self) -> Result<Self, BatchError> {
        if !self.header.is_kafka {
            return Ok(self);
        }
        let mut bytes = self.converted_records()?;
        let too_large = KafkaBatchError::TooLarge { limit: BATCH_BYTES_MAX as usize, unit: "bytes after conversion" };
        let length = u32::try_from(bytes.len()).ok().filter(|length| *length <= BATCH_BYTES_MAX).ok_or(too_large)?;
        let header = BatchHeader { is_kafka: false, bytes: length, ..self.header };
        header.encode_into(&mut bytes, self.role());
        Ok(Self { header, bytes: bytes.into() })
    }

    /// How the records are compressed, in either encoding.
    pub fn codec(&self) -> Codec {
        match self.header.is_kafka {
            true => self.kafka_section().map_or(Codec::None, |section| section.head().codec),
            false => self.header.codec,
        }
    }

    pub(crate) fn kafka_section(&self) -> Result<KafkaBatch, BatchError> {
        let BatchHeader { base_offset, leader_epoch, is_encrypted, last_offset_delta, record_count, .. } = self.header;
        if is_encrypted {
            return Err(BatchError::Encrypted);
        }
        let section = self.bytes.slice(HEADER_BYTES..);
        let batch = KafkaBatch::of_section(kafka_offset(base_offset), kafka_epoch(leader_epoch), section)?;
        match (batch.head().last_offset_delta, batch.head().record_count) == (last_offset_delta, record_count) {
            true => Ok(batch),
            false => Err(BatchError::Field { field: "record count", value: record_count.into() }),
        }
    }

    pub(crate) fn kafka_records(&self) -> Result<KafkaRecords, BatchError> {
        Ok(self.kafka_section()?.records(BATCH_BYTES_MAX as usize)?)
    }

    /// About how many bytes [`Self::converted_records`] returns.
    pub(super) fn converted_bytes(&self) -> usize {
        let ratio = if self.codec() == Codec::None { 1 } else { ASSUMED_RATIO };
        self.bytes.len() * ratio + self.header.record_count as usize * CONVERTED_RECORD_BYTES
    }

    /// The records of a Kafka section in our encoding, after space for a header.
    pub(super) fn converted_records(&self) -> Result<Vec<u8>, BatchError> {
        let records = self.kafka_records()?;
        let mut plain = Vec::with_capacity(
            HEADER_BYTES + records.bytes() + self.header.record_count as usize * CONVERTED_RECORD_BYTES,
        );
        plain.resize(HEADER_BYTES, 0);
        let (mut headers, mut time) = (Vec::new(), (NO_TIME, Bytes::new()));
        records.visit(|_, record| {
            headers.clear();
            headers.extend(record.headers().map(converted_header));
            if record.time != time.0 {
                time = (record.time, record.time.to_string().into());
            }
            headers.extend(
                (record.time != NO_TIME).then(|| Header { name: KAFKA_TIME_HEADER.into(), value: time.1.clone() }),
            );
            headers.extend(
                record
                    .value
                    .is_none()
                    .then(|| Header { name: KAFKA_NULL_HEADER.into(), value: KAFKA_NULL_MARK.into() }),
            );
            let (delta, value) = (record.offset_delta, record.value.unwrap_or_default());
            encode_record(&mut plain, usize::MAX, delta, delta.into(), record.key, value, &headers)
                .expect("a Kafka record leaves room for two more headers");
            Ok(())
        })?;
        Ok(plain)
    }

    /// The Kafka batch that covers `part` of the offsets of this one, with the records that stay. `header` is that of
    /// the result, except for the number of records and the size. Without records the result is a header alone.
    pub(super) fn kafka_part(
        &self,
        header: BatchHeader,
        mut stays: impl FnMut(Offset, &KafkaRecord<'_>) -> bool,
    ) -> Result<Self, BatchError> {
        let part: Range<Offset> = header.base_offset..header.end_offset();
        let mut writer = KafkaWriter::default();
        self.kafka_records()?.visit(|_, record| {
            let offset = self.header.base_offset.plus(record.offset_delta.into());
            if part.contains(&offset) && stays(offset, &record) {
                writer.copy(u32::try_from(offset.since(part.start)).unwrap_or_default(), &record);
            }
            Ok(())
        })?;
        let record_count = writer.record_count();
        if record_count == self.header.record_count && header == self.header {
            return Ok(self.clone());
        }
        let mut bytes = vec![0; HEADER_BYTES];
        if record_count > 0 {
            let before = *self.kafka_section()?.head();
            let producer = before.producer.zip(header.producer);
            let producer =
                producer.map(|(own, stamp)| KafkaProducer { base_sequence: stamp.base_sequence.cast_signed(), ..own });
            let head = KafkaHead { last_offset_delta: header.last_offset_delta, producer, ..before };
            bytes.extend_from_slice(writer.finish(0, 0, head).section());
        }
        let length = u32::try_from(bytes.len()).expect("the records were decompressed within the limit of a batch");
        let header = BatchHeader { record_count, bytes: length, is_kafka: record_count > 0, ..header };
        header.encode_into(&mut bytes, self.role());
        Ok(Self { header, bytes: bytes.into() })
    }
}

impl RecordView<'_> {
    /// The time that Kafka's consumers see if the record is a copy of a Kafka record. See [`KAFKA_TIME_HEADER`].
    pub(crate) fn producer_time(&self) -> Option<i64> {
        producer_millis(self.headers())
    }

    /// Whether Kafka's consumers get a null value: for one of our tombstones, and for a copy of a null.
    fn is_null(&self) -> bool {
        self.value().is_empty() && empty_means_null(self.key().is_some(), self.headers())
    }
}

fn producer_millis<'a>(headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<i64> {
    let (_, text) = headers.filter(|(name, _)| *name == KAFKA_TIME_HEADER.as_bytes()).last()?;
    str::from_utf8(text).ok()?.parse().ok().filter(|time| *time >= 0)
}

/// The time that a Kafka producer has given the message with these headers. See [`KAFKA_TIME_HEADER`].
pub fn kafka_producer_time<'a>(headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> Option<Timestamp> {
    producer_millis(headers)?.checked_mul(1_000_000).map(Timestamp::from_nanos)
}

/// Whether the empty value of a message with these headers is no value at all. That holds for a tombstone, which has a
/// key and a time to live, and for a copy of Kafka's null.
pub fn empty_means_null<'a>(has_key: bool, mut headers: impl Iterator<Item = (&'a [u8], &'a [u8])>) -> bool {
    headers.any(|(name, value)| {
        (name == TIME_TO_LIVE_HEADER.as_bytes() && has_key)
            || (name == KAFKA_NULL_HEADER.as_bytes() && value == KAFKA_NULL_MARK.as_bytes())
    })
}

/// Whether a Kafka header gets [`PREFIX`]. A name that looks like the result gets it too, so the way back is clear.
fn needs_prefix(name: &[u8]) -> bool {
    let mut shorter = std::iter::successors(Some(name), |name| name.strip_prefix(PREFIX.as_bytes()));
    shorter.any(|name| MEANINGFUL_HEADERS.contains(&name))
}

/// The name of a header before [`converted_header`].
fn original_name(name: &[u8]) -> &[u8] {
    name.strip_prefix(PREFIX.as_bytes()).filter(|rest| needs_prefix(rest)).unwrap_or(name)
}

fn converted_header((name, value): (&[u8], Option<&[u8]>)) -> Header {
    let prefix = if needs_prefix(name) { PREFIX } else { "" };
    // The Liftbridge API has only names that are UTF-8.
    let name = [prefix, &String::from_utf8_lossy(name)].concat();
    Header { name: name.into(), value: Bytes::copy_from_slice(value.unwrap_or_default()) }
}
