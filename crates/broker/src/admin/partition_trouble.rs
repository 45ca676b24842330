//! Finds the troubles of a partition in the committed metadata, and counts partitions by trouble.

use liftbridge_metadata_raft::Partition as AgreedPartition;

use crate::admin::administration::{PartitionCounts, PartitionTrouble};

impl PartitionTrouble {
    /// The troubles of a partition. `wanted` is the number of replicas that its stream should have (0 = as many as it
    /// has). `min_isr` is its minimum of in-sync replicas, see [`Node::min_isr`](crate::node::Node::min_isr). A
    /// partition has fewer replicas than wanted if a server was removed and no other server can take its place.
    ///
    /// | wanted | replicas | in sync | minimum | under-replicated | at minimum |
    /// |--------|----------|---------|---------|------------------|------------|
    /// | 3      | 3        | 3       | 2       | no               | no         |
    /// | 3      | 3        | 2       | 2       | yes              | yes        |
    /// | 3      | 3        | 1       | 2       | yes              | yes        |
    /// | 3      | 2        | 2       | 2       | yes              | yes        |
    /// | 5      | 5        | 4       | 3       | yes              | no         |
    /// | 1      | 1        | 1       | 1       | no               | no: it never had more |
    pub(crate) fn of(partition: &AgreedPartition, wanted: u32, min_isr: Option<u32>) -> Self {
        let (replica_count, in_sync_count) = (partition.staying().count(), partition.isr.len());
        let wanted = usize::try_from(wanted).map_or(replica_count, |wanted| wanted.max(replica_count));
        let minimum = partition.minimum_in_sync(min_isr);
        let has_none_to_spare = in_sync_count == minimum && wanted > minimum;
        Self {
            is_leaderless: partition.leader.is_none(),
            is_at_minimum: in_sync_count < minimum || has_none_to_spare,
            is_below_minimum: in_sync_count < minimum && partition.leader.is_some() && !partition.readonly,
            is_under_replicated: in_sync_count < wanted,
        }
    }

    /// Whether anything is wrong.
    pub(crate) fn is_any(self) -> bool {
        self.is_leaderless || self.is_at_minimum || self.is_under_replicated
    }

    /// The lower the rank, the worse the trouble.
    pub(crate) fn rank(self) -> u8 {
        match self {
            Self { is_leaderless: true, .. } => 0,
            Self { is_below_minimum: true, .. } => 1,
            Self { is_at_minimum: true, .. } => 2,
            Self { .. } => 3,
        }
    }
}

impl PartitionCounts {
    /// Counts one partition more.
    pub(crate) fn add(&mut self, partition: &AgreedPartition, trouble: PartitionTrouble) {
        self.partitions += 1;
        self.paused += usize::from(partition.paused);
        self.readonly += usize::from(partition.readonly);
        self.moving += usize::from(!partition.leaving.is_empty());
        self.leaderless += usize::from(trouble.is_leaderless);
        self.at_minimum += usize::from(trouble.is_at_minimum);
        self.below_minimum += usize::from(trouble.is_below_minimum);
        self.under_replicated += usize::from(trouble.is_under_replicated);
    }

