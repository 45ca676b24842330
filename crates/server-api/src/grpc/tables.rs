//! The calls about Iceberg tables.

use liftbridge_broker::{CreateTable, DescribedTable, ListedTable, Ownership, TableChanges, TableFiles};
use liftbridge_gate::TableRefusal;
use liftbridge_proto::v1;
use tonic::Status;

use super::admission::Call;
use super::{ApiService, status};

impl ApiService {
    pub(super) async fn on_create_table(&self, call: Call<v1::CreateTableRequest>) -> Result<v1::Table, Status> {
        let v1::CreateTableRequest { stream, name, settings, from } = call.request.into_inner();
        let [name, from] = [name, from].map(|text| Some(text).filter(|text| !text.is_empty()));
        let request = CreateTable { stream, name, settings: changes_of(settings), from, owner: None };
        call.caller.create_table(&self.broker, request).await.map(table_of).map_err(refused)
    }

    pub(super) async fn on_alter_table(&self, call: Call<v1::AlterTableRequest>) -> Result<v1::Table, Status> {
        let v1::AlterTableRequest { name, settings, take_ownership } = call.request.into_inner();
        let ownership = if take_ownership { Ownership::Take } else { Ownership::Keep };
        call.caller
            .alter_table(&self.broker, &name, changes_of(settings), ownership)
            .await
            .map(table_of)
            .map_err(refused)
    }

    pub(super) async fn on_seek_table(
        &self,
        call: Call<v1::SeekTableRequest>,
    ) -> Result<v1::SeekTableResponse, Status> {
        let v1::SeekTableRequest { name, partition, to } = call.request.into_inner();
        let skipped = call.caller.seek_table(&self.broker, &name, partition, to).await.map_err(refused)?;
        Ok(v1::SeekTableResponse { skipped })
    }

    pub(super) async fn on_delete_table(
        &self,
        call: Call<v1::DeleteTableRequest>,
    ) -> Result<v1::DeleteTableResponse, Status> {
        let v1::DeleteTableRequest { name, keep_files } = call.request.into_inner();
        let files = if keep_files { TableFiles::Keep } else { TableFiles::Remove };
        call.caller.delete_table(&self.broker, &name, files).await.map_err(refused)?;
        Ok(v1::DeleteTableResponse {})
    }

    pub(super) async fn on_list_tables(
        &self,
        call: Call<v1::ListTablesRequest>,
    ) -> Result<v1::ListTablesResponse, Status> {
        let listed = call.caller.list_tables(&self.broker).await.map_err(status::refused)?;
        Ok(v1::ListTablesResponse { tables: listed.into_iter().map(table_of).collect() })
    }

    pub(super) async fn on_describe_table(
        &self,
        Call { caller, request }: Call<v1::DescribeTableRequest>,
    ) -> Result<v1::DescribeTableResponse, Status> {
        let admitted = caller.read_table(&self.broker, &request.get_ref().name).await.map_err(refused)?;
        let DescribedTable { listed, columns, catalog } = self.broker.tables().describe(admitted).await;
        let partitions = listed.partitions.iter().map(|it| v1::TablePartition {
            partition: it.partition.get(),
            next_offset: it.next_offset.get(),
            lag: it.lag,
        });
        Ok(v1::DescribeTableResponse {
            partitions: partitions.collect(),
            table: Some(table_of(listed)),
            columns_trouble: columns.as_ref().err().map(ToString::to_string),
            columns: columns
                .into_iter()
                .flatten()
                .map(|it| v1::TableColumn { name: it.name, r#type: it.type_name })
                .collect(),
            catalog,
        })
    }
}

fn refused(refusal: TableRefusal) -> Status {
    match refusal {
        TableRefusal::Gate(refusal) => status::refused(refusal),
        TableRefusal::Table(error) => status::of(&error),
    }
}

fn changes_of(settings: Option<v1::TableSettings>) -> TableChanges {
    let v1::TableSettings { every, keep, snapshots, columns, unencrypted } = settings.unwrap_or_default();
    let columns = columns.into_iter().map(|column| (column.name, column.r#type)).collect();
    TableChanges { every, keep, snapshots, columns, unencrypted }
}

fn table_of(listed: ListedTable) -> v1::Table {
    let lag = listed.lag();
    let ListedTable { table, is_stream_deleted, writer, trouble, .. } = listed;
    let TableChanges { every, keep, snapshots, columns, unencrypted } = TableChanges::of(&table.settings);
    let columns = columns.into_iter().map(|(name, r#type)| v1::TableColumn { name, r#type }).collect();
    let contents = table.progress.contents.as_ref().map(|contents| v1::TableContents {
        metadata_location: table.path_of(contents.metadata),
        updated_at: contents.updated_at.as_nanos(),
        rows: contents.rows,
        files: contents.files,
        bytes: contents.bytes,
        undecoded_rows: contents.undecoded_rows,
        rows_with_rest: contents.rows_with_rest,
        missed_offsets: contents.missed_offsets,
        reused_offsets: contents.reused_offsets,
    });
    v1::Table {
        name: table.name.clone(),
        stream: table.stream.to_string(),
        is_stream_deleted,
        owner: table.owner.as_ref().map(|owner| owner.name().to_owned()),
        settings: Some(v1::TableSettings { every, keep, snapshots, columns, unencrypted }),
        writer: writer.map(|id| id.to_string()),
        trouble,
        lag,
        contents,
    }
}
