//! The commands for links to other clusters.

use bytes::Bytes;
use liftbridge_types::{PartitionId, SettingOverrides, StreamId, StreamName};

use super::CreateStream;
use crate::state::{LinkEntry, LinkedPartition};

/// The feature level from which a cluster may have links, or be the source of one.
pub const LINKS_LEVEL: u32 = 15;

/// A change of links. It is stale unless each of its entries names the present version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkCommand {
    /// Adds or changes a link. An empty value removes it.
    Put {
        /// Its name.
        name: String,
        /// Its new value.
        entry: LinkEntry,
    },
    /// Creates a stream together with its entry.
    Create {
        /// The stream.
        stream: CreateStream,
        /// The value of its entry.
        value: Bytes,
    },
    /// Changes entries and settings of a stream at once.
    Change(ChangeLinked),
}

/// The role of a stream and the setting that refuses its publishers must never differ. So they change together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeLinked {
    /// The stream.
    pub name: StreamName,
    /// Its id.
    pub stream_id: StreamId,
    /// Its new entry.
    pub entry: Option<LinkEntry>,
    /// The new entries of some partitions.
    pub partitions: Vec<(PartitionId, LinkedPartition)>,
    /// The settings that change.
    pub changes: SettingOverrides,
}

impl From<LinkCommand> for super::Command {
    fn from(command: LinkCommand) -> Self {
        Self::Link(Box::new(command))
    }
}
