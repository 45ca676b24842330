//! Iceberg tables of streams.

use std::collections::BTreeMap;

use liftbridge_proto::v1 as wire;
use liftbridge_types::{LogPosition, Offset, PartitionId, Timestamp};

use crate::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// The settings of a table. In a request, `None` leaves one as it is, or at its default. Times are texts such as `90s`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableSettings {
    /// The time between two rounds, which each add the new messages.
    pub every: Option<String>,
    /// The age at which days are dropped, or `forever`.
    pub keep: Option<String>,
    /// How far back readers can go.
    pub snapshots: Option<String>,
    /// The columns with a fixed type, each with Iceberg's name of the type. A change adds to them.
    pub columns: BTreeMap<String, String>,
    /// Whether the table may have the messages of an encrypted stream, although its files are not encrypted.
    pub unencrypted: Option<bool>,
}

/// A table to create.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct NewTable {
    /// Its stream.
    pub stream: String,
    /// `None` = the name of the stream, with `_` for each character that a table's name cannot have.
    pub name: Option<String>,
    /// Its settings.
    pub settings: TableSettings,
    /// Where it begins in each partition.
    pub from: LogPosition,
}

impl NewTable {
    /// A table with all messages of a stream, and with the default settings.
    pub fn of(stream: impl Into<String>) -> Self {
        Self { stream: stream.into(), name: None, settings: TableSettings::default(), from: LogPosition::Earliest }
    }
}

/// What becomes of the files of a deleted table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TableFiles {
    /// The servers remove them.
    Remove,
    /// They stay in the store, for another catalog.
    Keep,
}

/// A table.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Table {
    /// Its name.
    pub name: String,
    /// The name of its stream.
    pub stream: String,
    /// Whether that stream is deleted. The table then gets no more rows.
    pub is_stream_deleted: bool,
    /// The user with whose rights and quotas the servers read the stream.
    pub owner: Option<String>,
    /// All its settings.
    pub settings: TableSettings,
    /// The server that writes it.
    pub writer: Option<String>,
    /// Why it waits.
    pub trouble: Option<String>,
    /// The messages that are not in it yet. `None` if that is not known.
    pub lag: Option<u64>,
    /// `None` until its writer has begun.
    pub contents: Option<TableContents>,
}

/// What a table has.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableContents {
    /// The path of its newest `metadata.json`.
    pub metadata_location: String,
    /// When that was written.
    pub updated_at: Timestamp,
    /// Its rows.
    pub rows: u64,
    /// The files with those rows.
    pub files: u64,
    /// The size of those files.
    pub bytes: u64,
    /// How many rows with an `_error` it has ever got.
    pub undecoded_rows: u64,
    /// How many rows it has ever got with a value in `_rest`.
    pub rows_with_rest: u64,
    /// The offsets that were skipped, or removed before it read them.
    pub missed_offsets: u64,
    /// The offsets that it has read again, because the log had lost their first messages.
    pub reused_offsets: u64,
}

/// The answer of [`Client::describe_table`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TableDescription {
    /// What a list has.
    pub table: Table,
    /// The name and the type of each column, or why they are not known.
    pub columns: Result<Vec<(String, String)>, String>,
    /// The partitions of its stream.
    pub partitions: Vec<TablePartition>,
    /// The address of the REST catalog on the server that has answered. `None` if its HTTP API is off.
    pub catalog: Option<String>,
}

/// How far a table has come in one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TablePartition {
    /// The number of the partition.
    pub partition: u32,
    /// Where the table goes on.
    pub next_offset: Offset,
    /// The messages from there on. `None` if that is not known.
    pub lag: Option<u64>,
}

impl Client {
    /// Makes an Iceberg table of a stream. The servers keep it up to date.
    ///
    /// # Errors
    /// When the name is taken, the cluster has no object store, or no broker answers.
    pub async fn create_table(&self, new: NewTable) -> Result<Table, CallError> {
        let NewTable { stream, name, settings, from } = new;
        let settings = Some(wire_settings(settings));
        let request =
            wire::CreateTableRequest { stream, name: name.unwrap_or_default(), settings, from: from.to_string() };
        let call = |mut it: OperationsClient, request| async move { it.create_table(request).await };
        self.call_upgraded(request, call).await.map(table)
    }

