//! Iceberg tables: their definitions, and what their readers and writers need. `liftbridge-table-writer` makes their
//! files above the broker, so that the broker is built without Parquet.
//!
//! | file | job |
//! |---|---|
//! | `changing`, `settings` | create, alter, seek and delete |
//! | `deleted_streams` | counts the messages that a table misses with its stream |
//! | `describing`, `watching` | lists and descriptions; troubles and metrics |
//! | `serving` | the metadata and the files for the catalog |
//! | `writing`, `source` | which server writes a table, its commits, and its reads of the stream |
//!
//! The metadata holds the name of each table's newest `metadata.json`, as it holds the pointers of the archive. So any
//! server answers readers and operators by itself, Raft is the only fence, and a store needs no conditional write.

mod changing;
mod deleted_streams;
mod describing;
mod serving;
mod settings;
mod source;
mod watching;
mod writing;

use std::sync::Arc;
use std::time::Duration;

pub use changing::{AlterTable, CreateTable, DeleteTable, Ownership, SeekTable, TableFiles};
pub use describing::{DescribedTable, ListedTable, TableColumn, TablePartition};
use liftbridge_metadata_raft::{Table, TableId};
use liftbridge_tiered_storage::{ArchiveError, TableFolder};
pub use serving::ReadTable;
pub use settings::TableChanges;
pub(crate) use settings::default_name;
pub use source::{SourceReader, TableSource};
use tokio::time::timeout;
pub(crate) use watching::TABLES_WAIT;

use crate::broker::TableCalls;
use crate::errors::TableError;

/// How long a request waits for a table that was just created at another server.
const HEARING_TIMEOUT: Duration = Duration::from_millis(500);

impl TableCalls<'_> {
    /// The table with this name.
    ///
    /// # Errors
    /// When there is none.
    pub async fn find(self, name: &str) -> Result<Arc<Table>, TableError> {
        let found = self.until(HEARING_TIMEOUT, || self.node.member.metadata.state().tables().get(name).cloned()).await;
        found.ok_or_else(|| TableError::NotFound(name.to_owned()))
    }

    /// The table with this id, even if it is being deleted.
    pub fn with_id(self, id: TableId) -> Option<Arc<Table>> {
        self.node.member.metadata.state().tables().with_id(id).cloned()
    }

    /// The tables that are not deleted, by name.
    pub fn all(self) -> Vec<Arc<Table>> {
        let mut tables = Vec::from_iter(self.node.member.metadata.state().tables().alive().cloned());
        tables.sort_by(|one, other| one.name.cmp(&other.name));
        tables
    }

    /// The folder of a table.
    ///
    /// # Errors
    /// When this server cannot use its store.
    pub fn folder_of(self, table: &Table) -> Result<TableFolder, ArchiveError> {
        Ok(TableFolder::new(self.node.replicas.archive.archives().learn(&table.archive)?, table.id))
    }

    /// Looks again after each change of the metadata, until there is a result or the time is over.
    async fn until<T>(self, time: Duration, look: impl Fn() -> Option<T>) -> Option<T> {
        let agreement = &self.node.member.agreement;
        let looking = async {
            let mut seen = agreement.carried_out();
            loop {
                if let Some(found) = look() {
                    return Some(found);
                }
                seen = agreement.carried_out_after(seen).await?;
            }
        };
        timeout(time, looking).await.ok().flatten()
    }
}
