//! Parses the values of settings.

use std::fmt;
use std::time::Duration;

use liftbridge_commitlog::SyncPolicy;
use liftbridge_types::{StreamCompression, parse_duration, parse_go_duration, parse_size};

use super::key::Kind;

/// A value as the user wrote it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Raw {
    Text(String),
    List(Vec<String>),
}

impl fmt::Display for Raw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) => f.write_str(text),
            Self::List(texts) => write!(f, "[{}]", texts.join(", ")),
        }
    }
}

/// A parsed value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Flag(bool),
    Integer(i64),
    Duration(Duration),
    List(Vec<String>),
    Sync(SyncPolicy),
    Compression(StreamCompression),
}

impl Value {
    /// Parses `raw` for a setting of this kind. `None` if the value is invalid.
    pub(crate) fn of(raw: &Raw, kind: Kind) -> Option<Self> {
        match (raw, kind) {
            (Raw::Text(text), kind) => Self::of_text(text, kind),
            (Raw::List(texts), Kind::List) => Some(Self::List(trimmed(texts.iter().map(String::as_str)))),
            (Raw::List(_), _) => None,
        }
    }

    /// Like [`Value::of`], for a text. The items of a list have commas between them.
    pub(crate) fn of_text(text: &str, kind: Kind) -> Option<Self> {
        let text = text.trim();
        match kind {
            Kind::Text | Kind::Path => Some(Self::Text(text.to_owned())),
            Kind::Flag => flag(text).map(Self::Flag),
            Kind::Integer(min, max) => {
                text.parse().ok().filter(|number| (min..=max).contains(number)).map(Self::Integer)
            }
            Kind::Size(min, max) => {
                let bytes = text.parse().ok().or_else(|| i64::try_from(parse_size(text).ok()?).ok());
                bytes.filter(|bytes| (min..=max).contains(bytes)).map(Self::Integer)
            }
            // A number without a unit means nanoseconds, as in the Go server.
            Kind::Duration => parse_go_duration(text).or_else(|| parse_duration(text).ok()).map(Self::Duration),
            Kind::Limit(kind) => match text.strip_prefix('-') {
                // Configurations of the Go server use -1 for "no limit".
                Some(number) => Self::of_text(number, *kind).and_then(|_| Self::of_text("0", *kind)),
                None => Self::of_text(text, *kind),
            },
            Kind::List => Some(Self::List(trimmed(text.split(',')))),
            Kind::OneOf(words) => {
                words.iter().find(|word| word.eq_ignore_ascii_case(text)).map(|word| Self::Text((*word).to_owned()))
            }
            Kind::Sync => text.parse().ok().map(Self::Sync),
            Kind::Compression => text.parse().ok().map(Self::Compression),
        }
    }
}

fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// The texts without surrounding blanks. Empty texts are left out.
fn trimmed<'a>(texts: impl Iterator<Item = &'a str>) -> Vec<String> {
    texts.flat_map(|text| text.split(',')).map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(text: &str, kind: Kind, expected: Option<Value>) {
        assert_eq!(Value::of_text(text, kind), expected, "{text:?} as {kind:?}");
    }

    #[test]
    fn each_kind_takes_its_own_and_refuses_the_rest() {
        check("Yes", Kind::Flag, Some(Value::Flag(true)));
        check("maybe", Kind::Flag, None);
        check(" 7 ", Kind::Integer(0, 10), Some(Value::Integer(7)));
        check("11", Kind::Integer(0, 10), None);
        check("-1", Kind::Integer(0, 10), None);
        check("1.5", Kind::Integer(0, 10), None);
        for (text, bytes) in
            [("10GiB", 10 << 30), ("64MiB", 64 << 20), ("1GB", 1_000_000_000), ("1g", 1 << 30), ("7", 7)]
        {
            check(text, Kind::Size(0, i64::MAX), Some(Value::Integer(bytes)));
        }
        check("1KiB", Kind::Size(1025, i64::MAX), None);
        check("-1", Kind::Size(0, i64::MAX), None);
        check("16777216TiB", Kind::Size(0, i64::MAX), None);
        for text in ["7d", "7days", "1w", "168h", "604800000000000"] {
            check(text, Kind::Duration, Some(Value::Duration(Duration::from_hours(168))));
        }
        check("1h30m", Kind::Duration, Some(Value::Duration(Duration::from_mins(90))));
        check("7 apples", Kind::Duration, None);
        check("-1", Kind::Duration, None);
        check("INFO", Kind::OneOf(&["info"]), Some(Value::Text("info".to_owned())));
        check("loud", Kind::OneOf(&["info"]), None);
        check("commit", Kind::Sync, Some(Value::Sync(SyncPolicy::Commit)));
        check("never", Kind::Sync, Some(Value::Sync(SyncPolicy::Never)));
        check("100ms", Kind::Sync, Some(Value::Sync(SyncPolicy::Interval(Duration::from_millis(100)))));
        check("1us", Kind::Sync, None);
        check("sometimes", Kind::Sync, None);
    }

    #[test]
    fn a_negative_limit_is_none() {
        const COUNT: Kind = Kind::Integer(0, 10);
        const SIZE: Kind = Kind::Size(0, i64::MAX);
        for (kind, none) in [
            (Kind::Limit(&COUNT), Value::Integer(0)),
            (Kind::Limit(&SIZE), Value::Integer(0)),
            (Kind::Limit(&Kind::Duration), Value::Duration(Duration::ZERO)),
        ] {
            for text in ["0", "-1", " -5 "] {
                check(text, kind, Some(none.clone()));
            }
            for text in ["-", "-x", "- 1 apple", "--1"] {
                check(text, kind, None);
            }
        }
        check("-1s", Kind::Limit(&Kind::Duration), Some(Value::Duration(Duration::ZERO)));
        check("7", Kind::Limit(&COUNT), Some(Value::Integer(7)));
        check("11", Kind::Limit(&COUNT), None);
    }

    #[test]
    fn lists_are_split_at_commas_trimmed_and_freed_of_empty_texts() {
        let servers = Some(Value::List(vec!["nats://a".to_owned(), "nats://b".to_owned()]));
        check(" nats://a ,, nats://b ,", Kind::List, servers.clone());
        let raw = Raw::List(vec!["nats://a, ".to_owned(), "nats://b".to_owned()]);
        assert_eq!(Value::of(&raw, Kind::List), servers);
        assert_eq!(Value::of(&raw, Kind::Text), None);
    }
}
