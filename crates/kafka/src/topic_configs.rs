//! Between Kafka's topic configs and the settings of streams.
//!
//! A config that has a setting is stored as that setting, so every listener shows the same value. The others are stored
//! under their Kafka names.

mod own_configs;
mod table;
#[cfg(test)]
mod tests;

use liftbridge_commitlog::KafkaRules;
use liftbridge_types::{SettingOverrides, StreamSettings};

pub(crate) use own_configs::OwnConfigs;
pub(crate) use table::ValueType;
use table::{
    AFTER_MAX, AFTER_MAX_DEFAULT, BATCH_BYTES_DEFAULT, BEFORE_MAX, CONFIGS, LOG_APPEND_TIME, MAX_MESSAGE_BYTES,
    TIMESTAMP_TYPE,
};

/// The source of a value that is set on the topic.
pub(crate) const TOPIC_SOURCE: i8 = 1;
/// The source of every other value. Tools copy only those of the first kind to other clusters.
pub(crate) const DEFAULT_SOURCE: i8 = 5;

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
        own: own.get(config.name).map(str::to_owned),
        default: config.default_value(defaults, replicas),
    };
    CONFIGS.iter().map(described).collect()
}

/// Whether only compaction removes messages. That is what `cleanup.policy=compact` means.
pub(crate) fn is_only_compacted(settings: &StreamSettings) -> bool {
    table::cleanup_policy(settings) == "compact"
}

/// What a topic accepts from producers at one moment.
#[derive(Clone, Debug)]
pub(crate) struct ProduceRules {
    pub(crate) batch_bytes_max: usize,
    pub(crate) records: KafkaRules,
    is_mirror: bool,
    expects_offsets: bool,
}

impl ProduceRules {
    /// `now` is in milliseconds since 1970.
    pub(crate) fn of(settings: &StreamSettings, now: i64, message_bytes_max: usize) -> Self {
        let configs = &settings.topic_configs;
        let first = configs.get(BEFORE_MAX).map_or(i64::MIN, |before| now.saturating_sub(before));
        let last = now.saturating_add(configs.get(AFTER_MAX).unwrap_or(AFTER_MAX_DEFAULT));
        let append_time = configs.get::<String>(TIMESTAMP_TYPE).filter(|kind| kind == LOG_APPEND_TIME).map(|_| now);
        Self {
            batch_bytes_max: configs.get(MAX_MESSAGE_BYTES).unwrap_or(BATCH_BYTES_DEFAULT),
            records: KafkaRules {
                message_bytes_max,
                needs_keys: settings.compact_enabled,
                times: first..=last,
                append_time,
                is_copy: false,
            },
            is_mirror: configs.is_mirror(),
            expects_offsets: settings.optimistic_concurrency_control,
        }
    }

    /// Why the topic takes no batch from a producer, or no copy from the bridge.
    pub(crate) fn refusal(&self, is_copy: bool) -> Option<&'static str> {
        match (is_copy, self.is_mirror) {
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
