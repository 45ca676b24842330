//! Collects the settings from the flags, the environment, the file and the defaults. This module refuses every value
//! that is wrong according to the table of settings alone.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use liftbridge_commitlog::SyncPolicy;
use liftbridge_types::StreamCompression;
use thiserror::Error;

use super::access::FIRST_USER_VARIABLE;
use super::file;
use super::home_path::{Meant, meant};
use super::kafka_names::setting_for;
use super::key::{Key, Kind, VARIABLE_PREFIX};
use super::keys::{KEYS, find};
use super::listed::{Listed, ListedSetting};
use super::malformed::Malformed;
use super::master_keys::KEY_VARIABLE;
use super::nearest::nearest;
use super::value::{Raw, Value};

/// Environment variables with the prefix of settings that are not settings. Two have secrets, which should not be in a
/// file with other settings. The others belong to the tools.
const OTHER_VARIABLES: [&str; 6] = [
    KEY_VARIABLE,
    FIRST_USER_VARIABLE,
    "LIFTBRIDGE_ADDRESS",
    "LIFTBRIDGE_USER",
    "LIFTBRIDGE_PASSWORD",
    "LIFTBRIDGE_TOKEN",
];

/// No useful duration is shorter than this. A smaller number without a unit is probably a mistake.
const NANOSECONDS_MEANT_MIN: Duration = Duration::from_millis(1);
/// The setting that decides how soon messages are deleted. If a user means seconds or milliseconds but gives no
/// unit, the number is read as nanoseconds, and messages would be deleted at once.
const RETENTION_AGE: &str = "streams.retention.max.age";
/// No useful retention age is shorter than this.
const RETENTION_AGE_MEANT_MIN: Duration = Duration::from_secs(1);

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    File(PathBuf),
    Variable(String),
    Flag(&'static str),
}

/// A setting and its source, as error messages name it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SettingOrigin {
    key: &'static str,
    source: Source,
}

impl fmt::Display for SettingOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.source {
            Source::File(path) => write!(f, "`{}` in `{}`", self.key, path.display()),
            Source::Variable(name) => write!(f, "`{name}` in the environment"),
            Source::Flag(flag) => write!(f, "`{flag}`"),
        }
    }
}

/// An invalid setting. Every error text is one line that tells the user what to do, and none contains a value that
/// may be secret.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum SettingError {
    #[error("Failed to load configuration file: `{}`: {reason}", path.display())]
    File { path: PathBuf, reason: String },
    #[error("Failed to load configuration file: `{}`: {malformed}", path.display())]
    Malformed { path: PathBuf, malformed: Malformed },
    #[error("Unknown configuration setting \"{name}\" in `{}`{}", path.display(), suggestion(*nearest))]
    Unknown { name: String, path: PathBuf, nearest: Option<&'static str> },
    #[error("{place} is given without a value; leave it out to have the default")]
    Empty { place: SettingOrigin },
    #[error("{place} is given twice, keep one of them")]
    Twice { place: SettingOrigin },
    #[error("{place} is `{value}`, it must be {kind}{hint}")]
    Invalid { place: SettingOrigin, value: Raw, kind: Kind, hint: &'static str },
    #[error(
        "{place} is `{value}`, which is read as nanoseconds, and messages would be deleted at once; write `{value}s` \
         for seconds, or `{value}ms` for milliseconds"
    )]
    AgeWithoutUnit { place: SettingOrigin, value: String },
    #[error(
        "{place} begins with `~` or `$`, and only the home directory in `HOME` can be filled in; write the whole path"
    )]
    ForShell { place: SettingOrigin },
    #[error("`{name}` in the environment is not UTF-8")]
    NotText { name: String },
}

fn suggestion(nearest: Option<&'static str>) -> String {
    nearest.map(|name| format!("; did you mean \"{name}\"?")).unwrap_or_default()
}

/// The values that were set. For all other settings, the defaults apply.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    values: BTreeMap<&'static str, Value>,
    /// The same values as they were written, with their sources.
    written: BTreeMap<&'static str, (String, Source)>,
    /// The variable `HOME`.
    home: Option<String>,
    /// What was refused, in the order in which it was found.
    mistakes: Vec<SettingError>,
    /// Warnings for the operator. They do not keep the server from starting.
    pub(crate) warnings: Vec<String>,
}

impl Settings {
    /// Collects the settings from all sources. Flags override the environment, and the environment overrides the
    /// file. A setting with a mistake keeps its default, see [`Settings::take_mistakes`].
    pub(crate) fn collect_all(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (std::ffi::OsString, std::ffi::OsString)>,
        flags: Vec<(&'static str, &'static str, Raw)>,
    ) -> Self {
        let environment = Vec::from_iter(environment);
        let home = environment.iter().find(|(name, _)| name == "HOME").and_then(|(_, home)| home.to_str());
        let mut settings = Self { home: home.map(str::to_owned), ..Self::default() };
        if let Some(path) = file {
            match file::read(path) {
                Ok(text) => settings.add_text(path, &text),
                Err(error) => {
                    settings.mistakes.push(SettingError::File { path: path.to_owned(), reason: error.to_string() })
                }
            }
        }
        settings.add_environment(environment);
        for (flag, name, raw) in flags {
            settings.add(find(name).expect("flags name keys of the table"), Source::Flag(flag), &raw);
        }
        settings
    }

