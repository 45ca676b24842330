//! How a stream checks its messages against schemas. The settings are topic configs, and also have Confluent's and
//! Redpanda's names.

use std::str::FromStr;

use thiserror::Error;

use crate::{Timestamp, TopicConfigs};

/// The most bytes of a subject.
pub const SCHEMA_SUBJECT_BYTES_MAX: usize = 255;

/// What a stream asks of a value or a key.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SchemaCheck {
    /// Nothing.
    #[default]
    Off,
    /// It names a schema of the subject.
    Id,
    /// It also fits that schema.
    Full,
    /// It has no id, and fits the latest version.
    Plain,
}

impl SchemaCheck {
    /// Its name as a setting.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Id => "id",
            Self::Full => "full",
            Self::Plain => "plain",
        }
    }
}

impl FromStr for SchemaCheck {
    type Err = InvalidSchemaSetting;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let check = [Self::Off, Self::Id, Self::Full, Self::Plain].into_iter().find(|it| it.name() == text);
        check.ok_or(InvalidSchemaSetting("a check is `off`, `id`, `full` or `plain`"))
    }
}

/// A setting of checks has a wrong name or value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidSchemaSetting(&'static str);

/// The check of values, or that of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PartSettings {
    /// What is checked.
    pub check: SchemaCheck,
    /// The subject. `%` stands for the stream, and `@` for the full name of the record.
    pub subject: String,
}

/// The checks of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SchemaSettings {
    /// For values.
    pub value: PartSettings,
    /// For keys.
    pub key: PartSettings,
    /// Whether a message that does not fit is stored, and only counted.
    pub only_counts: bool,
    /// See [`Self::OTHER_REGISTRIES`].
    pub other_registries: Vec<String>,
}

/// The configs for one part of a message.
struct PartNames {
    check: &'static str,
    subject: &'static str,
    usual_subject: &'static str,
    /// Other products' flags that mean [`SchemaCheck::Id`].
    flags: [&'static str; 2],
    /// Their names for the subject. The value is the name of a Java class.
    strategies: [&'static str; 2],
}

const VALUE: PartNames = PartNames {
    check: SchemaSettings::CHECK,
    subject: SchemaSettings::SUBJECT,
    usual_subject: "%-value",
    flags: ["confluent.value.schema.validation", "redpanda.value.schema.id.validation"],
    strategies: ["confluent.value.subject.name.strategy", "redpanda.value.subject.name.strategy"],
};

const KEY: PartNames = PartNames {
    check: SchemaSettings::KEY_CHECK,
    subject: SchemaSettings::KEY_SUBJECT,
    usual_subject: "%-key",
    flags: ["confluent.key.schema.validation", "redpanda.key.schema.id.validation"],
    strategies: ["confluent.key.subject.name.strategy", "redpanda.key.subject.name.strategy"],
};

impl PartNames {
    fn read(&self, configs: &TopicConfigs) -> PartSettings {
        let is_flagged = self.flags.iter().any(|name| configs.get(name) == Some(true));
        let own = configs.get(self.check).filter(|check| *check != SchemaCheck::Off);
        let strategy = self.strategies.iter().find_map(|name| self.subject_of(&configs.get::<String>(name)?));
        PartSettings {
            check: own.unwrap_or(if is_flagged { SchemaCheck::Id } else { SchemaCheck::Off }),
            subject: configs.get(self.subject).unwrap_or_else(|| strategy.unwrap_or(self.usual_subject).to_owned()),
        }
    }

    fn subject_of(&self, strategy: &str) -> Option<&'static str> {
        match strategy.trim_start_matches("io.confluent.kafka.serializers.subject.") {
            "TopicNameStrategy" => Some(self.usual_subject),
            "RecordNameStrategy" => Some("@"),
            "TopicRecordNameStrategy" => Some("%-@"),
            _ => None,
        }
    }
}

impl SchemaSettings {
    /// Lets a renamed stream keep its subjects. Under the new name the registry has none, so every publish would fail.
    pub fn keep_subjects(configs: &mut TopicConfigs, old_name: &str) {
        let Self { value, key, .. } = Self::of(configs);
        for (config, part) in [(Self::SUBJECT, value), (Self::KEY_SUBJECT, key)] {
            let subject = part.subject.replace('%', old_name);
            if part.check != SchemaCheck::Off && Self::check_config(config, &subject).is_ok() {
                configs.set(config, &subject);
            }
        }
    }

    /// The new value of [`Self::OTHER_REGISTRIES`] for a mirror that becomes writable at `now`, by a failover or as a
    /// restored copy. Its later messages have the ids of this cluster. `None` if the value stays.
    pub fn other_registries_after_mirror(configs: &TopicConfigs, now: Timestamp) -> Option<String> {
        let mut listed = Self::of(configs).other_registries;
        if !listed.iter().any(|entry| entry == Self::WHOLE_MIRROR) {
            return None;
        }
        listed.retain(|entry| entry != Self::WHOLE_MIRROR && !entry.starts_with(Self::STORED_BEFORE));
        listed.insert(0, format!("{}{}", Self::STORED_BEFORE, now.as_nanos()));
        Some(listed.join(" "))
    }

