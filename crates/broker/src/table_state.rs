//! What this server knows about Iceberg tables besides the metadata.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use liftbridge_metadata_raft::TableId;
use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct TableState {
    /// The address of this server's REST catalog. Unset if its HTTP API is off.
    pub(crate) catalog: OnceLock<String>,
    /// For the tables that this server writes.
    pub(crate) lags: Mutex<BTreeMap<TableId, TableLag>>,
}

/// How far a table is behind, as its writer has last seen it.
#[derive(Clone, Copy, Debug)]
pub struct TableLag {
    /// The messages that it lacks. `None` if a partition's leader has not answered.
    pub messages: Option<u64>,
    /// It has all messages that were committed before this time. `None` until this writer has caught up once.
    pub complete_until: Option<Instant>,
}
