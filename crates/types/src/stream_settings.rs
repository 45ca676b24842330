//! The settings of a stream: their allowed values, their defaults, and how a stream's own settings override those of
//! the server. These structs are released and get no more fields: a new setting goes into `setting_table`.

use std::time::Duration;

use thiserror::Error;

use crate::compression::StreamCompression;
use crate::jetstream::JetStreamSettings;
use crate::sync_policy::SyncPolicy;
use crate::topic_configs::TopicConfigs;

/// The value of a setting is outside its range.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("`{name}` is {value}, it must be {allowed}")]
pub struct InvalidSetting {
    /// The name of the setting in the API.
    pub name: &'static str,
    /// The given value.
    pub value: i64,
    /// The allowed values.
    pub allowed: &'static str,
}

/// The settings that a stream's creator chose. `None` means the value from the server's [`StreamSettings`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SettingOverrides {
    /// The most bytes that a partition keeps; 0 = no limit.
    pub retention_max_bytes: Option<u64>,
    /// The most messages that a partition keeps; 0 = no limit.
    pub retention_max_messages: Option<u64>,
    /// How long messages are kept; zero = no limit.
    pub retention_max_age: Option<Duration>,
    /// How often retention is enforced; zero = the server's interval.
    pub cleaner_interval: Option<Duration>,
    /// Size at which a segment is rolled, in bytes; 0 = the server's size.
    pub segment_max_bytes: Option<u64>,
    /// Age at which a segment is rolled; zero = the retention age.
    pub segment_max_age: Option<Duration>,
    /// Has no effect, and is only kept because existing clients set it. The server decides how many logs it compacts
    /// at once.
    pub compact_max_goroutines: Option<u32>,
    /// Whether the stream is compacted by key.
    pub compact_enabled: Option<bool>,
    /// Idle time after which a partition pauses itself; zero = never.
    pub auto_pause_time: Option<Duration>,
    /// Whether subscribers keep a partition from pausing itself.
    pub auto_pause_disable_if_subscribers: Option<bool>,
    /// The minimum of in-sync replicas for a commit.
    pub min_isr: Option<u32>,
    /// Whether publishers must name the offset they expect.
    pub optimistic_concurrency_control: Option<bool>,
    /// Whether data is encrypted at rest.
    pub encryption: Option<bool>,
    /// How messages are compressed.
    pub compression: Option<StreamCompression>,
    /// When messages are synced to disk, and so when they may count as committed.
    pub sync: Option<SyncPolicy>,
    /// For how long a message with the id of a stored one is not stored again; zero = ids are not compared.
    pub duplicate_window: Option<Duration>,
    /// Whether messages are uploaded to the archive, and leave the local disks after `local_retention`.
    pub tiered: Option<bool>,
    /// How long archived messages stay on the local disks; zero = as long as the log keeps them.
    pub local_retention: Option<Duration>,
    /// The settings without a field. The calls `CreateStream` and `AlterStream` leave them as they are.
    pub topic_configs: TopicConfigs,
}

/// The name of a setting in [`SettingOverrides`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[expect(missing_docs, reason = "each is the field of `SettingOverrides` with its name")]
pub enum StreamSetting {
    RetentionMaxBytes,
    RetentionMaxMessages,
    RetentionMaxAge,
    CleanerInterval,
    SegmentMaxBytes,
    SegmentMaxAge,
    CompactMaxGoroutines,
    CompactEnabled,
    AutoPauseTime,
    AutoPauseDisableIfSubscribers,
    MinIsr,
    OptimisticConcurrencyControl,
    Encryption,
    Compression,
    Sync,
    DuplicateWindow,
    Tiered,
    LocalRetention,
}

/// The minimum of in-sync replicas for the ack policy `ALL`, among `replica_count` replicas.
///
/// The default is a majority. With fewer, the loss of a minority of the disks could lose acknowledged messages.
pub fn minimum_in_sync(replica_count: usize, configured: Option<u32>) -> usize {
    let majority = replica_count / 2 + 1;
    configured.map_or(majority, |minimum| usize::try_from(minimum).unwrap_or(usize::MAX).max(1))
}

