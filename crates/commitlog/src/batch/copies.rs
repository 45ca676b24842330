//! Batches for logs that take over the offsets and times of another log.

use bytes::Bytes;
use liftbridge_types::{Codec, LeaderEpoch, Offset, TIME_TO_LIVE_HEADER, Timestamp};

use crate::batch::header::{BATCH_BYTES_MAX, BatchHeader, HEADER_BYTES};
use crate::batch::{Batch, BatchRole};
use crate::record::{Record, RecordTooLarge, encode_record};

impl Batch {
    /// A batch with one record, which keeps its offset and its time. The batch also covers the `gap` offsets before the
    /// record. Each of them takes one nanosecond before the record's time.
    ///
    /// # Errors
    /// When the record does not fit into a batch.
    pub fn of_record(record: &Record, gap: u32) -> Result<Self, RecordTooLarge> {
        let Record { offset, time, key, value, headers } = record;
        let mut bytes = vec![0; HEADER_BYTES];
        let room = BATCH_BYTES_MAX as usize - HEADER_BYTES;
        encode_record(&mut bytes, room, gap, gap.into(), key.as_deref(), value, headers)?;
        let header = BatchHeader {
            base_offset: Offset::new(offset.get().saturating_sub(gap.into())),
            leader_epoch: LeaderEpoch::default(),
            append_time: Timestamp::from_nanos(time.as_nanos().saturating_sub(gap.into())),
            stable_end: None,
            high_watermark: None,
            bytes: u32::try_from(bytes.len()).unwrap_or(BATCH_BYTES_MAX),
            last_offset_delta: gap,
            record_count: 1,
            producer: None,
            codec: Codec::None,
            is_encrypted: false,
            may_expire: headers.iter().any(|header| header.name == TIME_TO_LIVE_HEADER),
            has_message_ids: false,
            is_kafka: false,
        };
        header.encode_into(&mut bytes, BatchRole::Plain);
        Ok(Self { header, bytes: Bytes::from(bytes) })
    }

    /// A copy of the batch with another leader epoch.
    #[must_use]
    pub fn with_leader_epoch(&self, leader_epoch: LeaderEpoch) -> Self {
        let (header, mut bytes) = (BatchHeader { leader_epoch, ..self.header }, self.bytes.to_vec());
        header.encode_leader_part_into(&mut bytes);
        Self { header, bytes: Bytes::from(bytes) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::{MemoryVolume, Volume};
    use crate::{CommitLog, EncodedBatch, LogOptions};

    #[test]
    fn a_copy_keeps_its_offset_and_time_in_the_next_log() {
        let record = |offset, time| Record {
            offset: Offset::new(offset),
            time: Timestamp::from_nanos(time),
            key: None,
            value: "v".into(),
            headers: Vec::new(),
        };
        let mut log = CommitLog::open(MemoryVolume::new().directory("log"), LogOptions::default()).unwrap().0;
        for (record, gap) in [(record(0, 500), 0), (record(7, 900), 6)] {
            let batch = Batch::of_record(&record, gap).unwrap().with_leader_epoch(LeaderEpoch::new(99));
            let copy = EncodedBatch::copy_of(batch.bytes()).unwrap();
            log.append_encoded(copy, LeaderEpoch::new(1), Timestamp::from_nanos(1_000_000)).unwrap();
        }
        let batches = log.view().reader(Offset::ZERO).read(Offset::MAX, 1 << 20).unwrap();
        let read: Vec<Record> = batches.iter().flat_map(Batch::records).map(Result::unwrap).collect();
        assert_eq!(read, [record(0, 500), record(7, 900)]);
    }
}
