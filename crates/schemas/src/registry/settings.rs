//! The level of compatibility and the mode of each subject, and their defaults.

use super::{Code, Decision, Outcome, RecordContent, Registry, RegistryError};

/// Which versions must read each other's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Level {
    /// The new version reads the old data.
    pub(super) backward: bool,
    /// Old versions read the new data.
    pub(super) forward: bool,
    /// All earlier versions count, not only the latest one.
    pub(super) is_transitive: bool,
}

const fn level(backward: bool, forward: bool, is_transitive: bool) -> Level {
    Level { backward, forward, is_transitive }
}

const LEVELS: [(&str, Level); 7] = [
    ("BACKWARD", level(true, false, false)),
    ("BACKWARD_TRANSITIVE", level(true, false, true)),
    ("FORWARD", level(false, true, false)),
    ("FORWARD_TRANSITIVE", level(false, true, true)),
    ("FULL", level(true, true, false)),
    ("FULL_TRANSITIVE", level(true, true, true)),
    ("NONE", level(false, false, false)),
];

impl Default for Level {
    fn default() -> Self {
        LEVELS[0].1
    }
}

impl Level {
    /// The level with this name, in any case.
    ///
    /// # Errors
    /// When there is none.
    pub fn named(name: &str) -> Result<Self, RegistryError> {
        let unknown = || Code::BadLevel.because(format_args!("a level is one of {}", LEVELS.map(|it| it.0).join(", ")));
        LEVELS.iter().find(|it| it.0.eq_ignore_ascii_case(name)).map(|it| it.1).ok_or_else(unknown)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        LEVELS.iter().find(|it| it.1 == self).map_or("NONE", |it| it.0)
    }
}

/// Which changes a subject takes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// All.
    #[default]
    ReadWrite,
    /// None.
    ReadOnly,
    /// Versions that bring their ids.
    Import,
}

impl Mode {
    /// The mode with this name, in any case.
    ///
    /// # Errors
    /// When there is none.
    pub fn named(name: &str) -> Result<Self, RegistryError> {
        let mode =
            [Self::ReadWrite, Self::ReadOnly, Self::Import].into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        mode.ok_or_else(|| Code::BadMode.because("a mode is READWRITE, READONLY or IMPORT"))
    }

    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::Import => "IMPORT",
        }
    }
}

/// The settings that decide about a new version. `None` = not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// See [`Level`].
    pub level: Option<Level>,
    /// Whether a JSON Schema may add properties to an open object.
    pub is_lenient: Option<bool>,
    /// Whether each request counts as one with `normalize=true`.
    pub normalizes: Option<bool>,
}

impl Config {
    fn or(self, other: Self) -> Self {
        Self {
            level: self.level.or(other.level),
            is_lenient: self.is_lenient.or(other.is_lenient),
            normalizes: self.normalizes.or(other.normalizes),
        }
    }
}

impl Registry {
    /// The settings that hold. They have a level.
    pub(super) fn config_of(&self, subject: Option<&str>) -> Config {
        let own = |subject: Option<&str>| self.configs.get(&subject.map(str::to_owned)).copied().unwrap_or_default();
        own(subject).or(own(None)).or(Config { level: Some(Level::default()), ..Config::default() })
    }

    pub(super) fn mode_of(&self, subject: Option<&str>) -> Mode {
        self.modes.get(&subject.map(str::to_owned)).or(self.modes.get(&None)).copied().unwrap_or_default()
    }

    pub(super) fn check_writable(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        let refusal = || Code::NotPermitted.because("the mode is READONLY: see `liftbridge-admin schemas mode`");
        (self.mode_of(subject) != Mode::ReadOnly).then_some(()).ok_or_else(refusal)
    }

    pub(super) fn configure(
        &self,
        subject: &Option<String>,
        config: Option<Config>,
    ) -> Result<Decision, RegistryError> {
        let before = self.configs.get(subject).copied();
        let after = config.map(|config| config.or(before.unwrap_or_default())).filter(|it| *it != Config::default());
        if after == before {
            return Ok(Decision::default());
        }
        self.check_writable(subject.as_deref())?;
        Ok(Decision::of([RecordContent::Config(subject.clone(), after)], Outcome::Done))
    }

    pub(super) fn set_mode(
        &self,
        subject: &Option<String>,
        mode: Option<Mode>,
        is_forced: bool,
    ) -> Result<Decision, RegistryError> {
        if mode == self.modes.get(subject).copied() {
            return Ok(Decision::default());
        }
        let has_versions = || match subject {
            Some(subject) => self.entries(subject, false).next().is_some(),
            None => self.versions.values().any(|version| !version.is_deleted),
        };
        if mode == Some(Mode::Import) && !is_forced && has_versions() {
            return Err(Code::NotPermitted.because("there are versions already, so IMPORT needs `force=true`"));
        }
        Ok(Decision::of([RecordContent::Mode(subject.clone(), mode)], Outcome::Done))
    }
}
