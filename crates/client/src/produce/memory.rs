//! The bytes of messages that a producer has taken and that have no outcome yet.

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::Notify;

/// The limit on these bytes. Messages that were let in at the same moment may exceed it by their own size.
#[derive(Debug)]
pub(super) struct Memory {
    held: AtomicUsize,
    limit: usize,
    freed: Notify,
}

impl Memory {
    pub(super) fn new(limit: usize) -> Self {
        Self { held: AtomicUsize::new(0), limit, freed: Notify::new() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.held.load(Ordering::Relaxed) >= self.limit
    }

    /// Waits until there is room.
    pub(super) async fn has_room(&self) {
        while self.is_full() {
            let mut freed = std::pin::pin!(self.freed.notified());
            freed.as_mut().enable();
            if self.is_full() {
                freed.await;
            }
        }
    }

    pub(super) fn take(&self, bytes: usize) {
        self.held.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn give_back(&self, bytes: usize) {
        self.held.fetch_sub(bytes, Ordering::AcqRel);
        self.freed.notify_waiters();
    }
}
