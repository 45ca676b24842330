//! The columns of the table of stream settings.

use super::kind::{InvalidSettingValue, SettingKind};
use super::value::Value;
use crate::stream_settings::{SettingOverrides, StreamSetting, StreamSettings};
use crate::topic_configs::TopicConfigs;

/// One row of the table of stream settings.
#[derive(Debug)]
#[non_exhaustive]
pub struct SettingDefinition {
    /// Its flag on the command line, and its key in JSON. Names are stored in the metadata, so never reuse one.
    pub name: &'static str,
    /// Its help text.
    pub help: &'static str,
    /// Where help texts and descriptions list it.
    pub section: SettingSection,
    /// Its parser and its printed form.
    pub kind: SettingKind,
    /// The topic config by which Kafka's clients see and change it.
    pub kafka_config: Option<&'static str>,
    /// The feature level that a cluster needs before a stream may set it.
    pub feature_level: u32,
    pub(super) mirror: Mirror,
    pub(super) storage: Storage,
    pub(super) shown: Shown,
}

/// A heading under which settings are listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingSection {
    /// Most settings.
    General,
    /// The checks against schemas.
    SchemaChecks,
}

/// Whose value a mirror has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mirror {
    /// The setting decides which messages the stream has or takes, so it must be the same after a failover.
    FollowsSource,
    /// The setting depends on the disks, the keys or the size of each cluster.
    KeepsOwn,
}

/// Where the metadata keeps a stream's own value.
#[derive(Debug)]
pub(super) enum Storage {
    /// In a field of [`SettingOverrides`]. The server's configuration has the default.
    Field(Field),
    /// As text under the name in `kafka_config`, with sizes in bytes and durations in milliseconds.
    KafkaConfig { default: &'static str },
}

#[derive(Debug)]
pub(super) struct Field {
    pub(super) setting: StreamSetting,
    pub(super) get: fn(&SettingOverrides) -> Option<Value>,
    pub(super) set: fn(&mut SettingOverrides, Option<Value>),
    /// `None` if the setting has no effect.
    pub(super) applied: fn(&StreamSettings) -> Option<Value>,
}

/// What the description of a stream has for a setting.
#[derive(Debug)]
pub(super) enum Shown {
    /// The value that applies.
    Always,
    /// The same, but only if the stream sets it or this condition holds.
    If(fn(&StreamSettings) -> bool),
    /// A value that also depends on other settings.
    Computed(fn(&StreamSettings) -> Value),
    /// The same, but only if the stream sets it or this condition holds.
    ComputedIf(fn(&StreamSettings) -> bool, fn(&StreamSettings) -> Value),
}

impl SettingDefinition {
    /// Its field in [`SettingOverrides`]. `None` if it is stored as a topic config.
    pub const fn field(&self) -> Option<StreamSetting> {
        match &self.storage {
            Storage::Field(field) => Some(field.setting),
            Storage::KafkaConfig { .. } => None,
        }
    }

    /// The topic config that stores it. `None` if it has a field.
    pub fn stored_config(&self) -> Option<&'static str> {
        self.kafka_config.filter(|_| self.field().is_none())
    }

    /// The default of that config.
    pub const fn config_default(&self) -> Option<&'static str> {
        match self.storage {
            Storage::Field(_) => None,
            Storage::KafkaConfig { default } => Some(default),
        }
    }

    /// Checks a value of that config, and returns it as it is stored.
    ///
    /// # Errors
    /// When the setting cannot have this value.
    pub fn check_config(&self, text: &str) -> Result<String, InvalidSettingValue> {
        self.kind.parse_config(text).map(|value| self.kind.print_config(value))
    }

    /// Whether these settings, or these changes, name it.
    pub fn is_in(&self, overrides: &SettingOverrides) -> bool {
        match &self.storage {
            Storage::Field(field) => (field.get)(overrides).is_some(),
            Storage::KafkaConfig { .. } => {
                overrides.topic_configs.iter().any(|(name, _)| self.kafka_config == Some(name))
            }
        }
    }

    /// Takes it out of these settings, or out of these changes.
    pub fn remove_from(&self, overrides: &mut SettingOverrides) {
        match &self.storage {
            Storage::Field(field) => (field.set)(overrides, None),
            Storage::KafkaConfig { .. } => overrides.topic_configs.retain(|name| self.kafka_config != Some(name)),
        }
        overrides.topic_configs.retain(|name| self.rule_config() != Some(name));
    }

    /// The topic config that says what its value means, and so goes wherever the value goes.
    fn rule_config(&self) -> Option<&'static str> {
        match &self.storage {
            Storage::Field(field) if field.setting == StreamSetting::RetentionMaxBytes => {
                Some(TopicConfigs::BYTES_RULE)
            }
            Storage::Field(field) if field.setting == StreamSetting::RetentionMaxMessages => {
                Some(TopicConfigs::MESSAGES_RULE)
            }
            _ => {
                (self.kafka_config == Some(TopicConfigs::DELETE_RETENTION)).then_some(TopicConfigs::REMOVES_TOMBSTONES)
            }
        }
    }
}
