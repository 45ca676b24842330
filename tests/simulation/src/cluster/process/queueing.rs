//! The requests of the workers of a queue, and those of its operator.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{
    DeadLetterCursor, DeadLetterFilter, IfGone, PutQueue, PutQueueMode, ReadDeadLetters, Replay, SeekQueue, SeekTo,
    SettleResult, StreamsChange, TakenMessage,
};
use liftbridge_queues::{Delivery, StreamPartition, TakeLimits, Ticket, Verdict, WorkerKind};
use liftbridge_types::{Offset, QueueOrder};
use tokio::sync::oneshot;

use super::Client;
use crate::cluster::checkers::{DeliveredMessage, Position, RETRY, TRIES};
use crate::cluster::parcel::number_of;
use crate::cluster::words::{OPEN_MAX, OUTPUT, PartitionKey, QUEUE, QueueTold, Said};

/// How long a take waits for a message.
pub(super) const WAIT: Duration = Duration::from_millis(150);

impl Client {
    /// The metadata shows whether it has worked.
    pub(in crate::cluster) async fn create_queue(self, order: QueueOrder) {
        let mut settings = vec![
            ("lock", "1s".to_owned()),
            ("tries", TRIES.to_string()),
            ("retry", format!("{}ms", RETRY.as_millis())),
            ("open-max", OPEN_MAX.to_string()),
        ];
        if order == QueueOrder::Key {
            settings.push(("order", "key".to_owned()));
        }
        let request = PutQueue {
            name: QUEUE.to_owned(),
            mode: PutQueueMode::New,
            settings: settings.into_iter().map(|(name, text)| (name.to_owned(), Some(text))).collect(),
            streams: StreamsChange::Add(vec![OUTPUT.to_owned()]),
        };
        if let Err(error) = self.caller.put_queue(&self.broker, &request, false).await {
            tracing::debug!("the queue is not created: {error}");
        }
    }

    /// Takes messages from all leaders, as a worker without a connection.
    pub(in crate::cluster) async fn take(self, sent_at: Duration, limit: u32) {
        let Ok(taken) = self.caller.take(&self.broker, QUEUE, limit, WAIT).await else { return };
        let delivered = taken.messages.iter().map(|TakenMessage { ticket, tries, record, .. }| {
            DeliveredMessage::with_ticket(*ticket, *tries, number_of(&record.value).unwrap_or_default())
        });
        self.say(Said::Queue(QueueTold::Taken { sent_at, delivered: delivered.collect() }));
    }

    /// Takes messages from this server, and stays a worker until its connection ends.
    pub(in crate::cluster) async fn work(
        self,
        sent_at: Duration,
        kind: WorkerKind,
        limit: u32,
        connection: oneshot::Receiver<()>,
    ) {
        let Ok(used) = self.caller.use_queue(&self.broker, QUEUE).await else { return };
        let Ok(worker) = self.broker.queues().join(&used, "worker", kind) else { return };
        let want = TakeLimits { count: limit.into(), bytes: usize::MAX, takes_whole_batches: false };
        let mut delivered = Vec::new();
        for Delivery { stream_partition, batch, tries, serial, .. } in worker.take(want, WAIT).await.unwrap_or_default()
        {
            delivered.extend(batch.records().map(|record| {
                let record = record.expect("the batch was checked");
                let ticket = Ticket { queue: used.request().0.id, stream_partition, offset: record.offset, serial };
                DeliveredMessage::with_ticket(ticket, tries, number_of(&record.value).unwrap_or_default())
            }));
        }
        let holds_messages = !delivered.is_empty();
        self.say(Said::Queue(QueueTold::Taken { sent_at, delivered }));
        if holds_messages {
            let _ = connection.await;
        }
    }

    pub(in crate::cluster) async fn settle(&self, ticket: Ticket, verdict: &Verdict) -> Option<SettleResult> {
        let used = self.caller.use_queue(&self.broker, QUEUE).await.ok()?;
        let results = self.broker.queues().settle(&used, vec![(ticket, verdict.clone())]).await;
        Some(results.expect("the ticket is one of this queue")[0])
    }

    pub(in crate::cluster) async fn describe_queue(self, sent_at: Duration) {
        if let Ok(described) = self.caller.describe_queue(&self.broker, QUEUE).await {
            self.say(Said::Queue(QueueTold::Described { sent_at, partitions: described.partitions }));
        }
    }

    /// Replays the dead letter at this offset, which is about the message `number`.
    pub(in crate::cluster) async fn replay(self, sent_at: Duration, letter: Offset, number: u64) {
        let Some(queue) = self.broker.queues().known(QUEUE) else { return };
        let filter = DeadLetterFilter { offset: Some(letter), ..DeadLetterFilter::default() };
        let mut next = Some(DeadLetterCursor::default());
        while let Some(from) = next {
            let letters = ReadDeadLetters { queue: Arc::clone(&queue), filter, from };
            let request = Replay { letters, if_gone: IfGone::Keep };
            let Ok(part) = self.caller.replay(&self.broker, request).await else { return };
            if part.replayed_count > 0 {
                return self.say(Said::Queue(QueueTold::Replayed { sent_at, number }));
            }
            next = part.next;
        }
        self.say(Said::Queue(QueueTold::NothingToReplay));
    }

    pub(in crate::cluster) async fn seek_queue(self, position: Position) {
        let Some(queue) = self.broker.queues().known(QUEUE) else { return };
        let PartitionKey { stream, partition } = position.partition;
        let to = SeekTo::Offsets([(StreamPartition { stream, partition }, position.offset)].into());
        match self.caller.seek_queue(&self.broker, SeekQueue { queue, stream: None, partition: None, to }).await {
            Ok(_) => self.say(Said::Queue(QueueTold::SeekConfirmed)),
            Err(error) => tracing::debug!("the queue is not moved: {error}"),
        }
    }
}
