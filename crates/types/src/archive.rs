//! The names of what an archive holds. An archive is one cluster's folder in an object store.

use std::ops::Range;

use crate::position::{BrokerIncarnation, Offset};
use crate::time::Timestamp;

/// Names an archive by its cluster. It is stored in manifests, so its derivation never changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArchiveId(pub u64);

impl ArchiveId {
    /// The FNV-1a hash of the cluster's id.
    pub fn of_cluster(cluster_id: &str) -> Self {
        let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Self(cluster_id.bytes().fold(0xcbf2_9ce4_8422_2325, step))
    }
}

/// One process that uploads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ArchiveWriter {
    /// The incarnation of its broker.
    pub incarnation: BrokerIncarnation,
    /// A random number. A cluster that was set back to a copy of its disks uses the same incarnations again.
    pub salt: u32,
}

/// A data object. No name is used twice.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectId {
    /// The archive that has it.
    pub archive: ArchiveId,
    /// The process that uploaded it.
    pub writer: ArchiveWriter,
    /// Counts the uploads of that process, from 1.
    pub number: u64,
}

/// Some bytes of a data object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Place {
    /// The object.
    pub object: ObjectId,
    /// The position of the first byte.
    pub position: u32,
    /// The number of bytes.
    pub length: u32,
}

impl Place {
    /// The positions of the bytes.
    pub fn range(self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.length)
    }
}

/// The archived messages of one partition. The cluster agrees on this, and the manifest lists their places.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchivePointer {
    /// The manifest. It may list more offsets than count. `None` if no message is left.
    pub manifest: Option<Place>,
    /// The first offset that counts.
    pub start: Offset,
    /// The offset after the last one.
    pub end: Offset,
    /// The bytes of the blocks that have these offsets.
    pub bytes: u64,
    /// The messages in those blocks.
    pub messages: u64,
    /// The newest time in the oldest block. Retention by age has nothing to remove until that time is too old.
    pub oldest_time: Timestamp,
    /// The time of the newest message.
    pub newest_time: Timestamp,
    /// Whether the messages are a copy of a compacted log.
    pub is_compacted: bool,
    /// The names of the master keys that the blocks may need, ascending.
    pub master_keys: Vec<String>,
}

impl ArchivePointer {
    /// No messages, in a partition that continues at `end`.
    pub fn empty_at(end: Offset) -> Self {
        Self { start: end, end, ..Self::default() }
    }

    /// The offsets that count.
    pub fn offsets(&self) -> Range<Offset> {
        self.start..self.end
    }

    /// The same messages without those before `start`. The sizes stay until retention counts them again.
    #[must_use]
    pub fn starting_at(&self, start: Offset) -> Self {
        if start >= self.end {
            return Self::empty_at(start);
        }
        Self { start: start.max(self.start), ..self.clone() }
    }

    /// The start of the whole log, for a replica whose files begin at `local_start`. Only retention leaves a gap
    /// between the archive and the files, and then the archived messages are past retention too.
    pub fn log_start(&self, local_start: Offset) -> Offset {
        if self.end < local_start { local_start } else { self.start.min(local_start) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_id_of_an_archive_never_changes() {
        assert_eq!(ArchiveId::of_cluster("foobar"), ArchiveId(0x8594_4171_f739_67e8));
    }

    #[test]
    fn the_log_begins_in_the_archive_unless_there_is_a_gap() {
        let pointer = ArchivePointer { start: Offset::new(10), end: Offset::new(20), ..ArchivePointer::default() };
        assert_eq!([5, 15, 20, 21].map(|local| pointer.log_start(Offset::new(local)).get()), [5, 10, 10, 21]);
        assert_eq!(pointer.starting_at(Offset::new(25)), ArchivePointer::empty_at(Offset::new(25)));
    }
}
