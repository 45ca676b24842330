//! Sends messages to a stream, counts their acks and reports the result at the end.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use indicatif::{HumanCount, ProgressBar};
use liftbridge_client::{Ack, AckFuture, AckPolicy, Client, Outgoing, Producer, PublishError};
use serde::Serialize;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::commands::publish::unacknowledged::Unacknowledged;
use crate::failure::Failure;
use crate::output::Output;
use crate::values;

/// The most acks in the queue for counting. The producer's window limits how many messages are unacknowledged.
const ACKS_QUEUED_MAX: usize = 4096;

/// Messages that are sent one after the other while their acks are counted.
#[derive(Debug)]
pub(crate) struct Delivery {
    stream: String,
    ack: AckPolicy,
    producer: Producer,
    acks: mpsc::Sender<Sent>,
    counting: JoinHandle<Counted>,
    /// Whether an error was such that every further message would fail too.
    is_hopeless: Arc<AtomicBool>,
    bar: ProgressBar,
    started: Instant,
    messages: u64,
    bytes: u64,
    /// The line of the last message that was sent.
    last_line: Option<u64>,
    /// Whether sending stopped before the last message.
    gave_up: bool,
    /// Whether a message with a known id counts as a success.
    counts_duplicates: bool,
}

/// A message whose ack has not arrived yet.
#[derive(Debug)]
struct Sent {
    ack: AckFuture,
    /// The line of the input in which the message begins. `None` if it is not from a line.
    line: Option<u64>,
}

/// The results of the messages that were sent.
#[derive(Debug, Default)]
struct Counted {
    unacknowledged: Unacknowledged,
    acknowledged: u64,
    duplicates: u64,
    failed: u64,
    first_error: Option<PublishError>,
    /// The ack of the first message.
    first_ack: Option<Ack>,
}

#[derive(Debug, Serialize)]
struct PublishedView {
    /// The place where the message is stored, if it was the only one.
    #[serde(flatten)]
    place: Option<OffsetView>,
    published: u64,
    acknowledged: u64,
    /// How many of those were stored before, if the messages have ids.
    #[serde(skip_serializing_if = "Option::is_none")]
    duplicates: Option<u64>,
    bytes: u64,
    seconds: f64,
    messages_per_second: f64,
    ack: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
struct OffsetView {
    partition: u32,
    offset: u64,
}

impl Delivery {
    /// Begins to send messages to `stream` with the ack policy `ack`. The bar counts the messages with a known
    /// result.
    pub(crate) fn begin(client: &Client, stream: &str, ack: AckPolicy, bar: ProgressBar) -> Self {
        Self::begin_with(client, stream, ack, bar, Unacknowledged::default())
    }

    /// Like [`Self::begin`], for messages from lines of the input. `unacknowledged` collects the lines whose
    /// messages get no ack.
    pub(crate) fn begin_with(
        client: &Client,
        stream: &str,
        ack: AckPolicy,
        bar: ProgressBar,
        unacknowledged: Unacknowledged,
    ) -> Self {
        let (acks, queue) = mpsc::channel(ACKS_QUEUED_MAX);
        let is_hopeless = Arc::new(AtomicBool::new(false));
        let counting = count_acks(queue, bar.clone(), Arc::clone(&is_hopeless), unacknowledged);
        Self {
            stream: stream.to_owned(),
            ack,
            producer: client.producer(),
            acks,
            counting: tokio::spawn(counting),
            is_hopeless,
            bar,
            started: Instant::now(),
            messages: 0,
            bytes: 0,
            last_line: None,
            gave_up: false,
            counts_duplicates: false,
        }
    }

    /// Makes a message with a known id count as a success. This is for ids that the user has asked for.
    pub(super) fn count_duplicates(&mut self) {
        self.counts_duplicates = self.ack != AckPolicy::None;
    }

    /// Sends a message whose value has `value_bytes` bytes. Returns `false` if the stream accepts no messages at
    /// all.
    pub(crate) async fn send(&mut self, message: Outgoing, value_bytes: usize) -> Result<bool, Failure> {
        self.send_line(message, value_bytes, None).await
    }

    /// Like [`Self::send`], for a message that begins in this line of the input.
    pub(super) async fn send_line(
        &mut self,
        message: Outgoing,
        value_bytes: usize,
        line: Option<u64>,
    ) -> Result<bool, Failure> {
        self.gave_up = self.is_hopeless.load(Ordering::Relaxed);
        if self.gave_up {
            return Ok(false);
        }
        let ack = self.producer.publish(&self.stream, message.ack(self.ack)).await?;
        self.messages += 1;
        self.bytes += u64::try_from(value_bytes).unwrap_or(u64::MAX);
        self.last_line = line;
        // The counting task ends only after the sender is dropped.
        let _ = self.acks.send(Sent { ack, line }).await;
        Ok(true)
    }

