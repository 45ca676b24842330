//! Tables as the command line shows them.

use std::collections::BTreeMap;

use liftbridge_client::{AccessMode, Table, TableDescription};
use liftbridge_types::{Timestamp, readable_size};
use serde::Serialize;

use crate::output::{printable, table};
use crate::values::{now, rough_time};

const LIST_COLUMNS: [&str; 8] = ["TABLE", "STREAM", "ROWS", "FILES", "SIZE", "LAG", "MISSED", "UPDATED"];

#[derive(Debug, Serialize)]
pub(super) struct ListView {
    pub(super) tables: Vec<TableView>,
}

/// The figures are `None` until the table's writer has begun.
#[derive(Debug, Serialize)]
pub(super) struct TableView {
    pub(super) name: String,
    stream: String,
    stream_deleted: bool,
    owner: Option<String>,
    settings: SettingsView,
    writer: Option<String>,
    trouble: Option<String>,
    lag: Option<u64>,
    rows: Option<u64>,
    files: Option<u64>,
    bytes: Option<u64>,
    undecoded_rows: Option<u64>,
    rows_with_rest: Option<u64>,
    missed_offsets: Option<u64>,
    reused_offsets: Option<u64>,
    metadata_location: Option<String>,
    updated_seconds_ago: Option<u64>,
}

#[derive(Debug, Serialize)]
struct SettingsView {
    every: String,
    keep: String,
    snapshots: String,
    columns: BTreeMap<String, String>,
    unencrypted: bool,
}

#[derive(Debug, Serialize)]
pub(super) struct DescriptionView {
    #[serde(flatten)]
    table: TableView,
    columns: Vec<ColumnView>,
    columns_trouble: Option<String>,
    partitions: Vec<PartitionView>,
    catalog: Option<String>,
}

#[derive(Debug, Serialize)]
struct ColumnView {
    name: String,
    #[serde(rename = "type")]
    type_name: String,
}

#[derive(Debug, Serialize)]
struct PartitionView {
    partition: u32,
    next_offset: u64,
    lag: Option<u64>,
}

fn or_unknown(figure: Option<impl ToString>) -> String {
    figure.map_or_else(|| "unknown".to_owned(), |figure| figure.to_string())
}

impl ListView {
    pub(super) fn text(&self) -> String {
        let troubles =
            self.tables.iter().filter_map(|it| Some(printable(&format!("`{}`: {}", it.name, it.trouble.as_ref()?))));
        let rows = table(&LIST_COLUMNS, self.tables.iter().map(TableView::cells));
        Vec::from_iter([rows].into_iter().chain(troubles)).join("\n")
    }
}

impl TableView {
    pub(super) fn of(table: Table) -> Self {
        let contents = table.contents.as_ref();
        let age_of = |time: Timestamp| now().since(time).as_secs();
        Self {
            name: table.name,
            stream: table.stream,
            stream_deleted: table.is_stream_deleted,
            owner: table.owner,
            settings: SettingsView {
                every: table.settings.every.unwrap_or_default(),
                keep: table.settings.keep.unwrap_or_default(),
                snapshots: table.settings.snapshots.unwrap_or_default(),
                columns: table.settings.columns,
                unencrypted: table.settings.unencrypted.unwrap_or_default(),
            },
            writer: table.writer,
            trouble: table.trouble,
            lag: table.lag,
            rows: contents.map(|it| it.rows),
            files: contents.map(|it| it.files),
            bytes: contents.map(|it| it.bytes),
            undecoded_rows: contents.map(|it| it.undecoded_rows),
            rows_with_rest: contents.map(|it| it.rows_with_rest),
            missed_offsets: contents.map(|it| it.missed_offsets),
            reused_offsets: contents.map(|it| it.reused_offsets),
            metadata_location: contents.map(|it| it.metadata_location.clone()),
            updated_seconds_ago: contents.map(|it| age_of(it.updated_at)),
        }
    }

    fn stream_text(&self) -> String {
        format!("{}{}", self.stream, if self.stream_deleted { " (deleted)" } else { "" })
    }

    fn updated_text(&self) -> String {
        self.updated_seconds_ago.map_or_else(|| "never".to_owned(), |seconds| format!("{} ago", rough_time(seconds)))
    }

    fn cells(&self) -> Vec<String> {
        vec![
            self.name.clone(),
            self.stream_text(),
            or_unknown(self.rows),
            or_unknown(self.files),
            or_unknown(self.bytes.map(readable_size)),
            or_unknown(self.lag),
            or_unknown(self.missed_offsets),
            self.updated_text(),
        ]
    }

