//! The folder of an Iceberg table. It lies within a cluster's folder, where the archive's sweep does not look.

use std::ops::Range;

use bytes::Bytes;
use liftbridge_metadata_raft::{ArchiveLocation, TableId, TableObject};

use crate::error::ArchiveError;
use crate::folder::Folder;

/// The objects of one table. Its methods reach no other object, because they take no text as a name.
#[derive(Clone, Debug)]
pub struct TableFolder {
    cluster: Folder,
    id: TableId,
}

impl TableFolder {
    /// The folder of a table within that of a cluster.
    pub fn new(cluster: Folder, id: TableId) -> Self {
        Self { cluster, id }
    }

    /// The folder as readers name it. They speak only S3 to our servers, so other stores get a bucket that stands in.
    pub fn location(&self) -> String {
        let ArchiveLocation { cluster_id, url } = self.cluster.location();
        let store = if url.starts_with("s3://") { url.as_str() } else { "s3://liftbridge" };
        format!("{store}/{cluster_id}/{}", self.name())
    }

    /// Stores an object durably.
    ///
    /// # Errors
    /// When the store refuses.
    pub async fn put(&self, object: TableObject, content: Bytes) -> Result<(), ArchiveError> {
        self.cluster.put(&self.name_of(object), content).await
    }

    /// Reads an object, or a part of it.
    ///
    /// # Errors
    /// When the store refuses, or the object is [lost](ArchiveError::is_loss).
    pub async fn get(&self, object: TableObject, range: Option<Range<u64>>) -> Result<Bytes, ArchiveError> {
        self.cluster.get(&self.name_of(object), range).await
    }

    /// The size of an object. `None` if it does not exist.
    ///
    /// # Errors
    /// When the store refuses.
    pub async fn size(&self, object: TableObject) -> Result<Option<u64>, ArchiveError> {
        self.cluster.size(&self.name_of(object)).await
    }

    /// All objects, in no order. Names that no server has given are left out.
    ///
    /// # Errors
    /// When the store refuses, or does not have the cluster's folder.
    pub async fn objects(&self) -> Result<Vec<TableObject>, ArchiveError> {
        let listed = self.cluster.list(&self.name()).await?;
        // The folder of a drive that is not mounted looks empty.
        self.cluster.check_marker().await?;
        Ok(listed.into_iter().filter_map(|it| it.name.parse().ok()).collect())
    }

    /// Deletes an object. A missing one counts as deleted.
    ///
    /// # Errors
    /// When the store refuses.
    pub async fn delete(&self, object: TableObject) -> Result<(), ArchiveError> {
        self.cluster.delete(&self.name_of(object)).await
    }

    fn name(&self) -> String {
        format!("tables/{}", self.id)
    }

    fn name_of(&self, object: TableObject) -> String {
        format!("{}/{object}", self.name())
    }
}