    /// Changes the settings of a table.
    ///
    /// # Errors
    /// When there is no such table, a setting is wrong, or no broker answers.
    pub async fn alter_table(&self, name: &str, changes: TableSettings) -> Result<Table, CallError> {
        let settings = Some(wire_settings(changes));
        self.send_alteration(wire::AlterTableRequest { name: name.to_owned(), settings, take_ownership: false }).await
    }

    /// Makes this client's user the owner of a table.
    ///
    /// # Errors
    /// When there is no such table, or no broker answers.
    pub async fn take_table(&self, name: &str) -> Result<Table, CallError> {
        self.send_alteration(wire::AlterTableRequest { name: name.to_owned(), settings: None, take_ownership: true })
            .await
    }

    async fn send_alteration(&self, request: wire::AlterTableRequest) -> Result<Table, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.alter_table(request).await };
        self.call_upgraded(request, call).await.map(table)
    }

    /// Lets a table skip the messages before a position, in one partition or in all. Returns the number of their
    /// offsets.
    ///
    /// # Errors
    /// When there is no such table, it has passed the position, or no broker answers.
    pub async fn seek_table(
        &self,
        name: &str,
        partition: Option<PartitionId>,
        to: LogPosition,
    ) -> Result<u64, CallError> {
        let request = wire::SeekTableRequest {
            name: name.to_owned(),
            partition: partition.map(PartitionId::get),
            to: to.to_string(),
        };
        let call = |mut it: OperationsClient, request| async move { it.seek_table(request).await };
        Ok(self.call_upgraded(request, call).await?.skipped)
    }

    /// Deletes a table. Its stream stays.
    ///
    /// # Errors
    /// When there is no such table, or no broker answers.
    pub async fn delete_table(&self, name: &str, files: TableFiles) -> Result<(), CallError> {
        let request = wire::DeleteTableRequest { name: name.to_owned(), keep_files: files == TableFiles::Keep };
        let call = |mut it: OperationsClient, request| async move { it.delete_table(request).await };
        self.call_upgraded(request, call).await.map(drop)
    }

    /// The tables that this client may read, by name.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn list_tables(&self) -> Result<Vec<Table>, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_tables(request).await };
        Ok(self.call_upgraded(wire::ListTablesRequest {}, call).await?.tables.into_iter().map(table).collect())
    }

    /// One table, with its columns and partitions.
    ///
    /// # Errors
    /// When there is no such table, or no broker answers.
    pub async fn describe_table(&self, name: &str) -> Result<TableDescription, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.describe_table(request).await };
        let described = self.call_upgraded(wire::DescribeTableRequest { name: name.to_owned() }, call).await?;
        let columns = described.columns.into_iter().map(|column| (column.name, column.r#type)).collect();
        let partition_of = |it: wire::TablePartition| TablePartition {
            partition: it.partition,
            next_offset: Offset::new(it.next_offset),
            lag: it.lag,
        };
        Ok(TableDescription {
            table: table(described.table.unwrap_or_default()),
            columns: described.columns_trouble.map_or(Ok(columns), Err),
            partitions: described.partitions.into_iter().map(partition_of).collect(),
            catalog: described.catalog,
        })
    }
}

fn wire_settings(TableSettings { every, keep, snapshots, columns, unencrypted }: TableSettings) -> wire::TableSettings {
    let columns = columns.into_iter().map(|(name, r#type)| wire::TableColumn { name, r#type }).collect();
    wire::TableSettings { every, keep, snapshots, columns, unencrypted }
}

fn table(wire: wire::Table) -> Table {
    let wire::TableSettings { every, keep, snapshots, columns, unencrypted } = wire.settings.unwrap_or_default();
    let columns = columns.into_iter().map(|column| (column.name, column.r#type)).collect();
    Table {
        name: wire.name,
        stream: wire.stream,
        is_stream_deleted: wire.is_stream_deleted,
        owner: wire.owner,
        settings: TableSettings { every, keep, snapshots, columns, unencrypted },
        writer: wire.writer,
        trouble: wire.trouble,
        lag: wire.lag,
        contents: wire.contents.map(|contents| TableContents {
            metadata_location: contents.metadata_location,
            updated_at: Timestamp::from_nanos(contents.updated_at),
            rows: contents.rows,
            files: contents.files,
            bytes: contents.bytes,
            undecoded_rows: contents.undecoded_rows,
            rows_with_rest: contents.rows_with_rest,
            missed_offsets: contents.missed_offsets,
            reused_offsets: contents.reused_offsets,
        }),
    }
}