    /// Why partitions that have a leader take no publishes, one line for each cause.
    pub(crate) fn outages(&self) -> Vec<String> {
        let causes = [
            (self.below_minimum, "they are below their minimum of in-sync replicas"),
            (self.blocked, "broken links cut their leaders off from too many replicas"),
        ];
        let found = causes.into_iter().filter(|(count, _)| *count > 0);
        found.map(|(count, cause)| format!("{count} partitions take no publishes under `ALL`: {cause}")).collect()
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{BrokerId, LeaderEpoch, Offset, PartitionEpoch};

    use super::*;

    fn partition(replicas: usize, in_sync: usize, led: bool) -> AgreedPartition {
        let ids: Vec<BrokerId> = (0..replicas).map(|n| BrokerId::new(&n.to_string()).unwrap()).collect();
        AgreedPartition {
            leader: led.then(|| ids[0].clone()),
            isr: ids[..in_sync].into(),
            eligible: [].into(),
            replicas: ids.into(),
            leader_epoch: LeaderEpoch::new(1),
            epoch: PartitionEpoch::new(1),
            paused: false,
            paused_itself: false,
            readonly: false,
            pause_changes: None,
            readonly_changes: None,
            leaving: [].into(),
            joined: [].into(),
            majority_of: replicas,
            trimmed_to: Offset::ZERO,
            archive: Default::default(),
            loss: None,
            unclean_epoch: None,
            given_up_end: Offset::ZERO,
            tombstones: None,
        }
    }

    /// `expected` names each trouble in one word.
    #[track_caller]
    fn check(replicas: usize, in_sync: usize, min_isr: Option<u32>, expected: &str) {
        check_wanted(u32::try_from(replicas).unwrap(), replicas, in_sync, min_isr, expected);
    }

    #[track_caller]
    fn check_wanted(wanted: u32, replicas: usize, in_sync: usize, min_isr: Option<u32>, expected: &str) {
        let trouble = PartitionTrouble::of(&partition(replicas, in_sync, in_sync > 0), wanted, min_isr);
        let words = [
            trouble.is_leaderless.then_some("leaderless"),
            trouble.is_at_minimum.then_some("minimum"),
            trouble.is_under_replicated.then_some("under"),
        ];
        let words: Vec<&str> = words.into_iter().flatten().collect();
        assert_eq!(words.join(" "), expected, "{in_sync} of {replicas}, minimum {min_isr:?}");
        assert_eq!(trouble.is_any(), !expected.is_empty());
    }

    #[test]
    fn trouble_is_a_lack_of_in_sync_replicas_or_of_a_leader() {
        check(3, 3, None, "");
        check(3, 2, None, "minimum under");
        check(3, 1, None, "minimum under");
        check(3, 0, None, "leaderless minimum under");
        check(5, 4, None, "under");
        check(5, 3, None, "minimum under");
        check(3, 2, Some(1), "under");
        check(3, 3, Some(3), "");
        check(3, 2, Some(3), "minimum under");
    }

    #[test]
    fn a_replica_whose_server_was_removed_is_missed_until_another_has_its_place() {
        check_wanted(3, 2, 2, None, "minimum under");
        check_wanted(5, 4, 4, None, "under");
        check_wanted(1, 1, 1, None, "");
        check_wanted(0, 3, 3, None, "");
    }

    #[test]
    fn a_sole_replica_is_at_its_minimum_only_if_more_are_wanted() {
        check(1, 1, None, "");
        check(1, 1, Some(1), "");
    }

    #[test]
    fn a_partition_without_a_leader_is_worse_than_one_without_a_replica_to_spare() {
        let rank = |in_sync| PartitionTrouble::of(&partition(5, in_sync, in_sync > 0), 5, None).rank();
        assert!(rank(0) < rank(2) && rank(2) < rank(3) && rank(3) < rank(4));
    }

    #[test]
    fn a_partition_below_its_minimum_is_an_outage_unless_it_takes_no_publishes_anyway() {
        let outages = |partition: AgreedPartition| {
            let mut counts = PartitionCounts::default();
            counts.add(&partition, PartitionTrouble::of(&partition, 3, None));
            counts.outages()
        };
        let below = "1 partitions take no publishes under `ALL`: they are below their minimum of in-sync replicas";
        assert_eq!(outages(partition(3, 1, true)), [below]);
        assert_eq!(outages(partition(3, 2, true)), [""; 0]);
        assert_eq!(outages(AgreedPartition { readonly: true, ..partition(3, 1, true) }), [""; 0]);
        assert!(PartitionCounts { blocked: 1, ..PartitionCounts::default() }.outages()[0].contains("broken links"));
    }
}
