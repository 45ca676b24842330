//! A manifest list: an Avro file that lists the manifests of one snapshot.

use serde_json::{Value, json};

use super::avro::{DecodedFile, Decoder, Encoder, encode_file, optional, record, required};
use super::{Day, EntryStatus, FormatError, ManifestEntry, Snapshot, SnapshotId};

/// One manifest in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestFile {
    /// Its whole path.
    pub path: String,
    /// Its size.
    pub bytes: u64,
    /// The snapshot that has written it.
    pub snapshot: SnapshotId,
    /// The sequence number of that snapshot.
    pub sequence_number: u64,
    /// The lowest sequence number of its live files.
    pub sequence_number_min: u64,
    /// Its entries with the status `Added`.
    pub added: Tally,
    /// Those with the status `Existing`.
    pub existing: Tally,
    /// Those with the status `Deleted`.
    pub deleted: Tally,
    /// The day of all its files.
    pub day: Day,
}

/// Some files with their rows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of files.
    pub files: u64,
    /// The number of their rows.
    pub rows: u64,
}

impl ManifestFile {
    /// Describes the manifest with these entries, which `snapshot` writes.
    pub fn new(path: String, bytes: u64, day: Day, entries: &[ManifestEntry], snapshot: &Snapshot) -> Self {
        let tally = |status| {
            let own = entries.iter().filter(|entry| entry.status == status);
            Tally { files: own.clone().count() as u64, rows: own.map(|entry| entry.summary.rows).sum() }
        };
        let live = entries.iter().filter(|entry| entry.status != EntryStatus::Deleted);
        Self {
            path,
            bytes,
            snapshot: snapshot.snapshot_id,
            sequence_number: snapshot.sequence_number,
            sequence_number_min: live.map(|entry| entry.sequence_number).min().unwrap_or(snapshot.sequence_number),
            added: tally(EntryStatus::Added),
            existing: tally(EntryStatus::Existing),
            deleted: tally(EntryStatus::Deleted),
            day,
        }
    }

    /// The number of its files that are not deleted.
    pub fn live_files(&self) -> u64 {
        self.added.files + self.existing.files
    }
}

fn schema() -> Value {
    let summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", json!({ "type": "array", "element-id": 508, "items": record("r508", &summary) })),
    ];
    record("manifest_file", &fields)
}

/// The bytes of the list of this snapshot.
pub fn encode_manifest_list(manifests: &[ManifestFile], snapshot: &Snapshot) -> Vec<u8> {
    let header = [
        ("snapshot-id", snapshot.snapshot_id.0.to_string()),
        ("parent-snapshot-id", json!(snapshot.parent_snapshot_id).to_string()),
        ("sequence-number", snapshot.sequence_number.to_string()),
        ("format-version", "2".to_owned()),
    ];
    encode_file(&schema(), &header, manifests, put_manifest)
}

fn put_manifest(out: &mut Encoder, manifest: &ManifestFile) {
    out.bytes(&manifest.path);
    out.count(manifest.bytes);
    // There is only one partition spec, and the content is always data.
    out.long(0);
    out.long(0);
    out.count(manifest.sequence_number);
    out.count(manifest.sequence_number_min);
    out.long(manifest.snapshot.0);
    let tallies = [manifest.added, manifest.existing, manifest.deleted];
    tallies.iter().for_each(|tally| out.count(tally.files));
    tallies.iter().for_each(|tally| out.count(tally.rows));
    out.some().array(&[manifest.day.0.to_le_bytes()], |out, day| {
        out.boolean(false);
        out.null();
        out.some().bytes(day);
        out.some().bytes(day);
    });
}

/// The manifests of a list.
///
/// # Errors
/// When it is damaged, or was written by another program.
pub fn decode_manifest_list(bytes: &[u8]) -> Result<Vec<ManifestFile>, FormatError> {
    Ok(DecodedFile::new(bytes, take_manifest)?.records)
}

fn take_manifest(input: &mut Decoder<'_>) -> Option<ManifestFile> {
    let path = input.text()?.to_owned();
    let bytes = input.long()?;
    input.expect(0)?;
    input.expect(0)?;
    let sequence_number = input.long()?;
    let sequence_number_min = input.long()?;
    let snapshot = SnapshotId(input.long()?);
    let mut tallies = [Tally::default(); 3];
    for tally in &mut tallies {
        tally.files = input.long()?;
    }
    for tally in &mut tallies {
        tally.rows = input.long()?;
    }
    let days = input.some()?.array(|input| {
        input.boolean()?;
        input.expect(0)?;
        input.some()?.bytes()?;
        Some(Day(i32::from_le_bytes(input.some()?.bytes()?.try_into().ok()?)))
    })?;
    let [added, existing, deleted] = tallies;
    let day = *days.first()?;
    Some(ManifestFile { path, bytes, snapshot, sequence_number, sequence_number_min, added, existing, deleted, day })
}
