//! Faults that make correct writers look broken. Each shows that a rule about tables can fail.

use bytes::Bytes;
use liftbridge_tables::iceberg::{TableMetadata, decode_manifest, encode_manifest};
use serde_json::Value;

use crate::cluster::bucket::Objects;

/// A planted fault. All but one are in the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableFault {
    /// The store moves a position in a `metadata.json` forward.
    SkippedOffset,
    /// It moves one back.
    RepeatedOffset,
    /// It keeps one of the joined files in place of their join.
    PartialRewrite,
    /// It confirms the upload of a manifest, and drops that.
    LostManifest,
    /// It stores a data file under the name of the one before, too.
    ReusedName,
    /// An operator commits the newest `metadata.json` of a former writer under another name of that writer.
    FormerWriterCommits,
    /// The store deletes the newest data file with each object that it is asked to delete.
    EagerDelete,
    /// It gives a column the id of another one.
    ReusedFieldId,
    /// It turns a column of doubles into one of longs.
    NarrowedType,
    /// It lowers the upper bounds in manifests.
    WrongBound,
    /// It refuses all data files but the first ones.
    RefusedUploads,
    /// It confirms deletions, and keeps the objects.
    IgnoredDeletes,
    /// It gives no data file back, so none can be joined.
    UnreadableFiles,
}

impl TableFault {
    const ALL: [Self; 13] = [
        Self::SkippedOffset,
        Self::RepeatedOffset,
        Self::PartialRewrite,
        Self::LostManifest,
        Self::ReusedName,
        Self::FormerWriterCommits,
        Self::EagerDelete,
        Self::ReusedFieldId,
        Self::NarrowedType,
        Self::WrongBound,
        Self::RefusedUploads,
        Self::IgnoredDeletes,
        Self::UnreadableFiles,
    ];
}

impl std::str::FromStr for TableFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
        found.ok_or_else(|| format!("there is no fault `{name}`: choose one of {:?}", Self::ALL))
    }
}

/// A fault does nothing to so many of the first data files.
const GOOD_FILES: usize = 3;

/// Carries out a fault in the requests about tables. `None` is a refusal.
#[derive(Debug)]
pub(in crate::cluster) struct Saboteur {
    fault: TableFault,
    data_files: Vec<String>,
    /// The data file that was read since the last upload.
    joined: Option<String>,
    metadata: Option<TableMetadata>,
}

impl Saboteur {
    pub(in crate::cluster) fn new(fault: TableFault) -> Self {
        Self { fault, data_files: Vec::new(), joined: None, metadata: None }
    }

    pub(in crate::cluster) fn get(&mut self, name: &str) -> Option<()> {
        if name.ends_with(".parquet") {
            self.joined = Some(name.to_owned());
            return (self.fault != TableFault::UnreadableFiles).then_some(());
        }
        Some(())
    }

    pub(in crate::cluster) fn put(&mut self, objects: &mut Objects, name: &str, mut content: Bytes) -> Option<()> {
        let is_active = self.data_files.len() >= GOOD_FILES;
        if name.ends_with(".parquet") {
            match (self.fault, self.joined.take(), self.data_files.last()) {
                (TableFault::PartialRewrite, Some(part), _) => content = objects.stored[&part].clone(),
                (TableFault::ReusedName, _, Some(last)) => objects.put(last, content.clone()),
                (TableFault::RefusedUploads, ..) if is_active => return None,
                _ => {}
            }
            self.data_files.push(name.to_owned());
        } else if name.ends_with(".json") {
            self.metadata = TableMetadata::decode(&content).ok();
            if is_active {
                content = self.changed_metadata(&content);
            }
        } else if name.ends_with("manifest.avro") && is_active {
            match self.fault {
                TableFault::LostManifest => return Some(()),
                TableFault::WrongBound => content = self.with_wrong_bounds(&content),
                _ => {}
            }
        }
        objects.put(name, content);
        Some(())
    }

    pub(in crate::cluster) fn delete(&mut self, objects: &mut Objects, name: &str) {
        match (self.fault, self.data_files.last()) {
            (TableFault::IgnoredDeletes, _) => return,
            (TableFault::EagerDelete, Some(newest)) => objects.delete(newest),
            _ => {}
        }
        objects.delete(name);
    }

    fn changed_metadata(&self, content: &[u8]) -> Bytes {
        let mut metadata: Value = serde_json::from_slice(content).expect("the writer has encoded it");
        let property = &mut metadata["properties"]["liftbridge.state"];
        let mut state: Value = serde_json::from_str(property.as_str().expect("it is a text")).expect("it is JSON");
        let next = state["positions"][0]["next"].as_u64().unwrap_or(0);
        match self.fault {
            TableFault::SkippedOffset => state["positions"][0]["next"] = (next + 1).into(),
            TableFault::RepeatedOffset => state["positions"][0]["next"] = next.saturating_sub(1).into(),
            _ => {}
        }
        *property = state.to_string().into();
        let schema = metadata["schemas"].as_array_mut().and_then(|schemas| schemas.last_mut());
        let fields = schema.and_then(|schema| schema["fields"].as_array_mut()).expect("a table has a schema");
        if let Some(field) = fields.iter_mut().find(|field| field["type"] == "double") {
            match self.fault {
                TableFault::ReusedFieldId => field["id"] = 2.into(),
                TableFault::NarrowedType => field["type"] = "long".into(),
                _ => {}
            }
        }
        metadata.to_string().into()
    }

    fn with_wrong_bounds(&self, content: &[u8]) -> Bytes {
        let mut entries = decode_manifest(content).expect("the writer has encoded it");
        for bounds in entries.iter_mut().flat_map(|entry| &mut entry.summary.columns).flat_map(|it| &mut it.bounds) {
            *bounds = bounds.start().clone()..=bounds.start().clone();
        }
        encode_manifest(&entries, self.metadata.as_ref().expect("a table begins with its metadata")).into()
    }
}
