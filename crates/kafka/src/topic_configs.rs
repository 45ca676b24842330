//! Between Kafka's topic configs and the settings of streams.
//!
//! A config that has a setting is stored as that setting, so every listener shows the same value. The others are stored
//! under their Kafka names.

mod own_configs;
mod table;
#[cfg(test)]
mod tests;

use liftbridge_commitlog::KafkaRules;
use liftbridge_types::{Codec, MESSAGE_BYTES_LIMIT, SettingOverrides, StreamSettings};

pub(crate) use own_configs::OwnConfigs;
pub(crate) use table::ValueType;
use table::{
    AFTER_MAX, AFTER_MAX_DEFAULT, BATCH_BYTES_DEFAULT, BEFORE_MAX, CLEANUP_POLICY, CONFIGS, DECOMPRESSED_BYTES_MAX,
    DIFFERENCE_MAX, LOG_APPEND_TIME, MAX_MESSAGE_BYTES, TIMESTAMP_TYPE,
};

/// The source of a value that is set on the topic.
pub(crate) const TOPIC_SOURCE: i8 = 1;
/// The source of every other value. Tools copy only those of the first kind to other clusters.
pub(crate) const DEFAULT_SOURCE: i8 = 5;

/// Kafka limits only the compressed size of a record. Here a record may expand to what gRPC clients can read, which
/// take 4 MiB by default. A larger one would stop them for good, so its topic has to allow it.
const EXPANDED_BYTES_MAX: usize = 4_000_000;

/// One config of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Described {
    pub(crate) name: &'static str,
    /// The name of its default among the configs of a broker, if tools ask for it there.
    pub(crate) broker_name: Option<&'static str>,
    pub(crate) value_type: ValueType,
    pub(crate) own: Option<String>,
    pub(crate) default: String,
}

impl Described {
    pub(crate) fn source(&self) -> i8 {
        if self.own.is_some() { TOPIC_SOURCE } else { DEFAULT_SOURCE }
    }
}

/// All configs of a stream with this many replicas.
pub(crate) fn describe(overrides: &SettingOverrides, defaults: &StreamSettings, replicas: usize) -> Vec<Described> {
    let own = OwnConfigs::of(overrides, defaults);
    let described = |config: &table::Config| Described {
        name: config.name,
        broker_name: config.broker_name,
        value_type: config.values.value_type(),
        own: own.shown(config.name).map(str::to_owned),
        default: config.default_value(defaults, replicas),
    };
    CONFIGS.iter().map(described).collect()
}

/// Whether only compaction removes messages. That is what `cleanup.policy=compact` means.
pub(crate) fn is_only_compacted(overrides: &SettingOverrides, defaults: &StreamSettings) -> bool {
    let by_settings = table::cleanup_policy(&defaults.with_overrides(overrides));
    OwnConfigs::of(overrides, defaults).get(CLEANUP_POLICY).unwrap_or(by_settings) == "compact"
}

/// What a topic accepts from producers at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ProduceRules {
    pub(crate) batch_bytes_max: usize,
    pub(crate) records: KafkaRules,
    /// The limit of the topic for one record of a compressed batch.
    pub(crate) decompressed_bytes_max: Option<usize>,
    is_mirror: bool,
    has_inflow: bool,
    expects_offsets: bool,
}

impl ProduceRules {
    /// `now` is in milliseconds since 1970.
    pub(crate) fn of(settings: &StreamSettings, now: i64, message_bytes_max: usize) -> Self {
        let configs = &settings.topic_configs;
        let limit = |name| configs.get(name).or(configs.get(DIFFERENCE_MAX));
        let first = limit(BEFORE_MAX).map_or(i64::MIN, |before| now.saturating_sub(before));
        let last = now.saturating_add(limit(AFTER_MAX).unwrap_or(AFTER_MAX_DEFAULT));
        let append_time = configs.get::<String>(TIMESTAMP_TYPE).filter(|kind| kind == LOG_APPEND_TIME).map(|_| now);
        let own_bytes_max: Option<usize> = configs.get(MAX_MESSAGE_BYTES);
        Self {
            batch_bytes_max: own_bytes_max.unwrap_or(BATCH_BYTES_DEFAULT),
            decompressed_bytes_max: configs.get(DECOMPRESSED_BYTES_MAX),
            records: KafkaRules {
                // As in Kafka, the limit of a topic wins over that of the server.
                message_bytes_max: own_bytes_max
                    .map_or(message_bytes_max, |own| own.min(MESSAGE_BYTES_LIMIT).max(message_bytes_max)),
                needs_keys: settings.compact_enabled,
                times: first..=last,
                append_time,
                is_copy: false,
            },
            is_mirror: configs.is_mirror(),
            has_inflow: configs.has_inflow(),
            expects_offsets: settings.optimistic_concurrency_control,
        }
    }

    /// The rules for the records of a batch with this codec.
    pub(crate) fn records_with(&self, codec: Codec) -> KafkaRules {
        let mut rules = self.records.clone();
        if codec != Codec::None {
            let expanded = rules.message_bytes_max.max(EXPANDED_BYTES_MAX);
            rules.message_bytes_max = self.decompressed_bytes_max.map_or(expanded, |own| own.min(MESSAGE_BYTES_LIMIT));
        }
        rules
    }

    /// Why the topic takes no batch from a producer, or no copy from the bridge.
    pub(crate) fn refusal(&self, is_copy: bool) -> Option<&'static str> {
        match (is_copy, self.is_mirror) {
            _ if self.has_inflow => Some("the topic is read-only: it is a mount, or is being restored or imported"),
            (true, true) => None,
            (true, false) => Some("the topic is no mirror any more"),
            (false, true) => {
                Some("the topic is a mirror: end that with `liftbridge-admin bridge --finish` before producing to it")
            }
            (false, false) => self
                .expects_offsets
                .then_some("the stream has optimistic concurrency control, which Kafka's producers cannot use"),
        }
    }
}
