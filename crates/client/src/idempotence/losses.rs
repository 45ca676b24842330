//! Messages that were acknowledged as stored, and that their partition does not have any more.

use std::fmt;
use std::sync::Arc;

use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tracing::warn;

/// For how many partitions losses are kept until the program takes them. Further ones are only logged.
const PARTITIONS_MAX: usize = 10_000;

/// Messages of an idempotent producer that a partition has lost after it had acknowledged them, for example by a power
/// cut under `sync: never` or by a forced election. The producer finds this out with its next message to the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lost {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: PartitionId,
    /// At least so many are lost. They were the producer's newest messages in the partition.
    pub count: u64,
}

impl fmt::Display for Lost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { stream, partition, count } = self;
        write!(f, "partition {partition} of stream `{stream}` has lost {count} of the messages that it acknowledged")
    }
}

/// The losses that the program has not taken yet, one entry for each partition. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Losses(Arc<Mutex<Vec<Lost>>>);

impl Losses {
    pub(super) fn report(&self, lost: Lost) {
        warn!(stream = lost.stream, partition = %lost.partition, count = lost.count, "acknowledged messages are lost");
        let mut losses = self.0.lock();
        match losses.iter().position(|known| known.partition == lost.partition && known.stream == lost.stream) {
            Some(at) => losses[at].count += lost.count,
            None if losses.len() < PARTITIONS_MAX => losses.push(lost),
            None => {}
        }
    }

    pub(crate) fn take(&self) -> Vec<Lost> {
        std::mem::take(&mut self.0.lock())
    }
}
