//! The port through which the broker reaches the coordinator of Kafka's groups.

use std::fmt::Debug;
use std::pin::Pin;

use liftbridge_auth::Owner;
use liftbridge_metadata_raft::Stream;
use liftbridge_partition::classes;
use liftbridge_types::{Message, Offset, StreamId, Timestamp};
use thiserror::Error;

/// A group of Kafka's clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaGroup {
    /// Its id.
    pub id: String,
    /// Its state, as Kafka names it.
    pub state: &'static str,
    /// The number of its completed rebalances.
    pub generation: i32,
    /// The number of its members.
    pub member_count: usize,
    /// Its members. Only for [`KafkaGroupQuery::One`].
    pub members: Vec<KafkaMember>,
    /// Stream, partition and the next offset to read. Only for [`KafkaGroupQuery::One`].
    pub offsets: Vec<(String, i32, i64)>,
}

/// A member of such a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KafkaMember {
    /// Its id.
    pub id: String,
    /// The streams that it has asked for.
    pub streams: Vec<String>,
    /// The partitions that it reads, by stream.
    pub partitions: Vec<(String, Vec<i32>)>,
}

/// Which groups to describe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum KafkaGroupQuery {
    /// All, without members and offsets.
    All,
    /// The one with this id.
    One(String),
}

/// Set or delete offsets of a group without members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MoveKafkaGroup {
    /// The group. It need not exist.
    pub group: String,
    /// Of several moves in one partition, the last one counts.
    pub moves: Vec<KafkaMove>,
}

/// Where a group goes on in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaMove {
    /// The stream.
    pub stream: String,
    /// The partition.
    pub partition: i32,
    /// The next message to read. `None` deletes the group's offset.
    pub offset: Option<Offset>,
}

/// Changes that no member has asked for, for the coordinator of one partition of `__kafka_groups`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaOffsetChanges {
    /// The partition that has all the groups.
    pub groups_partition: i32,
    /// Whether the offsets come from a backup. Then their groups may have members, which wait for the offsets.
    pub is_restored: bool,
    /// The changes.
    pub changes: Vec<KafkaOffsetChange>,
    /// The owner of the new offsets. A restore has none.
    pub owner: Option<Owner>,
}

/// The new offset of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaOffsetChange {
    /// The group.
    pub group: String,
    /// The name of the stream.
    pub stream: String,
    /// Its id.
    pub stream_id: StreamId,
    /// The partition.
    pub partition: i32,
    /// The next offset to read. `None` deletes it.
    pub offset: Option<i64>,
    /// The text that a client has stored with the offset.
    pub metadata: String,
}

/// Why Kafka's groups are not known, or not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KafkaGroupsError {
    /// Another server leads the partition.
    #[error("this server does not lead that partition of `__kafka_groups`")]
    NotLeader,
    /// This server is reading the partition.
    #[error("the groups are being loaded: try again in a moment")]
    Loading,
    /// No server has answered as the coordinator in time. The change may have been made.
    #[error("the coordinator of the group does not answer: see `cluster health` for `__kafka_groups`, and try again")]
    NoCoordinator,
    /// The coordinator's release takes changes only from Kafka's clients.
    #[error("the server that coordinates the group is too old for this: upgrade it, or use `kafka-consumer-groups`")]
    OldCoordinator,
    /// The members would not notice the change.
    #[error("the group has members: stop them first")]
    HasMembers,
    /// The groups of the partition take all the memory that they may, or that this user may.
    #[error("the coordinator has no room for more offsets of this user: delete groups that are no longer used")]
    Full,
    /// A move names a partition that does not exist.
    #[error("there is no such stream or partition")]
    NoPartition,
    /// The id is empty or too long.
    #[error("the id of a Kafka group has 1 to {KAFKA_GROUP_BYTES_MAX} bytes")]
    IllegalId,
    /// An earlier release let a user create a stream with the name of the groups' stream.
    #[error("a user has created the stream `__kafka_groups`: delete it, because Kafka's groups need the name")]
    Taken,
}

classes!(KafkaGroupsError {
    Self::NotLeader => NotLeader.because("not-leader"),
    Self::Loading => Unavailable.because("loading"),
    Self::NoCoordinator => Unavailable.because("no-coordinator"),
    Self::OldCoordinator => Unsupported.because("old-coordinator"),
    Self::HasMembers => WrongState.because("has-members"),
    Self::Full => Full.because("too-many-offsets"),
    Self::NoPartition => NotFound.because("no-partition"),
    Self::IllegalId => BadName.because("bad-group"),
    Self::Taken => WrongState.because("name-taken"),
});

/// The longest id of a group. The record of each offset repeats it.
pub const KAFKA_GROUP_BYTES_MAX: usize = 1024;

/// An answer of the coordinator.
pub type KafkaGroupsFuture<T> = Pin<Box<dyn Future<Output = Result<T, KafkaGroupsError>> + Send>>;

/// The coordinator of Kafka's groups on this server. A server has one even if it does not listen for Kafka's clients.
pub trait KafkaGroups: Debug + Send + Sync {
    /// Groups in this partition of `__kafka_groups`, by id.
    fn describe(&self, partition: i32, query: KafkaGroupQuery) -> KafkaGroupsFuture<Vec<KafkaGroup>>;

    /// Makes the changes, and answers when they are committed. The offsets count as committed now.
    fn change(&self, changes: KafkaOffsetChanges) -> KafkaGroupsFuture<()>;

    /// The offset in a record of `__kafka_groups`. `None` if the record is of another kind, or a deletion.
    fn decode(&self, key: &[u8], value: &[u8]) -> Option<KafkaOffsetChange>;

    /// The record of a change that is made `at` this time.
    fn encode(&self, change: KafkaOffsetChange, at: Timestamp) -> Message;
}

/// The partition of `__kafka_groups` that has a group. Stored groups rely on it, and so does `liftbridge-client`.
pub fn partition_of_kafka_group(id: &str, stream: &Stream) -> i32 {
    let count = u32::try_from(stream.partitions.len()).unwrap_or(u32::MAX);
    crc32fast::hash(id.as_bytes()).checked_rem(count).unwrap_or_default().cast_signed()
}
