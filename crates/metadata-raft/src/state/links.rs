//! What the cluster has agreed on about its links to other clusters. The values belong to `liftbridge-links`. Here they
//! only have versions, so that a change counts only on top of what its author has seen.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use liftbridge_types::{Offset, PartitionId, StreamName};

/// One value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkEntry {
    /// The index of its last change; 0 = there is none. In a command, the version that it replaces.
    pub version: u64,
    /// Its bytes.
    pub value: Bytes,
}

/// A partition of a linked stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkedPartition {
    /// What its leader remembers.
    pub entry: LinkEntry,
    /// The offsets that takeovers have skipped, ascending.
    pub gaps: Vec<Range<Offset>>,
    /// The offsets whose messages readers do not get: strays that were published or discarded.
    pub hidden: Vec<Range<Offset>>,
}

/// A stream that a link writes, or has written. It ends with the stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Linked {
    /// Its role and its sources.
    pub entry: LinkEntry,
    /// The partitions that have something to remember.
    pub partitions: BTreeMap<PartitionId, LinkedPartition>,
}

/// All links and linked streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Links {
    /// By name.
    pub links: BTreeMap<String, LinkEntry>,
    /// By name.
    pub streams: BTreeMap<StreamName, Linked>,
}

impl Links {
    /// The offsets that takeovers have skipped in a partition, ascending.
    pub fn gaps(&self, stream: &str, partition: PartitionId) -> &[Range<Offset>] {
        self.streams.get(stream).and_then(|it| it.partitions.get(&partition)).map_or(&[], |it| &it.gaps)
    }

    /// See [`LinkedPartition::hidden`].
    pub fn hidden(&self, stream: &str, partition: PartitionId) -> &[Range<Offset>] {
        self.streams.get(stream).and_then(|it| it.partitions.get(&partition)).map_or(&[], |it| &it.hidden)
    }
}
