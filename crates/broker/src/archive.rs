//! This server's work on the archive in an object store. `liftbridge-tiered-storage` has the formats and the rules.
//!
//! | file | job |
//! |---|---|
//! | `rounds`, `jobs` | the uploads of the partitions led here |
//! | `disks` | measures what waits for its upload, and makes room on a disk that fills up |
//! | `checkpoints` | a round on all servers and then a catalogue; the controller's schedule |
//! | `inflows`, `imports` | streams that the servers fill themselves: copies, mounts and imports |
//! | `restore`, `calls`, `status` | what operators ask for |
//!
//! The metadata holds one pointer for each partition, and the store holds the lists of blocks. So raft is the only
//! fence, and a store needs no conditional write. `docs/internals/archive-format.md` has the formats and the rules of
//! sweeps.
//!
//! - **Upload.** The controller requests a round through the metadata (`broker/archive/checkpoints`). Each server runs
//!   `tiered-storage/round` for the partitions that it leads, by offsets, and commits the pointers. Then the controller
//!   writes a catalogue.
//! - **Local deletion** follows only the agreed pointer (`partition/housekeeping/local_retention`), never a setting or
//!   an answer of the store.
//! - **Two starts.** A log's own start is its local start. `partition/read/both_tiers` knows the start of the whole
//!   log, and every look-up goes through it. Cold reads are asynchronous, and take no thread from local reads.
//! - **Readers that come back.** Kafka and HTTP read with one request after another, and never wait for the store. The
//!   cache holds a block for such a reader from before its download until the reader has passed it
//!   (`tiered-storage/holds`).
//! - **Restore.** Pointers may refer to the objects of another cluster. A stream that is being restored, mounted or
//!   imported has an *inflow* (`broker/archive/inflows`), and refuses publishers.
//!
//! `tiered-storage/simulation` runs rounds, backups and sweeps against a store that fails, while leaders change and
//! stall.

mod calls;
mod checkpoints;
mod disks;
mod gaps;
mod imports;
mod inflows;
mod jobs;
mod restore;
mod rounds;
mod status;

use std::sync::{Arc, Weak};

pub use calls::{Backup, ChangeArchive};
pub use imports::{BeginImport, ImportBatches};
pub use restore::{Restore, RestoreMode, Restored, RestoredStream};
pub use status::{ArchiveStatus, LaggingPartition};

use crate::node::Node;

/// Starts the tasks for the archive. They end with the node.
pub(crate) fn begin(node: &Arc<Node>) {
    let weak: Weak<Node> = Arc::downgrade(node);
    tokio::spawn(inflows::copy_restored(weak.clone()));
    tokio::spawn(inflows::follow_inflows(weak.clone()));
    if node.replicas.archive.config.url.is_some() {
        liftbridge_tiered_storage::metrics::describe();
        tokio::spawn(rounds::upload_in_rounds(weak.clone()));
        tokio::spawn(disks::watch_disk(weak.clone()));
        tokio::spawn(checkpoints::keep_schedule(weak));
    }
}
