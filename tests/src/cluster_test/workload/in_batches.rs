//! A publisher that encodes batches for all partitions, by key. Its producer sends batches again that were certainly
//! not stored. An idempotent one also repeats those with an unknown outcome.

use std::time::Duration;

use liftbridge_client::{AckPolicy, Compression, Record, StreamProducer, StreamProducerBuilder};
use liftbridge_dice::Dice;
use tokio::task::JoinSet;

use super::{Load, RETRY_EVERY, SetUp, every, reason};
use crate::cluster_test::message_id::MessageId;

/// The time from one burst to the next.
const PAUSE: Duration = Duration::from_millis(100);
/// The most messages in a burst.
const BURST_MAX: u64 = 40;
/// A few messages fill a batch, so that a partition has several batches under way when a fault comes.
const BATCH_BYTES: usize = 2048;

/// Publishes bursts until the load is over, and ends when all messages are answered.
pub(super) async fn run(load: Load, publisher: u16, set_up: SetUp, compression: Compression, give_up_after: Duration) {
    let Some(client) = load.client(publisher, set_up).await else { return };
    let builder = client.producer_for(&load.stream).ack(AckPolicy::All);
    let builder = builder.compression(compression).batch_bytes(BATCH_BYTES).give_up_after(give_up_after);
    let Some(producer) = build(&load, builder).await else { return };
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
            let (ledger, partition) = (load.ledger.clone(), load.partition_of(id));
            answers.spawn(async move {
                let answer = async { answer?.await }.await;
                ledger.answered(partition, id, sent, answer.map(Into::into));
            });
        }
        while answers.try_join_next().is_some() {}
    }
    answers.join_all().await;
    load.ledger.lost(publisher, producer.take_losses());
}

/// `None` if the load is over before any server describes the stream.
async fn build(load: &Load, builder: StreamProducerBuilder) -> Option<StreamProducer> {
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
