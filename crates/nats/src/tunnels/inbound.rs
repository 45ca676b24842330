//! Bytes that came over a tunnel and wait to be written to the connection. Their number is limited.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

/// The most bytes that wait for one connection. A link between two servers that was blocked holds up to 32 MiB and
/// delivers them all at once. The rest of the room is for data that comes meanwhile.
pub(super) const BYTES_MAX: usize = 64 * 1024 * 1024;
/// The memory of a waiting frame besides its data. The link counts more for each frame, so small frames that fit
/// there also fit here.
const FRAME_OVERHEAD_BYTES: usize = 64;

/// A waiting frame. It takes up room until it is dropped.
pub(super) struct QueuedFrame {
    pub(super) data: Bytes,
    _room: OwnedSemaphorePermit,
}

/// Takes the frames for one connection. Dropping it ends the connection after the waiting frames are written.
pub(super) struct Inbound {
    frames: mpsc::UnboundedSender<QueuedFrame>,
    room: Arc<Semaphore>,
}

impl Inbound {
    /// An empty queue: the sending end and the receiving end.
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<QueuedFrame>) {
        // The semaphore limits the queue.
        let (frames, received) = mpsc::unbounded_channel();
        (Self { frames, room: Arc::new(Semaphore::new(BYTES_MAX)) }, received)
    }

    /// Queues a frame. Returns `false` if there is no room. Never waits.
    pub(super) fn push(&self, data: Bytes) -> bool {
        let Ok(cost) = u32::try_from(data.len().saturating_add(FRAME_OVERHEAD_BYTES)) else { return false };
        let room = Arc::clone(&self.room).try_acquire_many_owned(cost);
        room.is_ok_and(|room| self.frames.send(QueuedFrame { data, _room: room }).is_ok())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_takes_up_room_until_it_is_written() {
        let (inbound, mut received) = Inbound::new();
        let half = Bytes::from(vec![0; BYTES_MAX / 2 - FRAME_OVERHEAD_BYTES]);
        assert!(inbound.push(half.clone()) && inbound.push(half.clone()));
        assert!(!inbound.push(Bytes::new()), "an empty frame takes up room, too");
        let first = received.try_recv().unwrap();
        assert!(!inbound.push(half.clone()), "the first is still being written");
        drop(first);
        assert!(inbound.push(half));
    }
}
