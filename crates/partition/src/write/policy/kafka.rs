//! What a stream accepts in Kafka's format. Its topic configs decide, as they do in Kafka.

use liftbridge_commitlog::kafka::{KafkaBatch, KafkaBatchError};
use liftbridge_commitlog::{Content, EncodedBatch, KafkaRules};
use liftbridge_types::{Codec, MESSAGE_BYTES_LIMIT, Offset, StreamSettings};
use thiserror::Error;

use super::delays::ignore_in_kafka_batch;
use super::{CheckedBatch, DelayRules, IfBadDelay, RefusedMessage, StreamPolicy, Writer};

/// The topic configs that limit batches, and their defaults.
#[allow(missing_docs, reason = "Kafka's manual explains them")]
pub mod topic_config {
    pub const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
    pub const BATCH_BYTES_DEFAULT: usize = 1_048_588;
    pub const DECOMPRESSED_BYTES_MAX: &str = "max.decompressed.message.bytes";
    pub const AFTER_MAX: &str = "message.timestamp.after.max.ms";
    pub const AFTER_MAX_DEFAULT: i64 = 3_600_000;
    pub const BEFORE_MAX: &str = "message.timestamp.before.max.ms";
    /// Kafka 3 has it in place of the limits before and after.
    pub const DIFFERENCE_MAX: &str = "message.timestamp.difference.max.ms";
    pub const TIMESTAMP_TYPE: &str = "message.timestamp.type";
    pub const LOG_APPEND_TIME: &str = "LogAppendTime";
}

/// Kafka limits only the compressed size of a record. Here a record may expand to what gRPC clients can read, which
/// take 4 MiB by default. A larger one would stop them for good, so its topic has to allow it.
pub(super) const EXPANDED_BYTES_MAX: usize = 4_000_000;
/// The most records that a refusal names.
const OFFENCES_MAX: usize = 1000;

/// Why a stream does not take a batch in Kafka's format.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KafkaRefusal {
    /// The stream takes nothing from this writer.
    #[error("{0}")]
    Writer(&'static str),
    /// A switch moves the writers. The producer should try again, because its address may soon lead to the new source.
    #[error("a switch moves the writers of the topic: produce to the cluster in which it is writable")]
    Switch,
    /// The batch is too large as it was sent.
    #[error("the batch has {bytes} bytes, and `max.message.bytes` is {limit}")]
    BatchTooLarge {
        /// Its size.
        bytes: usize,
        /// The limit.
        limit: usize,
    },
    /// A record of a compressed batch exceeds the limit of its topic.
    #[error("{0}: see `max.decompressed.message.bytes`")]
    Expanded(KafkaBatchError),
    /// The stream does not take one of its messages.
    #[error(transparent)]
    Message(#[from] RefusedMessage),
    /// These messages do not fit the stream's schema, or cannot be checked now. There is at least one.
    #[error("{}", .0.first().map(ToString::to_string).unwrap_or_default())]
    Schema(Vec<RefusedMessage>),
    /// The batch or a record is wrong.
    #[error("{first}")]
    Records {
        /// The first fault.
        first: KafkaBatchError,
        /// The records that lack a key or have a wrong time.
        offences: Vec<KafkaBatchError>,
    },
}

/// The topic configs as numbers. Times are milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KafkaLimits {
    batch_bytes_max: Option<usize>,
    decompressed_bytes_max: Option<usize>,
    before_max: Option<i64>,
    after_max: i64,
    has_append_time: bool,
    needs_keys: bool,
}

impl KafkaLimits {
    pub(super) fn of(settings: &StreamSettings) -> Self {
        use topic_config as config;
        let configs = &settings.topic_configs;
        let time_limit = |name| configs.get(name).or(configs.get(config::DIFFERENCE_MAX));
        Self {
            batch_bytes_max: configs.get(config::MAX_MESSAGE_BYTES),
            decompressed_bytes_max: configs.get(config::DECOMPRESSED_BYTES_MAX),
            before_max: time_limit(config::BEFORE_MAX),
            after_max: time_limit(config::AFTER_MAX).unwrap_or(config::AFTER_MAX_DEFAULT),
            has_append_time: configs
                .get::<String>(config::TIMESTAMP_TYPE)
                .is_some_and(|it| it == config::LOG_APPEND_TIME),
            needs_keys: settings.compact_enabled,
        }
    }
}

