//! The rows of the table of stream settings. The parent module says how to add one.

use std::time::Duration;

use super::definition::{Field, Mirror, SettingDefinition, SettingSection, Shown, Storage};
use super::kind::SettingKind;
use super::value::{FieldType, Value};
use crate::key_hash::KeyHash;
use crate::schema_settings::SchemaSettings;
use crate::stream_settings::{StreamSetting, StreamSettings};
use crate::topic_configs::TopicConfigs;

/// The storage of a setting whose field has the same name in `SettingOverrides` and in `StreamSettings`.
macro_rules! field {
    ($setting:ident, $field:ident) => {
        field!($setting, $field, |applied| Some(applied.$field.into_value()))
    };
    ($setting:ident, $field:ident, $applied:expr) => {
        Storage::Field(Field {
            setting: StreamSetting::$setting,
            get: |own| own.$field.map(FieldType::into_value),
            set: |own, value| own.$field = value.and_then(FieldType::from_value),
            applied: $applied,
        })
    };
}

/// The topic configs without a row that a mirror does not get from its source. It gets all others.
pub(super) const CONFIGS_OF_EACH_CLUSTER: [&str; 5] = [
    TopicConfigs::MIRROR,
    TopicConfigs::INFLOW,
    TopicConfigs::LOCAL_RETENTION_BYTES,
    SchemaSettings::OTHER_REGISTRIES,
    "remote.log.copy.disable",
];

const CHECKS: &[&str] = &["off", "id", "full", "plain"];

/// Confluent's and Redpanda's configs can set the checks, too.
fn checks(applied: &StreamSettings) -> SchemaSettings {
    SchemaSettings::of(&applied.topic_configs)
}

fn has_delete_retention(applied: &StreamSettings) -> bool {
    applied.compact_enabled && applied.topic_configs.delete_retention().is_some()
}

fn delete_retention(applied: &StreamSettings) -> Value {
    let configs = &applied.topic_configs;
    match (configs.delete_retention(), configs.duration(TopicConfigs::DELETE_RETENTION)) {
        (Some(time), _) => Value::Duration(time.max(Duration::from_millis(1))),
        (None, stored) => {
            let stored = SettingKind::Duration.print(Value::Duration(stored.unwrap_or_default()));
            Value::Text(format!("{stored} (no effect until it is set again)"))
        }
    }
}

