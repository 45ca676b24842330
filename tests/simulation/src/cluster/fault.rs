//! Faults that make correct servers delete what they must keep, or stand still. Each shows that a rule can fail.

/// A planted fault. The simulator forges an answer or a command, and the servers believe it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterFault {
    /// A former replica is told that its leader has all its messages.
    FalseConfirmation,
    /// The short retention of one server is declared in the name of all.
    ImposedDefaults,
    /// A server with a wrong clock is told that all others have its time.
    EchoedTime,
    /// Tombstones are declared removable while a replica is away.
    EarlyTombstoneRemoval,
    /// The controller refuses what other servers report of broken links.
    UnreportedLinks,
}

impl ClusterFault {
    const ALL: [Self; 5] = [
        Self::FalseConfirmation,
        Self::ImposedDefaults,
        Self::EchoedTime,
        Self::EarlyTombstoneRemoval,
        Self::UnreportedLinks,
    ];
}

impl std::str::FromStr for ClusterFault {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|fault| format!("{fault:?}") == name);
        found.ok_or_else(|| format!("there is no fault `{name}`: choose one of {:?}", Self::ALL))
    }
}