    fn facts(&self) -> String {
        let SettingsView { every, keep, snapshots, .. } = &self.settings;
        let if_any = |count: Option<u64>, meaning: &str| {
            count.filter(|count| *count > 0).map(|count| format!("{count} {meaning}"))
        };
        let facts = [
            ("table", Some(format!("streams.{}", self.name))),
            ("stream", Some(self.stream_text())),
            ("trouble", self.trouble.clone()),
            ("rows", Some(or_unknown(self.rows))),
            ("files", Some(format!("{}, with {}", or_unknown(self.files), or_unknown(self.bytes.map(readable_size))))),
            ("lag", Some(format!("{} messages", or_unknown(self.lag)))),
            ("undecoded", if_any(self.undecoded_rows, "rows have an `_error`")),
            ("rest", if_any(self.rows_with_rest, "rows have values in `_rest` that fit no column")),
            ("missed", if_any(self.missed_offsets, "offsets were skipped, or removed before the table read them")),
            (
                "reused",
                if_any(self.reused_offsets, "offsets may have two rows, because the log has lost their first messages"),
            ),
            ("updated", Some(self.updated_text())),
            ("settings", Some(format!("--every {every} --keep {keep} --snapshots {snapshots}"))),
            ("owner", self.owner.clone()),
            ("writer", self.writer.clone()),
            ("metadata", self.metadata_location.clone()),
        ];
        let line = |(topic, text): (&str, Option<String>)| Some(format!("{topic:<11}{}", printable(&text?)));
        Vec::from_iter(facts.into_iter().filter_map(line)).join("\n")
    }
}

impl DescriptionView {
    pub(super) fn of(description: TableDescription) -> Self {
        let columns_trouble = description.columns.clone().err();
        let columns = description.columns.into_iter().flatten().map(|(name, type_name)| ColumnView { name, type_name });
        let partitions = description.partitions.iter().map(|it| PartitionView {
            partition: it.partition,
            next_offset: it.next_offset.get(),
            lag: it.lag,
        });
        Self {
            table: TableView::of(description.table),
            columns: columns.collect(),
            columns_trouble,
            partitions: partitions.collect(),
            catalog: description.catalog,
        }
    }

    pub(super) fn text(&self, mode: AccessMode) -> String {
        let columns = match &self.columns_trouble {
            Some(trouble) => printable(&format!("The columns are unknown: {trouble}")),
            None => {
                table(&["COLUMN", "TYPE"], self.columns.iter().map(|it| vec![it.name.clone(), it.type_name.clone()]))
            }
        };
        let partition_cells =
            |it: &PartitionView| vec![it.partition.to_string(), it.next_offset.to_string(), or_unknown(it.lag)];
        let partitions = table(&["PARTITION", "NEXT OFFSET", "LAG"], self.partitions.iter().map(partition_cells));
        [self.table.facts(), columns, partitions, self.connection_lines(mode)].join("\n\n")
    }

    /// The lines for each reader.
    fn connection_lines(&self, mode: AccessMode) -> String {
        let Some(catalog) = self.catalog.as_deref().map(printable) else {
            return "The catalog is off on this server: set `http.api: on`.".to_owned();
        };
        let name = &self.table.name;
        let has_users = mode == AccessMode::Enforce || self.table.owner.is_some();
        let [duckdb, python, spark] = if has_users {
            [
                "CLIENT_ID 'USER', CLIENT_SECRET 'PASSWORD'",
                r#", credential="USER:PASSWORD""#,
                " --conf spark.sql.catalog.lb.credential=USER:PASSWORD",
            ]
        } else {
            ["AUTHORIZATION_TYPE 'none'", "", ""]
        };
        format!(
            "DuckDB:
  ATTACH '' AS lb (TYPE iceberg, ENDPOINT '{catalog}', {duckdb});
  SELECT * FROM lb.streams.\"{name}\" LIMIT 10;
PyIceberg:
  from pyiceberg.catalog import load_catalog
  catalog = load_catalog(\"lb\", uri=\"{catalog}\"{python})
  catalog.load_table(\"streams.{name}\").scan(limit=10).to_arrow()
Spark, with Iceberg's runtime and AWS bundle:
  spark-sql --conf spark.sql.catalog.lb=org.apache.iceberg.spark.SparkCatalog --conf spark.sql.catalog.lb.type=rest \\
    --conf spark.sql.catalog.lb.uri={catalog}{spark}
  SELECT * FROM lb.streams.`{name}` LIMIT 10;"
        )
    }
}
