//! Consumers that follow every partition during the whole run, through leaders and through in-sync replicas. They
//! note the messages that they get. The checker later tests whether these are still stored.

use std::sync::Arc;

use futures_util::StreamExt as _;
use liftbridge_client::{Client, Offset, PartitionId, Start, Subscribe};
use parking_lot::Mutex;
use tokio::task::JoinSet;

use super::read_back::Record;
use super::workload::{Load, RETRY_EVERY, every};

/// The messages that the consumers got, by partition.
#[derive(Debug)]
pub(super) struct Readers {
    seen: Arc<Mutex<Vec<Vec<Record>>>>,
    tasks: JoinSet<()>,
}

impl Readers {
    /// Starts a consumer for each partition. Every other one reads from in-sync replicas.
    pub(super) fn start(client: &Client, load: &Load) -> Self {
        let count = usize::try_from(load.partitions).expect("there are few partitions");
        let seen = Arc::new(Mutex::new(vec![Vec::new(); count]));
        let mut tasks = JoinSet::new();
        for partition in 0..load.partitions {
            let reader = follow(client.clone(), load.clone(), partition, Arc::clone(&seen));
            tasks.spawn(reader);
        }
        Self { seen, tasks }
    }

    /// The messages that the consumers have got so far.
    pub(super) fn seen(&self) -> Vec<Vec<Record>> {
        self.seen.lock().clone()
    }

    /// Ends the consumers, and returns the messages that they got.
    pub(super) async fn finish(mut self) -> Vec<Vec<Record>> {
        self.tasks.shutdown().await;
        std::mem::take(&mut *self.seen.lock())
    }
}

/// Follows a partition without end. When a subscription fails, the next one begins after the last message.
async fn follow(client: Client, load: Load, partition: u32, seen: Arc<Mutex<Vec<Vec<Record>>>>) {
    let place = PartitionId::new(partition).expect("partition numbers are small");
    let index = usize::try_from(partition).expect("partition numbers are small");
    let mut next = 0;
    let mut trying = every(RETRY_EVERY);
    loop {
        let from = Subscribe::new(&load.stream).partition(place).start(Start::Offset(Offset::new(next)));
        let from = if partition % 2 == 1 { from.read_isr_replica() } else { from };
        match client.subscribe(from).await {
            Ok(mut messages) => {
                while let Some(message) = messages.next().await {
                    match message {
                        Ok(message) => {
                            let record = Record::from(&message);
                            next = record.offset + 1;
                            seen.lock()[index].push(record);
                        }
                        Err(error) => load.ledger.failed(&format!("reader: {error}")),
                    }
                }
            }
            Err(error) => load.ledger.failed(&format!("reader: {error}")),
        }
        // Without this pause, a subscription that is refused at once would be repeated in a tight loop.
        trying.tick().await;
    }
}