/// The settings that apply to a stream, after its overrides are combined with the server's configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamSettings {
    /// The most bytes that a partition keeps; `None` = no limit.
    pub retention_max_bytes: Option<u64>,
    /// The most messages that a partition keeps; `None` = no limit.
    pub retention_max_messages: Option<u64>,
    /// How long messages are kept; `None` = no limit.
    pub retention_max_age: Option<Duration>,
    /// How often retention is enforced.
    pub cleaner_interval: Duration,
    /// Size at which a segment is rolled, in bytes.
    pub segment_max_bytes: u64,
    /// Age at which a segment is rolled; `None` = the retention age, or never if that is unlimited too.
    pub segment_max_age: Option<Duration>,
    /// Whether the stream keeps only the newest message of each key.
    pub compact_enabled: bool,
    /// How long a message is kept at least, even if a newer message has the same key.
    pub compact_lag_min: Duration,
    /// How long a message is kept at most after a newer message has the same key. `None` = until there are enough
    /// such messages to make a compaction worthwhile.
    pub compact_lag_max: Option<Duration>,
    /// The minimum of in-sync replicas for a commit; `None` = a majority of the replicas.
    pub min_isr: Option<u32>,
    /// Whether publishers must name the offset they expect.
    pub optimistic_concurrency_control: bool,
    /// Time without a publish after which a partition pauses itself; `None` = never.
    pub auto_pause_time: Option<Duration>,
    /// Whether subscribers keep a partition from pausing itself.
    pub auto_pause_disable_if_subscribers: bool,
    /// How messages are compressed.
    pub compression: StreamCompression,
    /// Whether data is encrypted at rest.
    pub encryption: bool,
    /// When messages are synced to disk, and so when they may count as committed.
    pub sync: SyncPolicy,
    /// For how long a message with the id of a stored one is not stored again; zero = ids are not compared.
    pub duplicate_window: Duration,
    /// Whether messages are uploaded to the archive in every round.
    pub tiered: bool,
    /// How long archived messages stay on the local disks; `None` = as long as the log keeps them.
    pub local_retention: Option<Duration>,
    /// The most archived bytes of a partition on a local disk; `None` = no limit.
    pub local_retention_bytes: Option<u64>,
    /// The settings without a field.
    pub topic_configs: TopicConfigs,
}

impl Default for StreamSettings {
    fn default() -> Self {
        Self {
            retention_max_bytes: None,
            retention_max_messages: None,
            retention_max_age: Some(Duration::from_hours(168)),
            cleaner_interval: Duration::from_mins(5),
            segment_max_bytes: 256 * 1024 * 1024,
            segment_max_age: None,
            compact_enabled: false,
            compact_lag_min: Duration::ZERO,
            compact_lag_max: None,
            min_isr: None,
            optimistic_concurrency_control: false,
            auto_pause_time: None,
            auto_pause_disable_if_subscribers: false,
            compression: StreamCompression::default(),
            encryption: false,
            sync: SyncPolicy::Commit,
            duplicate_window: Duration::from_mins(2),
            tiered: false,
            local_retention: Some(Duration::from_hours(24)),
            local_retention_bytes: None,
            topic_configs: TopicConfigs::default(),
        }
    }
}

impl StreamSettings {
    /// The shortest time between two runs of retention, before a segment is rolled for its age, and before an idle
    /// partition pauses itself. With a shorter time, a partition would be busy with nothing else.
    pub const INTERVAL_MIN: Duration = Duration::from_secs(1);

    /// The longest window for message ids.
    pub const DUPLICATE_WINDOW_MAX: Duration = Duration::from_hours(24);

    /// The age at which the newest segment of a compacted stream is closed, unless a setting gives a lower one. Only
    /// closed segments are compacted, and a small stream would never fill one.
    pub const COMPACTED_SEGMENT_MAX_AGE: Duration = Duration::from_secs(24 * 3600);

