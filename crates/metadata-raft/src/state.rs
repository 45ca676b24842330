//! The parts of the committed state and their invariants, one file for each kind of object. The commands that change
//! them are in `apply`.

mod activity;
mod archive;
mod balancing;
mod brokers;
mod disks;
mod groups;
mod links;
mod moves;
mod network;
mod nodes;
mod partitions;
mod producers;
mod queues;
mod replica_index;
mod settings;
mod streams;
mod table_objects;
mod tables;
mod tombstones;

pub(crate) use activity::REASSIGNED_NAMED_MAX;
pub use activity::{Activity, ActivityBacklog, ActivityEvent, BrokerChange, ReassignedPartition};
pub use archive::{ArchiveLocation, ArchiveState, PartitionArchive, RoundAnswer, Uploader};
pub use balancing::Balancing;
pub(crate) use balancing::PlacementState;
pub use brokers::{Broker, Brokers, Load};
pub use disks::{Disk, DiskSpace, DiskSpeed};
pub use groups::{CoordinatorReports, Group, GroupMember, Groups};
pub use links::{LinkEntry, Linked, LinkedPartition, Links};
pub(crate) use moves::PartitionKey;
pub use moves::{MOVES_MAX, Move, MoveOrigin, MoveReason, MoveStage, Moves};
pub use network::BrokenLink;
pub use nodes::{Node, Nodes};
pub use partitions::{ChangeTimes, Loss, Partition};
pub use producers::{NamedProducer, Producers};
pub use queues::{Queue, QueueOwner, QueuedStream, Queues};
pub use settings::{
    AgreedSettings, IN_SYNC_MIN_SETTING, KAFKA_LISTENER_SETTING, RankedSettings, UNCLEAN_ELECTIONS_SETTING,
    in_sync_min_of_rank, rank_of_in_sync_min,
};
pub(crate) use streams::is_created_by_servers;
pub use streams::{AgreedStreams, Stream, Streams};
pub use table_objects::{InvalidTableObject, TableObject, TableObjectKind};
pub use tables::{Table, TableContents, TableId, TableLife, TableProgress, TableSettings, Tables};
pub use tombstones::{TimedEnd, Tombstones};
