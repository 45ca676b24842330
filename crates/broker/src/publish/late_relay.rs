//! Relays messages with a stamp only after their partition has acknowledged them, in the order of the acks.
//!
//! The partition refuses the messages of a fenced process, and those behind a gap. Their publisher sends the latter
//! again. Other receivers know no stamps, so they would get all of these.

use std::sync::Arc;

use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_partition::{Publish, PublishReply, cost_bytes};
use liftbridge_types::StreamId;

use crate::broker::PublishCalls;
use crate::external_subscribers::InboxAcks;
use crate::streams::{Stored, Target};

impl PublishCalls<'_> {
    /// Wraps `reply`, so that all other receivers get the message before its publisher gets the ack. A duplicate is
    /// relayed, too, because its first try may have ended without an outcome.
    #[boxed]
    pub(crate) async fn relay_with_ack(
        self,
        publisher: Option<Owner>,
        target: &Target,
        request: &Publish,
        acks: Option<InboxAcks>,
        reply: PublishReply,
    ) -> PublishReply {
        let cost = cost_bytes(request.payload_bytes());
        let _room = self.node.late_relay.room.acquire_cost(publisher.as_ref(), cost).await;
        let broker = self.broker.clone();
        let stream = target.stream.id;
        let target = target.clone();
        let request = request.clone();
        PublishReply::calling(move |outcome| {
            let Ok(acked) = outcome else { return reply.answer(outcome) };
            if broker.node.late_relay.push(Stored { target, request, publisher, acks, acked, reply, _room }) {
                // A task, because the answer comes on a log worker.
                let relaying = broker.clone();
                broker.node.runtime.spawn(async move { relaying.publishing().relay_stored(stream).await });
            }
        })
    }

    /// Like [`Self::relay_with_ack`] if the other receivers are only subscribers. Nothing has to wait for those.
    pub(crate) fn announce_with_ack(self, target: &Target, request: &Publish, reply: PublishReply) -> PublishReply {
        let (node, partition, request) = (Arc::clone(self.node), Arc::clone(&target.partition), request.clone());
        PublishReply::calling(move |outcome| {
            if outcome.is_ok() {
                node.announce(partition.subject(), &request);
            }
            reply.answer(outcome);
        })
    }

    async fn relay_stored(self, stream: StreamId) {
        while let Some(stored) = self.node.late_relay.pop(stream) {
            self.relay(stored.publisher.as_ref(), &stored.target, &stored.request, stored.acks.as_ref()).await;
            stored.reply.answer(Ok(stored.acked));
        }
    }
}