/// The rows with a field come first, in the order of [`StreamSetting`].
pub(super) const SETTINGS: &[SettingDefinition] = &[
    SettingDefinition {
        name: "retention-max-bytes",
        help: "Most bytes a partition keeps, as in 10GiB; 0 lifts the limit.",
        section: SettingSection::General,
        kind: SettingKind::Size,
        kafka_config: Some("retention.bytes"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(RetentionMaxBytes, retention_max_bytes),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "retention-max-messages",
        help: "Most messages a partition keeps; 0 lifts the limit.",
        section: SettingSection::General,
        kind: SettingKind::Count,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(RetentionMaxMessages, retention_max_messages),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "retention-max-age",
        help: "How long messages are kept, as in 7days; 0 lifts the limit.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: Some("retention.ms"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(RetentionMaxAge, retention_max_age),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "cleaner-interval",
        help: "How often retention runs, as in 5min; at least 1 s.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(CleanerInterval, cleaner_interval),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "segment-max-bytes",
        help: "Size at which a new log file is begun, as in 256MiB.",
        section: SettingSection::General,
        kind: SettingKind::Size,
        kafka_config: Some("segment.bytes"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(SegmentMaxBytes, segment_max_bytes),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "segment-max-age",
        help: "Age at which a new log file is begun, as in 1day.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: Some("segment.ms"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(SegmentMaxAge, segment_max_age),
        shown: Shown::Computed(|applied| applied.applied_segment_max_age().into_value()),
    },
    SettingDefinition {
        name: "compact-max-goroutines",
        help: "Has no effect: the server's `streams.compact.max.goroutines` decides.",
        section: SettingSection::General,
        kind: SettingKind::Count,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(CompactMaxGoroutines, compact_max_goroutines, |_| None),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "compact-enabled",
        help: "Keep only the newest message of each key.",
        section: SettingSection::General,
        kind: SettingKind::Flag,
        kafka_config: Some("cleanup.policy"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(CompactEnabled, compact_enabled),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "auto-pause-time",
        help: "Pause a partition after so long without a publish, as in 1h; 0 never does.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(AutoPauseTime, auto_pause_time),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "auto-pause-disable-if-subscribers",
        help: "Do not pause a partition by itself while it is being read.",
        section: SettingSection::General,
        kind: SettingKind::Flag,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(AutoPauseDisableIfSubscribers, auto_pause_disable_if_subscribers),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "min-isr",
        help: "Fewest in-sync replicas that may commit a message; 0 goes by the server, whose default is a majority.",
        section: SettingSection::General,
        kind: SettingKind::Replicas,
        kafka_config: Some("min.insync.replicas"),
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(MinIsr, min_isr),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "optimistic-concurrency-control",
        help: "Refuse publishes that do not name the offset they expect.",
        section: SettingSection::General,
        kind: SettingKind::Flag,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(OptimisticConcurrencyControl, optimistic_concurrency_control),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "encryption",
        help: "Encrypt messages at rest.",
        section: SettingSection::General,
        kind: SettingKind::Flag,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(Encryption, encryption),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "compression",
        help: "Compress messages at rest and between servers: none, snappy, lz4, gzip or zstd, the last two also with \
               a level, as in zstd:1, or producer: as each publisher wants it.",
        section: SettingSection::General,
        kind: SettingKind::Compression,
        kafka_config: Some("compression.type"),
        feature_level: 1,
        mirror: Mirror::FollowsSource,
        storage: field!(Compression, compression),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "sync",
        help: "When messages are forced to disk: commit (before they count as committed), never, or a time such as \
               100ms.",
        section: SettingSection::General,
        kind: SettingKind::Sync,
        kafka_config: None,
        feature_level: 1,
        mirror: Mirror::KeepsOwn,
        storage: field!(Sync, sync),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "duplicate-window",
        help: "For how long a message with the id of a stored one is not stored again, as in 10min; at most 24h. 0 \
               never compares ids.",
        section: SettingSection::General,
        kind: SettingKind::DurationUpTo(StreamSettings::DUPLICATE_WINDOW_MAX),
        kafka_config: None,
        feature_level: 6,
        mirror: Mirror::FollowsSource,
        storage: field!(DuplicateWindow, duplicate_window),
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "tiered",
        help: "Move older messages to the object store. This needs `storage.tiered.enabled` on the servers.",
        section: SettingSection::General,
        kind: SettingKind::Flag,
        kafka_config: Some("remote.storage.enable"),
        feature_level: 9,
        mirror: Mirror::KeepsOwn,
        storage: field!(Tiered, tiered),
        shown: Shown::If(|applied| applied.tiered),
    },
    SettingDefinition {
        name: "local-retention",
        help: "How long archived messages stay on the servers' disks, as in 24h; 0 keeps them as long as the stream \
               does.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: Some("local.retention.ms"),
        feature_level: 9,
        mirror: Mirror::KeepsOwn,
        storage: field!(LocalRetention, local_retention),
        shown: Shown::If(|applied| applied.tiered),
    },
    SettingDefinition {
        name: "schema-check",
        help: "What a value must be. `id`: it names a schema of the subject. `full`: it also fits that schema. \
               `plain`: it has no id, and fits the latest version.",
        section: SettingSection::SchemaChecks,
        kind: SettingKind::OneOf(CHECKS),
        kafka_config: Some(SchemaSettings::CHECK),
        feature_level: 14,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "off" },
        shown: Shown::Computed(|applied| Value::Text(checks(applied).value.check.name().to_owned())),
    },
    SettingDefinition {
        name: "schema-subject",
        help: "Subject with the schemas of values. `%` is the stream, and `@` the full name of the record. Default: \
               `%-value`.",
        section: SettingSection::SchemaChecks,
        kind: SettingKind::SchemaSubject,
        kafka_config: Some(SchemaSettings::SUBJECT),
        feature_level: 14,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "%-value" },
        shown: Shown::Computed(|applied| Value::Text(checks(applied).value.subject)),
    },
    SettingDefinition {
        name: "schema-key-check",
        help: "What a key must be, as for --schema-check. A message without a key passes.",
        section: SettingSection::SchemaChecks,
        kind: SettingKind::OneOf(CHECKS),
        kafka_config: Some(SchemaSettings::KEY_CHECK),
        feature_level: 14,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "off" },
        shown: Shown::Computed(|applied| Value::Text(checks(applied).key.check.name().to_owned())),
    },
    SettingDefinition {
        name: "schema-key-subject",
        help: "Subject with the schemas of keys. Default: `%-key`.",
        section: SettingSection::SchemaChecks,
        kind: SettingKind::SchemaSubject,
        kafka_config: Some(SchemaSettings::KEY_SUBJECT),
        feature_level: 14,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "%-key" },
        shown: Shown::Computed(|applied| Value::Text(checks(applied).key.subject)),
    },
    SettingDefinition {
        name: "schema-failures",
        help: "With `count`, a message that does not fit is stored, counted and logged. Default: refuse.",
        section: SettingSection::SchemaChecks,
        kind: SettingKind::OneOf(&["refuse", "count"]),
        kafka_config: Some(SchemaSettings::FAILURES),
        feature_level: 14,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "refuse" },
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "delete-retention",
        help: "How long a compacted stream keeps a tombstone after the values of its key are gone, as in 1day; \
               0 keeps it for ever. That is the default, except for a day in topics that Kafka's clients create.",
        section: SettingSection::General,
        kind: SettingKind::Duration,
        kafka_config: Some(TopicConfigs::DELETE_RETENTION),
        // Kafka's clients could store it from this level on. It has an effect from level 23 on.
        feature_level: 7,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "86400000" },
        shown: Shown::ComputedIf(has_delete_retention, delete_retention),
    },
    SettingDefinition {
        name: "key-hash",
        help: "How a key chooses its partition: `murmur2` as in Kafka's Java client, or `crc32` as in librdkafka. \
               Stored messages stay where they are.",
        section: SettingSection::General,
        kind: SettingKind::OneOf(KeyHash::NAMES),
        kafka_config: Some(KeyHash::CONFIG),
        feature_level: 26,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: KeyHash::Crc32.name() },
        shown: Shown::Always,
    },
    SettingDefinition {
        name: "nats-acks",
        help: "With `jetstream`, each NATS message with a reply subject gets JetStream's ack. With `asked`, only one \
               with the header `Liftbridge-Ack` gets an answer.",
        section: SettingSection::General,
        kind: SettingKind::OneOf(&["asked", "jetstream"]),
        kafka_config: Some(TopicConfigs::NATS_ACKS),
        feature_level: 27,
        mirror: Mirror::FollowsSource,
        storage: Storage::KafkaConfig { default: "asked" },
        shown: Shown::If(|applied| applied.topic_configs.answers_nats_requests()),
    },
];
