//! Limits how much may be outstanding at once.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::PublishError;
use crate::limits::ProducerWindow;

/// What a message costs in addition to its payload, in bytes: roughly the memory that is used while its ack is
/// outstanding.
const OVERHEAD_BYTES: usize = 256;

/// A window in use.
#[derive(Clone, Debug)]
pub(crate) struct Window {
    size: ProducerWindow,
    messages: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
}

/// A place in the window. Dropping it gives it back.
#[derive(Debug)]
pub(crate) struct WindowSlot {
    _message: OwnedSemaphorePermit,
    _bytes: OwnedSemaphorePermit,
}

impl Window {
    pub(crate) fn new(size: ProducerWindow) -> Self {
        let size = ProducerWindow { messages: size.messages.max(1), bytes: size.bytes.max(1) };
        let semaphore =
            |permits: u32| Arc::new(Semaphore::new(usize::try_from(permits).unwrap_or(Semaphore::MAX_PERMITS)));
        Self { size, messages: semaphore(size.messages), bytes: semaphore(size.bytes) }
    }

    /// Waits for room for a message with this many bytes.
    pub(crate) async fn enter(&self, payload_bytes: usize) -> Result<WindowSlot, PublishError> {
        let cost = u32::try_from(payload_bytes + OVERHEAD_BYTES).unwrap_or(u32::MAX).min(self.size.bytes);
        // Always acquire them in this order, so that two publishers never wait for each other.
        let message = Arc::clone(&self.messages).acquire_owned().await.map_err(|_| PublishError::Closed)?;
        let bytes = Arc::clone(&self.bytes).acquire_many_owned(cost).await.map_err(|_| PublishError::Closed)?;
        Ok(WindowSlot { _message: message, _bytes: bytes })
    }

    /// Waits until the window is empty.
    pub(crate) async fn drained(&self) {
        // This fails only if the semaphore is closed, which never happens.
        let _ = self.messages.acquire_many(self.size.messages).await;
    }
}
