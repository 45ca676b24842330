//! Which streams may have partitions on this broker that have begun or ceased to take messages from their subjects.

use std::collections::BTreeSet;
use std::fmt;

use liftbridge_types::StreamId;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// Streams whose partitions may have begun or ceased to listen since the follower last asked. Holds each stream
/// once.
#[derive(Default)]
pub(crate) struct SubscriberChanges {
    /// `None` until there is a follower: without one, changes are not kept.
    streams: Mutex<Option<BTreeSet<StreamId>>>,
    came: Notify,
}

impl SubscriberChanges {
    /// Notes that partitions of a stream may have begun or ceased to listen.
    pub(crate) fn tell(&self, stream: StreamId) {
        let mut streams = self.streams.lock();
        let Some(streams) = &mut *streams else { return };
        if streams.insert(stream) {
            self.came.notify_one();
        }
    }

    pub(crate) fn begin(&self, all: BTreeSet<StreamId>) {
        *self.streams.lock() = Some(all);
        self.came.notify_one();
    }

    pub(crate) async fn take(&self) -> BTreeSet<StreamId> {
        loop {
            let taken = self.streams.lock().as_mut().map(std::mem::take).unwrap_or_default();
            if !taken.is_empty() {
                return taken;
            }
            // A change that came after the check above has left a permit, so this returns at once.
            self.came.notified().await;
        }
    }
}

impl fmt::Debug for SubscriberChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SubscriberChanges").finish_non_exhaustive()
    }
}
