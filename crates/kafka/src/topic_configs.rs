//! Between Kafka's topic configs and the settings of streams.
//!
//! A config that has a setting is stored as that setting, so every listener shows the same value. The others are stored
//! under their Kafka names.

mod own_configs;
mod table;
#[cfg(test)]
mod tests;

use liftbridge_types::{SchemaSettings, SettingOverrides, StreamSettings};

pub(crate) use own_configs::OwnConfigs;
pub(crate) use table::ValueType;
use table::{CLEANUP_POLICY, CONFIGS};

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
    /// Set if Apache Kafka would refuse the config. MirrorMaker leaves out what is read-only, and one refused config
    /// would cost its copy all others. Kafka's tools still show and change such a config.
    pub(crate) is_shown_read_only: bool,
}

impl Described {
    pub(crate) fn source(&self) -> i8 {
        if self.own.is_some() { TOPIC_SOURCE } else { DEFAULT_SOURCE }
    }
}

/// All configs of a stream with this many replicas.
pub(crate) fn describe(overrides: &SettingOverrides, defaults: &StreamSettings, replicas: usize) -> Vec<Described> {
    let (own, schemas) = (OwnConfigs::of(overrides, defaults), SchemaSettings::of(&overrides.topic_configs));
    let described = |config: &table::Config| {
        let own = own.shown(config.name).map(str::to_owned);
        let default = match config.name {
            // Confluent's and Redpanda's names may have set these.
            SchemaSettings::CHECK => schemas.value.check.name().to_owned(),
            SchemaSettings::KEY_CHECK => schemas.key.check.name().to_owned(),
            SchemaSettings::SUBJECT => schemas.value.subject.clone(),
            SchemaSettings::KEY_SUBJECT => schemas.key.subject.clone(),
            _ => config.default_value(defaults, replicas),
        };
        Described {
            name: config.name,
            broker_name: config.broker_name,
            value_type: config.values.value_type(),
            is_shown_read_only: !config.is_portable(own.as_ref().unwrap_or(&default)),
            own,
            default,
        }
    };
    CONFIGS.iter().map(described).collect()
}

/// Whether only compaction removes messages. That is what `cleanup.policy=compact` means.
pub(crate) fn is_only_compacted(overrides: &SettingOverrides, defaults: &StreamSettings) -> bool {
    let by_settings = table::cleanup_policy(&defaults.with_overrides(overrides));
    OwnConfigs::of(overrides, defaults).get(CLEANUP_POLICY).unwrap_or(by_settings) == "compact"
}
