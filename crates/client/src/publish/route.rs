//! What the outstanding messages of one partition share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Keeps a partition on its publish stream. Each outstanding message of the partition holds a clone of this. As long as
/// there are clones, the partition stays on its stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Route(Arc<Shared>);

/// The same for all clones of a route, and different for other routes that exist at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct RouteId(usize);

#[derive(Debug, Default)]
struct Shared {
    /// The id of the partition's last message that may be stored. Earlier messages must not be sent again after it.
    last_stored: AtomicU64,
    /// The same among the messages without a stamp. The leader itself keeps stamped messages in their order.
    last_stored_without_stamp: AtomicU64,
    /// Whether a stamped message waits to be sent again. The leader would refuse the stamped messages behind it.
    is_held: AtomicBool,
    /// Whether the last message with an outcome has failed for its expected offset.
    is_in_conflict: AtomicBool,
}

impl Route {
    /// Whether there are clones of this.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Notes that the message with this id may be stored.
    pub(crate) fn note_stored(&self, id: u64, is_stamped: bool) {
        self.0.last_stored.fetch_max(id, Ordering::Relaxed);
        if !is_stamped {
            self.0.last_stored_without_stamp.fetch_max(id, Ordering::Relaxed);
        }
    }

    /// Whether the message with this id could be stored after a later one if it were sent again.
    pub(crate) fn is_overtaken(&self, id: u64, is_stamped: bool) -> bool {
        let last = if is_stamped { &self.0.last_stored_without_stamp } else { &self.0.last_stored };
        last.load(Ordering::Relaxed) > id
    }

    /// Sets whether stamped messages of the partition are kept from the call.
    pub(crate) fn set_held(&self, is_held: bool) {
        self.0.is_held.store(is_held, Ordering::Relaxed);
    }

    pub(crate) fn is_held(&self) -> bool {
        self.0.is_held.load(Ordering::Relaxed)
    }

    pub(crate) fn set_in_conflict(&self, is_in_conflict: bool) {
        self.0.is_in_conflict.store(is_in_conflict, Ordering::Relaxed);
    }

    /// Whether the next stamped messages probably fail for their expected offsets, too. The leader refuses only one of
    /// them for that in each round, and the others for their stamps. So they are sent again one at a time.
    pub(crate) fn is_in_conflict(&self) -> bool {
        self.0.is_in_conflict.load(Ordering::Relaxed)
    }

    pub(crate) fn identity(&self) -> RouteId {
        RouteId(Arc::as_ptr(&self.0).addr())
    }
}
