//! Finds the newest message of a log. Its last offsets may have none: they can be a gap, compacted or expired.

use std::time::Duration;

use liftbridge_commitlog::{Batch, BatchRole};
use liftbridge_types::Offset;

use super::{AtEnd, Subscription};
use crate::errors::SubscriptionEnd;
use crate::read::position::ReadRange;
use crate::read::visibility::{BatchMarks, without_hidden};

/// How long the search may take. A request that another server has passed on ends after seven seconds.
const SEARCH_TIME_MAX: Duration = Duration::from_secs(4);

impl Subscription {
    /// The offset of the first record of this reverse subscription, or `None` if it has none. If the search fails or
    /// takes too long, the result is the highest offset that may have a record. The reader then meets the cause itself.
    pub(in crate::read) async fn newest_offset(mut self) -> Option<Offset> {
        let ReadRange::Reverse { end, .. } = self.range else { return None };
        let last = end.previous()?;
        // Usually the last batch is in memory, and has a record at each of its offsets.
        let tail = self.reader.view.read_tail(last, end, 1).unwrap_or_default();
        let tail = without_hidden(tail, &self.reader.partition.published_state().hidden()).unwrap_or_default();
        let is_plain = |batch: &&Batch| batch.role() == BatchRole::Plain && !self.reader.partition.has_removals();
        if tail.first().filter(is_plain).map(|batch| batch.header()).is_some_and(|header| {
            BatchMarks::of(header).are_none()
                && u64::from(header.record_count) == header.end_offset().since(header.base_offset)
        }) {
            return Some(last);
        }
        match tokio::time::timeout(SEARCH_TIME_MAX, self.next_of(Self::deliver, AtEnd::Return)).await {
            Ok(Ok(records)) => records.first().map(|record| record.offset),
            Ok(Err(SubscriptionEnd::StopReached)) => None,
            Ok(Err(_)) | Err(_) => match self.range {
                ReadRange::Reverse { end, .. } => end.previous(),
                ReadRange::Forward { .. } => None,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{Header, TIME_TO_LIVE_HEADER};

    use super::*;
    use crate::requests::{StartPosition, StopPosition};
    use crate::testing::{Node, PartitionTesting, request};

    #[tokio::test]
    async fn latest_is_the_newest_message_that_is_still_there() {
        let node = Node::in_memory();
        let partition = node.open(0);
        for time in ["2h", "2h", "1h", "60", "60"] {
            let mut message = request(b"value");
            message.message.headers.push(Header { name: TIME_TO_LIVE_HEADER.into(), value: time.into() });
            partition.post_all(vec![message]).remove(0).await.unwrap().unwrap();
        }
        for (seconds, expected) in [(0, Some(4)), (61, Some(2)), (3600, Some(1)), (3600, None)] {
            node.advance(Duration::from_secs(seconds));
            partition.settle().await;
            let mut subscription = partition.read(StartPosition::Latest, StopPosition::OnCancel).await;
            let records = subscription.next_committed().await.unwrap();
            assert_eq!(Vec::from_iter(records.iter().map(|record| record.offset.get())), expected.as_slice());
            assert_eq!(partition.find(StartPosition::Latest).await.unwrap().get(), expected.unwrap_or(4));
        }
    }
}
