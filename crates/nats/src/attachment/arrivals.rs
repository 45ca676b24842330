//! Stores messages that came from NATS servers, each in one partition. While the broker has no room, messages wait
//! here, up to a limit.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, DirectPublisher, SubjectSubscriber, Waiting};
use liftbridge_gate::Protocol;
use liftbridge_types::StreamId;
use metrics::Counter;
use tokio::time::Instant;
use tracing::warn;

use super::metrics::{describe, messages_in};
use super::server_line::MessageLine;
use crate::LogThrottle;
use crate::acks::Acks;
use crate::arrival::{self, Arrival};
use crate::atomic_batches::AtomicBatches;
use crate::dropped::{Dropped, dropped};
use crate::headers;
use crate::message_sink::Published;
use crate::network::Network;
use crate::own_messages::{self, OwnMessages};

/// The most bytes that wait for room in the broker. More messages are dropped and counted.
const BACKLOG_BYTES_MAX: usize = 64 * 1024 * 1024;
/// The memory of a waiting message besides its own bytes.
const KEPT_OVERHEAD_BYTES: usize = 256;

/// Messages on their way into their partitions, in the order in which they came.
pub(super) struct Arrivals {
    publisher: DirectPublisher,
    acks: Acks,
    broker: Broker,
    batches: AtomicBatches,
    own: OwnMessages,
    /// Must be awaited before more is stored.
    waiting: Option<Waiting>,
    /// Messages that came while `waiting` was set.
    backlog: VecDeque<Kept>,
    backlog_bytes: usize,
    taken: Counter,
    overloaded: Counter,
    told: LogThrottle,
    told_too_large: LogThrottle,
}

/// A waiting message. It has its own copy of the bytes, so that it does not keep the whole read buffer in memory.
struct Kept {
    subscriber: Arc<SubjectSubscriber>,
    subject: Box<str>,
    reply: Option<Box<str>>,
    headers: Option<Bytes>,
    payload: Bytes,
    cost_bytes: usize,
}

impl Arrivals {
    /// An empty queue. Acknowledgements go out through `network`.
    pub(super) fn new(broker: Broker, network: Arc<dyn Network>, cluster_id: Arc<str>) -> Self {
        // A server without NATS has this queue too, for the messages that other servers pass on.
        describe();
        Self {
            publisher: DirectPublisher::new(broker.clone()),
            broker,
            batches: AtomicBatches::default(),
            acks: Acks::for_leaders(network),
            own: OwnMessages::new(cluster_id),
            waiting: None,
            backlog: VecDeque::new(),
            backlog_bytes: 0,
            taken: messages_in(),
            overloaded: dropped(Dropped::Overloaded),
            told: LogThrottle::default(),
            told_too_large: LogThrottle::default(),
        }
    }

    /// Takes a message, unless this cluster has published it. If there is no room, the message waits here, because
    /// a NATS server closes a connection that is not read.
    pub(super) fn take(&mut self, subscriber: &Arc<SubjectSubscriber>, published: Published<'_>) {
        self.taken.increment(1);
        let headers = published.headers.as_deref().unwrap_or_default();
        if self.own.is_own(subscriber.id(), published.subject, headers) {
            return;
        }
        match self.waiting {
            None => self.waiting = self.store(subscriber, published),
            Some(_) => self.keep(subscriber, &published),
        }
    }

    /// Notes a message that was skipped, because it is larger than any stream accepts.
    pub(super) fn skip(&self, message: &MessageLine<'_>) {
        dropped(Dropped::TooLarge).increment(1);
        if let Some(count) = self.told_too_large.count(Instant::now()) {
            let (subject, bytes) = (message.subject, message.length);
            warn!(subject, bytes, count, "messages from NATS are dropped, as they are larger than streams take");
        }
    }

    /// Forgets a deleted stream.
    pub(super) fn forget(&mut self, stream: StreamId) {
        self.own.forget(stream);
    }

    /// Hands over the messages that were taken. Call this when no more messages are at hand.
    pub(super) fn hand_over(&mut self) {
        if self.waiting.is_none() {
            self.waiting = self.publisher.hand_over();
        }
    }

    /// Waits for room and then stores waiting messages as long as there is some. Never returns if nothing waits.
    /// Cancel safe.
    pub(super) async fn go_on(&mut self) {
        match &mut self.waiting {
            Some(waiting) => waiting.await,
            None => std::future::pending().await,
        }
        self.waiting = None;
        while self.waiting.is_none()
            && let Some(kept) = self.backlog.pop_front()
        {
            self.backlog_bytes = self.backlog_bytes.saturating_sub(kept.cost_bytes);
            let Kept { subscriber, subject, reply, headers, payload, .. } = kept;
            let published = Published { subject: &subject, reply: reply.as_deref(), headers, payload };
            self.waiting = self.store(&subscriber, published);
        }
        self.hand_over();
    }

