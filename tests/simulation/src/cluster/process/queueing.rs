//! The requests of the workers of a queue, and those of its operator.

use std::time::Duration;

use liftbridge_broker::{PutQueue, PutQueueMode, StreamsChange, TakenMessage};
use liftbridge_queues::{Delivery, TakeLimits, Ticket, Verdict};
use tokio::sync::oneshot;

use super::Client;
use crate::cluster::checkers::{DeliveredMessage, RETRY, TRIES};
use crate::cluster::parcel::number_of;
use crate::cluster::words::{OPEN_MAX, OUTPUT, QUEUE, QueueTold, Said};

/// How long a take waits for a message.
const WAIT: Duration = Duration::from_millis(150);

impl Client {
    /// The metadata shows whether it has worked.
    pub(in crate::cluster) async fn create_queue(self) {
        let settings = [
            ("lock", "1s".to_owned()),
            ("tries", TRIES.to_string()),
            ("retry", format!("{}ms", RETRY.as_millis())),
            ("open-max", OPEN_MAX.to_string()),
        ];
        let request = PutQueue {
            name: QUEUE.to_owned(),
            mode: PutQueueMode::New,
            settings: settings.map(|(name, text)| (name.to_owned(), Some(text))).into(),
            streams: StreamsChange::Add(vec![OUTPUT.to_owned()]),
        };
        if let Err(error) = self.caller.put_queue(&self.broker, &request, false).await {
            tracing::debug!("the queue is not created: {error}");
        }
    }

    /// Takes messages from all leaders, as a worker without a connection.
    pub(in crate::cluster) async fn take(self, sent_at: Duration, limit: u32) {
        let Ok(taken) = self.caller.take(&self.broker, QUEUE, limit, WAIT).await else { return };
        let delivered = taken.messages.iter().map(|TakenMessage { ticket, tries, record, .. }| DeliveredMessage {
            ticket: *ticket,
            tries: *tries,
            number: number_of(&record.value).unwrap_or_default(),
        });
        self.say(Said::Queue(QueueTold::Taken { sent_at, delivered: delivered.collect() }));
    }

    /// Takes messages from this server, and stays a worker until its connection ends.
    pub(in crate::cluster) async fn work(self, sent_at: Duration, limit: u32, connection: oneshot::Receiver<()>) {
        let Ok(used) = self.caller.use_queue(&self.broker, QUEUE).await else { return };
        let Ok(worker) = self.broker.queues().join(&used, "worker") else { return };
        let want = TakeLimits { count: limit.into(), bytes: usize::MAX, takes_whole_batches: false };
        let mut delivered = Vec::new();
        for Delivery { stream_partition, batch, tries, serial, .. } in worker.take(want, WAIT).await.unwrap_or_default()
        {
            delivered.extend(batch.records().map(|record| {
                let record = record.expect("the batch was checked");
                let ticket = Ticket { queue: used.request().0.id, stream_partition, offset: record.offset, serial };
                DeliveredMessage { ticket, tries, number: number_of(&record.value).unwrap_or_default() }
            }));
        }
        let holds_messages = !delivered.is_empty();
        self.say(Said::Queue(QueueTold::Taken { sent_at, delivered }));
        if holds_messages {
            let _ = connection.await;
        }
    }

    pub(in crate::cluster) async fn settle(self, sent_at: Duration, delivered: DeliveredMessage, verdict: Verdict) {
        let Ok(used) = self.caller.use_queue(&self.broker, QUEUE).await else { return };
        let results = self.broker.queues().settle(&used, vec![(delivered.ticket, verdict.clone())]).await;
        let result = results.expect("the ticket is one of this queue")[0];
        self.say(Said::Queue(QueueTold::Settled { sent_at, delivered, verdict, result }));
    }

    pub(in crate::cluster) async fn describe_queue(self) {
        if let Ok(described) = self.caller.describe_queue(&self.broker, QUEUE).await {
            self.say(Said::Queue(QueueTold::Described(described.partitions)));
        }
    }
}
