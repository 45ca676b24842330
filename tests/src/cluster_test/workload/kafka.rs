//! Publishers that speak Kafka's protocol, with `acks=all`. Each has one partition, and repeats a batch until it is
//! acknowledged.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::future::join_all;
use liftbridge_commitlog::kafka::{KafkaBatch, KafkaHead, KafkaProducer, KafkaWriter};
use liftbridge_dice::Dice;
use liftbridge_types::Codec;
use tokio::time::Instant;

use super::once::TIMEOUT;
use super::{KAFKA_PUBLISHER, Load, Once, RETRY_EVERY, every};
use crate::cluster_test::kafka::{KafkaPartition, Setback};
use crate::cluster_test::ledger::AckedOffset;
use crate::cluster_test::message_id::MessageId;

/// The time from one batch to the next.
const PAUSE: Duration = Duration::from_millis(50);
/// The most messages in a batch.
const BATCH_MAX: u64 = 4;
const CODECS: [Codec; 4] = [Codec::None, Codec::Lz4, Codec::Snappy, Codec::Zstd];
/// The percentage of batches that are sent again although nothing has failed.
const REPEATED_PERCENT: u64 = 5;

/// A batch with the ids of its messages.
struct Batch {
    ids: Vec<MessageId>,
    encoded: KafkaBatch,
}

struct Publisher {
    load: Load,
    number: u16,
    partition: usize,
    client: KafkaPartition,
    dice: Dice,
    /// The number of messages so far.
    count: u32,
    /// Whether a request has failed since this was last reset.
    had_setback: bool,
}

/// Publishes without idempotence until the load is over. Each try has new ids, because the one before may be stored.
pub(super) async fn run(load: Load, partition: usize) {
    let mut publisher = Publisher::new(load, KAFKA_PUBLISHER, partition);
    let mut pause = every(PAUSE);
    while !publisher.load.is_over() {
        pause.tick().await;
        let (batch, sent) = (publisher.next_batch(None), publisher.load.ledger.now());
        match publisher.client.produce(&batch.encoded).await {
            Ok(first) => {
                for (id, offset) in batch.ids.into_iter().zip(first..) {
                    publisher.load.ledger.acked(partition, id, offset, sent);
                }
            }
            Err(setback) => publisher.note(&setback),
        }
    }
}

/// Runs an idempotent producer for each partition.
pub(super) async fn run_idempotent(load: Load) {
    join_all((0..load.partitions as usize).map(|partition| produce_idempotently(load.clone(), partition))).await;
}

/// Publishes as an idempotent producer until the load is over.
///
/// Kafka's answer does not say whether a batch was a repetition. So after a failure the producer also repeats a batch
/// whose offset it knows, as if that ack had been lost. The leader may be another one by then, and must name the same
/// offset.
async fn produce_idempotently(load: Load, partition: usize) {
    let mut publisher = Publisher::new(load, Once::Kafka.number(), partition);
    let Some(id) = publisher.until_answered(KafkaPartition::new_producer_id).await else { return };
    let mut pause = every(PAUSE);
    let mut before: Option<(Batch, u64)> = None;
    while !publisher.load.is_over() {
        pause.tick().await;
        let producer = KafkaProducer { id, epoch: 0, base_sequence: publisher.count.cast_signed() };
        let (batch, sent) = (publisher.next_batch(Some(producer)), publisher.load.ledger.now());
        let Some(first) = publisher.store(&batch).await else { return };
        for (&id, offset) in batch.ids.iter().zip(first..) {
            publisher.load.ledger.answered(partition, id, sent, Ok(AckedOffset { offset, is_duplicate: false }));
        }
        let is_repeated = std::mem::take(&mut publisher.had_setback) || publisher.dice.percent(REPEATED_PERCENT);
        if let Some((before, offset)) = before.replace((batch, first)).filter(|_| is_repeated) {
            let Some(again) = publisher.store(&before).await else { return };
            publisher.load.ledger.kafka_repeated(partition, &before.ids, offset, again);
        }
    }
}

impl Publisher {
    fn new(load: Load, number: u16, partition: usize) -> Self {
        let client = KafkaPartition::new(&load.kafka_servers, &load.stream, partition);
        let dice = Dice::new(load.seed ^ (u64::from(number) << 8) ^ partition as u64);
        Self { load, number, partition, client, dice, count: 0, had_setback: false }
    }

    fn next_batch(&mut self, producer: Option<KafkaProducer>) -> Batch {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("it is after 1970").as_millis();
        let now = i64::try_from(now).expect("a time fits");
        let last_offset_delta = u32::try_from(self.dice.below(BATCH_MAX)).expect("it is small");
        let partition = u32::try_from(self.partition).expect("there are few partitions");
        let (mut writer, mut ids) = (KafkaWriter::default(), Vec::new());
        for delta in 0..=last_offset_delta {
            // The publishers of all partitions have one number, and take turns with its sequences.
            let sequence = self.count * self.load.partitions + partition;
            let id = MessageId { publisher: self.number, sequence, attempt: 0 };
            writer.push((delta, now), (Some(id.key().as_bytes()), Some(&id.value())), std::iter::empty());
            ids.push(id);
            self.count += 1;
        }
        let codec = CODECS[self.dice.index(CODECS.len())];
        let head = KafkaHead { codec, last_offset_delta, producer, ..KafkaHead::default() };
        Batch { ids, encoded: writer.finish(0, -1, head) }
    }

    async fn store(&mut self, batch: &Batch) -> Option<u64> {
        let encoded = batch.encoded.clone();
        self.until_answered(async move |client: &mut KafkaPartition| client.produce(&encoded).await).await
    }

    /// Repeats a request. `None` if it has failed for longer than any fault lasts, which fails the run.
    async fn until_answered<T>(
        &mut self,
        request: impl AsyncFnOnce(&mut KafkaPartition) -> Result<T, Setback> + Clone,
    ) -> Option<T> {
        let (mut trying, began) = (every(RETRY_EVERY), Instant::now());
        loop {
            trying.tick().await;
            match request.clone()(&mut self.client).await {
                Ok(answer) => return Some(answer),
                Err(setback) if began.elapsed() > TIMEOUT => {
                    let whose = format!("the producer of partition {}", self.partition);
                    self.load.ledger.kafka_misled(format!("{whose} still gets {setback} after {TIMEOUT:?}"));
                    return None;
                }
                Err(setback) => self.note(&setback),
            }
        }
    }

    fn note(&mut self, setback: &Setback) {
        self.had_setback = true;
        let place = || format!("message {} of {} for partition {}", self.count, self.number, self.partition);
        self.load.ledger.kafka_failed("producer", setback, place);
    }
}
