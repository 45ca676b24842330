//! Encodes the settings that a stream overrides.

use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::SettingOverrides;

use super::DecodeError;

pub(super) fn encode(overrides: &SettingOverrides) -> v1::StreamOverrides {
    v1::StreamOverrides {
        retention_max_bytes: overrides.retention_max_bytes,
        retention_max_messages: overrides.retention_max_messages,
        retention_max_age: overrides.retention_max_age.map(encode_span),
        cleaner_interval: overrides.cleaner_interval.map(encode_span),
        segment_max_bytes: overrides.segment_max_bytes,
        segment_max_age: overrides.segment_max_age.map(encode_span),
        compact_max_goroutines: overrides.compact_max_goroutines,
        compact_enabled: overrides.compact_enabled,
        auto_pause_time: overrides.auto_pause_time.map(encode_span),
        auto_pause_disable_if_subscribers: overrides.auto_pause_disable_if_subscribers,
        min_isr: overrides.min_isr,
        optimistic_concurrency_control: overrides.optimistic_concurrency_control,
        encryption: overrides.encryption,
        compression: overrides.compression.map(|compression| compression.to_string()),
        sync: overrides.sync.map(|sync| sync.to_string()),
        duplicate_window: overrides.duplicate_window.map(encode_span),
        tiered: overrides.tiered,
        local_retention: overrides.local_retention.map(encode_span),
        topic_configs: Vec::from_iter(overrides.topic_configs.iter().map(encode_config)),
    }
}

pub(super) fn decode(overrides: v1::StreamOverrides) -> Result<SettingOverrides, DecodeError> {
    Ok(SettingOverrides {
        retention_max_bytes: overrides.retention_max_bytes,
        retention_max_messages: overrides.retention_max_messages,
        retention_max_age: overrides.retention_max_age.map(decode_span).transpose()?,
        cleaner_interval: overrides.cleaner_interval.map(decode_span).transpose()?,
        segment_max_bytes: overrides.segment_max_bytes,
        segment_max_age: overrides.segment_max_age.map(decode_span).transpose()?,
        compact_max_goroutines: overrides.compact_max_goroutines,
        compact_enabled: overrides.compact_enabled,
        auto_pause_time: overrides.auto_pause_time.map(decode_span).transpose()?,
        auto_pause_disable_if_subscribers: overrides.auto_pause_disable_if_subscribers,
        min_isr: overrides.min_isr,
        optimistic_concurrency_control: overrides.optimistic_concurrency_control,
        encryption: overrides.encryption,
        compression: overrides.compression.as_deref().map(str::parse).transpose()?,
        sync: overrides.sync.as_deref().map(str::parse).transpose()?,
        duplicate_window: overrides.duplicate_window.map(decode_span).transpose()?,
        tiered: overrides.tiered,
        local_retention: overrides.local_retention.map(decode_span).transpose()?,
        topic_configs: overrides.topic_configs.into_iter().map(|config| (config.name, config.value)).collect(),
    })
}

fn encode_config((name, value): (&str, &str)) -> v1::TopicConfig {
    v1::TopicConfig { name: name.to_owned(), value: value.to_owned() }
}

fn encode_span(duration: Duration) -> v1::Span {
    v1::Span { seconds: duration.as_secs(), nanos: duration.subsec_nanos() }
}

/// Checks the nanoseconds first. `Duration::new` panics if they carry over into too many seconds.
fn decode_span(span: v1::Span) -> Result<Duration, DecodeError> {
    match span.nanos {
        0..1_000_000_000 => Ok(Duration::new(span.seconds, span.nanos)),
        nanos => Err(DecodeError::OutOfRange { field: "nanos", value: nanos.into() }),
    }
}
