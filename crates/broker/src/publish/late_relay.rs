//! Relays messages with a stamp only after their partition has acknowledged them, in the order of the acks.
//!
//! The partition refuses the messages of a fenced process, and those behind a gap. Their publisher sends the latter
//! again. Other receivers know no stamps, so they would get all of these.

use std::collections::VecDeque;
use std::sync::Arc;

use liftbridge_partition::{Acked, Admission, AdmissionPermit, Publish, PublishReply};
use parking_lot::Mutex;

use crate::broker::Broker;
use crate::publish::ack_inbox::InboxAcks;
use crate::publish::publish_one::Target;

/// The most memory for messages that are still to be relayed to other streams. Beyond it, their publishers wait.
const WAITING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The acknowledged messages that other streams do not have yet.
#[derive(Debug)]
pub(crate) struct LateRelay {
    room: Admission,
    /// `None` while no task works on the queue.
    queue: Mutex<Option<VecDeque<Stored>>>,
}

#[derive(Debug)]
struct Stored {
    target: Target,
    request: Publish,
    acks: Option<InboxAcks>,
    acked: Acked,
    reply: PublishReply,
    _room: AdmissionPermit,
}

impl Default for LateRelay {
    fn default() -> Self {
        Self { room: Admission::new(WAITING_BYTES_MAX), queue: Mutex::default() }
    }
}

impl LateRelay {
    /// Returns whether a task has to be started.
    fn push(&self, stored: Stored) -> bool {
        let mut queue = self.queue.lock();
        let is_idle = queue.is_none();
        queue.get_or_insert_default().push_back(stored);
        is_idle
    }

    /// After `None`, the task has to end.
    fn pop(&self) -> Option<Stored> {
        let mut queue = self.queue.lock();
        queue.take_if(|waiting| waiting.is_empty());
        queue.as_mut()?.pop_front()
    }
}

impl Broker {
    /// Wraps `reply`, so that all other receivers get the message before its publisher gets the ack. A duplicate is
    /// relayed, too, because its first try may have ended without an outcome.
    pub(crate) async fn relay_with_ack(
        &self,
        (target, request): (&Target, &Publish),
        acks: Option<InboxAcks>,
        reply: PublishReply,
    ) -> PublishReply {
        let _room = self.node.late_relay.room.acquire(request.payload_bytes()).await;
        let (broker, target, request) = (self.clone(), target.clone(), request.clone());
        PublishReply::calling(move |outcome| {
            let Ok(acked) = outcome else { return reply.answer(outcome) };
            if broker.node.late_relay.push(Stored { target, request, acks, acked, reply, _room }) {
                // A task, because the answer comes on a log worker.
                broker.node.runtime.spawn(broker.clone().relay_stored());
            }
        })
    }

    /// Like [`Self::relay_with_ack`] if the other receivers are only subscribers. Nothing has to wait for those.
    pub(crate) fn announce_with_ack(&self, target: &Target, request: &Publish, reply: PublishReply) -> PublishReply {
        let (node, partition, request) = (Arc::clone(&self.node), Arc::clone(&target.partition), request.clone());
        PublishReply::calling(move |outcome| {
            if outcome.is_ok() {
                node.announce(partition.subject(), &request);
            }
            reply.answer(outcome);
        })
    }

    async fn relay_stored(self) {
        while let Some(stored) = self.node.late_relay.pop() {
            self.relay(&stored.target, &stored.request, stored.acks.as_ref()).await;
            stored.reply.answer(Ok(stored.acked));
        }
    }
}
