//! The archives that one process knows, and its caches for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_commitlog::{Batch, KeyRing};
use liftbridge_metadata_raft::ArchiveLocation;
use liftbridge_types::{ArchiveId, Place};
use parking_lot::RwLock;
use tokio::sync::Semaphore;

use crate::cache::Cache;
use crate::error::ArchiveError;
use crate::folder::Folder;
use crate::format::{Span, Table};
use crate::metrics::READ_BYTES;
use crate::store::Stores;

/// The most downloads at once.
pub(crate) const DOWNLOADS_MAX: usize = 16;
/// The memory for manifests. It holds those of 10,000 small partitions.
const MANIFEST_BYTES_MAX: usize = 32 * 1024 * 1024;
/// The memory for tables of contents. They are read only after a loss.
const TABLE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// A cluster's own archive, and those from which it has restored streams. Clones share everything.
#[derive(Clone, Debug)]
pub struct Archives(pub(crate) Arc<Parts>);

#[derive(Debug)]
pub(crate) struct Parts {
    /// The cluster of this process.
    pub(crate) cluster_id: String,
    pub(crate) keys: KeyRing,
    pub(crate) blocks: Arc<Cache<Arc<[Batch]>>>,
    pub(crate) manifests: Arc<Cache<Arc<[Span]>>>,
    pub(crate) tables: Arc<Cache<Arc<Table>>>,
    stores: Arc<dyn Stores>,
    folders: RwLock<BTreeMap<ArchiveId, Folder>>,
    downloads: Semaphore,
}

impl Archives {
    /// Knows no archive yet. `cache_bytes` is the memory for blocks.
    pub fn new(cluster_id: String, stores: Arc<dyn Stores>, keys: KeyRing, cache_bytes: usize) -> Self {
        Self(Arc::new(Parts {
            cluster_id,
            keys,
            blocks: Cache::new(cache_bytes),
            manifests: Cache::new(MANIFEST_BYTES_MAX),
            tables: Cache::new(TABLE_BYTES_MAX),
            stores,
            folders: RwLock::default(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
        }))
    }

    /// The id of this cluster's own archive.
    pub fn own_id(&self) -> ArchiveId {
        ArchiveId::of_cluster(&self.0.cluster_id)
    }

    /// Notes where an archive is, and returns it.
    ///
    /// # Errors
    /// When this process cannot use the URL.
    pub fn learn(&self, location: &ArchiveLocation) -> Result<Folder, ArchiveError> {
        if let Some(known) = self.0.folders.read().get(&location.id()).filter(|known| known.is_at(location)) {
            return Ok(known.clone());
        }
        let folder = Folder::new(self.0.stores.open(&location.url).map_err(ArchiveError::Other)?, &location.cluster_id);
        self.0.folders.write().insert(location.id(), folder.clone());
        Ok(folder)
    }

    /// The archive with this id.
    ///
    /// # Errors
    /// When its location is not known.
    pub fn folder(&self, id: ArchiveId) -> Result<Folder, ArchiveError> {
        let unknown =
            || ArchiveError::Other("this server cannot open the archive: set `storage.tiered.remote`".to_owned());
        self.0.folders.read().get(&id).cloned().ok_or_else(unknown)
    }

    pub(crate) fn locations(&self) -> Vec<ArchiveLocation> {
        self.0.folders.read().values().map(Folder::location).collect()
    }

    /// The bytes at `place`. There are fewer if the object is too short.
    pub(crate) async fn download(&self, place: Place) -> Result<Bytes, ArchiveError> {
        let (folder, _permit) = (self.folder(place.object.archive)?, self.0.downloads.acquire().await);
        let bytes = folder.get(&Folder::data_name(place.object), Some(place.range())).await?;
        metrics::counter!(READ_BYTES).increment(bytes.len() as u64);
        Ok(bytes)
    }

    /// The error for wrong bytes at `place`.
    pub(crate) fn damaged(&self, place: Place) -> ArchiveError {
        let lost = |folder: Folder| folder.lost(&Folder::data_name(place.object), "damaged");
        self.folder(place.object.archive).map_or_else(|error| error, lost)
    }
}
