//! Describes a setting: its name, its allowed values, and whether this version supports it.

use std::fmt;

use liftbridge_types::size_text;

/// The allowed values of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Any text.
    Text,
    /// A path of a file or a directory.
    Path,
    /// True or false.
    Flag,
    /// A whole number between these two, both included.
    Integer(i64, i64),
    /// A size in bytes between these two, both included. It may have a unit.
    Size(i64, i64),
    /// A duration, or a number of nanoseconds. It must not be negative.
    Duration,
    /// A value of this kind, in which 0 has a special meaning such as "no limit". A negative value means the same.
    Limit(&'static Kind),
    /// A list of texts.
    List,
    /// One of these words.
    OneOf(&'static [&'static str]),
    /// When records are synced to disk: `commit`, `never`, or a duration.
    Sync,
    /// The compression of messages.
    Compression,
}

/// With `{:#}` the examples are left out.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text => f.write_str("a text"),
            Self::Path => f.write_str("a path"),
            Self::Flag => f.write_str("`true` or `false`"),
            Self::Integer(min, max) if *max == i64::MAX => write!(f, "a whole number from {min}"),
            Self::Integer(min, max) => write!(f, "a whole number from {min} to {max}"),
            Self::Size(min, max) => {
                f.write_str(if f.alternate() { "a size" } else { "a size such as `64MiB`, or a number of bytes" })?;
                let bound = |bytes: i64| size_text(u64::try_from(bytes).unwrap_or_default());
                match (*min, *max) {
                    (0, i64::MAX) => Ok(()),
                    (min, i64::MAX) => write!(f, ", from `{}`", bound(min)),
                    (min, max) => write!(f, ", from `{}` to `{}`", bound(min), bound(max)),
                }
            }
            Self::Duration if f.alternate() => f.write_str("a duration"),
            Self::Duration => f.write_str("a duration such as `7d`, `1h30m` or `250ms`, or a number of nanoseconds"),
            Self::Limit(kind) => kind.fmt(f),
            Self::List => f.write_str("a list of texts"),
            Self::OneOf(words) => write!(f, "one of `{}`", words.join("`, `")),
            Self::Sync => f.write_str("`commit`, `never` or a duration of at least 1ms"),
            Self::Compression => {
                f.write_str(
                    "`none`, `snappy`, `lz4`, `gzip` or `zstd`, the last two also with a level, as in `zstd:1`, or `producer`",
                )
            }
        }
    }
}

/// Whether a setting is supported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Status {
    /// The setting works as described.
    Works,
    /// The setting is accepted but has no effect, for this reason.
    NoEffect(&'static str),
}

/// A setting.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Key {
    /// The name, in lower case with dots.
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The default value, as a user would write it. `None` = unset.
    pub(crate) default: Option<&'static str>,
    pub(crate) status: Status,
    /// A description in one sentence.
    pub(crate) about: &'static str,
}

impl Key {
    /// The environment variable for this setting.
    pub(crate) fn variable(&self) -> String {
        format!("{VARIABLE_PREFIX}{}", self.name.replace('.', "_").to_uppercase())
    }

    /// Whether its value may hold a secret. This goes by the name, so that a new setting is not forgotten.
    pub(crate) fn is_secret(&self) -> bool {
        let last = self.name.rsplit('.').next().unwrap_or_default();
        // By mistake, the secret itself may stand where its path belongs.
        let is_text = matches!(self.kind, Kind::Text | Kind::List | Kind::Path);
        is_text && ["password", "secret", "token", "seed", "command", "url", "servers"].contains(&last)
    }

    /// Whether this value must not be shown. Any URL may have a login, if only by mistake.
    pub(crate) fn hides(&self, text: &str) -> bool {
        self.is_secret() || text.contains("://") && text.contains(['@', '?'])
    }

    /// Whether a reload applies it.
    pub(crate) fn is_live(&self) -> bool {
        ["logging.", "shutdown.", "tracing."].iter().any(|topic| self.name.starts_with(topic))
    }
}

/// The prefix of every environment variable that is a setting.
pub(crate) const VARIABLE_PREFIX: &str = "LIFTBRIDGE_";
