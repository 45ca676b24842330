//! The settings that delete data or weaken durability. Each server declares how it is configured, and all go by one
//! agreed value. So what a stream keeps does not depend on the server that holds it.
//!
//! Example: three servers keep messages for 30 days, and a fourth joins with 7. The agreed value stays at 30 days. It
//! falls when the last server has less, and rises when most have more.

use std::collections::{BTreeMap, BTreeSet};

use crate::log_index::LogIndex;

/// The setting whose rank is twice the minimum of in-sync replicas, or 5 for a majority.
pub const IN_SYNC_MIN_SETTING: &str = "clustering.min.insync.replicas";
/// A majority lies between two and three replicas, for up to five replicas.
const MAJORITY_RANK: u64 = 5;
/// The setting whose rank is 0 if unclean elections are automatic.
pub const UNCLEAN_ELECTIONS_SETTING: &str = "unclean.leader.election";
/// The setting whose rank is 0 for a server without a Kafka listener.
pub const KAFKA_LISTENER_SETTING: &str = "kafka.listen";

/// Values of settings as numbers, by name. A higher rank keeps more data, or keeps it more safely.
pub type RankedSettings = BTreeMap<String, u64>;

/// The values that all servers go by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AgreedSettings {
    /// The values.
    pub ranks: RankedSettings,
    /// The index of the first agreement. Streams with lower ids are from before an upgrade.
    pub first_index: LogIndex,
    /// The settings that have changed since.
    pub changed: BTreeSet<String>,
}

impl AgreedSettings {
    /// The first agreement takes the highest ranks, so that no stream keeps less than any of its replicas has.
    pub(crate) fn first(index: LogIndex, declared: &[&RankedSettings]) -> Self {
        let first = Self { ranks: RankedSettings::new(), first_index: index, changed: BTreeSet::new() };
        first.following(declared)
    }

    /// The agreement after servers have come, gone, or declared other values.
    pub(crate) fn following(mut self, declared: &[&RankedSettings]) -> Self {
        for name in BTreeSet::from_iter(declared.iter().flat_map(|settings| settings.keys())) {
            let mut ranks = Vec::from_iter(declared.iter().filter_map(|settings| settings.get(name).copied()));
            ranks.sort_unstable_by(|one, other| other.cmp(one));
            let (Some(&highest), Some(&of_most)) = (ranks.first(), ranks.get(ranks.len() / 2)) else { continue };
            let agreed = self.ranks.entry(name.clone()).or_insert(highest);
            if !(of_most..=highest).contains(agreed) {
                *agreed = (*agreed).clamp(of_most, highest);
                self.changed.insert(name.clone());
            }
        }
        self
    }

    /// The agreed rank of a setting. `None` if no server has declared it.
    pub fn rank_of(&self, name: &str) -> Option<u64> {
        self.ranks.get(name).copied()
    }
}

/// The rank of a minimum of in-sync replicas. `None` = a majority.
pub fn rank_of_in_sync_min(minimum: Option<u32>) -> u64 {
    minimum.map_or(MAJORITY_RANK, |count| 2 * u64::from(count))
}

/// The reverse of [`rank_of_in_sync_min`].
pub fn in_sync_min_of_rank(rank: u64) -> Option<u32> {
    (rank != MAJORITY_RANK).then(|| u32::try_from(rank / 2).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn declared(ranks: &[u64]) -> Vec<RankedSettings> {
        ranks.iter().map(|rank| RankedSettings::from([("age".to_owned(), *rank)])).collect()
    }

    /// The agreed rank after each of these declarations.
    fn agreed_ranks(steps: &[&[u64]]) -> Vec<u64> {
        let mut agreed: Option<AgreedSettings> = None;
        let step = |ranks: &&[u64]| {
            let declared = declared(ranks);
            let declared = Vec::from_iter(&declared);
            let next = match agreed.take() {
                None => AgreedSettings::first(LogIndex::new(1), &declared),
                Some(before) => before.following(&declared),
            };
            agreed.insert(next).rank_of("age").unwrap()
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn an_upgrade_takes_what_keeps_most() {
        assert_eq!(agreed_ranks(&[&[7, 30, 7], &[7, 30, 7]]), [30, 30]);
    }

    #[test]
    fn a_new_server_changes_nothing() {
        assert_eq!(agreed_ranks(&[&[30, 30, 30], &[30, 30, 30, 7]]), [30, 30]);
        assert_eq!(agreed_ranks(&[&[1, 1, 1], &[1, 1, 1, 7]]), [1, 1]);
        assert_eq!(agreed_ranks(&[&[30], &[30, 7], &[30, 7, 7]]), [30, 30, 30]);
        assert_eq!(agreed_ranks(&[&[1], &[1, 7]]), [1, 1]);
    }

    #[test]
    fn a_value_falls_with_the_last_server_and_rises_with_most() {
        assert_eq!(agreed_ranks(&[&[30, 30, 30], &[7, 30, 30], &[7, 7, 30], &[7, 7, 7]]), [30, 30, 30, 7]);
        assert_eq!(agreed_ranks(&[&[7, 7, 7], &[30, 7, 7], &[30, 30, 7], &[30, 30, 30]]), [7, 7, 30, 30]);
    }

    #[test]
    fn a_majority_ranks_between_two_and_three_replicas() {
        let minimums = [Some(1), Some(2), None, Some(3)];
        assert!(minimums.map(rank_of_in_sync_min).is_sorted());
        assert_eq!(minimums.map(rank_of_in_sync_min).map(in_sync_min_of_rank), minimums);
    }
}
