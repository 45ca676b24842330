//! The publishers of a measurement. Each one sends messages and measures the time until their acks.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use liftbridge_client::{AckFuture, AckPolicy, Client, Outgoing, Producer, ProducerWindow, PublishError, RoundRobin};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::commands::bench::latency::Latencies;
use crate::commands::bench::pacer::{self, Extent};
use crate::failure::Failure;

/// The most unacknowledged bytes of a producer. The limit is so high that only the window in messages matters.
const WINDOW_BYTES: u32 = 256 * 1024 * 1024;

/// The messages to publish.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) stream: String,
    pub(super) value: Bytes,
    pub(super) ack: AckPolicy,
    pub(super) publishers: usize,
    /// The most unacknowledged messages of each publisher.
    pub(super) window: u32,
    /// Messages per second of all publishers together. `None` = as fast as the windows allow.
    pub(super) rate: Option<u32>,
    pub(super) extent: Extent,
    /// If set, each value contains the time at which it was due, in nanoseconds since this instant.
    pub(super) stamp: Option<Instant>,
}

/// The results of a measurement.
#[derive(Debug, Default)]
pub(super) struct Outcome {
    pub(super) sent: u64,
    pub(super) acknowledged: u64,
    pub(super) first_error: Option<PublishError>,
    pub(super) latencies: Latencies,
}

impl Outcome {
    /// The outcome of a publisher that has sent so many messages, or could not send the one after them.
    pub(super) fn of_sent(mut self, sent: Result<u64, (u64, PublishError)>) -> Self {
        match sent {
            Ok(sent) => self.sent = sent,
            Err((sent, error)) => {
                self.sent = sent + 1;
                self.first_error.get_or_insert(error);
            }
        }
        self
    }

    pub(super) fn add(&mut self, other: Self) {
        self.sent += other.sent;
        self.acknowledged += other.acknowledged;
        self.first_error = self.first_error.take().or(other.first_error);
        self.latencies.merge(&other.latencies);
    }
}

impl Load {
    /// Publishes messages, spread over `clients`, until the extent is reached and every message is acknowledged or
    /// has failed.
    pub(super) async fn run(&self, clients: &[Client]) -> Result<Outcome, Failure> {
        let mut due = match self.rate {
            Some(rate) => pacer::start(rate, self.extent, self.publishers)?.into_iter().map(Some).collect(),
            None => Vec::new(),
        };
        due.resize_with(self.publishers, || None);
        let budget = Arc::new(Budget::new(self.extent));
        let window = ProducerWindow { messages: self.window, bytes: WINDOW_BYTES };
        let mut publishers = JoinSet::new();
        for (due, client) in due.into_iter().zip(clients.iter().cycle()) {
            let publisher = Publisher {
                load: self.clone(),
                producer: client.producer_with(window),
                turns: RoundRobin::new(),
                budget: Arc::clone(&budget),
            };
            publishers.spawn(publisher.run(due));
        }
        let mut total = Outcome::default();
        publishers.join_all().await.into_iter().for_each(|outcome| total.add(outcome));
        Ok(total)
    }
}

struct Publisher {
    load: Load,
    producer: Producer,
    turns: RoundRobin,
    budget: Arc<Budget>,
}

impl Publisher {
    async fn run(self, due: Option<mpsc::Receiver<Instant>>) -> Outcome {
        let (acks, queue) = mpsc::channel(1024);
        let (sent, outcome) = tokio::join!(self.send(due, acks), time_acks(queue));
        outcome.of_sent(sent)
    }

    async fn send(
        &self,
        mut due: Option<mpsc::Receiver<Instant>>,
        acks: mpsc::Sender<(Instant, AckFuture)>,
    ) -> Result<u64, (u64, PublishError)> {
        let mut sent = 0;
        while let Some(begun) = self.next(&mut due).await {
            let ack = self.producer.publish(&self.load.stream, self.message(begun)).await;
            let ack = ack.map_err(|error| (sent, error))?;
            sent += 1;
            if acks.send((begun, ack)).await.is_err() {
                break;
            }
        }
        Ok(sent)
    }