    /// The age at which the newest segment is closed, from whichever setting applies; `None` = never.
    pub fn applied_segment_max_age(&self) -> Option<Duration> {
        let of_compacted = self.compact_enabled.then_some(Self::COMPACTED_SEGMENT_MAX_AGE);
        let own = self.segment_max_age.or_else(|| self.retention_max_age.into_iter().chain(of_compacted).min());
        own.into_iter().chain(self.local_retention.filter(|_| self.leaves_local_disks())).min()
    }

    /// Whether replicas remove archived files early. Compaction needs the whole log on the disk.
    pub fn leaves_local_disks(&self) -> bool {
        self.tiered && !self.replaces_messages()
    }

    /// Whether a new message can remove earlier ones with its key: by compaction, or by the rules of a JetStream
    /// stream.
    pub fn replaces_messages(&self) -> bool {
        self.compact_enabled || JetStreamSettings::of(&self.topic_configs).is_some_and(|own| own.replaces_messages())
    }

    /// Whether messages can leave the middle of the log.
    pub fn removes_single_messages(&self) -> bool {
        self.compact_enabled || JetStreamSettings::has_removals_in(&self.topic_configs)
    }

    /// Whether the passing of time alone can make more records removable, without an append.
    pub fn is_cleaned_by_time(&self) -> bool {
        self.retention_max_age.is_some() || self.applied_segment_max_age().is_some() || self.leaves_local_disks()
    }

