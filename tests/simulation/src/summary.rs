//! What runs that broke no rule have done.

use std::collections::BTreeMap;
use std::fmt;

/// The count of messages that were acknowledged under `ALL`.
pub const ACKED: &str = "messages acknowledged under ALL";
/// The count of files that a journal's ring has begun to overwrite.
pub const REUSED_FILES: &str = "journal files reused";
/// The count of steps, and of those that did nothing.
pub(super) const STEPS: &str = "steps";
pub(super) const IDLE: &str = "idle steps";

/// The summary of one run, or the sum of several.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// A hash of everything that happened. Two equal runs have the same.
    pub fingerprint: u64,
    /// How often each thing has happened.
    pub counts: BTreeMap<String, u64>,
}

impl Summary {
    /// How often this has happened.
    pub fn count(&self, name: &str) -> u64 {
        self.counts.get(name).copied().unwrap_or_default()
    }

    /// The percentage of steps that did nothing.
    pub fn idle_percent(&self) -> u64 {
        self.count(IDLE) * 100 / self.count(STEPS).max(1)
    }

    /// Adds another run.
    pub fn add(&mut self, other: Self) {
        self.fingerprint = self.fingerprint.rotate_left(1) ^ other.fingerprint;
        for (name, count) in other.counts {
            *self.counts.entry(name).or_default() += count;
        }
    }

    /// Reads a summary as it is displayed. Other lines are left out.
    pub fn parse(text: &str) -> Self {
        let entry = |line: &str| {
            let (count, name) = line.trim_start().split_once("  ")?;
            Some((name.to_owned(), count.parse().ok()?))
        };
        let mut counts: BTreeMap<String, u64> = text.lines().filter_map(entry).collect();
        Self { fingerprint: counts.remove("fingerprint").unwrap_or_default(), counts }
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.counts.iter().try_for_each(|(name, count)| writeln!(f, "{count:>20}  {name}"))?;
        if self.counts.contains_key(IDLE) {
            writeln!(f, "{:>18} %  of the steps did nothing", self.idle_percent())?;
        }
        write!(f, "{:>20}  fingerprint", self.fingerprint)
    }
}