    /// The moment from which the latency of the next message counts. `None` if there is no next message.
    async fn next(&self, due: &mut Option<mpsc::Receiver<Instant>>) -> Option<Instant> {
        match due {
            Some(due) => due.recv().await,
            None => self.budget.take().then(Instant::now),
        }
    }

    fn message(&self, begun: Instant) -> Outgoing {
        let value = match self.load.stamp {
            Some(since) => stamped(&self.load.value, begun.duration_since(since)),
            None => self.load.value.clone(),
        };
        Outgoing::new(value).ack(self.load.ack).round_robin(&self.turns)
    }
}

/// Measures the time of each ack when it arrives, in any order.
async fn time_acks(mut queue: mpsc::Receiver<(Instant, AckFuture)>) -> Outcome {
    let mut outcome = Outcome::default();
    let mut waiting = FuturesUnordered::new();
    let mut is_open = true;
    loop {
        tokio::select! {
            biased;
            Some((result, time)) = waiting.next() => match result {
                Ok(_) => {
                    outcome.acknowledged += 1;
                    outcome.latencies.record(time);
                }
                Err(error) => {
                    outcome.first_error.get_or_insert(error);
                }
            },
            next = queue.recv(), if is_open => match next {
                Some((begun, ack)) => waiting.push(async move { (ack.await, begun.elapsed()) }),
                None => is_open = false,
            },
            else => return outcome,
        }
    }
}

/// The messages that are still to be published in a closed loop. All publishers share this budget.
#[derive(Debug)]
pub(super) struct Budget {
    left: Option<AtomicU64>,
    until: Option<Instant>,
}

impl Budget {
    pub(super) fn new(extent: Extent) -> Self {
        Self {
            left: extent.count.map(AtomicU64::new),
            until: extent.duration.map(|duration| Instant::now() + duration),
        }
    }

    fn take(&self) -> bool {
        let in_time = self.until.is_none_or(|until| Instant::now() < until);
        let take_one = |left: &AtomicU64| {
            left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_ok()
        };
        in_time && self.left.as_ref().is_none_or(take_one)
    }

    /// Takes up to `count` messages. Returns how many there were.
    pub(super) fn take_up_to(&self, count: usize) -> usize {
        if self.until.is_some_and(|until| Instant::now() >= until) {
            return 0;
        }
        let Some(left) = &self.left else { return count };
        let taken = left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| {
            (left > 0).then(|| left.saturating_sub(count as u64))
        });
        taken.map_or(0, |left| usize::try_from(left).unwrap_or(usize::MAX).min(count))
    }
}

/// The size of a timestamp in a value, in bytes.
pub(super) const STAMP_BYTES: usize = 8;

fn stamped(value: &Bytes, time: Duration) -> Bytes {
    let mut stamped = value.to_vec();
    let nanos = u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
    if let Some(place) = stamped.first_chunk_mut::<STAMP_BYTES>() {
        *place = nanos.to_be_bytes();
    }
    stamped.into()
}

/// The timestamp in a value.
pub(super) fn stamp_of(value: &[u8]) -> Option<Duration> {
    value.first_chunk::<STAMP_BYTES>().map(|bytes| Duration::from_nanos(u64::from_be_bytes(*bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_of_messages_is_used_up() {
        let budget = Budget::new(Extent { count: Some(2), duration: None });
        assert_eq!([budget.take(), budget.take(), budget.take()], [true, true, false]);
    }

    #[test]
    fn a_budget_is_taken_in_pieces() {
        let budget = Budget::new(Extent { count: Some(5), duration: None });
        assert_eq!([budget.take_up_to(3), budget.take_up_to(3), budget.take_up_to(3)], [3, 2, 0]);
    }

    #[test]
    fn a_budget_of_time_is_used_up() {
        let budget = Budget::new(Extent { count: None, duration: Some(Duration::ZERO) });
        assert!(!budget.take());
    }

    #[test]
    fn stamps_are_read_back() {
        let time = Duration::from_nanos(123_456_789);
        assert_eq!(stamp_of(&stamped(&Bytes::from_static(&[0; 9]), time)), Some(time));
        assert_eq!(stamp_of(b"short"), None);
    }
}
