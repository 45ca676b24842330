//! The configs that are set on one topic, and the settings of a stream that they mean.

use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;
use std::time::Duration;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_types::{
    SchemaSettings, SettingChanges, SettingDefinition, SettingOverrides, StreamCompression, StreamSettings, Subject,
    TopicConfigs,
};

use super::table::{
    CLEANUP_POLICY, COMPRESSION_TYPE, CONFIGS, Config, LOCAL_RETENTION_MS, MIN_IN_SYNC, REMOTE_COPY_DISABLE,
    REMOTE_STORAGE, RETENTION_BYTES, RETENTION_MS, SEGMENT_BYTES, SEGMENT_MS, Values, cleanup_policy, compression_type,
    has_retention, millis,
};
use crate::failure::Failure;

/// Makes a new topic listen on a NATS subject.
const SUBJECT_CONFIG: &str = "liftbridge.subject";
/// The configs that are stored only as settings.
const SETTINGS_ONLY: [&str; 4] = [COMPRESSION_TYPE, MIN_IN_SYNC, SEGMENT_BYTES, SEGMENT_MS];

/// Stands for an empty `cleanup.policy`, because an empty value removes a stored config.
const NO_POLICY: &str = "none";

/// Checked values, by the names in the table.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct OwnConfigs {
    values: BTreeMap<&'static str, String>,
    /// The configs that a request has set, perhaps to the value that they had.
    named: BTreeSet<&'static str>,
}

fn invalid(text: String) -> Failure {
    Failure::new(ErrorCode::INVALID_CONFIG, text)
}

fn find(name: &str) -> Result<&'static Config, Failure> {
    CONFIGS
        .iter()
        .find(|config| config.name == name)
        .ok_or_else(|| invalid(format!("Unknown topic config name: {name}")))
}

impl OwnConfigs {
    /// The configs of a stream. A setting that was changed through another listener wins over the stored config.
    pub(crate) fn of(overrides: &SettingOverrides, defaults: &StreamSettings) -> Self {
        let stored =
            overrides.topic_configs.iter().filter_map(|(name, value)| Some((find(name).ok()?.name, value.to_owned())));
        let mut own = Self { values: stored.collect(), named: BTreeSet::new() };
        let settings = defaults.with_overrides(overrides);
        let policy = match (cleanup_policy(&settings), own.get(CLEANUP_POLICY)) {
            ("compact", Some("compact,delete")) => "compact,delete",
            ("delete", Some(NO_POLICY)) if !has_retention(&settings) => NO_POLICY,
            (policy, _) => policy,
        };
        // A stored config that still means the setting keeps its spelling.
        let as_stored = own.overrides();
        let unlimited = |is_unlimited: bool, value: String| if is_unlimited { "-1".to_owned() } else { value };
        let mut put = |name, value: Option<String>| match value {
            Some(value) => own.values.insert(name, value),
            None => own.values.remove(name),
        };
        put(CLEANUP_POLICY, overrides.compact_enabled.map(|_| policy.to_owned()));
        // Without `delete` the settings have no limits, and the stored configs wait for another policy.
        if policy.contains("delete") {
            put(RETENTION_MS, overrides.retention_max_age.map(|age| unlimited(age.is_zero(), millis(age))));
            put(RETENTION_BYTES, overrides.retention_max_bytes.map(|bytes| unlimited(bytes == 0, bytes.to_string())));
        }
        put(SEGMENT_BYTES, overrides.segment_max_bytes.filter(|bytes| *bytes > 0).map(|bytes| bytes.to_string()));
        put(SEGMENT_MS, overrides.segment_max_age.filter(|age| !age.is_zero()).map(millis));
        put(MIN_IN_SYNC, overrides.min_isr.map(|count| count.to_string()));
        put(COMPRESSION_TYPE, overrides.compression.map(|compression| compression_type(compression).to_owned()));
        if as_stored.local_retention != overrides.local_retention {
            put(LOCAL_RETENTION_MS, overrides.local_retention.map(|age| unlimited(age.is_zero(), millis(age))));
        }
        if as_stored.tiered != overrides.tiered {
            put(REMOTE_STORAGE, overrides.tiered.map(|tiered| tiered.to_string()));
            put(REMOTE_COPY_DISABLE, None);
        }
        own
    }