    /// Takes the mistakes that were found.
    pub(crate) fn take_mistakes(&mut self) -> Vec<SettingError> {
        std::mem::take(&mut self.mistakes)
    }

    /// Every setting with its text and its source.
    pub(crate) fn listed(&self) -> Listed {
        let listed = |key: &'static Key| {
            let (text, source) = match self.written.get(key.name) {
                Some((text, Source::File(_))) => (text.as_str(), "file"),
                Some((text, Source::Variable(_))) => (text.as_str(), "variable"),
                Some((text, Source::Flag(_))) => (text.as_str(), "flag"),
                None => (key.default.unwrap_or_default(), "default"),
            };
            ListedSetting { key, text: text.to_owned(), source }
        };
        Listed(KEYS.iter().map(listed).collect())
    }

    /// Adds the settings from the text of a file.
    fn add_text(&mut self, path: &Path, text: &str) {
        let entries = match file::parse(text) {
            Ok(entries) => entries,
            Err(malformed) => return self.mistakes.push(SettingError::Malformed { path: path.to_owned(), malformed }),
        };
        let mut seen = Vec::new();
        for (name, raw) in entries {
            let source = Source::File(path.to_owned());
            match find(&name) {
                None => {
                    let nearest = setting_for(&name).or_else(|| nearest(&name, KEYS.iter().map(|key| key.name)));
                    self.mistakes.push(SettingError::Unknown { name, path: path.to_owned(), nearest });
                }
                Some(key) if seen.contains(&key.name) => {
                    self.mistakes.push(SettingError::Twice { place: SettingOrigin { key: key.name, source } });
                }
                Some(key) => {
                    seen.push(key.name);
                    self.add(key, source, &raw);
                }
            }
        }
    }

    /// Adds the settings from the environment. An unknown variable only causes a warning, because container
    /// platforms set variables with this prefix by themselves. An empty variable counts as unset.
    fn add_environment(&mut self, environment: impl IntoIterator<Item = (std::ffi::OsString, std::ffi::OsString)>) {
        for (name, value) in environment {
            let Some(name) = name.to_str().filter(|name| name.starts_with(VARIABLE_PREFIX)) else { continue };
            let name = name.to_owned();
            if value.is_empty() || OTHER_VARIABLES.contains(&name.as_str()) {
                continue;
            }
            match (KEYS.iter().find(|key| key.variable() == name), value.into_string()) {
                (None, _) => self.warnings.push(unknown_variable(&name)),
                (Some(_), Err(_)) => self.mistakes.push(SettingError::NotText { name }),
                (Some(key), Ok(text)) => self.add(key, Source::Variable(name), &Raw::Text(text)),
            }
        }
    }

    fn add(&mut self, key: &'static Key, source: Source, raw: &Raw) {
        let mistake = self.set(key, source, raw).err();
        self.mistakes.extend(mistake);
    }

    fn set(&mut self, key: &'static Key, source: Source, raw: &Raw) -> Result<(), SettingError> {
        let place = SettingOrigin { key: key.name, source };
        // In a file and in the environment, an empty value counts as unset. An empty flag usually comes from a
        // script in which a variable is missing, so it is an error.
        if matches!(place.source, Source::Flag(_)) && matches!(raw, Raw::Text(text) if text.trim().is_empty()) {
            return Err(SettingError::Empty { place });
        }
        let Some(value) = Value::of(raw, key.kind) else {
            let hint = hint(raw);
            // After a reload, the error is in the log, and so in debug bundles.
            let value = if key.hides(&raw.to_string()) { Raw::Text("***".to_owned()) } else { raw.clone() };
            return Err(SettingError::Invalid { place, value, kind: key.kind, hint });
        };
        if let Some(nanoseconds) = bare_nanoseconds(raw, &value) {
            let value = raw.to_string().trim().to_owned();
            if key.name == RETENTION_AGE && nanoseconds < RETENTION_AGE_MEANT_MIN {
                return Err(SettingError::AgeWithoutUnit { place, value });
            }
            if nanoseconds < NANOSECONDS_MEANT_MIN {
                let warning = "which is read as nanoseconds; for seconds write";
                self.warnings.push(format!("{place} is `{value}`, {warning} `{value}s`"));
            }
        }
        let value = match value {
            Value::Text(text) if key.kind == Kind::Path => Value::Text(self.meant_path(text, &place)?),
            value => value,
        };
        self.values.insert(key.name, value);
        self.written.insert(key.name, (raw.to_string(), place.source));
        Ok(())
    }

    fn meant_path(&mut self, text: String, place: &SettingOrigin) -> Result<String, SettingError> {
        match meant(&text, self.home.as_deref(), Path::exists) {
            Meant::Itself => Ok(text),
            Meant::Existing => {
                let warning = "exists in the working directory as it is written, and is used there";
                self.warnings.push(format!("{place} {warning}; move it, or write the whole path"));
                Ok(text)
            }
            Meant::InHome(path) => Ok(path),
            Meant::Unknown => Err(SettingError::ForShell { place: place.clone() }),
        }
    }

    /// Whether the user set this setting.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.values.contains_key(name)
    }

    fn value(&self, name: &str) -> Option<Value> {
        let key = find(name).expect("settings are read by names of the table");
        self.values.get(name).cloned().or_else(|| default(key))
    }

    /// A text or path. `None` if it is unset or empty.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        match self.value(name) {
            Some(Value::Text(text)) if !text.is_empty() => Some(text),
            _ => None,
        }
    }

    /// A path. `None` if it is unset or empty.
    pub(crate) fn path(&self, name: &str) -> Option<PathBuf> {
        self.text(name).map(PathBuf::from)
    }

    /// A list of texts. Empty if unset.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        match self.value(name) {
            Some(Value::List(texts)) => texts,
            _ => Vec::new(),
        }
    }

    /// A truth value. False if unset.
    pub(crate) fn flag(&self, name: &str) -> bool {
        self.value(name) == Some(Value::Flag(true))
    }

    /// A number. 0 if unset.
    pub(crate) fn number(&self, name: &str) -> u64 {
        match self.value(name) {
            Some(Value::Integer(number)) => u64::try_from(number).unwrap_or(0),
            _ => 0,
        }
    }

    /// A duration. Zero if unset.
    pub(crate) fn duration(&self, name: &str) -> Duration {
        match self.value(name) {
            Some(Value::Duration(duration)) => duration,
            _ => Duration::ZERO,
        }
    }

    /// When records are synced to disk.
    pub(crate) fn sync(&self, name: &str) -> SyncPolicy {
        match self.value(name) {
            Some(Value::Sync(policy)) => policy,
            _ => SyncPolicy::default(),
        }
    }

    /// The compression of messages.
    pub(crate) fn compression(&self, name: &str) -> StreamCompression {
        match self.value(name) {
            Some(Value::Compression(compression)) => compression,
            _ => StreamCompression::default(),
        }
    }
}

