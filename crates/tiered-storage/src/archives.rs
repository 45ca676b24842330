//! The archives that one process knows, and its caches for them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_commitlog::{Batch, KeyRing};
use liftbridge_metadata_raft::ArchiveLocation;
use liftbridge_types::{ArchiveId, Place};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{Notify, Semaphore};
use tokio::time::Instant;

use crate::cache::Cache;
use crate::error::ArchiveError;
use crate::folder::Folder;
use crate::format::{Span, Table};
use crate::holds::Holds;
use crate::metrics::READ_BYTES;
use crate::reading::HeldBlock;
use crate::store::Stores;

/// The most downloads of blocks at once. The same number holds for manifests.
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
    pub(crate) holds: Mutex<Holds<HeldBlock>>,
    /// Tells waiting readers that a hold has ended.
    pub(crate) room: Notify,
    stores: Arc<dyn Stores>,
    folders: RwLock<BTreeMap<ArchiveId, Folder>>,
    pub(crate) block_turns: Semaphore,
    /// Apart from those of blocks, so that the first blocks of a reader do not wait for all its manifests.
    pub(crate) manifest_turns: Semaphore,
    unanswered: Mutex<Unanswered>,
}

/// The downloads under way.
#[derive(Debug)]
struct Unanswered {
    count: usize,
    /// When the first of them began, or the last answer came.
    since: Instant,
}

/// Counts a download until it is dropped.
struct UnderWay<'a>(&'a Mutex<Unanswered>);

impl<'a> UnderWay<'a> {
    fn begin(counter: &'a Mutex<Unanswered>) -> Self {
        let mut unanswered = counter.lock();
        if unanswered.count == 0 {
            unanswered.since = Instant::now();
        }
        unanswered.count += 1;
        Self(counter)
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        self.0.lock().count -= 1;
    }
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
            holds: Mutex::new(Holds::new(cache_bytes)),
            room: Notify::new(),
            block_turns: Semaphore::new(DOWNLOADS_MAX),
            manifest_turns: Semaphore::new(DOWNLOADS_MAX),
            unanswered: Mutex::new(Unanswered { count: 0, since: Instant::now() }),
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

    /// For how long downloads have been under way, and none has succeeded.
    pub fn silence(&self) -> Duration {
        let unanswered = self.0.unanswered.lock();
        if unanswered.count == 0 { Duration::ZERO } else { unanswered.since.elapsed() }
    }

    /// Reads the first byte at `place` from the store itself, to learn whether it answers.
    ///
    /// # Errors
    /// When it does not. A lost object is no error.
    pub async fn check_store(&self, place: Place) -> Result<(), ArchiveError> {
        let range = Place { length: 1, ..place }.range();
        match self.folder(place.object.archive)?.get(&Folder::data_name(place.object), Some(range)).await {
            Err(error) if !error.is_loss() => Err(error),
            _ => Ok(()),
        }
    }

    /// The bytes at `place`. There are fewer if the object is too short.
    pub(crate) async fn download(&self, place: Place, turns: &Semaphore) -> Result<Bytes, ArchiveError> {
        let (folder, _under_way) = (self.folder(place.object.archive)?, UnderWay::begin(&self.0.unanswered));
        let _turn = turns.acquire().await;
        let bytes = folder.get(&Folder::data_name(place.object), Some(place.range())).await?;
        self.0.unanswered.lock().since = Instant::now();
        metrics::counter!(READ_BYTES).increment(bytes.len() as u64);
        Ok(bytes)
    }

    /// The error for wrong bytes at `place`.
    pub(crate) fn damaged(&self, place: Place) -> ArchiveError {
        let lost = |folder: Folder| folder.lost(&Folder::data_name(place.object), "damaged");
        self.folder(place.object.archive).map_or_else(|error| error, lost)
    }
}
