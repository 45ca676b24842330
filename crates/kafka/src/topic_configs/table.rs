//! The topic configs that the listener knows, with their values and their defaults.

use std::sync::LazyLock;
use std::time::Duration;

use liftbridge_broker::topic_config::{
    AFTER_MAX, AFTER_MAX_DEFAULT, BATCH_BYTES_DEFAULT, BEFORE_MAX, DECOMPRESSED_BYTES_MAX, DIFFERENCE_MAX,
    LOG_APPEND_TIME, MAX_MESSAGE_BYTES, TIMESTAMP_TYPE,
};
use liftbridge_types::{
    Codec, SchemaSettings, SettingDefinition, SettingKind, StreamCompression, StreamSetting, StreamSettings,
    TopicConfigs, minimum_in_sync,
};

pub(super) const CLEANUP_POLICY: &str = config_of(StreamSetting::CompactEnabled);
pub(super) const COMPRESSION_TYPE: &str = config_of(StreamSetting::Compression);
pub(super) const LOCAL_RETENTION_MS: &str = config_of(StreamSetting::LocalRetention);
pub(super) const MIN_IN_SYNC: &str = config_of(StreamSetting::MinIsr);
pub(super) const REMOTE_COPY_DISABLE: &str = "remote.log.copy.disable";
pub(super) const REMOTE_STORAGE: &str = config_of(StreamSetting::Tiered);
pub(super) const RETENTION_BYTES: &str = config_of(StreamSetting::RetentionMaxBytes);
pub(super) const RETENTION_MS: &str = config_of(StreamSetting::RetentionMaxAge);
pub(super) const SEGMENT_BYTES: &str = config_of(StreamSetting::SegmentMaxBytes);
pub(super) const SEGMENT_MS: &str = config_of(StreamSetting::SegmentMaxAge);

const TOPIC_STRATEGY: &str = "io.confluent.kafka.serializers.subject.TopicNameStrategy";
const FOR_EVER: &str = "9223372036854775807";
/// A longer list of throttled replicas is stored as `*`. That means the same, because the limit applies to every move.
const THROTTLED_BYTES_MAX: usize = 1024;
const VENDOR_PREFIXES: [&str; 3] = ["liftbridge.", "confluent.", "redpanda."];
const DOWNCONVERSION: &str = "message.downconversion.enable";
const FORMAT_VERSION: &str = "message.format.version";
const REMOVED_IN_KAFKA_4: [&str; 3] = [DIFFERENCE_MAX, DOWNCONVERSION, FORMAT_VERSION];
const KAFKA_SEGMENT_BYTES_MIN: i64 = 1024 * 1024;

const fn config_of(setting: StreamSetting) -> &'static str {
    setting.definition().kafka_config.expect("the table of stream settings names the config")
}

/// The type of a value, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ValueType {
    Boolean = 1,
    Text = 2,
    Int = 3,
    Long = 5,
    Double = 6,
    List = 7,
}

