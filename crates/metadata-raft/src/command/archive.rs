//! The commands for the archive in an object store.

use liftbridge_auth::{AccessChange, Action};
use liftbridge_types::{ArchivePointer, LeaderEpoch, ObjectId, PartitionId, StreamId, StreamName};

use super::{BrokerLife, Command, PartitionName};
use crate::state::{ArchiveLocation, RoundAnswer};

/// The feature level from which a cluster may have an archive.
pub const ARCHIVE_LEVEL: u32 = 9;
/// The most partitions or objects in one command, so that it fits into an entry of the log.
pub const ARCHIVE_ITEMS_MAX: usize = 200;

/// A change of what the cluster knows about its archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ArchiveCommand {
    /// A process is ready to upload, or has other master keys now.
    Announce(AnnounceUploader),
    /// All leaders have to upload what they have committed so far.
    RequestRound {
        /// Whether streams that are not tiered are uploaded, too.
        is_backup: bool,
        /// Objects that are missing or damaged. Leaders upload their messages again, if they still have them.
        damaged: Vec<ObjectId>,
    },
    /// A leader has uploaded messages, or removes some by retention.
    Commit(CommitArchive),
    /// Partitions get archived messages of another stream.
    Attach(AttachArchive),
    /// The leader has copied all restored messages into its log.
    FinishCopy(PartitionName),
}

/// The first announcement decides where the cluster's archive is. One with another `url` is rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnnounceUploader {
    /// The process.
    pub broker: BrokerLife,
    /// The random part of its objects' names.
    pub salt: u32,
    /// The store in its settings.
    pub url: String,
    /// The names and check values of its master keys.
    pub keys: Vec<(String, u32)>,
}

/// New pointers. The command is rejected if its process has ended, or has given up these uploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommitArchive {
    /// The process.
    pub broker: BrokerLife,
    /// The number of the first object that was uploaded for these pointers.
    pub first_object: u64,
    /// Every upload up to this number is referred to after this command, or never will be.
    pub settled: u64,
    /// Each is left out if the partition has another leader or another pointer by now.
    pub partitions: Vec<ArchivedPartition>,
    /// Set at the end of a requested round.
    pub answer: Option<RoundAnswer>,
}

/// The next pointer of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ArchivedPartition {
    /// The partition.
    pub partition: PartitionName,
    /// The leadership in which the upload was planned.
    pub leader_epoch: LeaderEpoch,
    /// The version of the pointer that this one follows.
    pub version: u64,
    /// The pointer.
    pub pointer: ArchivePointer,
}

/// Restores or mounts consecutive partitions of a stream that takes no publishes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AttachArchive {
    /// The archives that the pointers may refer to.
    pub locations: Vec<ArchiveLocation>,
    /// The stream.
    pub stream: StreamName,
    /// Its id.
    pub stream_id: StreamId,
    /// The partition of the first pointer.
    pub first_partition: PartitionId,
    /// The messages of each partition.
    pub pointers: Vec<ArchivePointer>,
    /// Whether the leaders copy the messages into their logs. If not, the logs begin after them.
    pub is_copied: bool,
}

/// Whether the command has an action that an older server would not know.
pub(super) fn names_archive(command: &Command) -> bool {
    match command {
        Command::ChangeAccess(change) => match &**change {
            AccessChange::AddRules { rules, .. } | AccessChange::RevokeRules { rules, .. } => {
                rules.iter().any(|rule| rule.actions.has_by_name(Action::ManageArchive))
            }
            _ => false,
        },
        _ => false,
    }
}
