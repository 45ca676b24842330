//! The commands for links to other clusters.

use bytes::Bytes;
use liftbridge_auth::AccessChange;
use liftbridge_types::{PartitionId, SettingOverrides, StreamId, StreamName};

use super::CreateStream;
use crate::state::{LinkEntry, LinkedPartition};

/// The feature level from which a cluster may have links, or be the source of one.
pub const LINKS_LEVEL: u32 = 15;

/// The feature level from which links store what a whole application needs for a failover. `docs/reference/upgrades.md`
/// lists it.
pub const FAILOVER_LEVEL: u32 = 18;

/// The feature level from which the metadata refuses a link's late partitions and streams, a stream can be marked as
/// having the schema ids of another registry, and rules can name each subject of a registry. A stream can also have a
/// key hash.
pub const LINK_VERSIONS_LEVEL: u32 = 26;

/// Whether a change has a rule for a subject of schemas whose name no stream can have. Older servers cannot read it.
pub(super) fn names_only_schemas(change: &AccessChange) -> bool {
    let (AccessChange::AddRules { rules, .. } | AccessChange::RevokeRules { rules, .. }) = change else { return false };
    rules.iter().any(|rule| rule.scope.fits_only_schemas())
}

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
        /// The link whose pattern has chosen the stream.
        link: Option<LinkVersion>,
    },
    /// Deletes a linked stream and creates it anew, so that no other stream can take its name in between.
    Replace {
        /// The new stream.
        stream: CreateStream,
        /// Its entry, with the version of the old stream's.
        entry: LinkEntry,
    },
    /// Changes entries and settings of a stream at once.
    Change(ChangeLinked),
}

impl LinkCommand {
    pub(super) fn feature_level(&self) -> u32 {
        match self {
            Self::Create { link: Some(_), .. } => LINK_VERSIONS_LEVEL,
            Self::Change(change) if change.link.is_some() || change.partition_count.is_some() => LINK_VERSIONS_LEVEL,
            Self::Replace { .. } => FAILOVER_LEVEL,
            Self::Change(change) if change.partitions.iter().any(|(_, it)| !it.hidden.is_empty()) => FAILOVER_LEVEL,
            Self::Put { .. } | Self::Create { .. } | Self::Change(_) => LINKS_LEVEL,
        }
    }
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
    /// The link whose pattern has asked for the change.
    pub link: Option<LinkVersion>,
    /// The number of partitions to which the stream grows. With `entry`, that cannot pass a promotion.
    pub partition_count: Option<u32>,
}

impl ChangeLinked {
    /// A command that changes nothing.
    pub fn of(name: StreamName, stream_id: StreamId) -> Self {
        let changes = SettingOverrides::default();
        Self { name, stream_id, entry: None, partitions: Vec::new(), changes, link: None, partition_count: None }
    }
}

/// A link as the sender of a command has read it. The command is stale if the link has changed or is gone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkVersion {
    /// Its name.
    pub name: String,
    /// The version of its entry.
    pub version: u64,
}

impl From<LinkCommand> for super::Command {
    fn from(command: LinkCommand) -> Self {
        Self::Link(Box::new(command))
    }
}