    /// The settings of a new topic with these configs, and its subject if it has to listen on one.
    pub(crate) fn of_new_topic<'a>(
        configs: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<(Option<Subject>, SettingOverrides), Failure> {
        let (mut own, mut subject) = (Self::default(), None);
        for (name, value) in configs {
            if name == SUBJECT_CONFIG {
                subject = Some(
                    Subject::new(value.unwrap_or_default())
                        .map_err(|_| invalid(format!("`{name}` is no NATS subject")))?,
                );
            } else {
                own.set(name, value)?;
            }
        }
        let mut overrides = own.overrides();
        keep_at_least(&mut overrides);
        overrides.topic_configs.set(TopicConfigs::REMOVES_TOMBSTONES, "true");
        if subject.is_none() {
            overrides.topic_configs.set(TopicConfigs::LISTENS, "false");
        }
        Ok((subject, overrides))
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// The value as Kafka writes it.
    pub(super) fn shown(&self, name: &str) -> Option<&str> {
        self.get(name).map(|value| if name == CLEANUP_POLICY && value == NO_POLICY { "" } else { value })
    }

    fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name)?.parse().ok()
    }

    pub(crate) fn set(&mut self, name: &str, value: Option<&str>) -> Result<(), Failure> {
        let config = find(name)?;
        let value = value.ok_or_else(|| invalid(format!("`{name}` needs a value")))?;
        let checked = config
            .values
            .check(value)
            .map_err(|valid| invalid(format!("Invalid value for `{name}`: it must be {valid}")))?;
        self.named.insert(config.name);
        let is_no_policy = name == CLEANUP_POLICY && checked.is_empty();
        self.values.insert(config.name, if is_no_policy { NO_POLICY.to_owned() } else { checked });
        self.values.retain(|_, value| !value.is_empty());
        Ok(())
    }

    /// The name need not be known. MirrorMaker deletes each config of a newer Kafka that is at its default.
    pub(crate) fn delete(&mut self, name: &str) {
        self.values.remove(name);
    }

    pub(crate) fn delete_throttled_replicas(&mut self) {
        self.values.retain(|name, _| !find(name).is_ok_and(|config| matches!(config.values, Values::Throttled)));
    }

    /// Removes all configs. A mirror stays one, and checks and our own settings stay: a tool that replaces all configs
    /// does not know those.
    pub(crate) fn clear(&mut self) {
        self.values.retain(|name, _| {
            *name == TopicConfigs::MIRROR
                || SchemaSettings::has_config(name)
                || SettingDefinition::stored_as(name).is_some() && *name != TopicConfigs::DELETE_RETENTION
        });
    }

    /// Adds items to a list, or takes them out of it.
    pub(crate) fn change_list(&mut self, name: &str, items: Option<&str>, adds: bool) -> Result<(), Failure> {
        let present = match (find(name)?.values, self.shown(name)) {
            (Values::SomeOf(_) | Values::Throttled, Some(present)) => present,
            (Values::SomeOf(_), None) => "delete",
            (Values::Throttled, None) => "",
            _ => return Err(invalid(format!("`{name}` is no list"))),
        };
        let items = || items.unwrap_or_default().split(',').map(str::trim);
        let kept = present.split(',').filter(|item| !item.is_empty() && !items().any(|it| it == *item));
        let changed = Vec::from_iter(kept.chain(items().filter(|_| adds))).join(",");
        self.set(name, Some(&changed))
    }

    fn overrides(&self) -> SettingOverrides {
        let policy = self.get(CLEANUP_POLICY);
        // In Kafka, `compact` alone turns retention off. Connect would lose its state after a week.
        let no_limit = policy.filter(|policy| !policy.contains("delete")).map(|_| 0);
        // Here 0 means no limit. In Kafka that is -1, and 0 keeps nothing.
        let as_limit = |number: i64| u64::try_from(number).map_or(0, |it| it.max(1));
        let limit = |name| no_limit.or(self.number(name).map(as_limit));
        let stored = self.values.iter().filter(|(name, _)| !SETTINGS_ONLY.contains(name));
        SettingOverrides {
            compact_enabled: policy.map(|policy| policy.contains("compact")),
            retention_max_age: limit(RETENTION_MS).map(Duration::from_millis),
            retention_max_bytes: limit(RETENTION_BYTES),
            retention_max_messages: no_limit,
            segment_max_bytes: self.number(SEGMENT_BYTES),
            segment_max_age: self.number(SEGMENT_MS).map(Duration::from_millis),
            min_isr: self.number(MIN_IN_SYNC),
            compression: self.compression(),
            // Without uploads, the archive stays readable and the disks keep the rest.
            tiered: self
                .number(REMOTE_COPY_DISABLE)
                .filter(|it| *it)
                .map(|_: bool| false)
                .or(self.number(REMOTE_STORAGE)),
            // Both -1 and -2 keep a message on the disks for as long as the log has it.
            local_retention: self.number(LOCAL_RETENTION_MS).map(as_limit).map(Duration::from_millis),
            topic_configs: stored.map(|(name, value)| ((*name).to_owned(), value.clone())).collect(),
            ..SettingOverrides::default()
        }
    }

    /// A level that the codec does not have here is left out.
    fn compression(&self) -> Option<StreamCompression> {
        let codec = self.get(COMPRESSION_TYPE)?.replace("uncompressed", "none");
        let with_level = self.get(&format!("compression.{codec}.level")).map(|level| format!("{codec}:{level}"));
        with_level.and_then(|text| text.parse().ok()).or_else(|| codec.parse().ok())
    }

    /// The settings to change and to remove. All others stay as they are, whatever listener has set them. `stored` are
    /// the stream's present configs.
    pub(crate) fn changes_since(&self, before: &Self, stored: &TopicConfigs) -> SettingChanges {
        let after = self.overrides();
        let mut changes = SettingChanges::between(&before.overrides(), &after);
        // The same value still changes a limit that has another rule, and a time that has had no effect.
        let keeps_at_least = stored.get::<String>(TopicConfigs::BYTES_RULE).as_deref() == Some(TopicConfigs::AT_LEAST);
        if self.named.contains(RETENTION_BYTES) && !keeps_at_least {
            changes.set.retention_max_bytes =
                after.retention_max_bytes.filter(|bytes| *bytes > 0).or(changes.set.retention_max_bytes);
        }
        keep_at_least(&mut changes.set);
        let time = self.get(TopicConfigs::DELETE_RETENTION);
        match stored.delete_retention() {
            None if self.named.contains(TopicConfigs::DELETE_RETENTION) => {
                time.inspect(|time| changes.set.topic_configs.set(TopicConfigs::DELETE_RETENTION, time));
            }
            // Without the config, Kafka's default applies.
            Some(_) if time != before.get(TopicConfigs::DELETE_RETENTION) => {
                changes.set.topic_configs.set(TopicConfigs::REMOVES_TOMBSTONES, "true");
            }
            None | Some(_) => {}
        }
        changes
    }
}

/// In Kafka, `retention.bytes` is what a partition keeps at least.
fn keep_at_least(settings: &mut SettingOverrides) {
    if settings.retention_max_bytes.is_some_and(|bytes| bytes > 0) {
        settings.topic_configs.set(TopicConfigs::BYTES_RULE, TopicConfigs::AT_LEAST);
    }
}
