//! Creates, alters, moves and deletes tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{
    Command, QueueOwner, Rejection, Stream, TABLES_LEVEL, Table, TableId, TableLife, TableSettings,
};
use liftbridge_partition::Isolation;
use liftbridge_tiered_storage::TableFolder;
use liftbridge_types::{LogPosition, Offset, PartitionId};

use super::settings::{TableChanges, check_name, column_exists, default_name};
use crate::broker::TableCalls;
use crate::errors::{NotAgreed, TableError};
use crate::read::{PartitionMove, ReaderKind, Seek, SeekMode, chosen_partitions};

/// How often a change is planned anew because another one has come first.
const PLANS_MAX: usize = 16;
/// How long a server that has just started may take to begin the archive.
const ARCHIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the answer waits for the first rounds, so that a query right after it finds a small stream's messages.
const FIRST_ROWS_TIMEOUT: Duration = Duration::from_secs(3);

/// Make a table of a stream.
#[derive(Clone, Debug)]
pub struct CreateTable {
    /// The stream.
    pub stream: String,
    /// `None` = that of the stream, as far as a table can have it.
    pub name: Option<String>,
    /// The settings that differ from the defaults.
    pub settings: TableChanges,
    /// Where it begins, such as `-1h`. `None` = at the oldest message.
    pub from: Option<String>,
    /// The gate sets it.
    pub owner: Option<QueueOwner>,
}

/// Change the settings of a table.
#[derive(Clone, Debug)]
pub struct AlterTable {
    /// The table.
    pub table: Arc<Table>,
    /// The changes.
    pub settings: TableChanges,
    /// Its owner afterwards.
    pub owner: Option<QueueOwner>,
}

/// Whether a client that alters a table becomes its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ownership {
    /// The owner stays.
    Keep,
    /// The client becomes the owner.
    Take,
}

/// Let a table skip messages.
#[derive(Clone, Debug)]
pub struct SeekTable {
    /// The table.
    pub table: Arc<Table>,
    /// `None` = all partitions.
    pub partition: Option<u32>,
    /// Where it goes on, such as `1200` or `end`.
    pub to: String,
}

/// Delete a table.
#[derive(Clone, Debug)]
pub struct DeleteTable {
    /// The table.
    pub table: Arc<Table>,
    /// What becomes of its files.
    pub files: TableFiles,
}

/// What becomes of the files of a deleted table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableFiles {
    /// Its writer removes them.
    Remove,
    /// They stay in the store, and no server touches them again.
    Keep,
}

