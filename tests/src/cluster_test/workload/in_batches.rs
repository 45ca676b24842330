//! A publisher that encodes batches for all partitions, by key. Its producer sends batches again that were certainly
//! not stored, and no others.

use std::time::Duration;

use liftbridge_client::{AckPolicy, Compression, Record, StreamProducer, partition_of_key};
use tokio::task::JoinSet;

use super::{Load, RETRY_EVERY, every, reason};
use crate::cluster_test::message_id::MessageId;
use crate::dice::Dice;

/// The time from one burst to the next.
const PAUSE: Duration = Duration::from_millis(100);
/// The most messages in a burst.
const BURST_MAX: u64 = 40;
/// A few messages fill a batch, so that a partition has several batches under way when a fault comes.
const BATCH_BYTES: usize = 2048;
/// For how long a batch is sent again. This outlasts the election of a leader.
const GIVE_UP_AFTER: Duration = Duration::from_secs(5);

/// Publishes bursts until the load is over, and ends when all messages are answered.
pub(super) async fn run(load: Load, publisher: u16, compression: Compression) {
    let Some(producer) = producer(&load, publisher, compression).await else { return };
    let mut dice = Dice::new(load.seed ^ u64::from(publisher));
    let mut pause = every(PAUSE);
    let mut answers = JoinSet::new();
    let mut sequence = 0;
    while !load.is_over() {
        pause.tick().await;
        for _ in 0..=dice.below(BURST_MAX) {
            let id = MessageId { publisher, sequence, attempt: 0 };
            sequence += 1;
            let (key, value, sent) = (id.key(), id.value(), load.ledger.now());
            let answer = producer.send(Record::new(&value).key(&key)).await;
            // The checker looks for the message in the partition of its key, whatever the ack says.
            let partition = partition_of_key(key.as_bytes(), load.partitions);
            let partition = usize::try_from(partition.get()).expect("partition numbers are small");
            let ledger = load.ledger.clone();
            answers.spawn(async move {
                match async { answer?.await }.await {
                    Ok(stored) => ledger.acked(partition, id, stored.offset.get(), sent),
                    Err(error) => ledger.failed(&format!("batch, {}", reason(&error))),
                }
            });
        }
        while answers.try_join_next().is_some() {}
    }
    answers.join_all().await;
}

/// `None` if the load is over before any server describes the stream.
async fn producer(load: &Load, publisher: u16, compression: Compression) -> Option<StreamProducer> {
    let builder = load.client(publisher).await?.producer_for(&load.stream).ack(AckPolicy::All);
    let builder = builder.compression(compression).batch_bytes(BATCH_BYTES).give_up_after(GIVE_UP_AFTER);
    let mut trying = every(RETRY_EVERY);
    while !load.is_over() {
        match builder.clone().build().await {
            Ok(producer) => return Some(producer),
            Err(error) => load.ledger.failed(&reason(&error)),
        }
        trying.tick().await;
    }
    None
}
