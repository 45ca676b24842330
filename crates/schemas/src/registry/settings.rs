//! The level of compatibility and the mode of each subject, and their defaults.

use super::contracts::ContractSettings;
use super::{Code, Decision, Deleted, Outcome, RecordContent, Registry, RegistryError};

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

const NONE: Level = Level { backward: false, forward: false, is_transitive: false };
const BACKWARD: Level = Level { backward: true, ..NONE };
const FORWARD: Level = Level { forward: true, ..NONE };
const FULL: Level = Level { backward: true, forward: true, ..NONE };

const LEVELS: [(&str, Level); 7] = [
    ("BACKWARD", BACKWARD),
    ("BACKWARD_TRANSITIVE", Level { is_transitive: true, ..BACKWARD }),
    ("FORWARD", FORWARD),
    ("FORWARD_TRANSITIVE", Level { is_transitive: true, ..FORWARD }),
    ("FULL", FULL),
    ("FULL_TRANSITIVE", Level { is_transitive: true, ..FULL }),
    ("NONE", NONE),
];

impl Default for Level {
    fn default() -> Self {
        BACKWARD
    }
}

impl Level {
    /// The level with this name, in any case.
    ///
    /// # Errors
    /// When there is none.
    pub fn named(name: &str) -> Result<Self, RegistryError> {
        let unknown =
            || Code::BadLevel.because(format_args!("a level is one of {}", LEVELS.map(|(name, _)| name).join(", ")));
        LEVELS.iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, level)| *level).ok_or_else(unknown)
    }

    /// Its name.
    pub fn name(self) -> &'static str {
        LEVELS.iter().find(|(_, level)| *level == self).map_or("NONE", |(name, _)| name)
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
    /// None. As the default, it also holds for the subjects that have a mode of their own.
    ReadOnlyOverride,
    /// Versions that bring their ids.
    Import,
}

impl Mode {
    /// The mode with this name, in any case.
    ///
    /// # Errors
    /// When there is none.
    pub fn named(name: &str) -> Result<Self, RegistryError> {
        let mode = [Self::ReadWrite, Self::ReadOnly, Self::ReadOnlyOverride, Self::Import]
            .into_iter()
            .find(|it| it.name().eq_ignore_ascii_case(name));
        mode.ok_or_else(|| Code::BadMode.because("a mode is READWRITE, READONLY, READONLY_OVERRIDE or IMPORT"))
    }

    /// Its name.
    pub const fn name(self) -> &'static str {
        match self {
            Self::ReadWrite => "READWRITE",
            Self::ReadOnly => "READONLY",
            Self::ReadOnlyOverride => "READONLY_OVERRIDE",
            Self::Import => "IMPORT",
        }
    }
}

/// The settings that decide about a new version. `None` = not set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// See [`Level`].
    pub level: Option<Level>,
    /// Whether a JSON Schema may add properties to an open object.
    pub is_lenient: Option<bool>,
    /// Whether each request counts as one with `normalize=true`.
    pub normalizes: Option<bool>,
    /// The compatibility group, and the metadata and rules for new versions.
    pub contract: ContractSettings,
}

impl Config {
    fn or(self, other: Self) -> Self {
        Self {
            level: self.level.or(other.level),
            is_lenient: self.is_lenient.or(other.is_lenient),
            normalizes: self.normalizes.or(other.normalizes),
            contract: self.contract.or(other.contract),
        }
    }
}

impl Registry {
    /// A subject's own settings, filled up with the defaults. The result always has a level.
    pub(super) fn config_of(&self, subject: Option<&str>) -> Config {
        let own = |subject: Option<&str>| self.configs.get(&subject.map(str::to_owned)).cloned().unwrap_or_default();
        own(subject).or(own(None)).or(Config { level: Some(Level::default()), ..Config::default() })
    }

    pub(super) fn mode_of(&self, subject: Option<&str>) -> Mode {
        match self.modes.get(&None) {
            Some(Mode::ReadOnlyOverride) => Mode::ReadOnlyOverride,
            default => self.modes.get(&subject.map(str::to_owned)).or(default).copied().unwrap_or_default(),
        }
    }

    pub(super) fn check_writable(&self, subject: Option<&str>) -> Result<(), RegistryError> {
        if let mode @ (Mode::ReadOnly | Mode::ReadOnlyOverride) = self.mode_of(subject) {
            let name = mode.name();
            return Err(Code::ReadOnly.because(format_args!("the mode is {name}: see `liftbridge-admin schemas mode`")));
        }
        Ok(())
    }

    pub(super) fn configure(
        &self,
        subject: &Option<String>,
        config: Option<Config>,
    ) -> Result<Decision, RegistryError> {
        self.check_writable(subject.as_deref())?;
        let before = self.configs.get(subject).cloned();
        let after =
            config.map(|config| config.or(before.clone().unwrap_or_default())).filter(|it| *it != Config::default());
        if after == before {
            return Ok(Decision::default());
        }
        Ok(Decision::of([RecordContent::Config(subject.clone(), after)], Outcome::Done))
    }

    pub(super) fn set_mode(&self, subject: &Option<String>, mode: Option<Mode>) -> Decision {
        if mode == self.modes.get(subject).copied() {
            return Decision::default();
        }
        Decision::of([RecordContent::Mode(subject.clone(), mode)], Outcome::Done)
    }

    /// Imported versions are not compared with the existing ones, so mixing them has to be asked for with `force`.
    pub(super) fn check_import_may_begin(&self, subject: &Option<String>) -> Result<(), RegistryError> {
        let has_versions = match subject {
            Some(subject) => self.entries(subject, Deleted::Excluded).next().is_some(),
            None => self.versions.values().any(|version| !version.is_deleted),
        };
        if has_versions && self.modes.get(subject) != Some(&Mode::Import) {
            return Err(Code::HasVersions.because("there are versions already, so IMPORT needs `force=true`"));
        }
        Ok(())
    }
}
