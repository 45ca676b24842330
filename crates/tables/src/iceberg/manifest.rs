//! A manifest: an Avro file that lists some data files.

use serde_json::{Value, json};

use super::avro::{DecodedFile, Decoder, Encoder, encode_file, optional, record, required};
use super::schema::{DAY_FIELD, DAY_FIELD_ID, partition_fields};
use super::{ColumnSummary, Day, FileSummary, FormatError, SnapshotId, TableMetadata};

/// The entry of the header with the checksums of the data files, in their order. Iceberg has no field for them.
const CHECKSUMS_KEY: &str = "liftbridge.file-crc32s";

/// One data file in a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestEntry {
    /// What the snapshot that has written the manifest did with the file.
    pub status: EntryStatus,
    /// The snapshot that has added the file, or else the one that has deleted it.
    pub snapshot: SnapshotId,
    /// The sequence number of the snapshot that has added the file.
    pub sequence_number: u64,
    /// The whole path of the file.
    pub path: String,
    /// The day of all its rows.
    pub day: Day,
    /// What it contains.
    pub summary: FileSummary,
}

/// What a snapshot did with a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryStatus {
    /// It has kept the file.
    Existing = 0,
    /// It has added the file.
    Added = 1,
    /// It has removed the file. Readers skip the entry.
    Deleted = 2,
}

fn schema() -> Value {
    let by_column = |id, name, key_id: i32, value_type: &str| {
        let value_id = key_id + 1;
        let pair = [required(key_id, "key", "int"), required(value_id, "value", value_type)];
        let items = record(&format!("k{key_id}_v{value_id}"), &pair);
        optional(id, name, json!({ "type": "array", "logicalType": "map", "items": items }))
    };
    let day = optional(DAY_FIELD_ID, DAY_FIELD, json!({ "type": "int", "logicalType": "date" }));
    let data_file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &[day])),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        by_column(108, "column_sizes", 117, "long"),
        by_column(109, "value_counts", 119, "long"),
        by_column(110, "null_value_counts", 121, "long"),
        by_column(125, "lower_bounds", 126, "bytes"),
        by_column(128, "upper_bounds", 129, "bytes"),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &data_file)),
    ];
    record("manifest_entry", &entry)
}

/// The bytes of a manifest of this table.
pub fn encode_manifest(entries: &[ManifestEntry], table: &TableMetadata) -> Vec<u8> {
    let checksums = Vec::from_iter(entries.iter().map(|entry| entry.summary.checksum));
    let header = [
        ("schema", table.current_schema().map(Value::to_string).unwrap_or_default()),
        ("schema-id", table.current_schema_id.to_string()),
        ("partition-spec", partition_fields().to_string()),
        ("partition-spec-id", "0".to_owned()),
        ("format-version", "2".to_owned()),
        ("content", "data".to_owned()),
        (CHECKSUMS_KEY, json!(checksums).to_string()),
    ];
    encode_file(&schema(), &header, entries, put_entry)
}

fn put_entry(out: &mut Encoder, entry: &ManifestEntry) {
    let FileSummary { rows, bytes, columns, .. } = &entry.summary;
    out.long(entry.status as i32);
    out.some().long(entry.snapshot.0);
    out.some().count(entry.sequence_number);
    out.some().count(entry.sequence_number);
    // The content is data, and no deletions.
    out.long(0);
    out.bytes(&entry.path);
    out.bytes("PARQUET");
    out.some().long(entry.day.0);
    out.count(*rows);
    out.count(*bytes);
    // No column has its size here. PyIceberg's `inspect.entries()` fails without an empty map of them.
    out.some().count(0);
    out.some().array(columns, |out, column| {
        out.long(column.id);
        out.count(*rows);
    });
    out.some().array(columns, |out, column| {
        out.long(column.id);
        out.count(column.nulls);
    });
    let bounded = Vec::from_iter(columns.iter().filter_map(|column| Some((column.id, column.bounds.as_ref()?))));
    out.some().array(&bounded, |out, (id, bounds)| {
        out.long(*id);
        out.bytes(bounds.start());
    });
    out.some().array(&bounded, |out, (id, bounds)| {
        out.long(*id);
        out.bytes(bounds.end());
    });
}

/// The entries of a manifest.
///
/// # Errors
/// When it is damaged, or was written by another program.
pub fn decode_manifest(bytes: &[u8]) -> Result<Vec<ManifestEntry>, FormatError> {
    let mut file = DecodedFile::new(bytes, take_entry)?;
    let checksums = file.header_entry(CHECKSUMS_KEY).and_then(|text| serde_json::from_str::<Vec<u32>>(text).ok());
    let checksums = checksums.filter(|checksums| checksums.len() == file.records.len());
    let checksums = checksums.ok_or_else(|| FormatError::because("it lacks the checksums of its files"))?;
    for (entry, checksum) in file.records.iter_mut().zip(checksums) {
        entry.summary.checksum = checksum;
    }
    Ok(file.records)
}

fn take_entry(input: &mut Decoder<'_>) -> Option<ManifestEntry> {
    let status = *[EntryStatus::Existing, EntryStatus::Added, EntryStatus::Deleted].get(input.long::<usize>()?)?;
    let snapshot = SnapshotId(input.some()?.long()?);
    let sequence_number = input.some()?.long()?;
    input.some()?.long::<u64>()?;
    input.expect(0)?;
    let path = input.text()?.to_owned();
    input.text()?;
    let day = Day(input.some()?.long()?);
    let rows = input.long()?;
    let bytes = input.long()?;
    input.some()?.expect(0)?;
    let take_count = |it: &mut Decoder<'_>| Some(ColumnSummary { id: it.long()?, nulls: it.long()?, bounds: None });
    let take_bound = |it: &mut Decoder<'_>| Some((it.long::<i32>()?, it.bytes()?.to_vec()));
    input.some()?.array(take_count)?;
    let mut columns = input.some()?.array(take_count)?;
    let lower_bounds = input.some()?.array(take_bound)?;
    let upper_bounds = input.some()?.array(take_bound)?;
    for ((id, lower), (_, upper)) in lower_bounds.into_iter().zip(upper_bounds) {
        columns.iter_mut().find(|column| column.id == id)?.bounds = Some(lower..=upper);
    }
    let summary = FileSummary { rows, bytes, checksum: 0, columns };
    Some(ManifestEntry { status, snapshot, sequence_number, path, day, summary })
}
