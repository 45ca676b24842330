//! Announces the messages that a consumer gives up. Applications store these advisories in a stream, as their dead
//! letters.

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_broker::{PublishReply, Queue, SubjectMessage, SubjectPublisher};
use liftbridge_nats::NatsMessage;
use liftbridge_queues::Exhausted;
use liftbridge_types::{AckPolicy, Message};
use serde_json::{Value, json};

use crate::protocol::acks::AckSubject;
use crate::protocol::calls::ConsumerName;
use crate::protocol::json::Time;
use crate::service::Service;
use crate::service::random_token;

const ID_LENGTH: usize = 22;

pub(crate) struct Advisory {
    subject: String,
    payload: Bytes,
}

impl Advisory {
    fn new(service: &Service, event: &str, consumer: ConsumerName<'_>, mut fields: Value) -> Self {
        fields["id"] = random_token(ID_LENGTH).into();
        fields["timestamp"] = Time(service.broker.jetstream().now()).text().into();
        fields["stream"] = consumer.stream.into();
        fields["consumer"] = consumer.name.into();
        let subject = format!("$JS.EVENT.ADVISORY.CONSUMER.{event}.{}.{}", consumer.stream, consumer.name);
        Self { subject, payload: fields.to_string().into() }
    }
}

/// The advisory for a message that a client has terminated.
pub(crate) fn of_terminated(service: &Service, message: &AckSubject<'_>, reason: &str) -> Advisory {
    let mut fields = json!({
        "type": "io.nats.jetstream.advisory.v1.terminated",
        "consumer_seq": message.consumer_seq,
        "stream_seq": message.offset.next().get(),
        "deliveries": message.deliveries,
    });
    if !reason.is_empty() {
        fields["reason"] = reason.into();
    }
    Advisory::new(service, "MSG_TERMINATED", message.consumer, fields)
}

/// Publishes the advisories for messages that have run out of attempts.
pub(crate) async fn of_exhausted(service: &Service, queue: &Queue, exhausted: Vec<Exhausted>) {
    let Some(consumer) = service.consumers.get(queue.name.as_str()) else { return };
    for Exhausted { offsets, tries } in exhausted {
        let advisory = |offset: u64| {
            let kind = "io.nats.jetstream.advisory.v1.max_deliver";
            let fields = json!({ "type": kind, "stream_seq": offset + 1, "deliveries": tries });
            Advisory::new(service, "MAX_DELIVERIES", consumer.name(), fields)
        };
        publish(service, (offsets.start.get()..offsets.end.get()).map(advisory)).await;
    }
}

/// Sends advisories to their subscribers, and stores them in the streams on their subjects.
pub(crate) async fn publish(service: &Service, advisories: impl IntoIterator<Item = Advisory, IntoIter: Send>) {
    let mut advisories = advisories.into_iter().peekable();
    if advisories.peek().is_none() {
        return;
    }
    let mut publisher = SubjectPublisher::new(service.broker.clone());
    for Advisory { subject, payload } in advisories {
        service.send(&NatsMessage { subject: &subject, reply: None, headers: None, payload: &payload });
        let with_key = |key| {
            let message = Message { key, value: payload.clone(), headers: Vec::new() };
            Authorized::internal(SubjectMessage::new(&subject, message, AckPolicy::All, -1))
        };
        if let Some(target) = publisher.jetstream_target(&subject).cloned()
            && let Some(waiting) =
                publisher.publish_to_jetstream(&target, with_key(Some(subject.clone().into())), PublishReply::unheard())
        {
            waiting.await;
        }
        if let Some(waiting) = publisher.publish(with_key(None), |_| PublishReply::unheard()) {
            waiting.await;
        }
        tokio::task::consume_budget().await;
    }
    if let Some(waiting) = publisher.hand_over() {
        waiting.await;
    }
}
