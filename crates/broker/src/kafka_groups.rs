//! The port through which the broker asks the Kafka listener for its groups.

use std::fmt::Debug;
use std::pin::Pin;

use liftbridge_metadata_raft::Stream;
use liftbridge_types::{Message, Offset, PartitionId, StreamId};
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

/// Why the groups of a partition of `__kafka_groups` are not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KafkaGroupsError {
    /// Another server leads the partition.
    #[error("this server does not lead that partition of `__kafka_groups`")]
    NotLeader,
    /// This server is reading the partition.
    #[error("the groups are being loaded: try again in a moment")]
    Loading,
    /// This server leads the partition and has no Kafka listener.
    #[error("the server that coordinates these groups has no `kafka.listen`")]
    NoListener,
}

/// The answer of [`KafkaGroups::describe`].
pub type KafkaGroupsFuture = Pin<Box<dyn Future<Output = Result<Vec<KafkaGroup>, KafkaGroupsError>> + Send>>;

/// The coordinator of Kafka's groups on this server.
pub trait KafkaGroups: Debug + Send + Sync {
    /// Groups in this partition of `__kafka_groups`, by id.
    fn describe(&self, partition: i32, query: KafkaGroupQuery) -> KafkaGroupsFuture;

    /// Translates a record of another cluster's `__kafka_groups` to one for `groups`, and names its partition there.
    /// `None` unless it is an offset in a partition that `find` knows by its old topic, stream id and number.
    fn restored(
        &self,
        key: &[u8],
        value: &[u8],
        groups: &Stream,
        find: FindRestored<'_>,
    ) -> Option<(PartitionId, Message)>;
}

/// Finds a restored partition by its old topic, stream id and number.
type FindRestored<'a> = &'a dyn Fn(&str, Option<StreamId>, i32) -> Option<RestoredPartition>;

/// A partition that was just restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredPartition {
    /// The new name of its stream.
    pub stream: String,
    /// The new id.
    pub stream_id: StreamId,
    /// The offset after its last message.
    pub end: Offset,
}
