//! Decides which round gets an entry. No I/O happens here.
//!
//! An entry may pass an earlier one of the same log. That is safe, because each sync has all bytes that its log does
//! not know to be durable.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::checksum::crc32c;
use crate::journal::paths::split_path;
use crate::journal::rounds::{EncodedEntry, Round, RoundOutcome};

/// The rounds that are not written yet, the oldest first.
#[derive(Debug, Default)]
pub(super) struct WaitingRounds {
    rounds: VecDeque<WaitingRound>,
    bytes: u64,
}

#[derive(Debug, Default)]
struct WaitingRound {
    round: Round,
    /// The bytes by the checksum of the logs' parent directory. Directories with the same checksum have one share.
    shares: BTreeMap<u32, u64>,
}

impl WaitingRound {
    fn takes(&self, owner: u32, share_bytes: u64) -> bool {
        self.shares.get(&owner).is_none_or(|used| *used < share_bytes)
    }
}

/// Whose share an entry for the file at `path` counts for.
fn owner_of(path: &str) -> u32 {
    let (directory, _) = split_path(path);
    let (parent, _) = split_path(directory);
    crc32c(parent.as_bytes())
}

impl WaitingRounds {
    /// Whether an entry for the file at `path` may wait. The last quarter of `bytes_max` is for entries of the first
    /// round, so that a burst does not lock the other logs out.
    pub(super) fn has_room(&self, path: &str, share_bytes: u64, bytes_max: u64) -> bool {
        let is_in_first = || self.rounds.front().is_none_or(|first| first.takes(owner_of(path), share_bytes));
        self.bytes < bytes_max / 4 * 3 || (self.bytes < bytes_max && is_in_first())
    }

    /// Adds entries for the file at `path` to the first round in which its log's share is not used up.
    pub(super) fn add(
        &mut self,
        path: Arc<str>,
        entries: impl IntoIterator<Item = EncodedEntry>,
        share_bytes: u64,
    ) -> RoundOutcome {
        let owner = owner_of(&path);
        let position = self.rounds.iter().position(|waiting| waiting.takes(owner, share_bytes)).unwrap_or_else(|| {
            self.rounds.push_back(WaitingRound::default());
            self.rounds.len() - 1
        });
        let WaitingRound { round, shares } = &mut self.rounds[position];
        let bytes_before = round.bytes();
        let outcome = round.add(path, entries);
        *shares.entry(owner).or_default() += round.bytes() - bytes_before;
        self.bytes += round.bytes() - bytes_before;
        outcome
    }

    pub(super) fn take_first(&mut self) -> Option<Round> {
        let round = self.rounds.pop_front()?.round;
        self.bytes -= round.bytes();
        Some(round)
    }

    pub(super) fn last(&self) -> Option<RoundOutcome> {
        self.rounds.back().map(|waiting| waiting.round.outcome())
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_burst_fills_later_rounds_and_other_streams_still_get_into_the_first() {
        let mut waiting = WaitingRounds::default();
        for directory in ["burst/0", "burst/1", "burst/2", "burst/3", "burst/4", "steady/0"] {
            let entry = EncodedEntry { header: Default::default(), bytes: vec![0; 60].into() };
            waiting.add(format!("{directory}/0.log").into(), [entry], 100);
        }
        assert_eq!(["burst/5/0.log", "steady/1/0.log"].map(|path| waiting.has_room(path, 100, 400)), [false, true]);
        let first = waiting.take_first().unwrap();
        assert_eq!(Vec::from_iter(first.paths()), ["burst/0/0.log", "burst/1/0.log", "steady/0/0.log"]);
        assert_eq!(Vec::from_iter(std::iter::from_fn(|| waiting.take_first()).map(|round| round.bytes())), [120, 60]);
        assert_eq!(waiting.bytes(), 0);
    }
}
