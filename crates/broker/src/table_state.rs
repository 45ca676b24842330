//! What this server knows about Iceberg tables besides the metadata.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use liftbridge_metadata_raft::TableId;
use liftbridge_pool::{Pool, Purpose};
use parking_lot::Mutex;
use tokio::time::Instant;

/// So many requests can have a table's `metadata.json` in memory at once, to find its columns.
/// The pool adds a reserve of as many again.
const DESCRIPTIONS_MAX: usize = 4;
const DESCRIPTIONS: Purpose = Purpose { label: "table_descriptions", refusal: "too many tables are being described" };

#[derive(Debug)]
pub(crate) struct TableState {
    /// The address of this server's REST catalog. Unset if its HTTP API is off.
    pub(crate) catalog: OnceLock<String>,
    /// For the tables that this server writes.
    pub(crate) lags: Mutex<BTreeMap<TableId, TableLag>>,
    pub(crate) descriptions: Pool,
}

impl Default for TableState {
    fn default() -> Self {
        let descriptions = Pool::of_places(DESCRIPTIONS, DESCRIPTIONS_MAX);
        Self { catalog: OnceLock::new(), lags: Mutex::default(), descriptions }
    }
}

/// How far a table is behind, as its writer has last seen it.
#[derive(Clone, Copy, Debug)]
pub struct TableLag {
    /// The messages that it lacks. `None` if a partition's leader has not answered.
    pub messages: Option<u64>,
    /// It has all messages that were committed before this time. `None` until this writer has caught up once.
    pub complete_until: Option<Instant>,
}