impl StreamPolicy {
    /// Checks a batch in Kafka's format. `now` is in milliseconds since 1970. `look` gets each new message.
    ///
    /// # Errors
    /// See [`KafkaRefusal`].
    pub fn check_kafka(
        &self,
        batch: &KafkaBatch,
        writer: Writer,
        now: i64,
        delays: DelayRules,
        if_bad_delay: IfBadDelay,
        mut look: impl FnMut(u32, Content<'_>),
    ) -> Result<CheckedBatch, KafkaRefusal> {
        // The switch waits for open transactions, so their producers have to give up.
        if self.switch_phase.is_some() && writer == Writer::Client && !batch.head().is_transactional {
            return Err(KafkaRefusal::Switch);
        }
        self.refusal_of(writer).map_or(Ok(()), |text| Err(KafkaRefusal::Writer(text)))?;
        let limit = self.kafka.batch_bytes_max.unwrap_or(topic_config::BATCH_BYTES_DEFAULT);
        if writer == Writer::Client && batch.wire_bytes() > limit {
            return Err(KafkaRefusal::BatchTooLarge { bytes: batch.wire_bytes(), limit });
        }
        let rules = self.kafka_rules(batch.head().codec, now);
        let refusal = |first: KafkaBatchError| match first {
            KafkaBatchError::TooLarge { limit, .. } if Some(limit) == self.kafka.decompressed_bytes_max => {
                KafkaRefusal::Expanded(first)
            }
            _ => {
                let offences = first.record_index().map(|_| rules.offences(batch, OFFENCES_MAX)).unwrap_or_default();
                KafkaRefusal::Records { first, offences }
            }
        };
        let mut content = self.content;
        content.bytes_max = rules.message_bytes_max;
        if rules.is_copy {
            let encoded = EncodedBatch::of_kafka(batch, &rules).map_err(refusal)?;
            let expected_offset = Some(Offset::new(batch.base_offset.cast_unsigned()));
            return Ok(CheckedBatch { encoded, writer, expected_offset, ignored_delay_count: 0 });
        }
        let mut ignored = Vec::new();
        let note_and_look = |index, message: Content<'_>| {
            if if_bad_delay == IfBadDelay::Ignore && delays.check(message).is_err() {
                ignored.push(index);
            }
            look(index, message);
        };
        let refusing = (if_bad_delay == IfBadDelay::Refuse).then_some(delays);
        let mut encoded = content.check_each(refusing, note_and_look, |inspect| {
            EncodedBatch::of_kafka_and_inspect(batch, &rules, inspect).map_err(refusal)
        })?;
        if !ignored.is_empty() {
            let renamed = ignore_in_kafka_batch(batch, &ignored, rules.plain_bytes_max()).map_err(refusal)?;
            encoded = EncodedBatch::of_kafka_and_inspect(&renamed, &rules, &mut |_, _| {}).map_err(refusal)?;
        }
        Ok(CheckedBatch { encoded, writer, expected_offset: None, ignored_delay_count: ignored.len() as u64 })
    }

    /// The rules for the records of a batch with this codec.
    pub fn kafka_rules(&self, codec: Codec, now: i64) -> KafkaRules {
        if self.writer != Writer::Client {
            // The source has accepted a copy, whatever the rules of this topic are.
            let times = i64::MIN..=i64::MAX;
            let message_bytes_max = MESSAGE_BYTES_LIMIT;
            return KafkaRules { message_bytes_max, needs_keys: false, times, append_time: None, is_copy: true };
        }
        let limits = &self.kafka;
        // As in Kafka, the limit of a topic wins over that of the server.
        let plain_max = limits.batch_bytes_max.unwrap_or(0).min(MESSAGE_BYTES_LIMIT).max(self.content.bytes_max);
        let message_bytes_max = match limits.decompressed_bytes_max {
            _ if codec == Codec::None => plain_max,
            Some(own) => own.min(MESSAGE_BYTES_LIMIT),
            None => plain_max.max(EXPANDED_BYTES_MAX),
        };
        let first = limits.before_max.map_or(i64::MIN, |before| now.saturating_sub(before));
        KafkaRules {
            message_bytes_max,
            needs_keys: limits.needs_keys,
            times: first..=now.saturating_add(limits.after_max),
            append_time: limits.has_append_time.then_some(now),
            is_copy: false,
        }
    }

    pub(super) fn refusal_of(&self, writer: Writer) -> Option<&'static str> {
        match (self.writer, writer) {
            (Writer::Inflow | Writer::Merge(_), _) => {
                Some("the topic is read-only: it is a mount, mirrors another cluster, or is being restored or imported")
            }
            (Writer::Mirror, Writer::Mirror) => None,
            (Writer::Mirror, _) => {
                Some("the topic is a mirror: end that with `liftbridge-admin bridge --finish` before producing to it")
            }
            (Writer::Client, Writer::Client) => self
                .has_concurrency_control
                .then_some("the stream has optimistic concurrency control, which Kafka's producers cannot use"),
            (Writer::Client, _) => Some("the topic is no mirror any more"),
        }
    }
}
