//! A digest of all committed entries up to an index, and a history of recent digests to compare with other servers.
//!
//! The digest is a checksum of the applied bytes. It covers each entry's index and the digest before it. Snapshots
//! contain the digest, so equal logs have equal digests wherever snapshots were taken. Raft compares logs only by
//! index and term. If a server voted twice because its directory was set back, two different entries can have the
//! same index and term. Raft takes them for the same, and the digest shows the difference.

use std::collections::VecDeque;

use liftbridge_types::BrokerId;

use crate::log_index::LogIndex;

/// The number of digests to remember. A server that is further behind cannot be compared.
const REMEMBERED_MAX: usize = 1024;

/// The digest after one entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Digest(u64);

impl Digest {
    /// The digest of a newly founded cluster.
    pub(crate) fn founded(cluster_id: &str) -> Self {
        Self(0).then(LogIndex::default(), cluster_id.as_bytes())
    }

    /// The digest with this number.
    pub(crate) const fn new(number: u64) -> Self {
        Self(number)
    }

    /// The number itself.
    pub(crate) const fn get(self) -> u64 {
        self.0
    }

    /// The digest after the entry with these bytes at `index`.
    #[must_use]
    pub(crate) fn then(self, index: LogIndex, bytes: &[u8]) -> Self {
        // The digest is persisted and compared with other servers, so it must be the same in every version.
        let mut digest = crc_fast::Digest::new(crc_fast::CrcAlgorithm::Crc64Nvme);
        digest.update(&self.0.to_le_bytes());
        digest.update(&index.get().to_le_bytes());
        digest.update(bytes);
        Self(digest.finalize())
    }
}

/// A server's digest at one index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub(crate) index: LogIndex,
    pub(crate) digest: Digest,
}

/// This server and another one have different digests at an index.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Differs {
    pub(crate) index: LogIndex,
    pub(crate) from: BrokerId,
}

/// The recent digests of this server.
///
/// Invariant: they are in order. The digest at an index is that of the last entry up to it that changed the digest.
#[derive(Debug, Default)]
pub(crate) struct DigestHistory {
    stamps: VecDeque<Stamp>,
    /// The digest of another server at an index that this server has not reached yet.
    awaited: Option<(BrokerId, Stamp)>,
}

impl DigestHistory {
    /// Starts a new history with the state after `index`. Its digest may be unknown.
    pub(crate) fn begin(&mut self, index: LogIndex, digest: Option<Digest>) {
        self.stamps.clear();
        self.note(index, digest);
    }

    /// Adds the digest after the entry at `index`.
    pub(crate) fn note(&mut self, index: LogIndex, digest: Option<Digest>) {
        let Some(digest) = digest else { return };
        if self.stamps.len() == REMEMBERED_MAX {
            self.stamps.pop_front();
        }
        self.stamps.push_back(Stamp { index, digest });
    }

    /// Compares another server's digest with this one's. If this server has not applied that index yet, the
    /// comparison waits. Digests that are no longer remembered are not compared.
    pub(crate) fn compare(&mut self, applied: LogIndex, from: &BrokerId, other: Stamp) -> Result<(), Differs> {
        if other.index > applied {
            self.awaited.get_or_insert_with(|| (from.clone(), other));
            return Ok(());
        }
        match self.at(other.index) {
            Some(digest) if digest != other.digest => Err(Differs { index: other.index, from: from.clone() }),
            _ => Ok(()),
        }
    }

    /// Makes the waiting comparison if its index is applied now.
    pub(crate) fn reach(&mut self, applied: LogIndex) -> Result<(), Differs> {
        match self.awaited.take_if(|(_, awaited)| awaited.index <= applied) {
            Some((from, awaited)) => self.compare(applied, &from, awaited),
            None => Ok(()),
        }
    }

    fn at(&self, index: LogIndex) -> Option<Digest> {
        let after = self.stamps.partition_point(|stamp| stamp.index <= index);
        self.stamps.get(after.checked_sub(1)?).map(|stamp| stamp.digest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_commands::broker;

    fn index(number: u64) -> LogIndex {
        LogIndex::new(number)
    }

    fn stamp(number: u64, digest: u64) -> Stamp {
        Stamp { index: index(number), digest: Digest::new(digest) }
    }

    fn differs(number: u64) -> Result<(), Differs> {
        Err(Differs { index: index(number), from: broker("a") })
    }

    /// A history in which entries 3 and 5 changed the digest. Everything up to 6 is applied.
    fn history() -> DigestHistory {
        let mut history = DigestHistory::default();
        history.begin(index(3), Some(Digest::new(30)));
        history.note(index(5), Some(Digest::new(50)));
        history
    }

    #[track_caller]
    fn check(other: Stamp, expected: Result<(), Differs>) {
        assert_eq!(history().compare(index(6), &broker("a"), other), expected, "{other:?}");
    }

    #[test]
    fn digests_tell_clusters_commands_indexes_and_orders_apart() {
        let from = Digest::founded("c1");
        assert_ne!(from, Digest::founded("c2"));
        assert_ne!(from.then(index(2), b"ab"), from.then(index(2), b"ba"));
        assert_ne!(from.then(index(2), b"ab"), from.then(index(3), b"ab"));
        let (ab, ba) = (from.then(index(2), b"a").then(index(3), b"b"), from.then(index(2), b"b").then(index(3), b"a"));
        assert_ne!(ab, ba);
    }

    #[test]
    fn the_digest_of_some_entries_is_the_same_in_every_version() {
        let digest = Digest::founded("c1").then(index(2), b"entry");
        assert_eq!(format!("{:016x}", digest.get()), "31003daac516123a");
    }

    #[test]
    fn digests_that_both_servers_know_are_compared() {
        check(stamp(3, 30), Ok(()));
        check(stamp(4, 30), Ok(()));
        check(stamp(4, 50), differs(4));
        check(stamp(5, 30), differs(5));
        check(stamp(6, 50), Ok(()));
        check(stamp(2, 99), Ok(()));
    }

    #[test]
    fn a_digest_from_a_server_that_is_ahead_is_compared_when_this_one_is_as_far() {
        let mut history = history();
        assert_eq!(history.compare(index(6), &broker("a"), stamp(8, 80)), Ok(()));
        // The next digest does not replace the first one that waits.
        assert_eq!(history.compare(index(6), &broker("b"), stamp(9, 50)), Ok(()));
        history.note(index(7), Some(Digest::new(70)));
        assert_eq!(history.reach(index(7)), Ok(()));
        assert_eq!(history.reach(index(8)), differs(8));
        assert_eq!(history.reach(index(9)), Ok(()));
    }

    #[test]
    fn a_digest_that_is_unknown_here_is_not_compared() {
        let mut history = DigestHistory::default();
        history.begin(index(3), None);
        history.note(index(4), None);
        assert_eq!(history.compare(index(4), &broker("a"), stamp(4, 40)), Ok(()));
    }

    #[test]
    fn a_history_remembers_a_bounded_number_of_digests() {
        let mut history = DigestHistory::default();
        for number in 0..2 * REMEMBERED_MAX as u64 {
            history.note(index(number), Some(Digest::new(number)));
        }
        assert_eq!(history.stamps.len(), REMEMBERED_MAX);
        assert_eq!(history.at(index(REMEMBERED_MAX as u64 - 1)), None);
    }
}
