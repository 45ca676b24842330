//! The messages that the members of one connection have taken, and that it has not sent yet.
//!
//! All members share one limit. So a client that does not read holds one large message, however many it has.

use std::pin::pin;
use std::sync::Arc;

use liftbridge_mqtt_state::Filter;
use liftbridge_pool::Claim;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::Lock;
use crate::message::Delivery;

const INBOX_BYTES_MAX: usize = 1024 * 1024;

/// A message that is locked for one member.
pub(crate) struct Taken {
    pub(crate) filter: Filter,
    pub(crate) delivery: Delivery,
    pub(crate) lock: Lock,
    _memory: Reserved,
}

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct Inbox {
    sender: UnboundedSender<Box<Taken>>,
    memory: Arc<Memory>,
}

struct Memory {
    claim: Mutex<Claim>,
    emptied: Notify,
}

struct Reserved {
    memory: Arc<Memory>,
    bytes: usize,
}

impl Drop for Reserved {
    fn drop(&mut self) {
        let mut claim = self.memory.claim.lock();
        let rest = claim.size() - self.bytes;
        claim.force(rest);
        if rest == 0 {
            self.memory.emptied.notify_waiters();
        }
    }
}

impl Inbox {
    pub(crate) fn new(claim: Claim) -> (Self, UnboundedReceiver<Box<Taken>>) {
        let (sender, receiver) = unbounded_channel();
        (Self { sender, memory: Arc::new(Memory { claim: Mutex::new(claim), emptied: Notify::new() }) }, receiver)
    }

    /// Waits until a take is likely to fit. After one that has not, it waits until the inbox is empty.
    pub(super) async fn until_room(&self, was_full: bool) {
        let used_max = if was_full { 0 } else { INBOX_BYTES_MAX / 4 };
        let emptied = pin!(self.memory.emptied.notified());
        if self.memory.claim.lock().size() > used_max {
            emptied.await;
        }
    }

    /// Returns `false`, and gives the message back to its queue, if there is no room. An empty inbox takes any message,
    /// so a client goes on even if stalled ones hold all memory.
    pub(super) fn offer(
        &self,
        filter: &Filter,
        bytes: usize,
        delivery: impl FnOnce() -> Option<Delivery>,
        lock: Lock,
    ) -> bool {
        {
            let mut claim = self.memory.claim.lock();
            let wanted = claim.size() + bytes;
            if claim.size() == 0 {
                claim.force(wanted);
            } else if wanted > INBOX_BYTES_MAX || !claim.try_resize(wanted) {
                return false;
            }
        }
        let reserved = Reserved { memory: Arc::clone(&self.memory), bytes };
        if let Some(delivery) = delivery() {
            // The connection may have ended.
            let _ = self.sender.send(Box::new(Taken { filter: filter.clone(), delivery, lock, _memory: reserved }));
        }
        true
    }
}
