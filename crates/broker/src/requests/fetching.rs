//! The requests and answers of single reads, see `ReadCalls::fetch`.

use std::time::Duration;

use liftbridge_commitlog::Record;
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_types::{KeyHash, LeaderEpoch, Offset, PartitionId, StreamId, StreamName, Subject, Timestamp};
use thiserror::Error;

/// What a server needs to know of a stream to choose partitions for a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamOutline {
    /// Its name.
    pub name: StreamName,
    /// Its id in this cluster.
    pub id: StreamId,
    /// When it was created. Unlike the id, this also differs from a stream of the same name in an earlier cluster.
    pub created_at: Timestamp,
    /// Its subject.
    pub subject: Subject,
    /// The number of its partitions.
    pub partition_count: u32,
    /// How a key chooses its partition.
    pub key_hash: KeyHash,
    /// Those of them that refuse publishes, ascending.
    pub readonly_partitions: Vec<u32>,
    /// Whether publishers can name the offset that they expect.
    pub expects_offsets: bool,
    /// Whether it recognises a message by its id.
    pub compares_ids: bool,
}

impl StreamOutline {
    /// The partition of a key.
    pub fn partition_of_key(&self, key: &[u8]) -> u32 {
        self.key_hash.partition_of(key, self.partition_count).get()
    }

    /// Whether this partition refuses publishes.
    pub fn is_readonly(&self, partition: u32) -> bool {
        self.readonly_partitions.binary_search(&partition).is_ok()
    }
}

/// One read of one partition. No state is left behind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fetch {
    /// The stream's name.
    pub stream: StreamName,
    /// Its id. Another stream of this name is not found.
    pub stream_id: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// Where to read.
    pub start: StartPosition,
    /// Which messages of transactions it gets.
    pub isolation: Isolation,
    /// What to do there.
    pub goal: FetchGoal,
}

/// What a [`Fetch`] does. It resumes a paused partition, unless it only waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FetchGoal {
    /// Find the offset of the start.
    Position,
    /// Read some committed records, if there are any. There are none while they are on their way from the archive.
    Records,
    /// The same, but at most this many, and at least one.
    Few(u32),
    /// Wait at most this long until something is committed at or after the start, and has come from the archive.
    Wait(Duration),
    /// Find out whether the messages before the start are still those that the leader of this epoch has given. The
    /// answer's `next` is the offset up to which they are, unless it says that damage hides that. Its high watermark
    /// includes all that an earlier leader may have committed.
    EndOfEpoch(LeaderEpoch),
}

/// The answer to a [`Fetch`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fetched {
    /// Where the read began. After the requested offset if the log has removed it, before it if the log ends earlier.
    pub start: Offset,
    /// The records, in their order.
    pub records: Vec<Record>,
    /// Where the next read begins.
    pub next: Offset,
    /// Whether the offsets from `start` to `next` are damaged. There are no records then.
    pub is_damaged: bool,
    /// Everything before this offset is committed.
    pub high_watermark: Offset,
    /// The epoch of the leader. `None` if it has changed during the read, or if the leader has an older release.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// A stream or a partition cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FetchError {
    /// It does not exist, or no longer.
    #[error("no such stream or partition")]
    NotFound,
    /// It cannot be read at the moment.
    #[error("{reason}")]
    Unavailable {
        /// Why.
        reason: String,
    },
}

impl FetchError {
    /// The partition cannot be read at the moment, for this reason.
    pub fn unavailable(reason: &impl ToString) -> Self {
        Self::Unavailable { reason: reason.to_string() }
    }
}
