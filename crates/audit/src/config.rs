//! What is recorded, and where.

use std::path::PathBuf;

/// When the server records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Enabled {
    /// While the server has access control. See [`AuditLog::set_guarded`](crate::AuditLog::set_guarded).
    Auto,
    /// Always.
    On,
    /// Never.
    Off,
}

/// A kind of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Class {
    /// A client has logged in, or has failed to.
    Login,
    /// The rules do not allow a request.
    Denied,
    /// A request changes streams, members or access.
    Change,
    /// Allowed publishes and reads, as counts.
    Data,
    /// The audit log reports on itself.
    System,
}

impl Class {
    /// Every class.
    pub const ALL: [Self; 5] = [Self::Login, Self::Denied, Self::Change, Self::Data, Self::System];

    /// Its name in records and settings.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Login => "login",
            Self::Denied => "denied",
            Self::Change => "change",
            Self::Data => "data",
            Self::System => "system",
        }
    }

    /// The class with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|class| class.name() == name)
    }

    pub(crate) const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The settings of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditConfig {
    /// When the server records.
    pub enabled: Enabled,
    /// What it records. [`Class::System`] is recorded even if it is missing here.
    pub classes: Vec<Class>,
    /// The directory of the files. Only one server may write to it.
    pub directory: PathBuf,
    /// Whether records are copied to the stream `__audit`.
    pub stream: bool,
    /// Whether records are copied to standard output.
    pub stdout: bool,
    /// Whether changes and new logins are refused while records are lost.
    pub refuses_on_failure: bool,
}

impl AuditConfig {
    /// The defaults: every class, only to files, and only while the server has access control.
    pub fn new(directory: impl Into<PathBuf>) -> Self {
        Self {
            enabled: Enabled::Auto,
            classes: vec![Class::Login, Class::Denied, Class::Change, Class::Data],
            directory: directory.into(),
            stream: false,
            stdout: false,
            refuses_on_failure: false,
        }
    }
}
