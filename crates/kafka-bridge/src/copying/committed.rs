//! Keeps of a fetch what a consumer with `read_committed` would see.

use std::collections::HashSet;

use bytes::Bytes;
use liftbridge_commitlog::BATCH_BYTES_MAX;
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaBatchError, KafkaHead, KafkaWriter};
use liftbridge_kafka_codec::messages::fetch::AbortedTransaction;

/// The most bytes of the records of one batch after decompression.
pub(super) const PLAIN_BYTES_MAX: usize = BATCH_BYTES_MAX as usize;

/// Batches with records, without producers and transactions.
#[derive(Debug)]
pub(super) struct Fetched {
    /// None begins before the offset of the fetch.
    pub(super) batches: Vec<KafkaBatch>,
    /// The offset of the next fetch.
    pub(super) end: i64,
}

pub(super) fn committed(
    mut bytes: Bytes,
    mut aborted: Vec<AbortedTransaction>,
    next: i64,
) -> Result<Fetched, KafkaBatchError> {
    aborted.sort_by_key(|transaction| std::cmp::Reverse(transaction.first_offset));
    let (mut fetched, mut aborting) = (Fetched { batches: Vec::new(), end: next }, HashSet::new());
    loop {
        let batch = match KafkaBatch::take_from(&mut bytes) {
            Ok(batch) => batch,
            // Kafka cuts the last batch off at the limit of the fetch.
            Err(KafkaBatchError::Truncated) => return Ok(fetched),
            Err(error) => return Err(error),
        };
        while let Some(begun) = aborted.pop_if(|transaction| transaction.first_offset < batch.end_offset()) {
            aborting.insert(begun.producer_id);
        }
        let (head, end) = (*batch.head(), batch.end_offset());
        let producer = head.producer.map_or(-1, |producer| producer.id);
        if head.is_control {
            aborting.remove(&producer);
        } else if end > fetched.end && !(head.is_transactional && aborting.contains(&producer)) {
            let plain = KafkaHead { is_transactional: false, producer: None, ..head };
            let batch = if batch.base_offset < fetched.end {
                rest_of(&batch, fetched.end, plain)?
            } else {
                batch.with_head(plain)
            };
            fetched.batches.extend(Some(batch).filter(|batch| batch.head().record_count > 0));
        }
        fetched.end = fetched.end.max(end);
    }
}

/// The part of a batch from `start` on, which lies within it.
fn rest_of(batch: &KafkaBatch, start: i64, head: KafkaHead) -> Result<KafkaBatch, KafkaBatchError> {
    let (skipped, mut writer) = (u32::try_from(start - batch.base_offset).unwrap_or(u32::MAX), KafkaWriter::default());
    batch.records(PLAIN_BYTES_MAX)?.visit(|_, record| {
        record.offset_delta.checked_sub(skipped).inspect(|delta| writer.copy(*delta, &record));
        Ok(())
    })?;
    Ok(writer.finish(
        start,
        batch.leader_epoch,
        KafkaHead { last_offset_delta: head.last_offset_delta - skipped, ..head },
    ))
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::kafka::KafkaProducer;
    use liftbridge_kafka_codec::Records;

    use super::*;

    fn batch(base_offset: i64, count: u32, id: i64, is_control: bool) -> KafkaBatch {
        let mut writer = KafkaWriter::default();
        (0..count).for_each(|delta| writer.push((delta, 0), (None, Some(b"v")), [].into_iter()));
        let producer = Some(KafkaProducer { id, epoch: 0, base_sequence: 0 });
        writer.finish(
            base_offset,
            0,
            KafkaHead {
                last_offset_delta: count - 1,
                is_transactional: true,
                is_control,
                producer,
                ..Default::default()
            },
        )
    }

    #[test]
    fn markers_aborted_records_and_records_before_the_offset_are_left_out() {
        let batches = vec![
            batch(0, 4, 8, false),
            batch(4, 2, 7, false),
            batch(6, 1, 7, true),
            batch(7, 3, 7, false),
            batch(10, 1, 7, true),
            batch(11, 9, 8, false),
        ];
        let bytes = Records::Batches(batches).into_bytes();
        let aborted = vec![AbortedTransaction { producer_id: 7, first_offset: 4 }];
        let fetched = committed(bytes.slice(..bytes.len() - 1), aborted, 1).unwrap();
        let kept = Vec::from_iter(fetched.batches.iter().map(|it| (it.base_offset, it.head().record_count)));
        assert_eq!((kept, fetched.end), (vec![(1, 3), (7, 3)], 11));
        assert!(fetched.batches.iter().all(|it| it.head().producer.is_none() && !it.head().is_transactional));
    }
}
