//! The settings that apply to a stream, as texts.

use super::definition::{SettingDefinition, Shown, Storage};
use super::value::Value;
use crate::stream_settings::{SettingOverrides, StreamSetting, StreamSettings};

/// A setting of a stream, with the value that applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedSetting {
    /// The setting.
    pub setting: StreamSetting,
    /// The value, in the form that `liftbridge-admin streams alter` accepts. `0` = no limit, `majority` = a majority
    /// of the replicas.
    pub value: String,
    /// Whether the stream sets the value itself. If not, it is from the server's configuration.
    pub is_own: bool,
}

impl AppliedSetting {
    /// The value for people to read. Sizes and durations with many digits are rounded.
    pub fn readable(&self) -> String {
        self.setting.definition().kind.readable(&self.value)
    }
}

/// Like [`AppliedSetting`], for any row of the table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DescribedSetting {
    /// The setting.
    pub definition: &'static SettingDefinition,
    /// The value, in the form that `liftbridge-admin streams alter` accepts.
    pub value: String,
    /// Whether the stream sets the value itself.
    pub is_own: bool,
}

impl DescribedSetting {
    /// A setting as a server has described it.
    pub const fn new(definition: &'static SettingDefinition, value: String, is_own: bool) -> Self {
        Self { definition, value, is_own }
    }

    /// The value for people to read. Sizes and durations with many digits are rounded.
    pub fn readable(&self) -> String {
        self.definition.kind.readable(&self.value)
    }

    /// `None` if the setting has no field.
    pub fn into_applied(self) -> Option<AppliedSetting> {
        Some(AppliedSetting { setting: self.definition.field()?, value: self.value, is_own: self.is_own })
    }
}

impl StreamSettings {
    /// Every setting that applies to a stream with the overrides `own`, if the server has these settings.
    pub fn describe(&self, own: &SettingOverrides) -> Vec<DescribedSetting> {
        let applied = self.with_overrides(own);
        let describe = |definition: &'static SettingDefinition| {
            let is_own = definition.is_in(own);
            let value = match definition.shown {
                Shown::If(is_relevant) | Shown::ComputedIf(is_relevant, _) if !is_own && !is_relevant(&applied) => {
                    return None;
                }
                Shown::Always | Shown::If(_) => applied.value_of(definition, own)?,
                Shown::Computed(compute) | Shown::ComputedIf(_, compute) => compute(&applied),
            };
            Some(DescribedSetting { definition, value: definition.kind.print(value), is_own })
        };
        SettingDefinition::all().filter_map(describe).collect()
    }

    /// Like [`Self::describe`], for the settings that have a field.
    pub fn applied_to(&self, own: &SettingOverrides) -> Vec<AppliedSetting> {
        self.describe(own).into_iter().filter_map(DescribedSetting::into_applied).collect()
    }

    fn value_of(&self, definition: &SettingDefinition, own: &SettingOverrides) -> Option<Value> {
        match &definition.storage {
            Storage::Field(field) => (field.applied)(self).or_else(|| (field.get)(own)),
            Storage::KafkaConfig { .. } => {
                let stored: String = self.topic_configs.get_or_default(definition.kafka_config?)?;
                definition.kind.parse_config(&stored).ok()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::SyncPolicy;

    #[test]
    fn a_stream_shows_what_applies_and_who_says_so() {
        let server = StreamSettings { retention_max_bytes: Some(10 << 30), ..StreamSettings::default() };
        let own = SettingOverrides {
            retention_max_age: Some(Duration::ZERO),
            segment_max_bytes: Some(1_000_000),
            sync: Some(SyncPolicy::Interval(Duration::from_millis(100))),
            ..SettingOverrides::default()
        };
        let applied = server.applied_to(&own);
        let shown = |setting: StreamSetting| {
            let found = applied.iter().find(|applied| applied.setting == setting);
            found.map(|applied| (applied.value.as_str(), applied.is_own))
        };
        assert_eq!(shown(StreamSetting::RetentionMaxBytes), Some(("10GiB", false)));
        assert_eq!(shown(StreamSetting::RetentionMaxAge), Some(("0", true)));
        assert_eq!(shown(StreamSetting::CleanerInterval), Some(("5m", false)));
        assert_eq!(shown(StreamSetting::SegmentMaxBytes), Some(("1000000", true)));
        assert_eq!(shown(StreamSetting::MinIsr), Some(("majority", false)));
        assert_eq!(shown(StreamSetting::Sync), Some(("100ms", true)));
        assert_eq!(shown(StreamSetting::CompactMaxGoroutines), None);
        assert_eq!([StreamSetting::Tiered, StreamSetting::LocalRetention].map(shown), [None, None]);
        assert_eq!(applied.len(), StreamSetting::names().count() - 3);
        let read = |setting: StreamSetting| {
            applied.iter().find(|applied| applied.setting == setting).map(AppliedSetting::readable)
        };
        assert_eq!(read(StreamSetting::SegmentMaxBytes).as_deref(), Some("1MB"));
        assert_eq!(read(StreamSetting::SegmentMaxAge).as_deref(), Some("0"));
        assert_eq!(read(StreamSetting::MinIsr).as_deref(), Some("majority"));
    }
}