impl TableCalls<'_> {
    /// Creates a table.
    ///
    /// # Errors
    /// See [`TableError`].
    #[boxed]
    pub async fn create(self, request: Authorized<CreateTable>) -> Result<Arc<Table>, TableError> {
        let (creator, CreateTable { stream, name, settings, from, owner }) = request.into_parts();
        let settings = settings.applied_to(TableSettings::default())?;
        let stream = self.broker.reading().stream_named(&stream).await?;
        let name = name.unwrap_or_else(|| default_name(stream.name.as_str()));
        check_name(&name)?;
        self.check_encryption(&stream, &settings)?;
        let table = Table { creator, owner, settings, ..self.new_table(name, &stream).await? };
        self.check_room(&table.name, table.creator.as_ref())?;

        let current = stream.numbered_partitions().map(|(id, _)| (id, None)).collect();
        let moves = self.plan_moves(&stream, &current, from.as_deref().unwrap_or("earliest")).await?;
        let table =
            self.add(Table { skips: moves.iter().map(|it| (it.partition, target_of(it))).collect(), ..table }).await?;
        let has_first_rows = |table: &Arc<Table>| {
            table.metadata().is_some() && moves.iter().all(|it| table.next_offset(it.partition) >= it.log.visible_end)
        };
        self.until(FIRST_ROWS_TIMEOUT, || self.with_id(table.id).filter(has_first_rows)).await;
        Ok(self.with_id(table.id).unwrap_or(table))
    }

    /// A table with a new folder in this cluster's store, and with the default settings.
    pub(crate) async fn new_table(self, name: String, stream: &Stream) -> Result<Table, TableError> {
        self.broker.check_level(TABLES_LEVEL)?;
        let access = &self.node.replicas.archive;
        let wait = if access.config.url.is_some() { ARCHIVE_TIMEOUT } else { Duration::ZERO };
        let archive = self.until(wait, || self.node.member.metadata.state().archive_location().cloned()).await;
        let archive = archive.ok_or_else(|| match access.troubles().pop() {
            Some(trouble) => TableError::Unavailable(format!("the object store is in trouble {trouble}")),
            None => {
                TableError::Refused("a table needs an object store or a folder: set `storage.tiered.remote`".to_owned())
            }
        })?;
        let id = TableId::of_random(rand::random());
        Ok(Table {
            id,
            version: 0,
            name,
            stream: stream.name.clone(),
            stream_id: stream.id,
            created_at: self.now(),
            location: TableFolder::new(access.archives().learn(&archive)?, id).location(),
            archive,
            creator: None,
            owner: None,
            settings: TableSettings::default(),
            skips: BTreeMap::new(),
            restored_ends: BTreeMap::new(),
            life: TableLife::Alive,
            progress: Default::default(),
        })
    }

    /// Commits a table that this cluster does not have yet.
    pub(crate) async fn add(self, table: Table) -> Result<Arc<Table>, TableError> {
        self.broker.check_level(TABLES_LEVEL)?;
        self.put(table.clone()).await?;
        // The id also tells of a proposal that was repeated after it had succeeded.
        let added = self.until(super::HEARING_TIMEOUT, || self.with_id(table.id)).await;
        added.ok_or_else(|| self.check_room(&table.name, table.creator.as_ref()).err().unwrap_or_else(being_changed))
    }

    /// Changes the settings or the owner of a table.
    ///
    /// # Errors
    /// See [`TableError`].
    #[boxed]
    pub async fn alter(self, request: Authorized<AlterTable>) -> Result<Arc<Table>, TableError> {
        let (caller, AlterTable { table, settings, owner }) = request.into_parts();
        let wanted = settings.applied_to(table.settings.clone())?;
        if wanted.columns != table.settings.columns {
            for column in self.columns_of(&table, caller.as_ref()).await? {
                let is_other = |(name, type_name): (&String, &String)| {
                    name.to_lowercase() == column.name.to_lowercase()
                        && (name, type_name) != (&column.name, &column.type_name)
                };
                if wanted.columns.iter().filter(|(name, _)| settings.columns.contains_key(*name)).any(is_other) {
                    return Err(column_exists(&column.name, &column.type_name));
                }
            }
        }
        self.change(&table, |changed| {
            changed.settings = settings.applied_to(changed.settings.clone())?;
            if owner != table.owner {
                changed.owner.clone_from(&owner);
            }
            Ok(())
        })
        .await?;
        self.with_id(table.id).ok_or_else(|| TableError::NotFound(table.name.clone()))
    }

    /// Lets a table skip messages. Returns how many offsets it has not read before the new positions.
    ///
    /// # Errors
    /// Also when the table has passed the position in each partition.
    #[boxed]
    pub async fn seek(self, request: Authorized<SeekTable>) -> Result<u64, TableError> {
        let SeekTable { table, partition, to } = request.into_request();
        let stream = self.stream_of(&table).ok_or_else(|| TableError::Refused("its stream is deleted".to_owned()))?;
        let partitions = chosen_partitions(&stream, partition)?;
        let current = partitions.into_iter().map(|id| (id, Some(table.next_offset(id)))).collect();
        let mut moves = self.plan_moves(&stream, &current, &to).await?;
        moves.retain(|it| it.from.is_none_or(|from| from <= target_of(it)));
        if moves.is_empty() {
            let reason = "the table has passed that position, and would have those messages twice: create a new table";
            return Err(TableError::Refused(reason.to_owned()));
        }
        self.change(&table, |changed| {
            changed.skips.extend(moves.iter().map(|it| (it.partition, target_of(it))));
            Ok(())
        })
        .await?;
        Ok(moves.iter().map(|it| self.count_of(&table, it.partition, it.from.unwrap_or_default()..target_of(it))).sum())
    }

    /// Deletes a table. Its name is free at once.
    ///
    /// # Errors
    /// See [`TableError`].
    #[boxed]
    pub async fn delete(self, request: Authorized<DeleteTable>) -> Result<(), TableError> {
        let DeleteTable { table, files } = request.into_request();
        self.change(&table, |changed| {
            changed.life = if files == TableFiles::Keep { TableLife::Gone } else { TableLife::Deleting };
            Ok(())
        })
        .await
    }

    /// Like [`Self::find`], but `name` may be an id. So an operator can give up the files of a deleted table, whose
    /// name another table may have by now.
    ///
    /// # Errors
    /// When there is no such table.
    pub async fn find_to_delete(self, name: &str) -> Result<Arc<Table>, TableError> {
        match TableId::parse(name).and_then(|id| self.with_id(id)) {
            Some(table) => Ok(table),
            None => self.find(name).await,
        }
    }

    pub(super) async fn change(
        self,
        table: &Table,
        edit: impl Fn(&mut Table) -> Result<(), TableError>,
    ) -> Result<(), TableError> {
        for _ in 0..PLANS_MAX {
            let present = self.with_id(table.id).filter(|present| present.life == table.life);
            let mut changed = Arc::unwrap_or_clone(present.ok_or_else(|| TableError::NotFound(table.name.clone()))?);
            edit(&mut changed)?;
            let version = changed.version;
            if self.put(changed).await? {
                return Ok(());
            }
            let has_changed = || self.with_id(table.id).is_none_or(|present| present.version != version).then_some(());
            self.until(super::HEARING_TIMEOUT, has_changed).await;
        }
        Err(being_changed())
    }

    /// Returns false if another change has come first.
    async fn put(self, table: Table) -> Result<bool, TableError> {
        match self.broker.reach(Command::PutTable(Box::new(Table { progress: Default::default(), ..table }))).await {
            Err(NotAgreed::Rejected(Rejection::Stale)) => Ok(false),
            reached => reached.map(|()| true).map_err(|error| error.translate(TableError::Metadata, |_| None)),
        }
    }

    fn check_room(self, name: &str, creator: Option<&Owner>) -> Result<(), TableError> {
        let state = self.node.member.metadata.state();
        // DuckDB does not tell `Orders` from `orders`.
        if let Some(namesake) = state.tables().alive().find(|table| table.name.eq_ignore_ascii_case(name)) {
            return Err(TableError::Exists(namesake.name.clone()));
        }
        if state.tables().share(creator).allows(1) { Ok(()) } else { Err(TableError::Full) }
    }

    async fn plan_moves(
        self,
        stream: &Stream,
        current: &BTreeMap<PartitionId, Option<Offset>>,
        to: &str,
    ) -> Result<Vec<PartitionMove>, TableError> {
        let to = LogPosition::parse(to, self.now()).map_err(|error| TableError::Invalid(error.to_string()))?.position;
        let seek = Seek { reader: ReaderKind::Queue(Isolation::ReadCommitted), to, mode: SeekMode::Apply };
        Ok(self.broker.reading().plan_moves(stream, current, seek).await?)
    }
}

/// A table skips no message of an open transaction, because that may yet be committed.
fn target_of(planned: &PartitionMove) -> Offset {
    planned.to.min(planned.log.decided_end.max(planned.log.start))
}

fn being_changed() -> TableError {
    TableError::Unavailable("other requests are changing the tables: try again".to_owned())
}
