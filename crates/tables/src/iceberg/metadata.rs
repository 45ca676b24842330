//! `metadata.json`: the schemas and the snapshots of a table.

use std::collections::BTreeMap;

use liftbridge_types::Timestamp;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::schema::{DAY_FIELD_ID, partition_fields};
use super::{EntryStatus, FormatError, ManifestEntry, TableColumns};

const FORMAT_VERSION: u32 = 2;
const SNAPSHOTS_MAX: usize = 1000;
/// Snapshots expire early while their schemas have more fields together. Each reader downloads them all.
const SCHEMA_FIELDS_MAX: usize = 10_000;

/// The id of a snapshot. It is positive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct SnapshotId(pub i64);

/// One `metadata.json`, without the members that follow from these.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct TableMetadata {
    format_version: u32,
    table_uuid: String,
    location: String,
    last_sequence_number: u64,
    last_updated_ms: i64,
    last_column_id: i32,
    pub(super) current_schema_id: u32,
    /// By their ids. The last one is the current one.
    schemas: Vec<Value>,
    /// Texts by name. Readers ignore those that they do not know.
    pub properties: BTreeMap<String, String>,
    /// Each one is the parent of the next. The last one is the current one.
    snapshots: Vec<Snapshot>,
}

/// The rows of a table at one time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Snapshot {
    /// Its id.
    pub snapshot_id: SnapshotId,
    /// The one before it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parent_snapshot_id: Option<SnapshotId>,
    /// It counts the snapshots of the table.
    pub sequence_number: u64,
    /// Its time, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The whole path of its manifest list.
    pub manifest_list: String,
    /// The schema that the table had then.
    pub schema_id: u32,
    /// What it has changed, and the totals after that.
    pub summary: BTreeMap<String, String>,
}

/// What a snapshot does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// It adds rows.
    Append,
    /// It has the same rows in other files.
    Replace,
    /// It removes rows.
    Delete,
}

