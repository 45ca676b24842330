//! Which receivers besides its partition get a message that a client publishes through the API.
//!
//! Without an attached network, a message that is published to a partition goes to that partition only. With one,
//! the message also goes to everything else that listens on the partition's subject: other streams and outside
//! subscribers. Each gets the message once. Of the streams in a load-balance group, one gets it.

use std::sync::{Arc, Once};

use liftbridge_auth::Owner;
use liftbridge_partition::{Publish, PublishReply};
use liftbridge_types::{AckPolicy, Header, MESSAGE_ID_HEADER, Message, Stamp, Subject, message_id};

use crate::broker::PublishCalls;
use crate::external_subscribers::{AckInbox, ExternalSubscribers, InboxAcks, OutboundMessage};
use crate::node::Node;
use crate::publish::publish_one::Sender;
use crate::requests::SubjectMessage;
use crate::streams::{LocalPartition, Served, Target};

/// Which receivers besides its partition get a message.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct OtherReceivers {
    /// Subscribers that are not streams.
    pub(crate) external: bool,
    /// Partitions of other streams.
    pub(crate) streams: bool,
}

impl OtherReceivers {
    /// Whether only its partition gets the message.
    pub(crate) fn are_none(self) -> bool {
        self == Self::default()
    }
}

impl PublishCalls<'_> {
    /// Attaches these subscribers: from now on they get published messages, too. If a network is already
    /// attached, it stays and the new one is ignored.
    pub fn attach(self, external: Arc<dyn ExternalSubscribers>) {
        self.node.external.get_or_init(|| external);
    }

    /// The sender of acknowledgements for this inbox. `None` if no network is attached, because only a network
    /// can reach an inbox. The first time that happens, the log says which setting to change.
    pub fn acks_to(self, inbox: AckInbox) -> Option<InboxAcks> {
        static TOLD: Once = Once::new();
        let external = self.node.external.get().cloned();
        if external.is_none() {
            TOLD.call_once(|| {
                tracing::warn!(
                    inbox = inbox.inbox,
                    "a publisher wants acknowledgements on a NATS subject, but this server has no NATS, so it gets them only in \
                     the answers to its calls: set `nats.servers` or `nats.embedded`"
                );
            });
        }
        external.map(|external| InboxAcks { external, inbox: Arc::new(inbox) })
    }

    /// Hands a message of this partition to all other receivers on the subject. With
    /// `acks`, the outcomes of the other partitions go to an inbox. Returns whether partitions of other streams got
    /// the message. Their schema checks take the turns of `publisher`.
    pub(crate) async fn relay(
        self,
        publisher: Option<&Owner>,
        target: &Target,
        request: &Publish,
        acks: Option<&InboxAcks>,
    ) -> bool {
        let others = self.node.others(target);
        if others.external {
            self.node.announce(target.partition.subject(), request);
        }
        if !others.streams {
            return false;
        }
        let subject = target.partition.subject();
        let takes_copy = |other: &Arc<LocalPartition>| is_of_other_stream(other, target) && other.takes_from_subject();
        let reached = self.node.replicas.subjects.route_beside(subject, served(target), takes_copy);
        let copy = |(message, index): (&Message, u32)| copy_of(message, target, request.stamp.map(|it| it.plus(index)));
        let message = SubjectMessage {
            subject: subject.as_str(),
            message: copy((&request.message, 0)),
            reply_subject: request.reply_subject.clone(),
            ack_policy: if acks.is_some() { request.ack_policy } else { AckPolicy::Leader },
            expected_offset: request.expected_offset,
            rest: request.rest.as_ref().map(|rest| rest.iter().zip(1..).map(copy).collect()),
        };
        let reply_of = |partition: &Arc<LocalPartition>| match acks {
            Some(acks) => acks.beside(PublishReply::unheard(), partition.route()),
            None => PublishReply::unheard(),
        };
        let replies = reached.iter().map(reply_of).collect();
        self.publish_on(Sender::CopyFor(publisher), subject, &reached, message, replies).await;
        !reached.is_empty()
    }
}

impl Node {
    /// Which other receivers get a message for this partition.
    pub(crate) fn others(&self, target: &Target) -> OtherReceivers {
        let Some(external) = self.external.get().filter(|_| self.replicas.listens(&target.stream)) else {
            return OtherReceivers::default();
        };
        let subject = target.partition.subject();
        OtherReceivers {
            external: external.is_listening(subject),
            streams: self
                .replicas
                .subjects
                .has_others(subject, served(target), |other| is_of_other_stream(other, target)),
        }
    }

    /// Publishes a message for a partition on `subject` to subscribers that are not streams.
    pub(crate) fn announce(&self, subject: &Subject, request: &Publish) {
        if let Some(external) = self.external.get() {
            let (stream, ack_policy, expected_offset) = (&*request.stream, request.ack_policy, request.expected_offset);
            for message in request.messages() {
                external.announce(subject, OutboundMessage { stream, message, ack_policy, expected_offset });
            }
        }
    }
}

/// The message for other streams. A stamp counts in one partition only, so the copy gets a message id instead.
fn copy_of(message: &Message, target: &Target, stamp: Option<Stamp>) -> Message {
    let mut copy = message.clone();
    if let Some(Stamp { producer, epoch, sequence, .. }) = stamp
        && message_id(message.header_pairs()) == Ok(None)
    {
        let id = format!("{producer}.{epoch}.{}.{}.{sequence}", target.stream.id, target.id);
        copy.headers.push(Header { name: MESSAGE_ID_HEADER.into(), value: id.into() });
    }
    copy
}

/// A stream gets no copy of its own message, though the subject of its partition 0 can match those of its other
/// partitions: `cmd.>` matches `cmd.>.3`.
fn is_of_other_stream(partition: &LocalPartition, target: &Target) -> bool {
    partition.route().stream != target.partition.route().stream
}

fn served(target: &Target) -> Served<'_, Arc<LocalPartition>> {
    Served { subscriber: &target.partition, group: target.stream.group.as_deref() }
}
