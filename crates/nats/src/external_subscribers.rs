//! Sends what clients publish through the API to NATS subscribers.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_broker::{AckInbox, ExternalSubscribers, OutboundMessage, PartitionRoute, PublishOutcome};
use liftbridge_proto::api;
use liftbridge_types::{BrokerId, StreamName, Subject};

use crate::ack_policy;
use crate::acks::{AckForm, Recipient};
use crate::envelope::{self, EnvelopeKind};
use crate::network::Network;

/// The subscribers of a network. They get an enveloped `Message`, as the Go server sends it. It has no ack inbox,
/// because the server that the publisher called sends the acknowledgement itself.
#[derive(Debug)]
pub struct NatsSubscribers {
    network: Arc<dyn Network>,
}

impl NatsSubscribers {
    /// The subscribers of this network.
    pub fn new(network: Arc<dyn Network>) -> Self {
        Self { network }
    }
}

impl ExternalSubscribers for NatsSubscribers {
    fn is_listening(&self, subject: &Subject) -> bool {
        self.network.has_interest(subject.as_str())
    }

    fn announce(&self, subject: &Subject, announced: OutboundMessage<'_>) {
        let OutboundMessage { stream, message, ack_policy, expected_offset } = announced;
        let text = |bytes: &Bytes| String::from_utf8_lossy(bytes).into_owned();
        let headers: HashMap<String, Bytes> =
            message.headers.iter().map(|header| (text(&header.name), header.value.clone())).collect();
        let enveloped = api::Message {
            offset: expected_offset,
            key: message.key.clone().unwrap_or_default(),
            value: message.value.clone(),
            stream: stream.to_owned(),
            subject: subject.as_str().to_owned(),
            headers,
            ack_policy: ack_policy::to_wire(ack_policy).into(),
            ..api::Message::default()
        };
        let payload = envelope::encode(EnvelopeKind::Publish, &enveloped);
        self.network.publish(subject.as_str(), payload);
    }

    fn announce_payload(&self, subject: &str, payload: Bytes) {
        if self.network.has_interest(subject) {
            self.network.publish(subject, payload);
        }
    }

    fn acknowledge(&self, inbox: &AckInbox, route: &Arc<PartitionRoute>, outcome: &PublishOutcome) {
        let AckInbox { inbox, correlation_id, subject, ack_policy } = inbox.clone();
        let subject = subject.as_deref().unwrap_or(route.partition_subject.as_str());
        let recipient = Recipient::new(inbox, subject, ack_policy, AckForm::Envelope { correlation_id });
        if let Some(answer) = recipient.answer(route, outcome) {
            self.network.publish(recipient.inbox(), answer);
        }
    }

    fn trouble(&self) -> Option<String> {
        self.network.trouble()
    }

    fn reaches<'a>(
        &'a self,
        stream: &'a StreamName,
        leaders: Vec<BrokerId>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        self.network.reaches(stream, leaders)
    }
}
