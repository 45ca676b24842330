//! The parts of the committed state and their invariants, one file for each kind of object. The commands that change
//! them are in `apply`.

mod activity;
mod archive;
mod brokers;
mod groups;
mod links;
mod nodes;
mod partitions;
mod producers;
mod queues;
mod streams;

pub(crate) use activity::REASSIGNED_NAMED_MAX;
pub use activity::{Activity, ActivityBacklog, ActivityEvent, BrokerChange, ReassignedPartition};
pub use archive::{ArchiveLocation, ArchiveState, PartitionArchive, RoundAnswer, Uploader};
pub use brokers::{Broker, Brokers};
pub use groups::{CoordinatorReports, Group, GroupMember, Groups};
pub use links::{LinkEntry, Linked, LinkedPartition, Links};
pub use nodes::{Node, Nodes};
pub use partitions::{ChangeTimes, Loss, Partition};
pub use producers::{NamedProducer, Producers};
pub use queues::{Queue, QueueOwner, QueuedStream, Queues};
pub(crate) use streams::is_created_by_servers;
pub use streams::{Stream, Streams};
