//! The settings of a stream in JSON. Their names and values are those of `liftbridge-admin streams alter`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use liftbridge_types::{
    AppliedSetting, SchemaSettings, SettingOverrides, StreamSetting, StreamSettings, parse_duration, parse_size,
};
use serde_json::{Value, json};

use crate::refusal::{Code, Refusal, quoted};

/// The settings of checks, and the configs in which they are stored.
const CHECKS: [(&str, &str); 5] = [
    ("schema-check", SchemaSettings::CHECK),
    ("schema-subject", SchemaSettings::SUBJECT),
    ("schema-key-check", SchemaSettings::KEY_CHECK),
    ("schema-key-subject", SchemaSettings::KEY_SUBJECT),
    ("schema-failures", SchemaSettings::FAILURES),
];

/// What a request does to the settings.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Changes {
    pub(super) set: SettingOverrides,
    /// The server's configuration applies again.
    pub(super) unset: Vec<StreamSetting>,
}

pub(super) fn shown(applied: &[AppliedSetting], own: &SettingOverrides) -> Vec<Value> {
    let row = |name, value: &str, readable: &str, is_own| json!({ "name": name, "value": value, "readable": readable, "own": is_own });
    let SchemaSettings { value, key, only_counts, .. } = SchemaSettings::of(&own.topic_configs);
    let failures = if only_counts { "count" } else { "refuse" };
    let values = [value.check.name(), &value.subject, key.check.name(), &key.subject, failures];
    let checks = CHECKS
        .into_iter()
        .zip(values)
        .map(|((name, config), value)| row(name, value, value, own.topic_configs.get::<String>(config).is_some()));
    applied.iter().map(|it| row(it.setting.name(), &it.value, &it.readable(), it.is_own)).chain(checks).collect()
}

impl Changes {
    /// A value is a text, a number or a boolean. Null removes the stream's own value.
    pub(super) fn parse(given: BTreeMap<String, Value>) -> Result<Self, Refusal> {
        let mut changes = Self::default();
        for (name, value) in given {
            let added = match value {
                Value::Null => changes.add(&name, None),
                Value::String(text) => changes.add(&name, Some(text.trim())),
                Value::Bool(_) | Value::Number(_) => changes.add(&name, Some(&value.to_string())),
                Value::Array(_) | Value::Object(_) => Err("it is a text, a number, a boolean or null".to_owned()),
            };
            added.map_err(|reason| Refusal::new(Code::BadBody, format!("setting {}: {reason:.300}", quoted(&name))))?;
        }
        Ok(changes)
    }

    fn add(&mut self, name: &str, text: Option<&str>) -> Result<(), String> {
        if let Some((_, config)) = CHECKS.into_iter().find(|(known, _)| *known == name) {
            text.map_or(Ok(()), |text| SchemaSettings::check_config(config, text)).map_err(|it| it.to_string())?;
            self.set.topic_configs.set(config, text.unwrap_or_default());
            return Ok(());
        }
        match (name.parse().map_err(|_| "there is no such setting")?, text) {
            (setting @ StreamSetting::MinIsr, Some("majority" | "0")) | (setting, None) => self.unset.push(setting),
            (setting, Some(text)) => set(&mut self.set, setting, text)?,
        }
        Ok(())
    }
}

fn set(own: &mut SettingOverrides, setting: StreamSetting, text: &str) -> Result<(), String> {
    use StreamSetting as S;
    let flag = || text.parse().map(Some).map_err(|_| "it is `true` or `false`".to_owned());
    // As on the command line, -1 is another way to say "no limit".
    let limit = if text == "-1" { "0" } else { text };
    let size = || fitting(parse_size(limit).map_err(|it| it.to_string())?).map(Some);
    match setting {
        S::RetentionMaxBytes => own.retention_max_bytes = size()?,
        S::RetentionMaxMessages => own.retention_max_messages = Some(fitting(parsed(limit)?)?),
        S::RetentionMaxAge => own.retention_max_age = Some(time(limit)?),
        S::CleanerInterval => own.cleaner_interval = Some(time(limit)?),
        S::SegmentMaxBytes => own.segment_max_bytes = size()?,
        S::SegmentMaxAge => own.segment_max_age = Some(time(limit)?),
        S::CompactMaxGoroutines => own.compact_max_goroutines = Some(parsed::<u16>(limit)?.into()),
        S::CompactEnabled => own.compact_enabled = flag()?,
        S::AutoPauseTime => own.auto_pause_time = Some(time(limit)?),
        S::AutoPauseDisableIfSubscribers => own.auto_pause_disable_if_subscribers = flag()?,
        S::MinIsr => own.min_isr = Some(parsed::<std::num::NonZeroU16>(text)?.get().into()),
        S::OptimisticConcurrencyControl => own.optimistic_concurrency_control = flag()?,
        S::Encryption => own.encryption = flag()?,
        S::Compression => own.compression = Some(parsed(text)?),
        S::Sync => own.sync = Some(parsed(text)?),
        S::DuplicateWindow if time(limit)? > StreamSettings::DUPLICATE_WINDOW_MAX => {
            return Err("it is at most 24h".into());
        }
        S::DuplicateWindow => own.duplicate_window = Some(time(limit)?),
        S::Tiered => own.tiered = flag()?,
        S::LocalRetention => own.local_retention = Some(time(limit)?),
    }
    Ok(())
}

fn parsed<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| error.to_string())
}

/// The gRPC API and Kafka's have signed numbers for these settings.
fn fitting(number: u64) -> Result<u64, String> {
    i64::try_from(number).map(|_| number).map_err(|_| "it is too large".to_owned())
}

/// They have whole milliseconds, too. Less than one must not become 0, which lifts a limit.
fn time(text: &str) -> Result<Duration, String> {
    let millis = parse_duration(text).map_err(|it| it.to_string())?.as_nanos().div_ceil(1_000_000);
    fitting(millis.try_into().unwrap_or(u64::MAX)).map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(given: Value) -> Result<Changes, Refusal> {
        Changes::parse(serde_json::from_value(given).unwrap())
    }

    #[test]
    fn each_value_that_is_shown_can_be_set_again() {
        let server = StreamSettings { tiered: true, min_isr: Some(2), ..StreamSettings::default() };
        let values = |own: &SettingOverrides| -> Value {
            let rows = shown(&server.applied_to(own), own).into_iter();
            rows.map(|row| (row["name"].as_str().unwrap().to_owned(), row["value"].clone())).collect()
        };
        let usual = values(&SettingOverrides::default());
        let own = parse(usual.clone()).unwrap().set;
        assert_eq!(values(&own), usual);
        assert!(shown(&server.applied_to(&own), &own).iter().all(|row| row["own"] == true));
    }

    #[test]
    fn null_unsets_and_a_wrong_value_names_its_setting() {
        let changes = parse(json!({ "sync": null, "compact-enabled": true, "retention-max-messages": -1 })).unwrap();
        assert_eq!(changes.unset, [StreamSetting::Sync]);
        assert_eq!((changes.set.compact_enabled, changes.set.retention_max_messages), (Some(true), Some(0)));
        for (name, value) in [("retention-max-age", json!(7)), ("duplicate-window", json!("25h")), ("ttl", json!("1h"))]
        {
            assert!(parse(json!({ name: value })).unwrap_err().error.contains(name));
        }
    }
}