/// The size of a table.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// Its rows.
    pub rows: u64,
    /// Its data files.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl TableMetadata {
    /// A table without a snapshot.
    pub fn new(uuid: String, location: String, columns: &mut TableColumns) -> Self {
        let mut metadata = Self {
            format_version: FORMAT_VERSION,
            table_uuid: uuid,
            location,
            last_sequence_number: 0,
            last_updated_ms: 0,
            last_column_id: 0,
            current_schema_id: 0,
            schemas: Vec::new(),
            properties: BTreeMap::new(),
            snapshots: Vec::new(),
        };
        metadata.set_columns(columns);
        metadata
    }

    /// Reads a file.
    ///
    /// # Errors
    /// When it is damaged, or has another format.
    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let metadata: Self = serde_json::from_slice(bytes).map_err(FormatError::because)?;
        match metadata.format_version {
            FORMAT_VERSION => Ok(metadata),
            other => Err(FormatError::because(format_args!("it has format version {other}"))),
        }
    }

    /// The bytes of the file.
    pub fn encode(&self) -> Vec<u8> {
        let log =
            self.snapshots.iter().map(|it| json!({ "snapshot-id": it.snapshot_id, "timestamp-ms": it.timestamp_ms }));
        let mut all = json!(self);
        all["default-spec-id"] = json!(0);
        all["partition-specs"] = json!([{ "spec-id": 0, "fields": partition_fields() }]);
        all["last-partition-id"] = json!(DAY_FIELD_ID);
        all["default-sort-order-id"] = json!(0);
        all["sort-orders"] = json!([{ "order-id": 0, "fields": [] }]);
        all["snapshot-log"] = log.collect();
        all["metadata-log"] = json!([]);
        all["refs"] = json!({});
        if let Some(current) = self.snapshots.last() {
            all["current-snapshot-id"] = json!(current.snapshot_id);
            all["refs"]["main"] = json!({ "snapshot-id": current.snapshot_id, "type": "branch" });
        }
        all.to_string().into_bytes()
    }

    /// The snapshots, oldest first.
    pub fn snapshots(&self) -> &[Snapshot] {
        &self.snapshots
    }

    /// The schemas, oldest first.
    pub fn schemas(&self) -> &[Value] {
        &self.schemas
    }

    pub(super) fn current_schema(&self) -> Option<&Value> {
        self.schemas.last()
    }

    /// The size of the current snapshot.
    pub fn totals(&self) -> Totals {
        self.snapshots.last().map(Snapshot::totals).unwrap_or_default()
    }

    /// Notes the time of a change. Java's readers refuse a table whose times go back.
    pub fn touch(&mut self, now: Timestamp) {
        self.last_updated_ms = self.last_updated_ms.max(millis(now));
    }

    /// Makes these columns the current schema, unless they are.
    pub fn set_columns(&mut self, columns: &mut TableColumns) {
        if self.schemas.is_empty() || columns.version != self.current_schema_id {
            self.schemas.push(columns.schema());
            self.current_schema_id = columns.version;
            self.last_column_id = columns.ids.last();
        }
    }

    /// A snapshot that can follow the current one. [Count](Snapshot::count) its manifests, and then [add](Self::add)
    /// it.
    pub fn next_snapshot(&self, id: SnapshotId, operation: Operation, manifest_list: String) -> Snapshot {
        let Totals { rows, files, bytes } = self.totals();
        let operation = match operation {
            Operation::Append => "append",
            Operation::Replace => "replace",
            Operation::Delete => "delete",
        };
        let totals = [
            ("total-records", rows),
            ("total-data-files", files),
            ("total-files-size", bytes),
            ("total-delete-files", 0),
            ("total-position-deletes", 0),
            ("total-equality-deletes", 0),
        ];
        let mut summary = BTreeMap::from_iter(totals.map(|(name, count)| (name.to_owned(), count.to_string())));
        summary.insert("operation".to_owned(), operation.to_owned());
        let parent = self.snapshots.last();
        Snapshot {
            snapshot_id: id,
            parent_snapshot_id: parent.map(|parent| parent.snapshot_id),
            sequence_number: self.last_sequence_number.saturating_add(1),
            // A query for a time must find one snapshot.
            timestamp_ms: self.last_updated_ms.max(parent.map_or(0, |parent| parent.timestamp_ms.saturating_add(1))),
            manifest_list,
            schema_id: self.current_schema_id,
            summary,
        }
    }

    /// Makes a snapshot the current one.
    pub fn add(&mut self, snapshot: Snapshot) {
        self.last_sequence_number = snapshot.sequence_number;
        self.last_updated_ms = self.last_updated_ms.max(snapshot.timestamp_ms);
        self.snapshots.push(snapshot);
    }

    /// Forgets the snapshots that were replaced before `end`, those beyond the limits, and the schemas that none of the
    /// others has. Returns whether there was such a snapshot.
    pub fn expire(&mut self, end: Option<Timestamp>) -> bool {
        let count_before = self.snapshots.len();
        let is_too_early = |next: &Snapshot| end.is_some_and(|end| next.timestamp_ms < millis(end));
        let by_age = self.snapshots.iter().skip(1).take_while(|next| is_too_early(next)).count();
        self.snapshots.drain(..by_age.max(count_before.saturating_sub(SNAPSHOTS_MAX)));
        loop {
            let has_id = |schema: &Value, id| schema["schema-id"] == json!(id);
            self.schemas.retain(|schema| {
                has_id(schema, self.current_schema_id) || self.snapshots.iter().any(|it| has_id(schema, it.schema_id))
            });
            // No schema has more fields than the newest one.
            let field_count = self.schemas.len().saturating_mul(self.last_column_id.unsigned_abs() as usize);
            if field_count <= SCHEMA_FIELDS_MAX || self.schemas.len() == 1 || self.snapshots.len() <= 1 {
                return self.snapshots.len() < count_before;
            }
            self.snapshots.remove(0);
        }
    }
}

impl Snapshot {
    /// Its size.
    pub fn totals(&self) -> Totals {
        let number = |name| self.number(name);
        Totals { rows: number("total-records"), files: number("total-data-files"), bytes: number("total-files-size") }
    }

    /// Adds to its summary what it does in one of its new manifests.
    pub fn count(&mut self, entries: &[ManifestEntry]) {
        for entry in entries {
            let (names, sign) = match entry.status {
                EntryStatus::Existing => continue,
                EntryStatus::Added => (["added-records", "added-data-files", "added-files-size"], 1),
                EntryStatus::Deleted => (["deleted-records", "deleted-data-files", "removed-files-size"], -1),
            };
            let amounts = [entry.summary.rows, 1, entry.summary.bytes].map(u64::cast_signed);
            let totals = ["total-records", "total-data-files", "total-files-size"];
            for ((name, total), amount) in names.into_iter().zip(totals).zip(amounts) {
                self.raise(name, amount);
                self.raise(total, amount.saturating_mul(sign));
            }
        }
    }

    fn number(&self, name: &str) -> u64 {
        self.summary.get(name).and_then(|text| text.parse().ok()).unwrap_or(0)
    }

    fn raise(&mut self, name: &str, amount: i64) {
        self.summary.insert(name.to_owned(), self.number(name).saturating_add_signed(amount).to_string());
    }
}

fn millis(time: Timestamp) -> i64 {
    time.as_nanos().div_euclid(1_000_000)
}