    /// These settings, with the stream's own overrides applied.
    #[must_use]
    pub fn with_overrides(&self, overrides: &SettingOverrides) -> Self {
        let configs = &overrides.topic_configs;
        let limit = |own: Option<u64>, server: Option<u64>| own.map_or(server, |n| (n > 0).then_some(n));
        let age = |own: Option<Duration>, server: Option<Duration>| own.map_or(server, |d| (!d.is_zero()).then_some(d));
        Self {
            retention_max_bytes: limit(overrides.retention_max_bytes, self.retention_max_bytes),
            retention_max_messages: limit(overrides.retention_max_messages, self.retention_max_messages),
            retention_max_age: age(overrides.retention_max_age, self.retention_max_age),
            cleaner_interval: overrides
                .cleaner_interval
                .filter(|d| !d.is_zero())
                .map_or(self.cleaner_interval, |d| d.max(Self::INTERVAL_MIN)),
            segment_max_bytes: overrides.segment_max_bytes.filter(|n| *n > 0).unwrap_or(self.segment_max_bytes),
            segment_max_age: age(overrides.segment_max_age, self.segment_max_age).map(|d| d.max(Self::INTERVAL_MIN)),
            compact_enabled: overrides.compact_enabled.unwrap_or(self.compact_enabled),
            compact_lag_min: configs.duration(TopicConfigs::COMPACTION_LAG_MIN).unwrap_or(self.compact_lag_min),
            compact_lag_max: age(configs.duration(TopicConfigs::COMPACTION_LAG_MAX), self.compact_lag_max)
                .map(|d| d.max(Self::INTERVAL_MIN)),
            min_isr: overrides.min_isr.or(self.min_isr),
            optimistic_concurrency_control: overrides
                .optimistic_concurrency_control
                .unwrap_or(self.optimistic_concurrency_control),
            auto_pause_time: age(overrides.auto_pause_time, self.auto_pause_time).map(|d| d.max(Self::INTERVAL_MIN)),
            auto_pause_disable_if_subscribers: overrides
                .auto_pause_disable_if_subscribers
                .unwrap_or(self.auto_pause_disable_if_subscribers),
            compression: overrides.compression.unwrap_or(self.compression),
            encryption: overrides.encryption.unwrap_or(self.encryption),
            sync: overrides.sync.unwrap_or(self.sync),
            duplicate_window: overrides.duplicate_window.unwrap_or(self.duplicate_window),
            tiered: overrides.tiered.unwrap_or(self.tiered),
            local_retention: age(overrides.local_retention, self.local_retention).map(|d| d.max(Self::INTERVAL_MIN)),
            local_retention_bytes: configs
                .get::<i64>(TopicConfigs::LOCAL_RETENTION_BYTES)
                .map_or(self.local_retention_bytes, |bytes| u64::try_from(bytes).ok()),
            topic_configs: configs.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_file_of_a_compacted_stream_is_closed_some_day() {
        #[track_caller]
        fn check(compact_enabled: bool, retention: Option<u64>, own: Option<u64>, expected: Option<u64>) {
            let hours = |hours: Option<u64>| hours.map(|hours| Duration::from_secs(hours * 3600));
            let (retention_max_age, segment_max_age) = (hours(retention), hours(own));
            let settings =
                StreamSettings { compact_enabled, retention_max_age, segment_max_age, ..StreamSettings::default() };
            assert_eq!(settings.applied_segment_max_age(), hours(expected));
        }
        check(false, None, None, None);
        check(false, Some(168), None, Some(168));
        check(true, None, None, Some(24));
        check(true, Some(168), None, Some(24));
        check(true, Some(2), None, Some(2));
        check(true, None, Some(72), Some(72));
    }

    #[test]
    fn an_override_of_zero_lifts_the_servers_limit() {
        let server = StreamSettings { retention_max_bytes: Some(10), ..StreamSettings::default() };
        let own = SettingOverrides {
            retention_max_bytes: Some(0),
            retention_max_age: Some(Duration::ZERO),
            ..SettingOverrides::default()
        };
        let effective = server.with_overrides(&own);
        assert_eq!(effective.retention_max_bytes, None);
        assert_eq!(effective.retention_max_age, None);
    }

    #[test]
    fn absent_overrides_keep_every_server_setting() {
        let server = StreamSettings { retention_max_messages: Some(7), min_isr: Some(2), ..StreamSettings::default() };
        assert_eq!(server.with_overrides(&SettingOverrides::default()), server);
    }

    #[test]
    fn changes_leave_alone_what_they_do_not_name() {
        let before = SettingOverrides { min_isr: Some(2), encryption: Some(true), ..SettingOverrides::default() };
        let changes = SettingOverrides { min_isr: Some(1), compact_enabled: Some(true), ..SettingOverrides::default() };
        let after = before.changed_by(&changes);
        assert_eq!((after.min_isr, after.encryption, after.compact_enabled), (Some(1), Some(true), Some(true)));
        assert_eq!(after.changed_by(&SettingOverrides::default()), after);
    }

    #[test]
    fn every_setting_can_be_taken_back_by_its_name() {
        let text = |setting: StreamSetting| setting.name().parse();
        assert!(StreamSetting::all().all(|setting| text(setting) == Ok(setting)));
        let own = SettingOverrides { min_isr: Some(2), sync: Some(SyncPolicy::Never), ..SettingOverrides::default() };
        let left = own.clone().without(&[StreamSetting::Sync, StreamSetting::Encryption]);
        assert_eq!(left, SettingOverrides { min_isr: Some(2), ..SettingOverrides::default() });
        let all: Vec<StreamSetting> = StreamSetting::all().collect();
        assert_eq!(own.without(&all), SettingOverrides::default());
        "min_isr".parse::<StreamSetting>().unwrap_err();
    }

    #[test]
    fn intervals_have_a_minimum() {
        let nanosecond = Some(Duration::from_nanos(1));
        let own = SettingOverrides {
            cleaner_interval: nanosecond,
            segment_max_age: nanosecond,
            auto_pause_time: nanosecond,
            ..SettingOverrides::default()
        };
        let effective = StreamSettings::default().with_overrides(&own);
        assert_eq!(effective.cleaner_interval, StreamSettings::INTERVAL_MIN);
        assert_eq!(effective.segment_max_age, Some(StreamSettings::INTERVAL_MIN));
        assert_eq!(effective.auto_pause_time, Some(StreamSettings::INTERVAL_MIN));
    }

    #[test]
    fn zero_sizes_and_intervals_fall_back_to_the_server() {
        let server = StreamSettings::default();
        let own = SettingOverrides {
            cleaner_interval: Some(Duration::ZERO),
            segment_max_bytes: Some(0),
            ..SettingOverrides::default()
        };
        assert_eq!(server.with_overrides(&own), server);
    }
}
