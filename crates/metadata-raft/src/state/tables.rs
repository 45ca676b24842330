//! The Iceberg tables of the cluster. The metadata has their settings and the name of each one's newest
//! `metadata.json`. All else is in the object store.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Owner, Share};
use liftbridge_types::{Offset, PartitionId, StreamId, StreamName, Timestamp};

use crate::command::TABLES_MAX;
use crate::state::{ArchiveLocation, QueueOwner, TableObject};

/// The UUID of a table. It names the table's folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TableId(pub u128);

impl TableId {
    /// The UUID of version 4 that has most of these random bits.
    pub fn of_random(bits: u128) -> Self {
        Self(bits & !(0xf << 76 | 0x3 << 62) | 0x4 << 76 | 0x2 << 62)
    }

    /// The id that is written so.
    pub fn parse(text: &str) -> Option<Self> {
        u128::from_str_radix(&text.replace('-', ""), 16).ok().map(Self).filter(|id| id.to_string() == text)
    }
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hex = format!("{:032x}", self.0);
        write!(f, "{}-{}-{}-{}-{}", &hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..])
    }
}

/// One table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// Its id.
    pub id: TableId,
    /// The index of the last change of the fields before [`Self::progress`]. 0 before it is applied.
    pub version: u64,
    /// Its name in the catalog.
    pub name: String,
    /// The name of its stream. The rules for that name decide who may read the table.
    pub stream: StreamName,
    /// The id of its stream. The table ignores a later stream of the same name.
    pub stream_id: StreamId,
    /// When it was created.
    pub created_at: Timestamp,
    /// The archive that has its folder. That is another cluster's if this cluster has adopted it.
    pub archive: ArchiveLocation,
    /// Its folder as its files name it, such as `s3://bucket/prefix/CLUSTER/tables/ID`.
    pub location: String,
    /// Whose share of the tables it uses.
    pub creator: Option<Owner>,
    /// The user with whose rights and quotas its stream is read. A table without one needs no right.
    pub owner: Option<QueueOwner>,
    /// Its settings.
    pub settings: TableSettings,
    /// The offsets at which it begins, or to which it has to skip. The next commit carries that out.
    pub skips: BTreeMap<PartitionId, Offset>,
    /// The ends of its partitions after a restore that has adopted it. The next commit goes back to them if need be.
    pub restored_ends: BTreeMap<PartitionId, Offset>,
    /// Whether it was deleted.
    pub life: TableLife,
    /// What its writers have done.
    pub progress: TableProgress,
}

/// The steps of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableLife {
    /// It is not deleted.
    Alive,
    /// It has given up its name, and its writer removes its objects.
    Deleting,
    /// The metadata forgets it.
    Gone,
}

/// What an operator chooses for a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableSettings {
    /// The time between two rounds.
    pub every: Duration,
    /// A day is dropped when its end is this old. `None` = never.
    pub keep: Option<Duration>,
    /// How long a snapshot stays after it was replaced.
    pub snapshots: Duration,
    /// The columns with a fixed type, each with Iceberg's name of the type.
    pub columns: BTreeMap<String, String>,
    /// Whether it may have the messages of an encrypted stream.
    pub allows_unencrypted: bool,
}

impl Default for TableSettings {
    fn default() -> Self {
        Self {
            every: Duration::from_mins(1),
            keep: None,
            snapshots: Duration::from_hours(1),
            columns: BTreeMap::new(),
            allows_unencrypted: false,
        }
    }
}

/// The part of a table that only its writer changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableProgress {
    /// Each writer raises it before it begins. Only the writer of this epoch can commit.
    pub epoch: u64,
    /// Why the table waits.
    pub trouble: Option<String>,
    /// `None` before the first commit.
    pub contents: Option<TableContents>,
}

/// The newest `metadata.json` of a table, and its figures for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableContents {
    /// Its name.
    pub metadata: TableObject,
    /// When it was written.
    pub updated_at: Timestamp,
    /// The rows of the current snapshot.
    pub rows: u64,
    /// The files with those rows.
    pub files: u64,
    /// The size of those files.
    pub bytes: u64,
    /// How many rows with an error the table has ever got.
    pub undecoded_rows: u64,
    /// How many rows it has ever got with a value in `_rest`.
    pub rows_with_rest: u64,
    /// The offsets that were skipped, or removed before the table read them.
    pub missed_offsets: u64,
    /// The offsets that it has read again, because the log had lost their first messages.
    pub reused_offsets: u64,
    /// Where it goes on reading, by partition.
    pub next_offsets: Vec<Offset>,
}

impl Table {
    /// Where it goes on reading a partition.
    pub fn next_offset(&self, partition: PartitionId) -> Offset {
        let committed = self.progress.contents.as_ref().and_then(|it| it.next_offsets.get(partition.get() as usize));
        committed.max(self.skips.get(&partition)).copied().unwrap_or_default()
    }

    /// The name of its newest `metadata.json`.
    pub fn metadata(&self) -> Option<TableObject> {
        self.progress.contents.as_ref().map(|contents| contents.metadata)
    }

    /// The path by which readers know one of its objects.
    pub fn path_of(&self, object: TableObject) -> String {
        format!("{}/{object}", self.location)
    }

    /// The object that has this path.
    pub fn object_at(&self, path: &str) -> Option<TableObject> {
        path.strip_prefix(&self.location)?.strip_prefix('/')?.parse().ok()
    }
}

/// All tables.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tables {
    pub(crate) by_id: BTreeMap<TableId, Arc<Table>>,
}

impl Tables {
    /// The table with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Table>> {
        self.alive().find(|table| table.name == name)
    }

    /// The table with this id, even if it is being deleted.
    pub fn with_id(&self, id: TableId) -> Option<&Arc<Table>> {
        self.by_id.get(&id)
    }

    /// All of them by id, with those that are being deleted.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.by_id.values()
    }

    /// Those that are not deleted, by id.
    pub fn alive(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.iter().filter(|table| table.life == TableLife::Alive)
    }

    /// A creator's part of the tables. One that is being deleted still counts.
    pub fn share(&self, creator: Option<&Owner>) -> Share {
        let held = self.iter().filter(|table| creator.is_some() && table.creator.as_ref() == creator).count();
        Share { size: TABLES_MAX.into(), used: self.by_id.len() as u64, held: held as u64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_a_uuid_with_one_spelling() {
        let id = TableId::of_random(u128::MAX);
        assert_eq!(id.to_string(), "ffffffff-ffff-4fff-bfff-ffffffffffff");
        assert_eq!(TableId::parse(&id.to_string()), Some(id));
        assert_eq!(TableId::parse(&id.to_string().replace('-', "")), None);
    }
}
