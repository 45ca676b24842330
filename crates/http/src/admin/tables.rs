//! Lists, describes and changes Iceberg tables. The gate checks the rights, as it does for gRPC.

use std::collections::BTreeMap;

use liftbridge_auth::Action;
use liftbridge_broker::{CreateTable, DescribedTable, ListedTable, Ownership, TableChanges, TableFiles};
use liftbridge_gate::{Need, TableRefusal};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Page, is_found};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal};

#[derive(Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub(super) struct Settings {
    every: Option<String>,
    keep: Option<String>,
    snapshots: Option<String>,
    #[serde(default)]
    columns: BTreeMap<String, String>,
    unencrypted: Option<bool>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewTable {
    stream: String,
    name: Option<String>,
    from: Option<String>,
    #[serde(default)]
    settings: Settings,
}

#[derive(Default, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub(super) struct Alteration {
    #[serde(default)]
    settings: Settings,
    #[serde(default)]
    take_ownership: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Seek {
    to: String,
    partition: Option<u32>,
}

impl From<Settings> for TableChanges {
    fn from(Settings { every, keep, snapshots, columns, unencrypted }: Settings) -> Self {
        Self { every, keep, snapshots, columns, unencrypted }
    }
}

impl From<TableRefusal> for Refusal {
    fn from(refusal: TableRefusal) -> Self {
        match refusal {
            TableRefusal::Gate(refusal) => refusal.into(),
            TableRefusal::Table(error) => Self::of_change(&error),
        }
    }
}

pub(super) async fn list(caller: &Caller, mut parameters: Parameters) -> Result<Value, Refusal> {
    let page = Page::of(&mut parameters)?;
    let wanted = parameters.text("find").unwrap_or_default();
    let mut tables = caller.gate.list_tables(&caller.broker).await?;
    tables.retain(|listed| is_found(&listed.table.name, &wanted));
    Ok(json!({ "count": tables.len(), "tables": page.rows(tables, |listed| row_of(caller, &listed)) }))
}

pub(super) async fn describe(caller: &Caller, name: &str) -> Result<Value, Refusal> {
    let admitted = caller.gate.read_table(&caller.broker, name).await?;
    let DescribedTable { listed, columns, catalog } = caller.broker.tables().describe(admitted).await;
    let partitions = listed.partitions.iter();
    let mut description = row_of(caller, &listed);
    description["partitions"] = partitions
        .map(|it| json!({ "partition": it.partition.get(), "next_offset": it.next_offset.get(), "lag": it.lag }))
        .collect();
    description["columns_trouble"] = json!(columns.as_ref().err().map(ToString::to_string));
    description["columns"] =
        columns.iter().flatten().map(|it| json!({ "name": it.name, "type": it.type_name })).collect();
    description["catalog"] = json!(catalog);
    Ok(description)
}

pub(super) async fn create(caller: &Caller, new: NewTable) -> Result<Value, Refusal> {
    let NewTable { stream, name, from, settings } = new;
    let request = CreateTable { stream, name, settings: settings.into(), from, owner: None };
    Ok(row_of(caller, &caller.gate.create_table(&caller.broker, request).await?))
}

pub(super) async fn alter(Caller { broker, gate }: &Caller, name: &str, wanted: Alteration) -> Result<(), Refusal> {
    if wanted == Alteration::default() {
        return Err(Refusal::new(Code::BadBody, "name a change: `settings` or `take_ownership`"));
    }
    let ownership = if wanted.take_ownership { Ownership::Take } else { Ownership::Keep };
    Ok(gate.alter_table(broker, name, wanted.settings.into(), ownership).await.map(drop)?)
}

pub(super) async fn seek(Caller { broker, gate }: &Caller, name: &str, wanted: Seek) -> Result<Value, Refusal> {
    Ok(json!({ "skipped": gate.seek_table(broker, name, wanted.partition, wanted.to).await? }))
}

pub(super) async fn delete(caller: &Caller, name: &str, mut parameters: Parameters) -> Result<(), Refusal> {
    let files = if parameters.is("keep_files", "true", "false")? { TableFiles::Keep } else { TableFiles::Remove };
    Ok(caller.gate.delete_table(&caller.broker, name, files).await?)
}

fn row_of(caller: &Caller, listed: &ListedTable) -> Value {
    let table = &listed.table;
    let TableChanges { every, keep, snapshots, columns, unencrypted } = TableChanges::of(&table.settings);
    let contents = table.progress.contents.as_ref();
    json!({
        "name": table.name,
        "stream": table.stream.as_str(),
        "stream_deleted": listed.is_stream_deleted,
        "owner": table.owner.as_ref().map(|owner| owner.name()),
        "settings": { "every": every, "keep": keep, "snapshots": snapshots, "columns": columns, "unencrypted": unencrypted },
        "writer": listed.writer.as_ref().map(|id| id.as_str()),
        "trouble": listed.trouble,
        "lag": listed.lag(),
        "rows": contents.map(|it| it.rows),
        "files": contents.map(|it| it.files),
        "bytes": contents.map(|it| it.bytes),
        "undecoded_rows": contents.map(|it| it.undecoded_rows),
        "rows_with_rest": contents.map(|it| it.rows_with_rest),
        "missed_offsets": contents.map(|it| it.missed_offsets),
        "reused_offsets": contents.map(|it| it.reused_offsets),
        "metadata_location": contents.map(|it| table.path_of(it.metadata)),
        "updated_seconds_ago": contents.map(|it| caller.broker.tables().now().since(it.updated_at).as_secs()),
        "may_change": caller.gate.may(Need::on(Action::AlterStream, table.stream.as_str())),
    })
}
