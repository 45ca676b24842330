//! The sources of master keys. This module does not read them.

use std::ffi::OsString;
use std::fmt;
use std::path::PathBuf;

/// The environment variable with a key. It is not a setting, so no configuration file can contain the key.
pub(crate) const KEY_VARIABLE: &str = "LIFTBRIDGE_ENCRYPTION_KEY";

/// All sources of master keys. The last one provides the current key.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct MasterKeySources {
    pub(crate) variable: Option<OsString>,
    pub(crate) file: Option<PathBuf>,
    pub(crate) command: Option<String>,
}

impl fmt::Debug for MasterKeySources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let variable = self.variable.as_ref().map(|_| "***");
        f.debug_struct("MasterKeySources")
            .field("variable", &variable)
            .field("file", &self.file)
            .field("command", &self.command)
            .finish()
    }
}

impl MasterKeySources {
    /// Whether there is any source.
    pub(crate) fn is_any(&self) -> bool {
        self.variable.is_some() || self.file.is_some() || self.command.is_some()
    }
}
