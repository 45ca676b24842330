//! Serves the subscribers that a push consumer has on this server.

use std::pin::pin;
use std::sync::Arc;

use liftbridge_gate::Caller;
use liftbridge_nats::{NatsMessage, Receivers};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, sleep_until};

use super::courier::Courier;
use super::feed::{Feed, TAKE_COUNT_MAX, Taken};
use crate::consumers::Consumer;
use crate::protocol::flow_control::FlowControl;
use crate::protocol::status::Status;
use crate::service::Service;
use crate::service::random_token;

const TOKEN_LENGTH: usize = 16;

struct FlowQuestion {
    service: Arc<Service>,
    subject: String,
    reply: oneshot::Receiver<()>,
}

impl Drop for FlowQuestion {
    fn drop(&mut self) {
        self.service.flow_questions.on_reply(&self.subject);
    }
}

/// Delivers until the consumer is deleted, or has no subscriber here any more.
pub(crate) async fn push(service: Arc<Service>, consumer: Arc<Consumer>) {
    let Some(subscribers) = &service.subscribers else { return };
    let mut clients = PushClients {
        courier: Courier::new(subscribers),
        flow: FlowControl::new(),
        question: None,
        sent_at: Instant::now(),
        service: Arc::clone(&service),
    };
    let mut feed = Feed::new(service, consumer);
    clients.courier.last = feed.delivered().await.unwrap_or_default();
    while feed.follow() {
        let consumer = Arc::clone(&feed.consumer);
        consumer.note_use();
        let mut receivers = consumer.subscribers(&mut clients.courier.outlet);
        // The messages count for the rights and the quota of a subscriber.
        let Some(caller) = receivers.first().cloned() else { return };
        let ready = async {
            receivers.until_ready().await;
            feed.until_ready(&caller).await;
        };
        tokio::select! {
            biased;
            () = ready, if !clients.flow.is_stalled() => {}
            () = clients.next_event(&consumer) => continue,
            () = sleep(2 * feed.round()) => continue,
        }
        serve(&mut feed, &mut clients, &caller).await;
        tokio::task::consume_budget().await;
    }
}

async fn serve(feed: &mut Feed, clients: &mut PushClients, caller: &Caller) {
    let consumer = Arc::clone(&feed.consumer);
    // The wait may have been long. A subscriber may have gone, or may have become slow through another consumer.
    let mut receivers = consumer.subscribers(&mut clients.courier.outlet);
    if receivers.first().is_none() || futures_util::poll!(pin!(receivers.until_ready())).is_pending() {
        return;
    }
    let taken = {
        let mut taking = pin!(feed.take(caller, TAKE_COUNT_MAX));
        loop {
            tokio::select! {
                biased;
                taken = &mut taking => break taken,
                () = clients.next_event(&consumer) => {}
            }
        }
    };
    // A subscriber that has lost its rights is left out from now on.
    let Ok(mut taken) = taken else { return };
    clients.send(&consumer, &receivers, &mut taken);
    feed.finish(caller, taken);
}

struct PushClients {
    service: Arc<Service>,
    courier: Courier,
    flow: FlowControl,
    question: Option<FlowQuestion>,
    /// When they have last got a message or a heartbeat.
    sent_at: Instant,
}

impl PushClients {
    fn send(&mut self, consumer: &Consumer, receivers: &Receivers, taken: &mut Taken) {
        for message in &taken.messages {
            let prepared = self.courier.prepare(consumer, message);
            let bytes = prepared.bytes();
            if !prepared.send(receivers) {
                break;
            }
            taken.sent_count += 1;
            if consumer.config.flow_control {
                self.flow.on_sent(bytes);
                self.ask_if_due(consumer, receivers);
            }
        }
        if taken.sent_count > 0 {
            self.sent_at = Instant::now();
        }
        self.courier.outlet.flush();
    }

    fn ask_if_due(&mut self, consumer: &Consumer, receivers: &Receivers) {
        if !self.flow.take_question() {
            return;
        }
        let subject = format!("$JS.FC.{}.{}.{}", consumer.stream, consumer.config.name, random_token(TOKEN_LENGTH));
        let reply = self.service.flow_questions.add(subject.clone());
        let status = Status::new(100, "FlowControl Request");
        let message = NatsMessage { reply: Some(&subject), ..status.to(&consumer.config.deliver_subject) };
        self.courier.outlet.send(receivers, &message);
        self.question = Some(FlowQuestion { service: Arc::clone(&self.service), subject, reply });
    }

    /// Waits until a heartbeat is due or a question has its reply, and acts on that. Cancel safe.
    async fn next_event(&mut self, consumer: &Consumer) {
        let heartbeat_at = consumer.config.heartbeat().and_then(|interval| self.sent_at.checked_add(interval));
        let is_asking = self.question.is_some();
        let replied = async { (&mut self.question.as_mut()?.reply).await.ok() };
        tokio::select! {
            () = sleep_until(heartbeat_at.unwrap_or(self.sent_at)), if heartbeat_at.is_some() => self.send_heartbeat(consumer),
            _ = replied, if is_asking => {
                self.question = None;
                self.flow.on_reply();
                let receivers = consumer.subscribers(&mut self.courier.outlet);
                self.ask_if_due(consumer, &receivers);
            }
            else => std::future::pending().await,
        }
        self.courier.outlet.flush();
    }

    fn send_heartbeat(&mut self, consumer: &Consumer) {
        self.sent_at = Instant::now();
        let mut receivers = consumer.subscribers(&mut self.courier.outlet);
        // Heartbeats must not pile up for a client that reads nothing.
        if futures_util::FutureExt::now_or_never(receivers.until_ready()).is_none() {
            return;
        }
        let mut status = Status::heartbeat(self.courier.last);
        if let Some(question) = &self.question {
            status = status.with("Nats-Consumer-Stalled", &question.subject);
        }
        self.courier.outlet.send(&receivers, &status.to(&consumer.config.deliver_subject));
    }
}