    /// Returns when no message waits any more.
    pub(super) async fn all_stored(&mut self) {
        while self.waiting.is_some() {
            self.go_on().await;
        }
    }

    fn keep(&mut self, subscriber: &Arc<SubjectSubscriber>, published: &Published<'_>) {
        let Published { subject, reply, headers, payload } = published;
        let bytes = subject.len() + reply.map_or(0, str::len) + headers.as_ref().map_or(0, Bytes::len) + payload.len();
        let cost_bytes = bytes.saturating_add(KEPT_OVERHEAD_BYTES);
        if self.backlog_bytes.saturating_add(cost_bytes) > BACKLOG_BYTES_MAX {
            return self.drop_one_for(subscriber);
        }
        self.backlog_bytes += cost_bytes;
        self.backlog.push_back(Kept {
            subscriber: Arc::clone(subscriber),
            subject: (*subject).into(),
            reply: reply.map(Box::from),
            headers: headers.as_deref().map(Bytes::copy_from_slice),
            payload: Bytes::copy_from_slice(payload),
            cost_bytes,
        });
    }

    fn drop_one_for(&self, subscriber: &SubjectSubscriber) {
        self.overloaded.increment(1);
        Protocol::Nats.publishes().count_failed(1);
        if let Some(count) = self.told.count(Instant::now()) {
            let stream = &subscriber.route().stream;
            let partition = subscriber.route().partition;
            warn!(
                %stream, %partition, count,
                "messages from NATS are dropped, as they come faster than they are stored: have publishers wait for \
                 acknowledgements (`Liftbridge-Ack`), or spread the streams over more servers"
            );
        }
    }

    fn store(&mut self, subscriber: &SubjectSubscriber, published: Published<'_>) -> Option<Waiting> {
        let Published { subject, reply, headers, payload } = published;
        let mut headers = headers.as_ref().map(headers::parse).unwrap_or_default();
        own_messages::remove_mark(&mut headers);
        let is_answered = reply.is_some() && self.broker.publishing().answers_requests(subscriber.route());
        let requests = if is_answered { arrival::Requests::Answered } else { arrival::Requests::Left };
        match arrival::read(subject, reply, headers, payload).map(|arrival| requests.apply(arrival, reply)) {
            Ok(mut arrival) => {
                if AtomicBatches::is_part(&arrival.message.message, &self.broker) {
                    let owner = (subscriber.id().0.get(), subscriber.route().partition.get());
                    arrival = self.batches.take(owner, None, subject, arrival, &self.acks)?;
                }
                let Arrival { message, recipient } = arrival;
                let reply = || self.acks.reply(recipient.as_ref(), subscriber.route());
                // The NATS servers have already checked that the sender may publish on this subject.
                self.publisher.publish(subscriber, Authorized::internal(message), reply)
            }
            Err((error, recipient)) => {
                self.acks.refuse(&recipient, &error);
                None
            }
        }
    }
}

impl fmt::Debug for Arrivals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Arrivals").field("backlog_bytes", &self.backlog_bytes).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Seek as _};

    use super::*;
    use crate::testing::{Sent, broker_with_orders};

    #[tokio::test]
    async fn messages_that_come_faster_than_they_are_stored_are_logged_in_one_line() {
        let broker = broker_with_orders(1).await;
        let subscribers = broker.publishing().subject_subscribers();
        let stream = subscribers.stream("orders").unwrap();
        let subscriber = Arc::new(subscribers.of(stream).pop().unwrap());
        let mut arrivals = Arrivals::new(broker, Arc::new(Sent::default()), "c".into());
        let mut take = |payload: Bytes| {
            arrivals.take(&subscriber, Published { subject: "orders.eu", reply: None, headers: None, payload });
            arrivals.waiting.is_some()
        };
        // The test no longer waits for room, so the queue fills up.
        while !take(vec![0; 256 * 1024].into()) {}

        let mut log = tempfile::tempfile().unwrap();
        let logger = tracing_subscriber::fmt().with_ansi(false).with_writer(Arc::new(log.try_clone().unwrap()));
        tracing::subscriber::with_default(logger.finish(), || {
            let payload = Bytes::from(vec![0; BACKLOG_BYTES_MAX / 8]);
            for _ in 0..20 {
                take(payload.clone());
            }
        });
        let mut told = String::new();
        log.rewind().unwrap();
        log.read_to_string(&mut told).unwrap();
        assert_eq!(told.lines().count(), 1, "{told}");
        assert!(told.contains("WARN") && told.contains("stream=orders") && told.contains("Liftbridge-Ack"), "{told}");
        assert_eq!(arrivals.backlog.len(), 7);
    }
}