fn default(key: &Key) -> Option<Value> {
    key.default.and_then(|text| Value::of_text(text, key.kind))
}

/// A duration above zero without a unit, which means nanoseconds.
fn bare_nanoseconds(raw: &Raw, value: &Value) -> Option<Duration> {
    let Value::Duration(duration) = value else { return None };
    let is_bare = raw.to_string().trim().bytes().all(|byte| byte.is_ascii_digit());
    (is_bare && !duration.is_zero()).then_some(*duration)
}

fn unknown_variable(name: &str) -> String {
    let known: Vec<String> = KEYS.iter().map(Key::variable).collect();
    let for_kafka = name.strip_prefix(VARIABLE_PREFIX).and_then(setting_for).and_then(find).map(Key::variable);
    let nearest = for_kafka.as_deref().or_else(|| nearest(name, known.iter().map(String::as_str)));
    let suggestion = nearest.map(|name| format!("; did you mean `{name}`?")).unwrap_or_default();
    format!("`{name}` in the environment is no setting and is ignored{suggestion}")
}

/// Advice for one error that the operator did not make: Kubernetes sets `LIFTBRIDGE_PORT` if a service is called
/// liftbridge.
fn hint(raw: &Raw) -> &'static str {
    match raw {
        Raw::Text(text) if text.starts_with("tcp://") => {
            "; Kubernetes sets this for a service of that name: set `enableServiceLinks: false` for the pod"
        }
        Raw::Text(_) | Raw::List(_) => "",
    }
}

#[cfg(test)]
impl Settings {
    /// Like [`Settings::collect_all`], and fails with the first mistake.
    pub(crate) fn collect(
        file: Option<&Path>,
        environment: impl IntoIterator<Item = (std::ffi::OsString, std::ffi::OsString)>,
        flags: Vec<(&'static str, &'static str, Raw)>,
    ) -> Result<Self, SettingError> {
        let mut settings = Self::collect_all(file, environment, flags);
        settings.take_mistakes().into_iter().next().map_or(Ok(settings), Err)
    }

    /// Adds the settings from the text of a file, and fails with the first mistake.
    pub(crate) fn add_file(&mut self, path: &Path, text: &str) -> Result<(), SettingError> {
        self.add_text(path, text);
        self.take_mistakes().into_iter().next().map_or(Ok(()), Err)
    }
}

#[cfg(test)]
mod tests;
