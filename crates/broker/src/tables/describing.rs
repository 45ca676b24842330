//! Lists and describes tables. Any server does that from the metadata, the store and the ends of the partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Table, TableLife};
use liftbridge_types::{BrokerId, Offset, PartitionId, StreamId};
use serde_json::Value;
use tokio::time::timeout;

use super::ReadTable;
use super::writing::writer_of;
use crate::broker::TableCalls;
use crate::errors::TableError;
use crate::reports::CommittedOffsets;
use crate::viewer::Viewer;

/// How long a request waits while others find the columns of tables.
const PLACE_TIMEOUT: Duration = Duration::from_secs(5);

/// A table in a list.
#[derive(Clone, Debug)]
pub struct ListedTable {
    /// Its definition, and what its writers have committed.
    pub table: Arc<Table>,
    /// Whether its stream is deleted. It then gets no more rows.
    pub is_stream_deleted: bool,
    /// The server that writes it.
    pub writer: Option<BrokerId>,
    /// Why it waits.
    pub trouble: Option<String>,
    /// The partitions of its stream.
    pub partitions: Vec<TablePartition>,
}

/// How far a table has come in one partition.
#[derive(Clone, Copy, Debug)]
pub struct TablePartition {
    /// The partition.
    pub partition: PartitionId,
    /// Where the table goes on.
    pub next_offset: Offset,
    /// The messages from there on. `None` if that is not known.
    pub lag: Option<u64>,
}

/// A table with its columns.
#[derive(Clone, Debug)]
pub struct DescribedTable {
    /// What a list has.
    pub listed: ListedTable,
    /// Its columns, or why they are not known.
    pub columns: Result<Vec<TableColumn>, TableError>,
    /// The address of this server's REST catalog. `None` if its HTTP API is off.
    pub catalog: Option<String>,
}

/// A column.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TableColumn {
    /// Its name.
    pub name: String,
    /// Its type, such as `long` or `list<string>`.
    pub type_name: String,
}

impl ListedTable {
    /// The messages that are not in it yet. `None` if that is not known of each partition.
    pub fn lag(&self) -> Option<u64> {
        self.partitions.iter().map(|partition| partition.lag).sum()
    }
}

impl TableCalls<'_> {
    /// The tables that a client may read, by name. A deleted one is among them while its files cannot be removed.
    #[boxed]
    pub async fn list(self, _request: &Authorized<()>, viewer: &dyn Viewer) -> Vec<ListedTable> {
        let mut tables = Vec::from_iter(self.node.member.metadata.state().tables().iter().cloned());
        tables.retain(|table| table.life == TableLife::Alive || table.progress.trouble.is_some());
        tables.retain(|table| viewer.may_read_stream(table.stream.as_str()));
        tables.sort_by(|one, other| one.name.cmp(&other.name));
        let logs = self.logs_of(&tables).await;
        tables.into_iter().map(|table| self.listed(table, &logs)).collect()
    }

    /// One table as a list has it.
    #[boxed]
    pub async fn summarize(self, table: Arc<Table>) -> ListedTable {
        let logs = self.logs_of(std::slice::from_ref(&table)).await;
        self.listed(table, &logs)
    }

    /// One table with its columns.
    #[boxed]
    pub async fn describe(self, request: Authorized<ReadTable>) -> DescribedTable {
        let ReadTable(table) = request.request();
        let (listed, columns) =
            tokio::join!(self.summarize(Arc::clone(table)), self.columns_of(table, request.owner()));
        DescribedTable { listed, columns, catalog: self.node.tables.catalog.get().cloned() }
    }

    /// Notes the address of this server's REST catalog.
    pub fn set_catalog(self, url: String) {
        self.node.tables.catalog.get_or_init(|| url);
    }

    async fn logs_of(self, tables: &[Arc<Table>]) -> BTreeMap<(StreamId, PartitionId), CommittedOffsets> {
        let streams = Vec::from_iter(tables.iter().filter_map(|table| self.stream_of(table)));
        let partitions = streams.iter().flat_map(|stream| stream.numbered_partitions().map(|(id, _)| (stream.id, id)));
        self.node.ask_committed(partitions.collect()).await.into_iter().collect()
    }

    fn listed(self, table: Arc<Table>, logs: &BTreeMap<(StreamId, PartitionId), CommittedOffsets>) -> ListedTable {
        let stream = self.stream_of(&table);
        let partition_of = |(partition, _)| {
            let next_offset = table.next_offset(partition);
            let log = logs.get(&(table.stream_id, partition));
            let lag = log.and_then(|log| self.node.lag(table.stream.as_str(), partition, log, Some(next_offset)));
            TablePartition { partition, next_offset, lag }
        };
        let partitions = stream.iter().flat_map(|stream| stream.numbered_partitions()).map(partition_of).collect();
        let writer = writer_of(&self.node.member.metadata.state(), &table);
        let trouble = super::watching::trouble_of(&table, writer.as_ref());
        ListedTable { is_stream_deleted: stream.is_none(), writer, trouble, partitions, table }
    }

    /// The columns of the current schema. None before the first commit.
    pub(super) async fn columns_of(
        self,
        table: &Table,
        caller: Option<&Owner>,
    ) -> Result<Vec<TableColumn>, TableError> {
        let Some(object) = table.metadata() else { return Ok(Vec::new()) };
        let mut place = self.node.tables.descriptions.claim(caller);
        if timeout(PLACE_TIMEOUT, place.resize(1)).await.is_err() {
            return Err(TableError::Unavailable(place.refuse().to_string()));
        }
        let bytes = self.folder_of(table)?.get(object, None).await?;
        let columns = self.node.compute.run(caller, move || columns_in(&bytes)).await;
        columns.ok_or_else(|| TableError::Unavailable(format!("{} is damaged", table.path_of(object))))
    }
}

fn columns_in(metadata: &[u8]) -> Option<Vec<TableColumn>> {
    let metadata: Value = serde_json::from_slice(metadata).ok()?;
    fields_of(metadata["schemas"].as_array()?.iter().find(|it| it["schema-id"] == metadata["current-schema-id"])?)
}

fn fields_of(record: &Value) -> Option<Vec<TableColumn>> {
    let column_of = |field: &Value| {
        Some(TableColumn { name: field["name"].as_str()?.to_owned(), type_name: name_of(&field["type"])? })
    };
    record["fields"].as_array()?.iter().map(column_of).collect()
}

fn name_of(data_type: &Value) -> Option<String> {
    Some(match data_type["type"].as_str() {
        None => data_type.as_str()?.to_owned(),
        Some("list") => format!("list<{}>", name_of(&data_type["element"])?),
        Some("map") => format!("map<string, {}>", name_of(&data_type["value"])?),
        Some(_) => {
            let fields = fields_of(data_type)?.into_iter().map(|field| format!("{}: {}", field.name, field.type_name));
            format!("struct<{}>", Vec::from_iter(fields).join(", "))
        }
    })
}
