//! One cluster's folder in a store, and the small objects that say whether it may be used.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_metadata_raft::ArchiveLocation;
use liftbridge_types::{ArchiveId, ObjectId};

use crate::error::ArchiveError;
use crate::format::{object_name, parse_object_name};
use crate::store::{Listed, Store};

const MARKER: &str = "archive.json";
const CLOSED: &str = "closed";
pub(crate) const DATA: &str = "data";
pub(crate) const CONTENTS: &str = "contents";

/// One cluster's archive.
#[derive(Clone, Debug)]
pub struct Folder {
    store: Arc<dyn Store>,
    cluster_id: Arc<str>,
}

/// The ids of the clusters that have an archive in this store.
///
/// # Errors
/// When the store does not answer.
pub async fn clusters_in(store: &Arc<dyn Store>) -> Result<Vec<String>, ArchiveError> {
    let mut clusters = Vec::new();
    for name in store.folders().await? {
        match Folder::new(Arc::clone(store), &name).check_marker().await {
            Ok(()) => clusters.push(name),
            Err(ArchiveError::NoMarker { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(clusters)
}

impl Folder {
    /// The folder of this cluster.
    pub fn new(store: Arc<dyn Store>, cluster_id: &str) -> Self {
        Self { store, cluster_id: cluster_id.into() }
    }

    /// The id of the archive.
    pub fn id(&self) -> ArchiveId {
        ArchiveId::of_cluster(&self.cluster_id)
    }

    /// Where it is.
    pub fn location(&self) -> ArchiveLocation {
        ArchiveLocation { cluster_id: self.cluster_id.to_string(), url: self.store.url().to_owned() }
    }

    pub(crate) fn is_at(&self, location: &ArchiveLocation) -> bool {
        *self.cluster_id == location.cluster_id && self.store.url() == location.url
    }

    /// Begins the archive. Call this only before the cluster has agreed on it. Later, a missing marker means that the
    /// bucket or the drive is missing.
    ///
    /// # Errors
    /// When the store refuses.
    pub async fn write_marker(&self) -> Result<(), ArchiveError> {
        self.put(MARKER, format!("{{\"format\": 1, \"cluster\": {:?}}}\n", self.cluster_id)).await
    }

    /// Checks that the store has this archive.
    ///
    /// # Errors
    /// When it does not, or does not answer.
    pub async fn check_marker(&self) -> Result<(), ArchiveError> {
        let ArchiveLocation { cluster_id, url } = self.location();
        self.get_if_there(MARKER).await?.map(drop).ok_or(ArchiveError::NoMarker { url, cluster_id })
    }

    /// Checks that the archive's own cluster may upload and sweep.
    ///
    /// # Errors
    /// When the archive is missing or adopted.
    pub async fn check_open(&self) -> Result<(), ArchiveError> {
        self.check_marker().await?;
        self.adopter().await?.map_or(Ok(()), |cluster_id| Err(ArchiveError::Closed(cluster_id)))
    }

    /// Makes the archive's own cluster stop its uploads and sweeps.
    ///
    /// # Errors
    /// When a third cluster has adopted it.
    pub async fn close(&self, adopter: &str) -> Result<(), ArchiveError> {
        if self.adopter().await?.is_none() {
            self.put(CLOSED, adopter.to_owned()).await?;
        }
        match self.adopter().await? {
            Some(found) if found == adopter => Ok(()),
            found => Err(ArchiveError::Other(format!(
                "cluster `{}` has adopted this archive already",
                found.unwrap_or_default()
            ))),
        }
    }

    async fn adopter(&self) -> Result<Option<String>, ArchiveError> {
        let text =
            |bytes: Bytes| String::from_utf8_lossy(&bytes).chars().take(64).flat_map(char::escape_debug).collect();
        Ok(self.get_if_there(CLOSED).await?.map(text))
    }

    /// Writes, reads, lists and deletes a small object, so that a missing right shows before it is needed.
    ///
    /// # Errors
    /// The first request that fails.
    pub async fn probe(&self, name: &str) -> Result<(), ArchiveError> {
        self.check_open().await?;
        let name = format!("probe/{name}");
        self.put(&name, "probe").await?;
        let read = self.get(&name, Some(1..3)).await?;
        self.list("probe").await?;
        self.delete(&name).await?;
        match &read[..] {
            b"ro" => Ok(()),
            _ => Err(ArchiveError::Other(format!("{} does not support reads of a range", self.store.url()))),
        }
    }

    pub(crate) fn data_name(object: ObjectId) -> String {
        format!("{DATA}/{}", object_name(object))
    }

    pub(crate) fn contents_name(object: ObjectId) -> String {
        format!("{CONTENTS}/{}", object_name(object))
    }

    pub(crate) fn lost(&self, name: &str, how: &'static str) -> ArchiveError {
        ArchiveError::Lost { object: format!("{}/{}", self.store.url(), self.full(name)), how }
    }

    pub(crate) async fn put(&self, name: &str, content: impl Into<Bytes>) -> Result<(), ArchiveError> {
        Ok(self.store.put(&self.full(name), content.into()).await?)
    }

    /// Reads an object that has to exist. "Not found" proves nothing until the marker was read.
    pub(crate) async fn get(&self, name: &str, range: Option<Range<u64>>) -> Result<Bytes, ArchiveError> {
        let read = self.store.get(&self.full(name), range.clone()).await.map_err(ArchiveError::from);
        if !read.as_ref().is_err_and(ArchiveError::is_not_found) {
            return read;
        }
        self.check_marker().await?;
        // The drive may have come back between the two requests.
        let read = self.store.get(&self.full(name), range).await.map_err(ArchiveError::from);
        read.map_err(|error| if error.is_not_found() { self.lost(name, "missing") } else { error })
    }

    /// `None` if the store does not have the object.
    pub(crate) async fn size(&self, name: &str) -> Result<Option<u64>, ArchiveError> {
        match self.store.size(&self.full(name)).await.map_err(ArchiveError::from) {
            Err(error) if error.is_not_found() => self.check_marker().await.map(|()| None),
            size => size.map(Some),
        }
    }

    pub(crate) async fn get_if_there(&self, name: &str) -> Result<Option<Bytes>, ArchiveError> {
        match self.store.get(&self.full(name), None).await.map_err(ArchiveError::from) {
            Err(error) if error.is_not_found() => Ok(None),
            read => read.map(Some),
        }
    }

    pub(crate) async fn list(&self, folder: &str) -> Result<Vec<Listed>, ArchiveError> {
        Ok(self.store.list(&self.full(folder)).await?)
    }

    /// The objects in [`DATA`] or [`CONTENTS`], with their sizes. Names that no server has given are left out.
    pub(crate) async fn objects(&self, folder: &str) -> Result<Vec<(ObjectId, u64)>, ArchiveError> {
        let (archive, listed) = (self.id(), self.list(folder).await?);
        Ok(listed.iter().filter_map(|it| Some((parse_object_name(archive, &it.name)?, it.bytes))).collect())
    }

    pub(crate) async fn delete(&self, name: &str) -> Result<(), ArchiveError> {
        Ok(self.store.delete(&self.full(name)).await?)
    }

    fn full(&self, name: &str) -> String {
        format!("{}/{name}", self.cluster_id)
    }
}
