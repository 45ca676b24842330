//! The metadata and the files of tables, for the REST catalog.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Table, TableObject};

use crate::broker::TableCalls;
use crate::errors::TableError;

/// How long a reader of a new table waits for its first commit.
const FIRST_COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Read a table or its description.
#[derive(Clone, Debug)]
pub struct ReadTable(pub Arc<Table>);

impl TableCalls<'_> {
    /// The name of a table's newest `metadata.json`.
    ///
    /// # Errors
    /// When it has none yet. Also when this server has lost its cluster, because the reader would silently get old
    /// rows.
    #[boxed]
    pub async fn newest_metadata(self, request: &Authorized<ReadTable>) -> Result<TableObject, TableError> {
        self.node.member.check_contact().map_err(TableError::Unavailable)?;
        let id = request.request().0.id;
        let newest = self.until(FIRST_COMMIT_TIMEOUT, || self.with_id(id)?.metadata()).await;
        newest.ok_or_else(|| {
            TableError::Unavailable("the table is not written yet: `tables describe` says why".to_owned())
        })
    }

    /// The size of one of a table's objects. `None` if it does not exist.
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn size_of(
        self,
        request: &Authorized<ReadTable>,
        object: TableObject,
    ) -> Result<Option<u64>, TableError> {
        Ok(self.folder_of(&request.request().0)?.size(object).await?)
    }

    /// A part of one of a table's objects. `None` if the object does not exist.
    ///
    /// # Errors
    /// When the store does not answer.
    #[boxed]
    pub async fn read(
        self,
        request: &Authorized<ReadTable>,
        object: TableObject,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, TableError> {
        match self.folder_of(&request.request().0)?.get(object, Some(range)).await {
            Err(error) if error.is_loss() => Ok(None),
            read => Ok(Some(read?)),
        }
    }
}
