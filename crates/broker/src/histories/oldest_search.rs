//! Reads a partition to find the times of the first message at or after an offset. It is no subscription: it resumes no
//! partition, counts as no traffic, and fetches no block of the archive ahead.

use std::sync::Arc;

use liftbridge_commitlog::{Batch, Record};
use liftbridge_partition::{Isolation, Partition, ReadClient, ReadFailure};
use liftbridge_queues::stored_due_time;
use liftbridge_types::{ArchivePointer, Offset, Timestamp};

use crate::archive_access::ArchiveAccess;
use crate::peers::calls::{MessageTimes, OldestTimes};
use crate::reports::CommittedOffsets;

/// The first batch usually has the answer. Each further read is twice as large, up to the limit.
const FIRST_READ_BYTES: usize = 4 * 1024;
const READ_BYTES_MAX: usize = 1024 * 1024;
/// The most reads of one search. Only aborted, expired and delayed messages make it go on.
const READS_MAX: usize = 16;

/// One search in a partition that is led here.
#[derive(Clone, Debug)]
pub(super) struct OldestSearch {
    pub(super) replica: Arc<Partition>,
    pub(super) log: CommittedOffsets,
    pub(super) start: Offset,
}

/// The result of a search.
#[derive(Clone, Copy, Debug)]
pub(super) struct Found {
    pub(super) times: OldestTimes,
    /// Whether a new message or the end of a transaction can change it.
    pub(super) depends_on_end: bool,
}

impl OldestSearch {
    /// The archived part of the log, if only that has the offset.
    pub(super) fn archive_with(&self, offset: Offset) -> Option<Arc<ArchivePointer>> {
        let state = self.replica.published_state();
        let pointer = state.archived().filter(|pointer| pointer.offsets().contains(&offset))?;
        let (_, view) = state.view();
        // A paused partition has no view of its files.
        view.is_none_or(|view| offset < view.log_start()).then_some(pointer)
    }

    pub(super) async fn run(&self, archive: &ArchiveAccess, now: Timestamp) -> Result<Found, ReadFailure> {
        let mut times = None;
        let mut next = self.start;
        let mut bytes_max = FIRST_READ_BYTES;
        for _ in 0..READS_MAX {
            // These offsets have only markers and aborted messages.
            if (self.log.visible_end..self.log.decided_end).contains(&next) {
                next = self.log.decided_end;
            }
            for batch in self.read(archive, next, bytes_max).await? {
                if let Some(last) = add_batch(&mut times, &batch, next, now)? {
                    let times = times.map_or(OldestTimes::Unknown, OldestTimes::Known);
                    return Ok(Found { times, depends_on_end: last >= self.log.decided_end });
                }
                next = next.max(batch.header().end_offset());
                tokio::task::consume_budget().await;
            }
            if next >= self.log.message_end {
                let times = times.map_or(OldestTimes::NoMessage, OldestTimes::Known);
                return Ok(Found { times, depends_on_end: true });
            }
            bytes_max = READ_BYTES_MAX.min(bytes_max * 2);
        }

        // A message that was not reached may be due, so the search cannot say that none is.
        if let Some(times) = &mut times {
            times.earliest_due_at = times.earliest_due_at.filter(|due_at| *due_at <= now);
        }
        Ok(Found { times: times.map_or(OldestTimes::Unknown, OldestTimes::Known), depends_on_end: false })
    }

    async fn read(&self, archive: &ArchiveAccess, start: Offset, bytes_max: usize) -> Result<Vec<Batch>, ReadFailure> {
        if let Some(pointer) = self.archive_with(start) {
            let block = archive.archives().block(&pointer, start, 0).await;
            let block = block.map_err(|error| ReadFailure::Archive(archive_trouble(&error)))?;
            if let Some(loss) = &block.loss {
                return Err(ReadFailure::Archive(archive_trouble(loss)));
            }
            return Ok(block.batches.to_vec());
        }
        let isolation =
            if start < self.log.decided_end { Isolation::ReadCommitted } else { Isolation::ReadUncommitted };
        Ok(self.replica.read_batches(start, bytes_max, ReadClient::Unnamed, None, isolation).await?.batches)
    }
}

pub(super) fn archive_trouble(reason: &impl std::fmt::Display) -> String {
    format!("its oldest messages are in the archive, which cannot be read: {reason}")
}

/// Adds the messages of a batch from `start` on. Returns the offset at which the times have become final, if they have.
fn add_batch(
    times: &mut Option<MessageTimes>,
    batch: &Batch,
    start: Offset,
    now: Timestamp,
) -> Result<Option<Offset>, ReadFailure> {
    if batch.role().is_marker() || batch.header().record_count == 0 || batch.header().end_offset() <= start {
        return Ok(None);
    }
    for record in batch.records() {
        let record = record?;
        if record.offset < start || record.is_expired(now) {
            continue;
        }
        let due_at = due_at(&record);
        let times = times.get_or_insert(MessageTimes { stored_at: record.time, due_at, earliest_due_at: None });
        let earliest = times.earliest_due_at.map_or(due_at, |earliest| earliest.min(due_at));
        times.earliest_due_at = Some(earliest);
        // No later message is due before it was stored.
        if earliest <= record.time {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// A message with a bad delay, or with a time of delivery in the past, is due from its time in the log.
fn due_at(record: &Record) -> Timestamp {
    let header = |name: &[u8]| record.headers.iter().find(|header| header.name == name).map(|header| &header.value[..]);
    stored_due_time(header, record.time).map_or(record.time, |due_at| due_at.max(record.time))
}

#[cfg(test)]
mod tests {
    use liftbridge_commitlog::Header;
    use liftbridge_types::DELAY_HEADER;

    use super::*;

    fn second(number: u64) -> Timestamp {
        Timestamp::EPOCH.plus(std::time::Duration::from_secs(number))
    }

    /// The message at offset N was stored at second N.
    fn add(times: &mut Option<MessageTimes>, offset: u64, delay: &'static str) -> Option<Offset> {
        let headers = vec![Header { name: DELAY_HEADER.into(), value: delay.into() }];
        let record =
            Record { offset: Offset::new(offset), time: second(offset), key: None, value: "v".into(), headers };
        add_batch(times, &Batch::of_record(&record, 0).unwrap(), Offset::new(1), second(1000)).unwrap()
    }

    #[test]
    fn a_delayed_message_does_not_hide_one_that_was_due_before_it() {
        let mut times = None;
        assert_eq!(add(&mut times, 0, "0"), None);
        assert_eq!(add(&mut times, 1, "100"), None);
        assert_eq!(add(&mut times, 2, "5"), None);
        assert_eq!(add(&mut times, 9, "100"), Some(Offset::new(9)));
        let expected = MessageTimes { stored_at: second(1), due_at: second(101), earliest_due_at: Some(second(7)) };
        assert_eq!(times, Some(expected));
    }

    #[test]
    fn a_message_with_a_bad_delay_is_due_at_once() {
        let mut times = None;
        assert_eq!(add(&mut times, 3, "soon"), Some(Offset::new(3)));
        assert_eq!(times.unwrap().due_at, second(3));
    }
}
