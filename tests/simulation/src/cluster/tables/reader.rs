//! Reads a table straight from the store, as an engine with its own keys would.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use bytes::Bytes;
use liftbridge_metadata_raft::{Table, TableObject};
use liftbridge_table_writer::TableState;
use liftbridge_tables::iceberg::{
    EntryStatus, ManifestEntry, Snapshot, TableMetadata, decode_manifest, decode_manifest_list,
};
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::record::{Field, Row};

use crate::cluster::bucket::{Objects, URL};

/// One row of a file.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::cluster) struct FileRow {
    pub(in crate::cluster) partition: u32,
    pub(in crate::cluster) offset: u64,
    pub(in crate::cluster) micros: i64,
    /// The fields of its message, as the JSON that a publisher writes.
    pub(in crate::cluster) value: String,
    /// Its whole numbers and times, by their field ids.
    pub(in crate::cluster) numbers: BTreeMap<i32, i64>,
}

/// One data file of a snapshot.
#[derive(Clone, Debug)]
pub(in crate::cluster) struct FileView {
    pub(in crate::cluster) entry: ManifestEntry,
    pub(in crate::cluster) rows: Rc<[FileRow]>,
}

#[derive(Debug)]
pub(in crate::cluster) struct SnapshotView {
    pub(in crate::cluster) snapshot: Snapshot,
    pub(in crate::cluster) files: Vec<FileView>,
    objects: BTreeSet<String>,
}

/// One committed `metadata.json`.
#[derive(Debug)]
pub(in crate::cluster) struct TableView {
    pub(in crate::cluster) metadata: TableMetadata,
    pub(in crate::cluster) state: TableState,
    pub(in crate::cluster) snapshots: Vec<Rc<SnapshotView>>,
    /// The names in the store of all that it needs.
    pub(in crate::cluster) objects: BTreeSet<String>,
}

/// Remembers what it has read, because no object changes.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Reader {
    files: BTreeMap<String, Rc<[FileRow]>>,
    snapshots: BTreeMap<String, Rc<SnapshotView>>,
}

impl SnapshotView {
    pub(in crate::cluster) fn rows(&self) -> BTreeSet<&FileRow> {
        self.files.iter().flat_map(|file| file.rows.iter()).collect()
    }
}

impl Reader {
    pub(in crate::cluster) fn table(
        &mut self,
        store: &Objects,
        table: &Table,
        object: TableObject,
    ) -> Result<TableView, String> {
        let mut objects = BTreeSet::new();
        let metadata = read(store, &table.path_of(object), &mut objects, |bytes| TableMetadata::decode(&bytes))?;
        let snapshots: Result<Vec<_>, _> = metadata.snapshots().iter().map(|it| self.snapshot(store, it)).collect();
        let snapshots = snapshots?;
        objects.extend(snapshots.iter().flat_map(|snapshot| snapshot.objects.iter().cloned()));
        Ok(TableView { state: TableState::of(&metadata)?, metadata, snapshots, objects })
    }

    fn snapshot(&mut self, store: &Objects, snapshot: &Snapshot) -> Result<Rc<SnapshotView>, String> {
        if let Some(known) = self.snapshots.get(&snapshot.manifest_list) {
            return Ok(Rc::clone(known));
        }
        let mut objects = BTreeSet::new();
        let mut files = Vec::new();
        for manifest in read(store, &snapshot.manifest_list, &mut objects, |bytes| decode_manifest_list(&bytes))? {
            let entries = read(store, &manifest.path, &mut objects, |bytes| decode_manifest(&bytes))?;
            for entry in entries.into_iter().filter(|entry| entry.status != EntryStatus::Deleted) {
                let known = self.files.get(&entry.path).cloned();
                let rows = read(store, &entry.path, &mut objects, |bytes| known.map_or_else(|| rows_of(bytes), Ok))?;
                self.files.insert(entry.path.clone(), Rc::clone(&rows));
                files.push(FileView { entry, rows });
            }
        }
        let view = Rc::new(SnapshotView { snapshot: snapshot.clone(), files, objects });
        self.snapshots.insert(snapshot.manifest_list.clone(), Rc::clone(&view));
        Ok(view)
    }
}

fn read<T, E: std::fmt::Display>(
    store: &Objects,
    path: &str,
    needed: &mut BTreeSet<String>,
    decode: impl FnOnce(Bytes) -> Result<T, E>,
) -> Result<T, String> {
    let name =
        path.strip_prefix(URL).and_then(|name| name.strip_prefix('/')).ok_or(format!("{path} is in no store"))?;
    needed.insert(name.to_owned());
    match store.stored.get(name) {
        Some(bytes) => decode(bytes.clone()).map_err(|error| format!("{name} cannot be read: {error}")),
        None if store.deleted.contains(name) => Err(format!("{name} is deleted, and a later snapshot uses it")),
        None => Err(format!("a kept snapshot needs {name}, which was never stored")),
    }
}

fn rows_of(bytes: Bytes) -> parquet::errors::Result<Rc<[FileRow]>> {
    let file = SerializedFileReader::new(bytes)?;
    let fields = file.metadata().file_metadata().schema().get_fields();
    let ids = Vec::from_iter(fields.iter().map(|field| field.get_basic_info().id()));
    file.get_row_iter(None)?.map(|row| Ok(row_of(&row?, &ids))).collect()
}

fn row_of(row: &Row, ids: &[i32]) -> FileRow {
    let number_of = |field: &Field| match *field {
        Field::Int(number) => Some(number.into()),
        Field::Long(number) | Field::TimestampMicros(number) => Some(number),
        _ => None,
    };
    let number = |wanted| row.get_column_iter().find(|(name, _)| *name == wanted).and_then(|(_, it)| number_of(it));
    let mut value = BTreeMap::new();
    for (name, field) in row.get_column_iter().filter(|(name, _)| !name.starts_with('_') || *name == "_rest") {
        match field {
            Field::Null => None,
            Field::Long(number) => value.insert(name, serde_json::json!(number)),
            Field::Double(number) => value.insert(name, serde_json::json!(number)),
            other => value.insert(name, serde_json::json!(other.to_string().trim_matches('"'))),
        };
    }
    FileRow {
        partition: number("_stream_partition").and_then(|it| it.try_into().ok()).expect("each row has its partition"),
        offset: number("_offset").expect("each row has its offset").cast_unsigned(),
        micros: number("_time").expect("each row has its time"),
        value: serde_json::json!(value).to_string(),
        numbers: ids
            .iter()
            .zip(row.get_column_iter())
            .filter_map(|(id, (_, field))| Some((*id, number_of(field)?)))
            .collect(),
    }
}
