//! Builds a Kafka batch record by record.

use liftbridge_types::Codec;

use super::compression;
use super::head::{KafkaHead, NO_TIME};
use super::record::KafkaRecord;
use super::wire_batch::KafkaBatch;
use crate::codec::{put_varint, put_varints, varint_bytes, zigzag};

/// Collects the records of a Kafka batch. Their offset deltas must ascend.
#[derive(Debug, Default)]
pub struct KafkaWriter {
    records: Vec<u8>,
    /// The key, the value and the headers of the record that is being added.
    content: Vec<u8>,
    record_count: u32,
    /// The time of the first record, and the latest time.
    times: Option<(i64, i64)>,
}

impl KafkaWriter {
    /// Adds a record. `time` is in milliseconds since 1970.
    pub fn push<'a>(
        &mut self,
        (offset_delta, time): (u32, i64),
        (key, value): (Option<&[u8]>, Option<&[u8]>),
        headers: impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) {
        let mut content = std::mem::take(&mut self.content);
        content.clear();
        put_nullable(&mut content, key);
        put_nullable(&mut content, value);
        put_varint(&mut content, 2 * headers.clone().count() as u64);
        for (name, value) in headers {
            put_nullable(&mut content, Some(name));
            put_nullable(&mut content, value);
        }
        self.push_content(offset_delta, time, &content);
        self.content = content;
    }

    /// Adds a record of another batch, at this offset delta.
    pub fn copy(&mut self, offset_delta: u32, record: &KafkaRecord<'_>) {
        self.push_content(offset_delta, record.time, record.content);
    }

    fn push_content(&mut self, offset_delta: u32, time: i64, content: &[u8]) {
        let (base_time, max_time) = self.times.get_or_insert((time, time));
        *max_time = time.max(*max_time);
        let (time_delta, offset_delta) = (zigzag(time.wrapping_sub(*base_time)), zigzag(offset_delta.into()));
        let length = 1 + varint_bytes(time_delta) + varint_bytes(offset_delta) + content.len();
        // The attributes are one zero byte, which is also the varint of 0.
        put_varints(&mut self.records, [2 * length as u64, 0, time_delta, offset_delta]);
        self.records.extend_from_slice(content);
        self.record_count += 1;
    }

    /// The number of records so far.
    pub fn record_count(&self) -> u32 {
        self.record_count
    }

    /// Adds the record of a marker, which commits or aborts a transaction.
    pub fn push_marker(&mut self, commits: bool, time: i64) {
        // Both begin with the version 0. The value's coordinator epoch is 0, too.
        let (key, value) = ([0, 0, 0, u8::from(commits)], [0; 6]);
        self.push((0, time), (Some(&key), Some(&value)), std::iter::empty());
    }

    /// The size of the records so far, without compression.
    pub fn bytes(&self) -> usize {
        self.records.len()
    }

    /// Returns the batch and empties the writer. The times and the record count of `head` are replaced. Its codec is
    /// used if that makes the records smaller.
    pub fn finish(&mut self, base_offset: i64, leader_epoch: i32, head: KafkaHead) -> KafkaBatch {
        let (base_time, max_time) = self.times.take().unwrap_or((NO_TIME, NO_TIME));
        let packed = compression::pack(head.codec, &self.records);
        let codec = if packed.is_some() { head.codec } else { Codec::None };
        let head =
            KafkaHead { codec, base_time, max_time, record_count: std::mem::take(&mut self.record_count), ..head };
        let batch = KafkaBatch::assemble(base_offset, leader_epoch, head, packed.as_deref().unwrap_or(&self.records));
        self.records.clear();
        batch
    }
}

fn put_nullable(target: &mut Vec<u8>, field: Option<&[u8]>) {
    put_varint(target, field.map_or(zigzag(-1), |bytes| 2 * bytes.len() as u64));
    target.extend_from_slice(field.unwrap_or_default());
}
