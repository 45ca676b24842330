//! Servers of the cluster that are clients of this server's endpoint. This module answers their questions and
//! recognises messages that streams already have.
//!
//! The endpoint stores what its clients publish in all partitions of the cluster. So an attached server makes no
//! subscriptions for the partitions that it leads. When it publishes messages here for NATS subscribers, they are
//! not stored again.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_broker::Broker;

use crate::headers;
use crate::message_sink::Published;
use crate::network::Network;
use crate::own_messages::{OwnMessagesAtEndpoint, is_of_other_cluster};
use crate::questions::Questions;

/// Servers of the cluster that are clients of this server's endpoint.
pub struct AttachedServers {
    /// Sends the answers.
    network: Arc<dyn Network>,
    broker: Broker,
    questions: Questions,
    members: String,
    known: String,
    /// The subject on which other servers ask whether this one is reached.
    reached: String,
    own_messages: OwnMessagesAtEndpoint,
    namespace: String,
    cluster_id: Arc<str>,
    /// The address at which other servers reach this one; empty = there is none.
    peer_address: Bytes,
}

impl AttachedServers {
    /// Answers for this broker. Other servers reach it at `peer_address`; `None` = it does not listen for them.
    pub fn new(broker: &Broker, network: Arc<dyn Network>, namespace: &str, peer_address: Option<String>) -> Self {
        let (questions, cluster_id) = (Questions::new(namespace), Arc::<str>::from(broker.cluster_id()));
        Self {
            network,
            broker: broker.clone(),
            members: questions.members(),
            known: questions.known(),
            reached: questions.reached(broker.id()),
            questions,
            own_messages: OwnMessagesAtEndpoint::new(Arc::clone(&cluster_id)),
            namespace: namespace.to_owned(),
            cluster_id,
            peer_address: peer_address.unwrap_or_default().into(),
        }
    }

    /// Whether a message on `subject` is a question of a server.
    pub(crate) fn ask_on(&self, subject: &str) -> bool {
        self.questions.asked_on(subject).is_some()
            && [&self.members, &self.known, &self.reached].into_iter().any(|question| *question == subject)
    }

    /// Answers a question.
    pub(crate) fn answer(&self, question: &Published<'_>) {
        let Published { subject, reply, headers, payload } = question;
        let answer = if *subject == self.members {
            if is_of_other_cluster(&self.cluster_id, &headers.as_ref().map(headers::parse).unwrap_or_default()) {
                tell_of_other_cluster(&self.namespace);
            }
            self.peer_address.clone()
        } else {
            // A server that gets no answer asks again.
            if !str::from_utf8(payload).is_ok_and(|name| self.broker.publishing().knows_stream(name)) {
                return;
            }
            Bytes::new()
        };
        if let Some(reply) = reply {
            self.network.publish(reply, answer);
        }
    }

    /// Whether streams already have this message, because a server of the cluster published it here for NATS
    /// subscribers.
    pub(crate) fn have_stored(&self, subject: &str, headers: Option<&Bytes>) -> bool {
        headers.is_some_and(|headers| self.own_messages.is_own(subject, headers))
    }
}

/// Warns operators that new servers may join the wrong cluster.
pub(crate) fn tell_of_other_cluster(namespace: &str) {
    tracing::error!(
        namespace,
        "another cluster of this namespace is attached to the same NATS servers: new servers may join either, so give one of \
         them another `clustering.namespace`"
    );
}

impl fmt::Debug for AttachedServers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AttachedServers").field("namespace", &self.namespace).finish_non_exhaustive()
    }
}