/// The values that a config accepts.
#[derive(Clone, Copy, Debug)]
pub(super) enum Values {
    /// From this number up to the largest of 32 bits.
    Int(i64),
    /// A number of 32 bits from the first to the second.
    Between(i64, i64),
    /// The same, or -1.
    OrDefault(i64, i64),
    /// From this number up to the largest of 64 bits.
    Long(i64),
    Ratio,
    Flag,
    /// A flag for something that is not here. Tools set it to `false`.
    Off,
    OneOf(&'static [&'static str]),
    /// Any of these, with commas between them.
    SomeOf(&'static [&'static str]),
    /// A release of Kafka, such as `2.8-IV1`.
    Release,
    /// A list that Kafka's tools set while they move replicas.
    Throttled,
    /// What this config of Confluent or Redpanda takes.
    Schema(&'static str),
    /// What this row of the table of stream settings takes.
    Setting(&'static SettingDefinition),
}

impl Values {
    pub(super) fn value_type(self) -> ValueType {
        match self {
            Self::Int(_) | Self::Between(..) | Self::OrDefault(..) => ValueType::Int,
            Self::Long(_) => ValueType::Long,
            Self::Ratio => ValueType::Double,
            Self::Flag | Self::Off => ValueType::Boolean,
            Self::Setting(setting) if setting.kind.is_number() => ValueType::Long,
            Self::Setting(setting) if setting.kind == SettingKind::Flag => ValueType::Boolean,
            Self::OneOf(_) | Self::Release | Self::Schema(_) | Self::Setting(_) => ValueType::Text,
            Self::SomeOf(_) | Self::Throttled => ValueType::List,
        }
    }

    /// The value in its usual spelling, or a description of the valid values.
    pub(super) fn check(self, value: &str) -> Result<String, String> {
        let value = value.trim();
        let number = |least: i64, most: i64| {
            let number = value.parse::<i64>().ok().filter(|number| (least..=most).contains(number));
            number.map(|number| number.to_string()).ok_or(format!("a number from {least} to {most}"))
        };
        let one_of = |words: &[&str]| {
            let word = words.iter().find(|word| word.eq_ignore_ascii_case(value));
            word.map(|word| (*word).to_owned()).ok_or(format!("`{}`", words.join("` or `")))
        };
        match self {
            Self::Int(least) => number(least, i32::MAX.into()),
            Self::OrDefault(..) if value == "-1" => Ok(value.to_owned()),
            Self::Between(least, most) | Self::OrDefault(least, most) => number(least, most),
            Self::Long(least) => number(least, i64::MAX),
            Self::Ratio => value
                .parse::<f64>()
                .ok()
                .filter(|it| (0.0..=1.0).contains(it))
                .map(|it| format!("{it:?}"))
                .ok_or("0 to 1".to_owned()),
            Self::Flag => one_of(&["true", "false"]),
            Self::Off => one_of(&["false"]),
            Self::OneOf(words) => one_of(words),
            Self::SomeOf(words) => {
                let given = || value.split(',').map(str::trim).filter(|_| !value.is_empty());
                let chosen = Vec::from_iter(words.iter().copied().filter(|word| given().any(|it| it == *word)));
                given()
                    .all(|it| words.contains(&it))
                    .then(|| chosen.join(","))
                    .ok_or(format!("some of `{}`", words.join(",")))
            }
            Self::Setting(setting) => setting.check_config(value).map_err(|rule| format!("valid: {rule}")),
            Self::Schema(name) => {
                let checked = SchemaSettings::check_config(name, value);
                checked.map(|()| value.to_owned()).map_err(|rule| format!("valid: {rule}"))
            }
            Self::Release => {
                let is_release =
                    value.len() <= 16 && value.bytes().all(|it| it.is_ascii_digit() || b".-IV".contains(&it));
                is_release.then(|| value.to_owned()).ok_or("a release such as `2.8-IV1`".to_owned())
            }
            Self::Throttled if !value.bytes().all(|byte| byte.is_ascii_digit() || b"*:, ".contains(&byte)) => {
                Err("pairs of a partition and a broker, or `*`".to_owned())
            }
            Self::Throttled => Ok(if value.len() <= THROTTLED_BYTES_MAX { value } else { "*" }.to_owned()),
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Config {
    pub(super) name: &'static str,
    pub(super) broker_name: Option<&'static str>,
    pub(super) values: Values,
    /// Empty if the server's settings decide.
    default: &'static str,
}

const fn config(name: &'static str, values: Values, default: &'static str) -> Config {
    Config { name, broker_name: None, values, default }
}

const fn of_schemas(name: &'static str, default: &'static str) -> Config {
    config(name, Values::Schema(name), default)
}

const fn shared(name: &'static str, broker_name: &'static str, values: Values) -> Config {
    Config { broker_name: Some(broker_name), ..config(name, values, "") }
}

/// Kafka's configs, and then the stream settings that are stored as configs.
pub(super) static CONFIGS: LazyLock<Vec<Config>> = LazyLock::new(|| {
    let of_settings = SettingDefinition::all().filter_map(|setting| {
        Some(config(setting.stored_config()?, Values::Setting(setting), setting.config_default()?))
    });
    let is_ours = |config: &Config| KAFKA_CONFIGS.iter().all(|of_kafka| of_kafka.name != config.name);
    KAFKA_CONFIGS.iter().copied().chain(of_settings.filter(is_ours)).collect()
});

/// These take the values that Kafka takes. A new setting of ours goes into the table in `liftbridge-types` instead.
const KAFKA_CONFIGS: &[Config] = &[
    shared(CLEANUP_POLICY, "log.cleanup.policy", Values::SomeOf(&["compact", "delete"])),
    shared(
        COMPRESSION_TYPE,
        COMPRESSION_TYPE,
        Values::OneOf(&["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"]),
    ),
    shared(TopicConfigs::COMPACTION_LAG_MAX, "log.cleaner.max.compaction.lag.ms", Values::Long(1)),
    shared(TopicConfigs::COMPACTION_LAG_MIN, "log.cleaner.min.compaction.lag.ms", Values::Long(0)),
    shared(MAX_MESSAGE_BYTES, "message.max.bytes", Values::Int(0)),
    shared(AFTER_MAX, "log.message.timestamp.after.max.ms", Values::Long(0)),
    shared(MIN_IN_SYNC, MIN_IN_SYNC, Values::Int(1)),
    shared(RETENTION_BYTES, "log.retention.bytes", Values::Long(i64::MIN)),
    shared(RETENTION_MS, "log.retention.ms", Values::Long(-1)),
    shared(SEGMENT_BYTES, "log.segment.bytes", Values::Int(14)),
    shared(SEGMENT_MS, "log.roll.ms", Values::Long(1)),
    config("compression.gzip.level", Values::OrDefault(1, 9), "-1"),
    config("compression.zstd.level", Values::Between(-131_072, 22), "3"),
    config(DECOMPRESSED_BYTES_MAX, Values::Between(1, 2_147_483_639), "2147483639"),
    config(TopicConfigs::LOCAL_RETENTION_BYTES, Values::Long(-2), ""),
    config(LOCAL_RETENTION_MS, Values::Long(-2), ""),
    config(REMOTE_COPY_DISABLE, Values::Flag, "false"),
    config(REMOTE_STORAGE, Values::Flag, ""),
    config(BEFORE_MAX, Values::Long(0), FOR_EVER),
    config(DIFFERENCE_MAX, Values::Long(0), FOR_EVER),
    config(TIMESTAMP_TYPE, Values::OneOf(&["CreateTime", LOG_APPEND_TIME]), "CreateTime"),
    config(TopicConfigs::DIRTY_RATIO_MIN, Values::Ratio, "0.5"),
    config(TopicConfigs::MIRROR, Values::Flag, "false"),
    config("confluent.key.schema.validation", Values::Flag, "false"),
    of_schemas("confluent.key.subject.name.strategy", TOPIC_STRATEGY),
    config("redpanda.key.schema.id.validation", Values::Flag, "false"),
    of_schemas("redpanda.key.subject.name.strategy", TOPIC_STRATEGY),
    config("confluent.value.schema.validation", Values::Flag, "false"),
    of_schemas("confluent.value.subject.name.strategy", TOPIC_STRATEGY),
    config("redpanda.value.schema.id.validation", Values::Flag, "false"),
    of_schemas("redpanda.value.subject.name.strategy", TOPIC_STRATEGY),
    config("unclean.leader.election.enable", Values::Off, "false"),
    config(TopicConfigs::DELETE_RETENTION, Values::Long(0), "86400000"),
    // These are only stored and shown. Many tools set them, and they tune parts that are different here.
    config("compression.lz4.level", Values::Between(1, 17), "9"),
    config("errors.deadletterqueue.group.enable", Values::Flag, "false"),
    config("file.delete.delay.ms", Values::Long(0), "60000"),
    config("flush.messages", Values::Long(1), FOR_EVER),
    config("flush.ms", Values::Long(0), FOR_EVER),
    config("follower.replication.throttled.replicas", Values::Throttled, ""),
    config("index.interval.bytes", Values::Int(0), "4096"),
    config("leader.replication.throttled.replicas", Values::Throttled, ""),
    config(DOWNCONVERSION, Values::Flag, "true"),
    config(FORMAT_VERSION, Values::Release, "3.0-IV1"),
    config("preallocate", Values::Flag, "false"),
    config("remote.copy.lag.bytes", Values::Long(-1), "-1"),
    config("remote.copy.lag.ms", Values::Long(-1), "0"),
    config("remote.log.delete.on.disable", Values::Flag, "false"),
    config("segment.index.bytes", Values::Int(4), "10485760"),
    config("segment.jitter.ms", Values::Long(0), "0"),
];

impl Config {
    /// Whether Apache Kafka 4 with its default settings creates a topic that has this value.
    pub(super) fn is_portable(&self, value: &str) -> bool {
        let is_known = !VENDOR_PREFIXES.iter().any(|prefix| self.name.starts_with(prefix))
            && !REMOVED_IN_KAFKA_4.contains(&self.name);
        let is_taken = match self.name {
            SEGMENT_BYTES => Values::Int(KAFKA_SEGMENT_BYTES_MIN).check(value).is_ok(),
            REMOTE_STORAGE => value != "true",
            // Other listeners set some values that are beyond Kafka's ranges.
            _ => self.values.check(value).is_ok(),
        };
        is_known && is_taken
    }

    /// The value for a stream with this many replicas that does not set it.
    pub(super) fn default_value(&self, defaults: &StreamSettings, replicas: usize) -> String {
        match self.name {
            CLEANUP_POLICY => cleanup_policy(defaults).to_owned(),
            COMPRESSION_TYPE => compression_type(defaults.compression).to_owned(),
            TopicConfigs::COMPACTION_LAG_MAX => defaults.compact_lag_max.map_or(FOR_EVER.to_owned(), millis),
            TopicConfigs::COMPACTION_LAG_MIN => millis(defaults.compact_lag_min),
            REMOTE_STORAGE => defaults.tiered.to_string(),
            // -2 means as long as the log keeps a message.
            LOCAL_RETENTION_MS => defaults.local_retention.filter(|_| defaults.tiered).map_or("-2".to_owned(), millis),
            TopicConfigs::LOCAL_RETENTION_BYTES => {
                defaults.local_retention_bytes.map_or("-2".to_owned(), |it| it.to_string())
            }
            MAX_MESSAGE_BYTES => BATCH_BYTES_DEFAULT.to_string(),
            AFTER_MAX => AFTER_MAX_DEFAULT.to_string(),
            MIN_IN_SYNC => minimum_in_sync(replicas, defaults.min_isr).min(replicas).to_string(),
            RETENTION_BYTES => defaults.retention_max_bytes.map_or("-1".to_owned(), |bytes| bytes.to_string()),
            RETENTION_MS => defaults.retention_max_age.map_or("-1".to_owned(), millis),
            SEGMENT_BYTES => defaults.segment_max_bytes.to_string(),
            SEGMENT_MS => defaults.applied_segment_max_age().map_or(FOR_EVER.to_owned(), millis),
            _ => self.default.to_owned(),
        }
    }
}

pub(super) fn millis(time: Duration) -> String {
    time.as_millis().min(i64::MAX as u128).to_string()
}

pub(super) fn has_retention(settings: &StreamSettings) -> bool {
    let StreamSettings { retention_max_age, retention_max_bytes, retention_max_messages, .. } = settings;
    retention_max_age.is_some() || retention_max_bytes.is_some() || retention_max_messages.is_some()
}

pub(super) fn cleanup_policy(settings: &StreamSettings) -> &'static str {
    match (settings.compact_enabled, has_retention(settings)) {
        (true, false) => "compact",
        (true, true) => "compact,delete",
        (false, _) => "delete",
    }
}

pub(super) fn compression_type(compression: StreamCompression) -> &'static str {
    match compression {
        StreamCompression::Always(own) if own.codec() != Codec::None => own.codec().name(),
        // Kafka's batches are stored as they come, whatever the stream does with other messages.
        StreamCompression::Always(_) | StreamCompression::Producer => "producer",
    }
}
