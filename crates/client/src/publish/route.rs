//! What the outstanding messages of one partition share.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Keeps a partition on its publish stream. Each outstanding message of the partition holds a clone of this. As long as
/// there are clones, the partition stays on its stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route {
    /// The id of the partition's last message that may be stored. Earlier messages must not be sent again after it.
    last_stored: Arc<AtomicU64>,
}

impl Route {
    /// Whether there are clones of this.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.last_stored) > 1
    }

    /// Notes that the message with this id may be stored.
    pub(crate) fn note_stored(&self, id: u64) {
        self.last_stored.fetch_max(id, Ordering::Relaxed);
    }

    /// Whether a message after the one with this id may be stored.
    pub(crate) fn is_overtaken(&self, id: u64) -> bool {
        self.last_stored.load(Ordering::Relaxed) > id
    }

    /// The same for all clones, and different for other routes that exist at the same time.
    pub(crate) fn identity(&self) -> *const AtomicU64 {
        Arc::as_ptr(&self.last_stored)
    }
}
