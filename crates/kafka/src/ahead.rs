//! A fetch beyond the end of a mirror. Its consumer may come from the source, and must keep its offset then. But if the
//! source does not have that offset either, a consumer that waits would skip all messages up to it.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_broker::{Broker, LedPartition};
use liftbridge_types::{Offset, PartitionId, StreamId};
use parking_lot::Mutex;
use tokio::time::Instant;

/// How long the source has to lack the offset. A link takes 15 seconds to notice that its source is silent.
const DOUBT_TIME: Duration = Duration::from_secs(30);

/// The fetches of one connection that are beyond the ends of mirrors.
#[derive(Debug)]
pub(crate) struct FetchesAhead {
    /// The version of the metadata when the connection began.
    connected_in: u64,
    doubts: Mutex<BTreeMap<(StreamId, PartitionId), Doubt>>,
}

/// An offset that the source seems to lack.
#[derive(Clone, Copy, Debug)]
struct Doubt {
    offset: Offset,
    since: Instant,
}

impl FetchesAhead {
    pub(crate) fn new(broker: &Broker) -> Self {
        Self { connected_in: broker.kafka().metadata_version(), doubts: Mutex::default() }
    }

    /// Whether the consumer may have read up to this offset in the source of the mirror.
    pub(crate) fn may_come_from_source(&self, broker: &Broker, mirror: &LedPartition, offset: Offset) -> bool {
        let (stream, partition) = mirror.id();
        // The id of a stream is the version that has created it. So the offset is that of an earlier stream here.
        let was_here_first = self.connected_in < stream.get();
        let is_negative = i64::try_from(offset.get()).is_err();
        if was_here_first || is_negative {
            return false;
        }

        let source_end = broker.kafka().source_end(stream, partition);
        let mut doubts = self.doubts.lock();
        let earlier = doubts.remove(&mirror.id()).filter(|doubt| doubt.offset == offset);
        if source_end.is_none_or(|end| offset <= end) {
            return true;
        }
        let doubt = earlier.unwrap_or(Doubt { offset, since: Instant::now() });
        doubts.insert(mirror.id(), doubt);
        doubt.since.elapsed() < DOUBT_TIME
    }
}
