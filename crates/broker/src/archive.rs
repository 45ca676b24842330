//! This server's work on the archive in an object store. `liftbridge-tiered-storage` has the formats and the rules.
//!
//! | file | job |
//! |---|---|
//! | `rounds`, `jobs` | the uploads of the partitions led here |
//! | `disks` | measures what waits for its upload, and makes room on a disk that fills up |
//! | `checkpoints` | a round on all servers and then a catalogue; the controller's schedule |
//! | `inflows`, `imports` | streams that the servers fill themselves: copies, mounts and imports |
//! | `restore`, `calls`, `status` | what operators ask for |

mod calls;
mod checkpoints;
mod disks;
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
