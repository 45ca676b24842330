//! Checks the metadata's files for damage while they are in use.
//!
//! All committed metadata is in memory, so damage does no harm while the server runs: raft's thread rewrites the
//! files (`raft_node/renewing`). If the damage were found only at the next start, the server could lose its place in
//! the cluster.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use liftbridge_commitlog::{LogError, LogView, Scrubbed, Storage};
use liftbridge_types::Offset;

use crate::member_file::MemberFile;
use crate::snapshot_store::damaged_snapshots;

/// The files that raft's thread writes, so that other threads can read them, and the file `raft/member`.
#[derive(Debug)]
pub(crate) struct StoredFiles {
    log: LogView,
    snapshots: Arc<dyn Storage>,
    joined: Option<Arc<MemberFile>>,
    /// The first log record that a start would need.
    needed_from: AtomicU64,
}

/// The files that are damaged.
#[derive(Debug, Default)]
pub(crate) struct DamagedFiles {
    /// Their paths below the data directory.
    pub(crate) names: Vec<String>,
    /// Whether the log is among them.
    pub(crate) log: bool,
}

impl StoredFiles {
    pub(crate) fn new(
        log: LogView,
        snapshots: Arc<dyn Storage>,
        joined: Option<Arc<MemberFile>>,
        needed_from: Offset,
    ) -> Self {
        Self { log, snapshots, joined, needed_from: AtomicU64::new(needed_from.get()) }
    }

    pub(crate) fn note_needed_from(&self, offset: Offset) {
        self.needed_from.store(offset.get(), Ordering::Relaxed);
    }

    /// Reads all files. `on_bytes` receives the number of bytes read, may block to slow the check down, and may end
    /// it.
    pub(crate) fn scrub(&self, on_bytes: &mut dyn FnMut(u64) -> ControlFlow<()>) -> Result<DamagedFiles, LogError> {
        let mut damaged = DamagedFiles::default();
        self.log.scrub(self.log.log_end(), |scrubbed| {
            let file = match scrubbed {
                Scrubbed::File => return ControlFlow::Continue(()),
                Scrubbed::Bytes(bytes) => return on_bytes(bytes),
                // A snapshot covers these records, so they are no longer needed.
                Scrubbed::Damaged { offsets, .. } if offsets.end.get() <= self.needed_from.load(Ordering::Relaxed) => {
                    return ControlFlow::Continue(());
                }
                Scrubbed::Damaged { file, .. } | Scrubbed::DamagedKey { file } => file,
            };
            damaged.names.push(format!("raft/{file}"));
            damaged.log = true;
            ControlFlow::Continue(())
        })?;
        damaged.names.extend(damaged_snapshots(&*self.snapshots, on_bytes)?);
        damaged.names.dedup();
        Ok(damaged)
    }

    /// Rewrites the file `raft/member` if it is damaged. No other code writes it while the server runs. Returns its
    /// name if it was damaged.
    pub(crate) fn mend_member(&self) -> Result<Option<String>, LogError> {
        let was_damaged = self.joined.as_ref().map_or(Ok(false), |file| file.mend())?;
        Ok(was_damaged.then(|| MemberFile::NAME.to_owned()))
    }
}
