//! The ids of raft members and of their data directories.

use std::fmt;

use liftbridge_types::{BrokerId, InvalidName};

/// The raft id of one data directory. It is given out once and never again. A server that lost its directory gets a
/// new one, so that it cannot vote twice in one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RaftId(u64);

impl RaftId {
    /// The raft id of the server that founds a cluster.
    pub const FOUNDER: Self = Self(1);

    /// The id with this number. `None` for 0, which raft uses for "no node".
    pub const fn new(number: u64) -> Option<Self> {
        if number == 0 { None } else { Some(Self(number)) }
    }

    /// The number itself.
    pub const fn get(self) -> u64 {
        self.0
    }

    /// The next id to give out.
    #[must_use]
    pub(crate) const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl fmt::Display for RaftId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id of a server's data directory. It is random text, created when the directory is first used, and stored in
/// it. If a server comes back under its id with another directory id, it has lost its disk.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DirectoryId(BrokerId);

impl DirectoryId {
    /// The id, if `text` is a valid name.
    ///
    /// # Errors
    /// Why the text is not valid.
    pub fn new(text: &str) -> Result<Self, InvalidName> {
        BrokerId::new(text).map(Self)
    }

    /// The text of the id.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
