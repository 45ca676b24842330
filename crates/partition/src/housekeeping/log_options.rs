//! The options of a partition's log, as the settings of its stream define them.

use std::sync::atomic::Ordering;

use liftbridge_commitlog::{CompactionOptions, LimitRule, LogOptions, RemovalRules, RetentionLimits};
use liftbridge_types::{JetStreamSettings, StreamSettings, TopicConfigs};

use crate::server_resources::ServerResources;

impl ServerResources {
    /// The log options for these settings.
    pub(crate) fn log_options(&self, settings: &StreamSettings) -> LogOptions {
        // Compaction by key would take removal records for expired messages.
        let is_by_key = settings.compact_enabled && !JetStreamSettings::has_removals_in(&settings.topic_configs);
        let compaction = is_by_key.then(|| CompactionOptions {
            lag_min: settings.compact_lag_min,
            lag_max: settings.compact_lag_max,
            // Retention by age removes a file only when its newest message is too old. So a merged file must not
            // span a long time.
            merged_age_max: settings.retention_max_age.map(|age| settings.segment_max_age.unwrap_or(age)),
            dirty_percent_min: dirty_percent_min(settings),
            ..CompactionOptions::default()
        });
        // Messages must be in a sealed segment by the time at which they have to be compacted.
        let compact_lag_max = compaction.and_then(|compaction| compaction.lag_max);
        LogOptions {
            segment_bytes_max: settings.segment_max_bytes,
            segment_age_max: settings.applied_segment_max_age().into_iter().chain(compact_lag_max).min(),
            sync: self.unsynced_streams.allow(settings.sync),
            retention: retention_limits(settings),
            compaction,
            compression: settings.compression,
            encryption: settings.encryption,
            ..self.log_options
        }
    }

    /// What the limits of these settings mean.
    pub(crate) fn removal_rules(&self, settings: &StreamSettings) -> RemovalRules {
        let rule = |config| match settings.topic_configs.get::<String>(config).as_deref() {
            Some(TopicConfigs::AT_MOST) => LimitRule::AtMost,
            Some(TopicConfigs::AT_LEAST) => LimitRule::AtLeast,
            _ => LimitRule::WholeSegments,
        };
        let mut rules = RemovalRules::default();
        rules.bytes = rule(TopicConfigs::BYTES_RULE);
        rules.messages = rule(TopicConfigs::MESSAGES_RULE);
        rules.punches_holes = self.punches_holes.load(Ordering::Relaxed);
        rules
    }
}

/// The limits of the whole log, in both tiers.
pub fn retention_limits(settings: &StreamSettings) -> RetentionLimits {
    // A JetStream stream is trimmed by its exact limit. Retention would remove more, as it counts uncommitted messages.
    // A mirror goes by it, unless removed messages would count too.
    let configs = &settings.topic_configs;
    let has_exact_limit =
        JetStreamSettings::are_in(configs) && !configs.has_inflow() || JetStreamSettings::has_removals_in(configs);
    RetentionLimits {
        bytes: settings.retention_max_bytes,
        messages: settings.retention_max_messages.filter(|_| !has_exact_limit),
        age: settings.retention_max_age,
    }
}

fn dirty_percent_min(settings: &StreamSettings) -> u8 {
    let ratio: Option<f64> = settings.topic_configs.get(TopicConfigs::DIRTY_RATIO_MIN);
    let percent = ratio.and_then(|ratio| (0..=100_u8).rfind(|percent| f64::from(*percent) <= ratio * 100.0));
    percent.unwrap_or(CompactionOptions::default().dirty_percent_min)
}
