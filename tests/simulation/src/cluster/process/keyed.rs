//! Sets and deletes the keys of a compacted stream.

use bytes::Bytes;
use liftbridge_broker::{Publish, PublishReply, Publisher};
use liftbridge_commitlog::kafka::{KafkaHead, KafkaWriter};
use liftbridge_commitlog::{KAFKA_NULL_HEADER, KAFKA_NULL_MARK, kafka_time};
use liftbridge_dice::Dice;
use liftbridge_types::{AckPolicy, Header, Message};

use super::Client;
use crate::cluster::words::Target;

/// The value of every key. It is too short to be taken for a numbered message.
const VALUE: &[u8] = b"value";
const KEY_PREFIX: &str = "key ";
/// How many of the latest keys a client chooses from when it deletes one.
const RECENT_KEYS: u64 = 8;

/// What a client does to a key.
#[derive(Clone, Copy, Debug)]
pub(in crate::cluster) enum KeyChange {
    Set(u64),
    Delete(u64),
}

impl KeyChange {
    /// Sets a new key, or deletes a recent one. No key is set twice, so a deleted one has to stay away.
    pub(in crate::cluster) fn roll(dice: &mut Dice, key_count: &mut u64) -> Self {
        if dice.percent(50) {
            return Self::Delete(key_count.saturating_sub(dice.below(RECENT_KEYS)));
        }
        *key_count += 1;
        Self::Set(*key_count)
    }

    /// Whether a record's key is one of these.
    pub(in crate::cluster) fn is_key(key: &[u8]) -> bool {
        key.starts_with(KEY_PREFIX.as_bytes())
    }

    fn key(self) -> String {
        let (Self::Set(number) | Self::Delete(number)) = self;
        format!("{KEY_PREFIX}{number}")
    }

    fn value(self) -> Option<&'static [u8]> {
        matches!(self, Self::Set(_)).then_some(VALUE)
    }
}

impl Client {
    /// Publishes the change. The rules read its outcome from the logs.
    pub(in crate::cluster) async fn change_key(self, target: Target, change: KeyChange) {
        let null = Header { name: KAFKA_NULL_HEADER.into(), value: KAFKA_NULL_MARK.into() };
        let message = Message {
            key: Some(change.key().into()),
            value: Bytes::from_static(change.value().unwrap_or_default()),
            headers: Vec::from_iter(change.value().is_none().then_some(null)),
        };
        let request =
            Publish::new(target.name.as_str().into(), target.key.partition.to_wire(), message, AckPolicy::All);
        let mut publisher = Publisher::new(self.broker.clone());
        if let Some(waiting) = publisher.publish(self.admit(request), PublishReply::calling(drop)) {
            waiting.await;
        }
        if let Some(waiting) = publisher.hand_over() {
            waiting.await;
        }
    }

    /// The same as a producer of Kafka's. Compaction treats its batches apart from the others.
    pub(in crate::cluster) async fn change_key_by_kafka(self, target: Target, change: KeyChange) {
        let mut writer = KafkaWriter::default();
        let now = kafka_time(self.broker.kafka().now());
        writer.push((0, now), (Some(change.key().as_bytes()), change.value()), std::iter::empty());
        self.produce_batch(&target, writer.finish(0, -1, KafkaHead::default()), AckPolicy::All).await;
    }
}