    /// The config with the [`SchemaCheck`] of values.
    pub const CHECK: &str = "liftbridge.schema.check";
    /// The config with their subject.
    pub const SUBJECT: &str = "liftbridge.schema.subject";
    /// The config with the [`SchemaCheck`] of keys.
    pub const KEY_CHECK: &str = "liftbridge.schema.key.check";
    /// The config with their subject.
    pub const KEY_SUBJECT: &str = "liftbridge.schema.key.subject";
    /// The config that is `refuse` or `count`.
    pub const FAILURES: &str = "liftbridge.schema.failures";
    /// The config in which links name the messages whose schema ids come from another registry. It has the names of
    /// the links that merge them, [`Self::WHOLE_MIRROR`] and [`Self::STORED_BEFORE`], with spaces between. Clients can
    /// only remove it.
    pub const OTHER_REGISTRIES: &str = "liftbridge.schema.other.registries";
    /// Stands for all messages of a stream, for as long as it is a mirror.
    pub const WHOLE_MIRROR: &str = "*";
    /// With a time in nanoseconds behind it, it stands for the messages from before a mirror became writable.
    pub const STORED_BEFORE: &str = "<";

    /// The settings that these configs mean.
    pub fn of(configs: &TopicConfigs) -> Self {
        let only_counts = configs.get::<String>(Self::FAILURES).is_some_and(|it| it == "count");
        let listed = configs.get::<String>(Self::OTHER_REGISTRIES).unwrap_or_default();
        let other_registries = listed.split_whitespace().map(str::to_owned).collect();
        Self { value: VALUE.read(configs), key: KEY.read(configs), only_counts, other_registries }
    }

    /// Whether anything is checked.
    pub fn is_on(&self) -> bool {
        self.value.check != SchemaCheck::Off || self.key.check != SchemaCheck::Off
    }

    /// Whether a config is one of these settings, under any of its names.
    pub fn has_config(name: &str) -> bool {
        let is_of = |it: &PartNames| [[it.check, it.subject], it.flags, it.strategies].as_flattened().contains(&name);
        name == Self::FAILURES || is_of(&VALUE) || is_of(&KEY)
    }

    /// Checks the value of one config.
    ///
    /// # Errors
    /// When it is none of these settings, or cannot have this value.
    pub fn check_config(name: &str, value: &str) -> Result<(), InvalidSchemaSetting> {
        let is_among = |names: fn(&PartNames) -> &[&str]| names(&VALUE).contains(&name) || names(&KEY).contains(&name);
        let (is_valid, rule) = match name {
            Self::CHECK | Self::KEY_CHECK => return value.parse::<SchemaCheck>().map(drop),
            Self::FAILURES => (["refuse", "count"].contains(&value), "failures are `refuse` or `count`"),
            Self::SUBJECT | Self::KEY_SUBJECT => (
                (1..=SCHEMA_SUBJECT_BYTES_MAX).contains(&value.len()) && !value.contains(char::is_control),
                "a subject has 1 to 255 bytes, and no control character",
            ),
            _ if is_among(|it| &it.flags) => (value.parse::<bool>().is_ok(), "it is `true` or `false`"),
            _ if is_among(|it| &it.strategies) => (
                VALUE.subject_of(value).is_some(),
                "a strategy is `TopicNameStrategy`, `RecordNameStrategy` or `TopicRecordNameStrategy`",
            ),
            _ => (false, "it is no setting of schemas"),
        };
        is_valid.then_some(()).ok_or(InvalidSchemaSetting(rule))
    }

    /// The change that sets these configs. It removes the other names of each, which could keep a check on.
    pub fn change_to(configs: &TopicConfigs) -> TopicConfigs {
        let mut change = TopicConfigs::default();
        for (own, others) in [&VALUE, &KEY].iter().flat_map(|it| [(it.check, it.flags), (it.subject, it.strategies)]) {
            others.iter().filter(|_| configs.get::<String>(own).is_some()).for_each(|name| change.set(name, ""));
        }
        configs.iter().for_each(|(name, value)| change.set(name, value));
        change
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(pairs: &[(&str, &str)]) -> TopicConfigs {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn confluents_names_switch_a_check_on_until_our_name_switches_it_off() {
        let strategy = "io.confluent.kafka.serializers.subject.TopicRecordNameStrategy";
        let theirs = configs(&[(VALUE.flags[0], "true"), (VALUE.strategies[0], strategy)]);
        let SchemaSettings { value, key, .. } = SchemaSettings::of(&theirs);
        assert_eq!((value.check, value.subject.as_str()), (SchemaCheck::Id, "%-@"));
        assert_eq!((key.check, key.subject.as_str()), (SchemaCheck::Off, "%-key"));
        let off = SchemaSettings::change_to(&configs(&[(SchemaSettings::CHECK, "off")]));
        assert!(!SchemaSettings::of(&theirs.changed_by(&off)).is_on());
    }
}
