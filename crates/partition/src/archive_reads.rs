//! The port through which readers get messages that have left this server's disk.

use std::fmt::Debug;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;

use liftbridge_commitlog::{Batch, TimeGoal, TimedOffset};
use liftbridge_types::{ArchivePointer, Offset, Timestamp};

use crate::requests::PartitionRoute;

/// The result of a read. The error says why the store does not answer.
pub type ArchiveFuture<T> = Pin<Box<dyn Future<Output = Result<T, String>> + Send>>;

/// A block on its way. Failed downloads are repeated until this is dropped.
pub type ComingBlock = Pin<Box<dyn Future<Output = ArchivedBlock> + Send>>;

/// Reads the archive. No call blocks a thread, and each is cancel safe.
pub trait ArchiveReads: Debug + Send + Sync {
    /// The block with `offset`, which the pointer must have. The next `ahead` blocks are fetched in the background.
    fn block(&self, pointer: Arc<ArchivePointer>, offset: Offset, ahead: usize) -> ArchiveFuture<ArchivedBlock>;

    /// The same for a reader that does not keep the block. The first poll begins the next step of the download. The
    /// block then stays in memory until the reader has passed it, even if the future is dropped.
    fn held_block(&self, pointer: Arc<ArchivePointer>, offset: Offset, reader: ReturningReader<'_>) -> ComingBlock;

    /// The reader needs no offset before `next` any more.
    fn pass(&self, reader: ReturningReader<'_>, next: Offset);

    /// Why the store has failed for longer than a reader waits, if it has.
    fn outage(&self) -> Option<String>;

    /// The first offset whose message was stored at or after `time`.
    fn find_time(&self, pointer: ArchivePointer, time: Timestamp) -> ArchiveFuture<Option<Offset>>;

    /// Finds a message by the time that Kafka's consumers see.
    fn find_client_time(&self, pointer: ArchivePointer, goal: TimeGoal) -> ArchiveFuture<Option<TimedOffset>>;
}

/// A client that names an offset with every request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ReadClient {
    /// The connection with this number.
    Connection(u64),
    /// The queue with this id, as it reads messages for their first delivery.
    Queue(u64),
    /// The same queue as it reads messages again. Those lie far behind the new ones, so they need their own blocks.
    QueueRetries(u64),
    /// A reader of a link to another cluster. The links of a server number their readers.
    Link(u64),
    /// Its requests have no common mark. All such clients of a stream count as one.
    Unnamed,
}

/// Such a client, and the partition that it reads.
#[derive(Clone, Copy, Debug)]
pub struct ReturningReader<'a> {
    /// The client.
    pub client: ReadClient,
    /// The partition.
    pub route: &'a PartitionRoute,
}

/// The batches of some offsets. An offset that no batch covers is lost.
#[derive(Clone, Debug)]
pub struct ArchivedBlock {
    /// The offsets that count.
    pub offsets: Range<Offset>,
    /// Ascending.
    pub batches: Arc<[Batch]>,
}

impl ArchivedBlock {
    /// The batch with `offset` and its neighbours in the direction of the read, up to about `bytes_max` bytes.
    ///
    /// # Errors
    /// The lost offsets from `offset` on, in that direction.
    pub(crate) fn take(&self, offset: Offset, reverse: bool, bytes_max: usize) -> Result<Vec<Batch>, Range<Offset>> {
        let covered = |batch: &Batch| batch.header().base_offset..batch.header().end_offset();
        let (before, from) = self.batches.split_at(self.batches.partition_point(|it| covered(it).end <= offset));
        let Some((first, after)) = from.split_first().filter(|(first, _)| covered(first).contains(&offset)) else {
            let start = before.last().map_or(self.offsets.start, |batch| covered(batch).end);
            let end = from.first().map_or(self.offsets.end, |batch| covered(batch).start.min(self.offsets.end));
            return Err(if reverse { start..offset.next() } else { offset..end });
        };
        let mut earlier = before.iter().rev();
        let mut later = after.iter();
        let mut taken = vec![first.clone()];
        let mut reach = covered(first);
        let mut bytes = first.bytes().len();
        while bytes < bytes_max
            && let Some(next) = if reverse { earlier.next() } else { later.next() }
            && (covered(next).start == reach.end || covered(next).end == reach.start)
            && covered(next).start < self.offsets.end
        {
            reach = covered(next);
            bytes += next.bytes().len();
            taken.push(next.clone());
        }
        Ok(taken)
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::Record;

    use super::*;

    #[test]
    fn a_read_stops_at_lost_offsets_and_the_next_one_names_them() {
        let batch = |offset| {
            let offset = Offset::new(offset);
            let time = Timestamp::EPOCH;
            Batch::of_record(&Record { offset, time, key: None, value: "v".into(), headers: Vec::new() }, 0).unwrap()
        };
        let block = ArchivedBlock { offsets: Offset::new(1)..Offset::new(9), batches: [1, 2, 5, 6].map(batch).into() };
        let take = |offset, reverse| match block.take(Offset::new(offset), reverse, usize::MAX) {
            Ok(batches) => Ok(batches.iter().map(|batch| batch.header().base_offset.get()).collect::<Vec<_>>()),
            Err(lost) => Err(lost.start.get()..lost.end.get()),
        };
        assert_eq!([take(1, false), take(3, false), take(7, false)], [Ok(vec![1, 2]), Err(3..5), Err(7..9)]);
        assert_eq!([take(6, true), take(4, true), take(8, true)], [Ok(vec![6, 5]), Err(3..5), Err(7..9)]);
    }
}
