//! When appended records are synced to disk, and which crashes they then survive.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use thiserror::Error;

use crate::{duration_text, go_duration};

/// The shortest allowed interval.
const INTERVAL_MIN: Duration = Duration::from_millis(1);

/// The text is not a [`SyncPolicy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("the sync policy must be `commit`, `never`, or a duration of 1ms or more, such as 100ms")]
pub struct InvalidSyncPolicy;

/// When appended records are synced to stable storage, and so when they may count as committed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SyncPolicy {
    /// Records are committed only after an `fdatasync`. Appends that arrive during one sync share the next one.
    /// Records survive a crash of the process and of the machine.
    #[default]
    Commit,
    /// Records are committed when written, and synced at least this often. They survive a crash of the process. A
    /// crash of the machine loses up to one interval.
    Interval(Duration),
    /// Records are committed when written, and the operating system decides when to sync them. They survive only a
    /// crash of the process.
    Never,
}

impl FromStr for SyncPolicy {
    type Err = InvalidSyncPolicy;

    fn from_str(text: &str) -> Result<Self, InvalidSyncPolicy> {
        match text.to_ascii_lowercase().as_str() {
            "commit" => Ok(Self::Commit),
            "never" => Ok(Self::Never),
            text => {
                let interval = go_duration::parse(text).or_else(|| duration_text::parse(text).ok());
                let interval = interval.filter(|interval| *interval >= INTERVAL_MIN);
                interval.map(Self::Interval).ok_or(InvalidSyncPolicy)
            }
        }
    }
}

/// The form that [`SyncPolicy::from_str`] reads.
impl fmt::Display for SyncPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Commit => f.write_str("commit"),
            Self::Interval(interval) => write!(f, "{}ns", interval.as_nanos()),
            Self::Never => f.write_str("never"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_policy_is_read_as_it_is_written() {
        let policies = [SyncPolicy::Commit, SyncPolicy::Never, SyncPolicy::Interval(Duration::from_micros(1500))];
        for policy in policies {
            assert_eq!(policy.to_string().parse(), Ok(policy));
        }
        assert_eq!("100ms".parse(), Ok(SyncPolicy::Interval(Duration::from_millis(100))));
        assert_eq!("1 min".parse(), Ok(SyncPolicy::Interval(Duration::from_mins(1))));
        for wrong in ["", "1us", "sometimes", "-1s"] {
            assert_eq!(wrong.parse::<SyncPolicy>(), Err(InvalidSyncPolicy), "`{wrong}`");
        }
    }
}
