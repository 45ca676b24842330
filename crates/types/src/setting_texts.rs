//! The settings that apply to a stream, as texts.

use crate::duration_text::{self, write as duration};
use crate::size_text::{self, write as size};
use crate::{SettingOverrides, StreamSetting, StreamSettings, SyncPolicy};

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
        let readable = match self.setting {
            StreamSetting::RetentionMaxBytes | StreamSetting::SegmentMaxBytes => {
                size_text::parse(&self.value).ok().map(size_text::readable)
            }
            StreamSetting::RetentionMaxAge
            | StreamSetting::CleanerInterval
            | StreamSetting::SegmentMaxAge
            | StreamSetting::AutoPauseTime
            | StreamSetting::DuplicateWindow
            | StreamSetting::LocalRetention
            | StreamSetting::Sync => duration_text::parse(&self.value).ok().map(duration_text::readable),
            StreamSetting::RetentionMaxMessages
            | StreamSetting::CompactMaxGoroutines
            | StreamSetting::CompactEnabled
            | StreamSetting::AutoPauseDisableIfSubscribers
            | StreamSetting::MinIsr
            | StreamSetting::OptimisticConcurrencyControl
            | StreamSetting::Encryption
            | StreamSetting::Tiered
            | StreamSetting::Compression => None,
        };
        readable.unwrap_or_else(|| self.value.clone())
    }
}

impl StreamSettings {
    /// Every setting that applies to a stream with the overrides `own`, if the server has these settings.
    pub fn applied_to(&self, own: &SettingOverrides) -> Vec<AppliedSetting> {
        let effective = self.with_overrides(own);
        let applied = |setting: StreamSetting| {
            let is_own = own.clone().without(&[setting]) != *own;
            effective.text_of(setting, own).map(|value| AppliedSetting { setting, value, is_own })
        };
        StreamSetting::all().filter_map(applied).collect()
    }

    /// The value of the setting as text. `None` if it is not set and has no effect.
    fn text_of(&self, setting: StreamSetting, own: &SettingOverrides) -> Option<String> {
        let count = |count: Option<u64>| count.unwrap_or(0).to_string();
        Some(match setting {
            StreamSetting::RetentionMaxBytes => size(self.retention_max_bytes.unwrap_or(0)),
            StreamSetting::RetentionMaxMessages => count(self.retention_max_messages),
            StreamSetting::RetentionMaxAge => duration(self.retention_max_age.unwrap_or_default()),
            StreamSetting::CleanerInterval => duration(self.cleaner_interval),
            StreamSetting::SegmentMaxBytes => size(self.segment_max_bytes),
            StreamSetting::SegmentMaxAge => duration(self.applied_segment_max_age().unwrap_or_default()),
            StreamSetting::CompactMaxGoroutines => own.compact_max_goroutines?.to_string(),
            StreamSetting::CompactEnabled => self.compact_enabled.to_string(),
            StreamSetting::AutoPauseTime => duration(self.auto_pause_time.unwrap_or_default()),
            StreamSetting::AutoPauseDisableIfSubscribers => self.auto_pause_disable_if_subscribers.to_string(),
            StreamSetting::MinIsr => self.min_isr.map_or_else(|| "majority".to_owned(), |count| count.to_string()),
            StreamSetting::OptimisticConcurrencyControl => self.optimistic_concurrency_control.to_string(),
            StreamSetting::Encryption => self.encryption.to_string(),
            StreamSetting::Compression => self.compression.to_string(),
            StreamSetting::DuplicateWindow => duration(self.duplicate_window),
            StreamSetting::Tiered => (self.tiered || own.tiered.is_some()).then(|| self.tiered.to_string())?,
            StreamSetting::LocalRetention => (self.tiered || own.local_retention.is_some())
                .then(|| duration(self.local_retention.unwrap_or_default()))?,
            StreamSetting::Sync => match self.sync {
                SyncPolicy::Interval(interval) => duration(interval),
                policy @ (SyncPolicy::Commit | SyncPolicy::Never) => policy.to_string(),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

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