    /// Waits for the acks of the messages that were sent and reports the result. `stopped` is the error that ended
    /// the sending early, if there was one.
    pub(crate) async fn finish(self, stopped: Result<(), Failure>, output: &mut Output) -> Result<(), Failure> {
        drop(self.acks);
        // The counting task does not panic and is not aborted. If it did or was, no message would count as
        // acknowledged.
        let mut counted = self.counting.await.unwrap_or_default();
        self.bar.finish_and_clear();
        let rest_unsent = self.gave_up || stopped.is_err();
        counted.unacknowledged.tell(self.last_line.filter(|_| rest_unsent));
        let seconds = self.started.elapsed().max(Duration::from_nanos(1)).as_secs_f64();
        let only_ack = counted.first_ack.filter(|_| self.messages == 1);
        let view = PublishedView {
            place: only_ack.map(|ack| OffsetView { partition: ack.partition.get(), offset: ack.offset.get() }),
            published: self.messages,
            acknowledged: if self.ack == AckPolicy::None { 0 } else { counted.acknowledged },
            duplicates: Some(counted.duplicates).filter(|count| self.counts_duplicates || *count > 0),
            bytes: self.bytes,
            seconds,
            messages_per_second: per_second(counted.acknowledged, seconds),
            ack: values::ack_policy_name(self.ack),
        };
        output.result(&view, || view.text())?;
        let losses = self.producer.take_losses();
        match counted.first_error {
            Some(first) => {
                Err(Failure::NotAcknowledged { failed: counted.failed, attempted: self.messages, first, rest_unsent })
            }
            None if !losses.is_empty() => Err(Failure::AcknowledgedLost { losses }),
            None if counted.duplicates > 0 && !self.counts_duplicates => {
                stopped.and(Err(Failure::KnownIds { count: counted.duplicates }))
            }
            None => stopped,
        }
    }
}

/// Counts acks until the queue is closed.
async fn count_acks(
    mut queue: mpsc::Receiver<Sent>,
    bar: ProgressBar,
    is_hopeless: Arc<AtomicBool>,
    unacknowledged: Unacknowledged,
) -> Counted {
    let mut counted = Counted { unacknowledged, ..Counted::default() };
    while let Some(Sent { ack, line }) = queue.recv().await {
        match ack.await {
            Ok(ack) => {
                counted.acknowledged += 1;
                counted.duplicates += u64::from(ack.as_ref().is_some_and(|ack| ack.duplicate_id));
                counted.first_ack = counted.first_ack.or(ack);
            }
            Err(error) => {
                if concerns_all(&error) {
                    is_hopeless.store(true, Ordering::Relaxed);
                }
                counted.failed += 1;
                if let Some(line) = line {
                    counted.unacknowledged.add(line, error.outcome_unknown());
                }
                counted.first_error.get_or_insert(error);
            }
        }
        bar.inc(1);
    }
    counted
}

fn concerns_all(error: &PublishError) -> bool {
    matches!(
        error,
        PublishError::NotFound { .. }
            | PublishError::Readonly { .. }
            | PublishError::PermissionDenied { .. }
            | PublishError::Refused(_)
            | PublishError::Closed
    )
}

fn per_second(count: u64, seconds: f64) -> f64 {
    #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
    let count = count as f64;
    count / seconds
}

impl PublishedView {
    fn text(&self) -> String {
        if let Some(OffsetView { partition, offset }) = self.place {
            let before = if self.duplicates == Some(1) { "was there: " } else { "" };
            return format!("{before}stored in partition {partition} at offset {offset}");
        }
        let Self { published, acknowledged, bytes, seconds, messages_per_second, ack, .. } = self;
        let counts = match self.duplicates {
            Some(1) => format!("{} stored, 1 was there", HumanCount(acknowledged - 1)),
            Some(known) => format!("{} stored, {} were there", HumanCount(acknowledged - known), HumanCount(known)),
            None if *ack == "none" => format!("sent {published} messages"),
            None => format!("sent {published} messages, {acknowledged} acknowledged"),
        };
        format!("{counts} (ack: {ack}), {bytes} bytes in {seconds:.3} s, {messages_per_second:.0} messages/s")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_single_message_is_told_by_its_place() {
        let view = |place| PublishedView {
            place,
            published: 1,
            acknowledged: 1,
            duplicates: None,
            bytes: 5,
            seconds: 0.5,
            messages_per_second: 2.0,
            ack: "leader",
        };
        let placed = view(Some(OffsetView { partition: 0, offset: 17 }));
        assert_eq!(placed.text(), "stored in partition 0 at offset 17");
        let json = serde_json::to_string(&placed).unwrap();
        assert!(json.starts_with(r#"{"partition":0,"offset":17,"published":1,"#), "{json}");
        let json = serde_json::to_string(&view(None)).unwrap();
        assert!(json.starts_with(r#"{"published":1,"#), "{json}");
        let repeated = PublishedView { published: 8120, acknowledged: 8120, duplicates: Some(8120), ..view(None) };
        assert!(repeated.text().starts_with("0 stored, 8,120 were there"), "{}", repeated.text());
    }
}
