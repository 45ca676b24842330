//! Keeps the first deliveries of whole batches small.
//!
//! A client can use a delivery only when all of it has arrived, and the server cannot see how fast the link is. So a
//! delivery has at most half as many bytes as all earlier ones together. A fast link is past that after 2 MiB.

use std::collections::VecDeque;

use liftbridge_commitlog::{Batch, BatchError};

/// The size of the first deliveries: two seconds at 64 kbit/s.
const BYTES_MIN: usize = 16 * 1024;
/// A smaller batch is never cut.
const CUT_BYTES_MIN: usize = 64 * 1024;

#[derive(Debug, Default)]
pub(super) struct SlowStart {
    /// The batches that are read and not delivered.
    pub(super) waiting: VecDeque<Batch>,
    delivered_bytes: usize,
}

impl SlowStart {
    /// The next delivery. It is empty only if no record waits.
    pub(super) fn take(&mut self) -> Result<Vec<Batch>, BatchError> {
        let (mut taken, mut room) = (Vec::new(), BYTES_MIN.max(self.delivered_bytes / 2));
        while let Some(batch) = self.waiting.pop_front_if(|batch| taken.is_empty() || batch.bytes().len() <= room) {
            let batch = self.cut(batch, room)?;
            if batch.header().record_count > 0 {
                room = room.saturating_sub(batch.bytes().len());
                self.delivered_bytes = self.delivered_bytes.saturating_add(batch.bytes().len());
                taken.push(batch);
            }
        }
        Ok(taken)
    }

    /// About the first `room` bytes of the batch. The rest waits. The parts of a compressed batch would be larger.
    fn cut(&mut self, batch: Batch, room: usize) -> Result<Batch, BatchError> {
        let (start, end, bytes) = (batch.header().base_offset, batch.header().end_offset(), batch.bytes().len());
        if bytes <= room.max(CUT_BYTES_MIN) || batch.unpacked_bytes() > 0 || batch.header().record_count < 2 {
            return Ok(batch);
        }
        let middle = start.plus((end.since(start) / bytes.div_ceil(room.max(1)) as u64).max(1));
        let Some((first, rest)) = batch.part(&(start..middle))?.zip(batch.part(&(middle..end))?) else {
            return Ok(batch);
        };
        self.waiting.push_front(rest);
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use crate::requests::{StartPosition, StopPosition};
    use crate::testing::{Node, PartitionTesting, request};

    #[tokio::test]
    async fn the_first_deliveries_are_small_and_no_record_is_left_out() {
        let node = Node::in_memory();
        let partition = node.open(0);
        for answer in partition.post_all(Vec::from_iter((0..1000).map(|_| request(&[7; 1000])))) {
            answer.await.unwrap().unwrap();
        }
        let mut subscription = partition.read(StartPosition::Earliest, StopPosition::Latest).await;
        let (mut offsets, mut sizes) = (Vec::new(), Vec::<usize>::new());
        while let Ok(delivery) = subscription.next_batches().await {
            sizes.push(delivery.batches.iter().map(|batch| batch.bytes().len()).sum());
            offsets
                .extend(delivery.batches.iter().flat_map(|batch| batch.records()).map(|it| it.unwrap().offset.get()));
        }
        assert_eq!(offsets, Vec::from_iter(0..1000));
        assert!(sizes[0] <= super::CUT_BYTES_MIN && sizes.len() < 20, "{sizes:?}");
    }
}
