//! Reads from a batch what it adds to the producers and message ids of its partition.

use liftbridge_commitlog::{BatchHeader, BatchRole, OpenBatch, ProducerStamp};
use liftbridge_replication::{IdHash, StoredBatch};
use liftbridge_types::{ProducerEpoch, ProducerId, Sequence, Stamp, message_id};

/// The ids of the records, each with the position of its record.
pub(crate) fn hashed_ids(batch: &OpenBatch) -> Vec<(u32, IdHash)> {
    let base = batch.header().base_offset;
    let id_of = |record: liftbridge_commitlog::RecordView<'_>| {
        let id = message_id(record.headers()).ok().flatten()?;
        Some((u32::try_from(record.offset.since(base)).ok()?, IdHash::of(id)))
    };
    batch.records().filter_map(id_of).collect()
}

/// The stamp in the header of a stored batch. No leader stores numbers outside their ranges.
pub(crate) fn stored_stamp(ProducerStamp { id, epoch, base_sequence }: ProducerStamp) -> Option<Stamp> {
    Some(Stamp::new(ProducerId::stored(id), ProducerEpoch::new(epoch.into()).ok()?, Sequence::new(base_sequence).ok()?))
}

/// The facts of the batch with this header and these ids.
pub(crate) fn stored_batch<'a>(header: &BatchHeader, role: BatchRole, ids: &'a [(u32, IdHash)]) -> StoredBatch<'a> {
    StoredBatch {
        offsets: header.base_offset..header.end_offset(),
        time: header.append_time,
        committed: header.high_watermark.unwrap_or_default(),
        // A marker has no sequence.
        stamp: header
            .producer
            .filter(|_| !role.is_marker())
            .and_then(stored_stamp)
            .map(|it| (it.producer, it.epoch, it.sequence)),
        is_kafka: header.is_kafka,
        ids,
    }
}
