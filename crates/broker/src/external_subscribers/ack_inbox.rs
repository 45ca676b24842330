//! Acknowledgements to an inbox. A client of the API can name an inbox subject, which gets the outcome of its
//! message besides the answer to the call. [`ExternalSubscribers`] sends an outcome as an acknowledgement.

use std::sync::Arc;

use liftbridge_partition::{PartitionRoute, PublishOutcome, PublishReply};
use liftbridge_types::AckPolicy;

use crate::external_subscribers::ExternalSubscribers;

/// An inbox that a publisher names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AckInbox {
    /// The subject that the acknowledgements go to.
    pub inbox: String,
    /// The id by which the publisher recognises the acknowledgement of its message.
    pub correlation_id: String,
    /// The subject on which the message was published; `None` = the subject of its partition.
    pub subject: Option<String>,
    /// Which acknowledgement the publisher waits for.
    pub ack_policy: AckPolicy,
}

/// Sends the outcomes of one message to its inbox.
#[derive(Clone, Debug)]
pub struct InboxAcks {
    pub(crate) external: Arc<dyn ExternalSubscribers>,
    pub(crate) inbox: Arc<AckInbox>,
}

impl InboxAcks {
    /// Sends the outcome of the message at the partition of `route`.
    pub(crate) fn send(&self, route: &Arc<PartitionRoute>, outcome: &PublishOutcome) {
        self.external.acknowledge(&self.inbox, route, outcome);
    }

    /// Wraps `reply`, so that the outcome of the partition at `route` also goes to the inbox.
    pub(crate) fn beside(&self, reply: PublishReply, route: &Arc<PartitionRoute>) -> PublishReply {
        let (acks, route) = (self.clone(), Arc::clone(route));
        PublishReply::calling(move |outcome| {
            acks.send(&route, &outcome);
            reply.answer(outcome);
        })
    }
}
