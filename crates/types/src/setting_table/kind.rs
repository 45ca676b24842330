//! The kinds of values that settings have, each with its parser and its printed forms.

use std::time::Duration;

use thiserror::Error;

use super::value::Value;
use crate::duration_text::{parse as parse_duration, readable as readable_duration, write as duration_text};
use crate::schema_settings::SchemaSettings;
use crate::size_text::{parse as parse_size, readable as readable_size, write as size_text};
use crate::sync_policy::SyncPolicy;

/// gRPC and Kafka have signed numbers. A larger limit becomes this one, which no stream reaches.
const NUMBER_MAX: u64 = i64::MAX.unsigned_abs();
const MAJORITY: &str = "majority";

/// Which values a setting takes. A negative size, count or duration means 0, because Kafka's users write -1 for no
/// limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SettingKind {
    /// Bytes, as in `10GiB`.
    Size,
    /// A whole number.
    Count,
    /// A number of replicas. `majority` and 0 remove the stream's own value.
    Replicas,
    /// A length of time, as in `7d`. It is rounded up to milliseconds.
    Duration,
    /// The same with a limit.
    DurationUpTo(Duration),
    /// `true` or `false`.
    Flag,
    /// A codec, as in `zstd:1`.
    Compression,
    /// `commit`, `never`, or a length of time.
    Sync,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// A subject of the schema registry.
    SchemaSubject,
}

/// A setting cannot have this value. The text says which values it can have.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidSettingValue(String);

fn invalid(reason: impl ToString) -> InvalidSettingValue {
    InvalidSettingValue(reason.to_string())
}

impl SettingKind {
    /// What stands for the value in a help text.
    pub const fn value_name(self) -> &'static str {
        match self {
            Self::Size => "SIZE",
            Self::Count | Self::Replicas => "COUNT",
            Self::Duration | Self::DurationUpTo(_) => "TIME",
            Self::Flag => "BOOL",
            Self::Compression => "CODEC",
            Self::Sync => "POLICY",
            Self::OneOf(_) => "WORD",
            Self::SchemaSubject => "SUBJECT",
        }
    }

    /// All values, if there are only a few.
    pub const fn choices(self) -> Option<&'static [&'static str]> {
        match self {
            Self::Flag => Some(&["true", "false"]),
            Self::OneOf(words) => Some(words),
            _ => None,
        }
    }

    /// Whether it is a length of time.
    pub const fn is_duration(self) -> bool {
        matches!(self, Self::Duration | Self::DurationUpTo(_))
    }

    /// Whether Kafka's clients see a number.
    pub const fn is_number(self) -> bool {
        matches!(self, Self::Size | Self::Count | Self::Replicas) || self.is_duration()
    }

    /// Reads a value as users write it.
    pub(super) fn parse(self, text: &str) -> Result<Value, InvalidSettingValue> {
        Ok(match self {
            Self::Size => Value::Number(limit(text, parse_size)?.min(NUMBER_MAX)),
            Self::Replicas if text == MAJORITY => Value::Number(0),
            Self::Count | Self::Replicas => {
                let count = limit(text, |text| text.parse::<u64>().map_err(|_| "it is a whole number"))?;
                Value::Number(count.min(NUMBER_MAX))
            }
            Self::Duration | Self::DurationUpTo(_) => self.duration(limit(text, parse_duration)?)?,
            Self::Flag => Value::Flag(text.parse().map_err(|_| invalid("it is `true` or `false`"))?),
            Self::Compression => Value::Compression(text.parse().map_err(invalid)?),
            Self::Sync => Value::Sync(text.parse().map_err(invalid)?),
            Self::OneOf(words) if words.contains(&text) => Value::Text(text.to_owned()),
            Self::OneOf(words) => return Err(invalid(format!("it is one of `{}`", words.join("`, `")))),
            Self::SchemaSubject => {
                SchemaSettings::check_config(SchemaSettings::SUBJECT, text).map_err(invalid)?;
                Value::Text(text.to_owned())
            }
        })
    }

    /// Reads a value as Kafka's clients write it: a duration is a number of milliseconds.
    pub(super) fn parse_config(self, text: &str) -> Result<Value, InvalidSettingValue> {
        if self.is_duration() {
            let millis = limit(text, |text| text.parse().map_err(|_| "it is a number of milliseconds"))?;
            return self.duration(Duration::from_millis(millis));
        }
        if self == Self::Flag { self.parse(&text.to_ascii_lowercase()) } else { self.parse(text) }
    }

    fn duration(self, given: Duration) -> Result<Value, InvalidSettingValue> {
        if let Self::DurationUpTo(max) = self
            && given > max
        {
            return Err(invalid(format!("it is at most {}", duration_text(max))));
        }
        // Less than a millisecond must not become 0, which lifts a limit.
        let millis = u64::try_from(given.as_nanos().div_ceil(1_000_000)).unwrap_or(NUMBER_MAX);
        Ok(Value::Duration(Duration::from_millis(millis.min(NUMBER_MAX))))
    }

    /// The text that [`Self::parse`] reads as this value.
    pub(super) fn print(self, value: Value) -> String {
        match value {
            Value::Number(0) if self == Self::Replicas => MAJORITY.to_owned(),
            Value::Number(bytes) if self == Self::Size => size_text(bytes),
            Value::Number(number) => number.to_string(),
            Value::Duration(duration) | Value::Sync(SyncPolicy::Interval(duration)) => duration_text(duration),
            Value::Flag(flag) => flag.to_string(),
            Value::Compression(compression) => compression.to_string(),
            Value::Sync(policy) => policy.to_string(),
            Value::Text(text) => text,
        }
    }

    /// The text that [`Self::parse_config`] reads as this value.
    pub(super) fn print_config(self, value: Value) -> String {
        match value {
            Value::Number(number) => number.to_string(),
            Value::Duration(duration) => duration.as_millis().to_string(),
            other => self.print(other),
        }
    }

    /// Rounds a printed size or duration that has many digits.
    pub(super) fn readable(self, printed: &str) -> String {
        let rounded = match self {
            Self::Size => parse_size(printed).ok().map(readable_size),
            Self::Duration | Self::DurationUpTo(_) | Self::Sync => parse_duration(printed).ok().map(readable_duration),
            _ => None,
        };
        rounded.unwrap_or_else(|| printed.to_owned())
    }
}

/// Reads a limit. A negative one becomes 0.
fn limit<T: Default, E: ToString>(text: &str, parse: impl Fn(&str) -> Result<T, E>) -> Result<T, InvalidSettingValue> {
    match text.strip_prefix('-') {
        // As a duration it would lack its unit.
        Some("1") => Ok(T::default()),
        Some(magnitude) => parse(magnitude).map(|_| T::default()).map_err(invalid),
        None => parse(text).map_err(invalid),
    }
}
