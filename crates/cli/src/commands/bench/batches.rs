//! The publishers and readers of a measurement with `--batches`. This program encodes and decodes whole batches itself,
//! as other programs do with the Rust client.

use std::sync::Arc;
use std::time::Instant;

use liftbridge_client::{
    Client, PartitionId, PendingAck, PublishError, Record, StreamProducer, Subscribe, SubscribeError,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use crate::commands::bench::latency::Latencies;
use crate::commands::bench::load::{Budget, Load, Outcome};
use crate::failure::Failure;

/// How many messages are taken from the budget, and timed, together. Looking at the clock costs as much as publishing a
/// message.
const TOGETHER: usize = 64;
/// How many such groups may wait for their acks.
const GROUPS_MAX: usize = 2048;

/// Messages that were sent together, at this time.
type Sent = (Instant, Vec<PendingAck>);

/// Publishes messages as fast as the producers take them. Each publisher has a producer of its own, and sends each
/// message to the next one of the `partitions`.
pub(super) async fn publish(load: &Load, clients: &[Client], partitions: u32) -> Result<Outcome, Failure> {
    let budget = Arc::new(Budget::new(load.extent));
    let mut publishers = JoinSet::new();
    for (_, client) in (0..load.publishers).zip(clients.iter().cycle()) {
        let producer = client.producer_for(&load.stream).ack(load.ack).build().await?;
        let (load, budget) = (load.clone(), Arc::clone(&budget));
        publishers.spawn(async move {
            let (acks, queue) = mpsc::channel(GROUPS_MAX);
            let (sent, outcome) = tokio::join!(send(&load, (&producer, partitions), &budget, acks), time_acks(queue));
            outcome.of_sent(sent)
        });
    }
    let mut total = Outcome::default();
    publishers.join_all().await.into_iter().for_each(|outcome| total.add(outcome));
    Ok(total)
}

async fn send(
    load: &Load,
    (producer, partitions): (&StreamProducer, u32),
    budget: &Budget,
    acks: mpsc::Sender<Sent>,
) -> Result<u64, (u64, PublishError)> {
    let mut sent = 0;
    let mut turns = (0..partitions).filter_map(PartitionId::new).cycle();
    loop {
        let count = budget.take_up_to(TOGETHER);
        if count == 0 {
            return Ok(sent);
        }
        let begun = Instant::now();
        let mut pending = Vec::with_capacity(count);
        for _ in 0..count {
            let record = Record::new(&load.value).partition(turns.next().unwrap_or_default());
            pending.push(producer.send(record).await.map_err(|error| (sent, error))?);
            sent += 1;
        }
        if acks.send((begun, pending)).await.is_err() {
            return Ok(sent);
        }
    }
}

/// Waits for the acks in the order of the messages.
async fn time_acks(mut queue: mpsc::Receiver<Sent>) -> Outcome {
    let mut outcome = Outcome::default();
    while let Some((begun, pending)) = queue.recv().await {
        for ack in pending {
            match ack.await {
                Ok(_) => outcome.acknowledged += 1,
                Err(error) => {
                    outcome.first_error.get_or_insert(error);
                }
            }
        }
        outcome.latencies.record(begun.elapsed());
    }
    outcome
}

/// What readers got.
#[derive(Debug)]
pub(super) struct Read {
    pub(super) messages: u64,
    pub(super) bytes: u64,
    pub(super) latencies: Latencies,
}

/// A client, and its request for each partition.
pub(super) type Subscriber = (Client, Vec<Subscribe>);

/// Each subscriber reads its partitions in turn, `count` messages altogether.
pub(super) async fn read(subscribers: Vec<Subscriber>, count: u64) -> Result<Read, Failure> {
    let mut tasks = JoinSet::new();
    for subscriber in subscribers {
        tasks.spawn(read_some(subscriber, count));
    }
    let mut total = Read { messages: 0, bytes: 0, latencies: Latencies::new() };
    for read in tasks.join_all().await {
        let (messages, bytes) = read?;
        total.messages += messages;
        total.bytes += bytes;
    }
    Ok(total)
}

async fn read_some((client, partitions): Subscriber, count: u64) -> Result<(u64, u64), Failure> {
    let (mut messages, mut bytes) = (0, 0);
    for asked in partitions {
        let mut reader = match client.read(asked).await {
            Err(SubscribeError::NothingToRead { .. }) => continue,
            opened => opened?,
        };
        while messages < count
            && let Some(batch) = reader.next().await.transpose()?
        {
            for record in &batch {
                messages += 1;
                bytes += record.value().len() as u64;
            }
        }
    }
    Ok((messages, bytes))
}
