//! Reads the objects of a table.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use liftbridge_broker::Broker;
use liftbridge_metadata_raft::{Table, TableObject, TableObjectKind};
use liftbridge_tables::iceberg::{
    EntryStatus, ManifestEntry, ManifestFile, Snapshot, TableMetadata, decode_manifest, decode_manifest_list,
};
use liftbridge_tiered_storage::TableFolder;

use crate::rules::state::TableState;
use crate::trouble::Trouble;

/// How many requests of one sweep are on their way at once.
pub(crate) const REQUESTS_AT_ONCE: usize = 4;
/// How many of the newest `metadata.json` are tried for an adopted table.
const CANDIDATES_MAX: usize = 16;

/// The objects of one table, in one version of its definition.
#[derive(Clone, Debug)]
pub(crate) struct Objects {
    pub(crate) broker: Broker,
    pub(crate) table: Arc<Table>,
    pub(crate) folder: TableFolder,
}

/// What one `metadata.json` says.
#[derive(Debug)]
pub(crate) struct Stored {
    pub(crate) metadata: TableMetadata,
    pub(crate) state: TableState,
}

impl Objects {
    pub(crate) fn of(broker: &Broker, table: Arc<Table>) -> Result<Self, Trouble> {
        Ok(Self { folder: broker.tables().folder_of(&table)?, broker: broker.clone(), table })
    }

    /// Runs a job in the turn of the table's creator.
    pub(crate) async fn compute<T: Send + 'static>(&self, job: impl FnOnce() -> T + Send + 'static) -> T {
        self.broker.compute().run(self.table.creator.as_ref(), job).await
    }

    pub(crate) fn named(&self, path: &str) -> Result<TableObject, Trouble> {
        self.table.object_at(path).ok_or_else(|| Trouble::of_loss(&path.escape_debug().to_string(), "not this table's"))
    }

    async fn read<T: Send + 'static>(
        &self,
        object: TableObject,
        decode: impl FnOnce(Bytes) -> Result<T, String> + Send + 'static,
    ) -> Result<T, Trouble> {
        let bytes = self.folder.get(object, None).await?;
        let decoded = self.compute(move || decode(bytes)).await;
        decoded.map_err(|reason| Trouble::of_loss(&self.table.path_of(object), &format!("damaged: {reason}")))
    }

    pub(crate) async fn stored(&self, object: TableObject) -> Result<Stored, Trouble> {
        self.read(object, |bytes| {
            let metadata = TableMetadata::decode(&bytes).map_err(|error| error.to_string())?;
            Ok(Stored { state: TableState::of(&metadata)?, metadata })
        })
        .await
    }

    /// The manifests of a snapshot, with those that have only deleted files.
    pub(crate) async fn manifests(&self, snapshot: &Snapshot) -> Result<Vec<ManifestFile>, Trouble> {
        self.list_at(self.named(&snapshot.manifest_list)?).await
    }

    async fn list_at(&self, list: TableObject) -> Result<Vec<ManifestFile>, Trouble> {
        self.read(list, |bytes| decode_manifest_list(&bytes).map_err(|error| error.to_string())).await
    }

    /// The files of a manifest that are not deleted, as a later manifest carries them.
    pub(crate) async fn live_files(&self, manifest: &ManifestFile) -> Result<Vec<ManifestEntry>, Trouble> {
        self.live_files_at(self.named(&manifest.path)?).await
    }

    async fn live_files_at(&self, manifest: TableObject) -> Result<Vec<ManifestEntry>, Trouble> {
        let mut entries =
            self.read(manifest, |bytes| decode_manifest(&bytes).map_err(|error| error.to_string())).await?;
        entries.retain(|entry| entry.status != EntryStatus::Deleted);
        entries.iter_mut().for_each(|entry| entry.status = EntryStatus::Existing);
        Ok(entries)
    }

    /// The bytes of a data file.
    pub(crate) async fn data(&self, entry: &ManifestEntry) -> Result<Bytes, Trouble> {
        let summary = entry.summary.clone();
        let check =
            move |bytes: Bytes| summary.matches(&bytes).then_some(bytes).ok_or("its checksum is wrong".to_owned());
        self.read(self.named(&entry.path)?, check).await
    }

    /// All objects in the table's folder.
    pub(crate) async fn all(&self) -> Result<BTreeSet<TableObject>, Trouble> {
        Ok(BTreeSet::from_iter(self.folder.objects().await?))
    }

    /// A `metadata.json` with all objects of its snapshots. A list or a manifest that is not `stored` is among them,
    /// but what it names is not.
    pub(crate) async fn needed_by(
        &self,
        metadata: TableObject,
        stored: &BTreeSet<TableObject>,
    ) -> Result<BTreeSet<TableObject>, Trouble> {
        let lists = self.stored(metadata).await?.metadata;
        let lists =
            lists.snapshots().iter().map(|it| self.named(&it.manifest_list)).collect::<Result<BTreeSet<_>, _>>()?;
        let mut manifests = BTreeSet::new();
        let mut reads = stream::iter(&lists & stored).map(|list| self.list_at(list)).buffered(REQUESTS_AT_ONCE);
        while let Some(listed) = reads.next().await {
            for manifest in listed? {
                manifests.insert(self.named(&manifest.path)?);
            }
        }
        let mut needed = BTreeSet::from_iter(lists.into_iter().chain([metadata]).chain(manifests.iter().copied()));
        let mut reads =
            stream::iter(&manifests & stored).map(|manifest| self.live_files_at(manifest)).buffered(REQUESTS_AT_ONCE);
        while let Some(entries) = reads.next().await {
            for entry in entries? {
                needed.insert(self.named(&entry.path)?);
            }
        }
        Ok(needed)
    }

    /// The newest `metadata.json` whose objects are all among the `stored` ones. It may never have been committed, but
    /// its rows and its offsets agree all the same. `None` if the table has never had one.
    pub(crate) async fn newest_complete(&self, stored: &BTreeSet<TableObject>) -> Result<Option<TableObject>, Trouble> {
        let mut first_loss = None;
        for &candidate in stored.iter().rev().filter(|it| it.kind == TableObjectKind::Metadata).take(CANDIDATES_MAX) {
            // An unreadable list or manifest is a reason to wait, because the store may only be away.
            match self.needed_by(candidate, stored).await?.difference(stored).next() {
                None => return Ok(Some(candidate)),
                Some(missing) => first_loss.get_or_insert(*missing),
            };
        }
        first_loss.map_or(Ok(None), |missing| Err(Trouble::of_loss(&self.table.path_of(missing), "missing")))
    }
}
