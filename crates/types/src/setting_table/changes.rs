//! Reads, compares and applies changes of a stream's settings.

use std::time::Duration;

use super::definition::{Mirror, SettingDefinition, Storage};
use super::kind::{InvalidSettingValue, SettingKind};
use super::lookup::fields;
use super::value::Value;
use crate::schema_settings::SchemaSettings;
use crate::stream_settings::{SettingOverrides, StreamSetting, StreamSettings};
use crate::topic_configs::TopicConfigs;

/// What a request does to the settings of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct SettingChanges {
    /// The new values. A topic config with an empty value is removed.
    pub set: SettingOverrides,
    /// The fields for which the server's configuration applies again.
    pub unset: Vec<StreamSetting>,
}

impl SettingChanges {
    /// The changes that turn `before` into `after`.
    pub fn between(before: &SettingOverrides, after: &SettingOverrides) -> Self {
        let mut changes = Self::default();
        for field in fields().filter(|field| (field.get)(before) != (field.get)(after)) {
            match (field.get)(after) {
                None => changes.unset.push(field.setting),
                value => (field.set)(&mut changes.set, value),
            }
        }
        for (name, _) in before.topic_configs.iter().chain(after.topic_configs.iter()) {
            let value: Option<String> = after.topic_configs.get(name);
            if value != before.topic_configs.get(name) {
                changes.set.topic_configs.set(name, &value.unwrap_or_default());
            }
        }
        changes
    }

    /// Gives a setting a value as users write it, such as `10GiB` or `7d`.
    ///
    /// # Errors
    /// When the setting cannot have this value.
    pub fn assign(&mut self, setting: &SettingDefinition, text: &str) -> Result<(), InvalidSettingValue> {
        let value = setting.kind.parse(text)?;
        match &setting.storage {
            // Every commit needs one replica, so 0 can only mean the default.
            _ if setting.kind == SettingKind::Replicas && value == Value::Number(0) => self.reset(setting),
            // As with every other limit, 0 lifts it. Kafka's 0 would remove tombstones at once.
            _ if setting.kafka_config == Some(TopicConfigs::DELETE_RETENTION)
                && value == Value::Duration(Duration::ZERO) =>
            {
                self.reset(setting);
            }
            Storage::Field(field) => (field.set)(&mut self.set, Some(value)),
            Storage::KafkaConfig { .. } => self.set_config(setting, &setting.kind.print_config(value)),
        }
        Ok(())
    }

    /// Removes the stream's own value of a setting.
    pub fn reset(&mut self, setting: &SettingDefinition) {
        match setting.field() {
            Some(field) => self.unset.push(field),
            None => self.set_config(setting, ""),
        }
    }

    fn set_config(&mut self, setting: &SettingDefinition, text: &str) {
        if let Some(config) = setting.stored_config() {
            self.set.topic_configs.set(config, text);
            // Confluent's name for a check would keep it on.
            self.set.topic_configs = SchemaSettings::change_to(&self.set.topic_configs);
        }
    }

    /// Whether nothing changes.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The settings of a new stream, which has none to remove.
    pub fn for_new_stream(&self) -> SettingOverrides {
        SettingOverrides::default().changed_by(&self.set)
    }
}

impl SettingOverrides {
    /// These settings, with the ones that are set in `changes` replaced.
    #[must_use]
    pub fn changed_by(&self, changes: &Self) -> Self {
        let topic_configs = self.topic_configs.changed_by(&changes.topic_configs);
        let mut changed = Self { topic_configs, ..Self::default() };
        for field in fields() {
            (field.set)(&mut changed, (field.get)(changes).or_else(|| (field.get)(self)));
        }
        changed
    }

    /// These settings without the ones in `unset`. For those, the server's values apply again.
    #[must_use]
    pub fn without(mut self, unset: &[StreamSetting]) -> Self {
        for setting in unset {
            setting.definition().remove_from(&mut self);
        }
        self
    }
}

impl StreamSettings {
    /// The settings that a mirror of this stream gets. Defaults are among them, because its servers may have others.
    pub fn for_mirror(&self) -> SettingOverrides {
        let mut mirrored = SettingOverrides { topic_configs: self.topic_configs.clone(), ..Default::default() };
        mirrored.topic_configs.retain(TopicConfigs::is_mirrored);
        for field in fields().filter(|field| field.setting.definition().mirror == Mirror::FollowsSource) {
            (field.set)(&mut mirrored, (field.applied)(self));
        }
        mirrored
    }
}
