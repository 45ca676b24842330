//! Finds rows of the table.

use std::str::FromStr;

use thiserror::Error;

use super::definition::{Field, Mirror, SettingDefinition, Storage};
use super::rows::{CONFIGS_OF_EACH_CLUSTER, SETTINGS};
use crate::stream_settings::StreamSetting;
use crate::topic_configs::TopicConfigs;

/// The most characters of a wrong name that an error repeats.
const GIVEN_CHARS_MAX: usize = 40;

/// There is no setting with this name.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("streams have no setting `{name}`")]
pub struct UnknownSetting {
    /// The given name, or its beginning.
    pub name: String,
}

fn unknown(name: &str) -> UnknownSetting {
    UnknownSetting { name: name.chars().take(GIVEN_CHARS_MAX).collect() }
}

/// The settings that have a field.
pub(super) fn fields() -> impl Iterator<Item = &'static Field> {
    SETTINGS.iter().filter_map(|definition| match &definition.storage {
        Storage::Field(field) => Some(field),
        Storage::KafkaConfig { .. } => None,
    })
}

impl SettingDefinition {
    /// Every setting of a stream.
    pub fn all() -> impl Iterator<Item = &'static Self> {
        SETTINGS.iter()
    }

    /// The setting with this name.
    ///
    /// # Errors
    /// When there is none.
    pub fn named(name: &str) -> Result<&'static Self, UnknownSetting> {
        Self::all().find(|definition| definition.name == name).ok_or_else(|| unknown(name))
    }

    /// The setting that is stored as this topic config.
    pub fn stored_as(config: &str) -> Option<&'static Self> {
        Self::all().find(|definition| definition.stored_config() == Some(config))
    }
}

impl StreamSetting {
    /// Every setting that has a field. [`SettingDefinition::all`] has the others, too.
    pub fn all() -> impl Iterator<Item = Self> {
        fields().map(|field| field.setting)
    }

    /// The names of these settings.
    pub fn names() -> impl Iterator<Item = &'static str> {
        Self::all().map(Self::name)
    }

    /// The name of the setting.
    pub fn name(self) -> &'static str {
        self.definition().name
    }

    /// Its row in the table.
    pub const fn definition(self) -> &'static SettingDefinition {
        &SETTINGS[self as usize]
    }
}

impl FromStr for StreamSetting {
    type Err = UnknownSetting;

    fn from_str(text: &str) -> Result<Self, UnknownSetting> {
        SettingDefinition::named(text)?.field().ok_or_else(|| unknown(text))
    }
}

impl TopicConfigs {
    /// The value of a config, or else its default from the table of stream settings.
    pub fn get_or_default<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name).or_else(|| SettingDefinition::stored_as(name)?.config_default()?.parse().ok())
    }

    /// Whether a mirror gets this config from its source.
    pub fn is_mirrored(name: &str) -> bool {
        match SettingDefinition::stored_as(name) {
            Some(definition) => definition.mirror == Mirror::FollowsSource,
            None => !CONFIGS_OF_EACH_CLUSTER.contains(&name),
        }
    }
}
