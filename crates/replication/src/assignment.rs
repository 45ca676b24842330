//! What the cluster has agreed on about a partition, and what each broker has to do because of it. The controller
//! decides on the agreement.

use liftbridge_types::{BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch, minimum_in_sync};

/// One incarnation of a broker. It begins when the broker's process starts, whether or not the data was kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerLife {
    /// The broker.
    pub id: BrokerId,
    /// The incarnation.
    pub incarnation: BrokerIncarnation,
}

/// The agreed state of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Assignment {
    /// The leader. `None` while no replica can lead.
    pub leader: Option<BrokerId>,
    /// The epoch of this leadership: the index of the decision in the metadata log.
    pub leader_epoch: LeaderEpoch,
    /// The version of this state. It grows with every change, even if the leader stays the same.
    pub epoch: PartitionEpoch,
    /// The brokers that keep the partition, in their known incarnations. The first one is the preferred leader.
    pub replicas: Vec<BrokerLife>,
    /// The replicas whose durable ends decide what is committed.
    pub in_sync: Vec<BrokerId>,
    /// Other replicas that have every committed record. They were in sync when it became certain that nothing more
    /// would be committed without them (eligible leader replicas, Kafka KIP-966). They may lead, and no commit waits
    /// for them.
    pub eligible: Vec<BrokerId>,
    /// Replicas that were added after the partition was created, in the incarnations in which they were added. Their
    /// messages from earlier incarnations described files that are deleted, or soon will be.
    pub joined: Vec<BrokerLife>,
    /// The number of replicas of which a majority is needed. It counts neither replicas that leave once the others
    /// are in sync, nor added replicas that have never had every record yet.
    pub majority_of: usize,
    /// The minimum of in-sync replicas for a commit. `None` means a majority of `majority_of`.
    pub in_sync_min: Option<u32>,
    /// The local log has no record before this offset. Those were committed, and are purged or only in the archive.
    pub trimmed_to: Offset,
    /// The records before this offset are removed from all tiers.
    pub purged_to: Offset,
    /// The leader epoch that began with the latest unclean election. That election has given up the committed records
    /// that its leader lacked.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The end of the lost records that the partition waits for, or zero. The leader has reported them, but its own
    /// files need not show that loss.
    pub lost_end: Offset,
    /// The end of a reported loss that no complete replica has repaired, or zero. A leader whose log ends sooner skips
    /// the offsets in between.
    pub given_up_end: Offset,
    /// Replicas may remove the tombstones before this offset. Only the driver uses it.
    pub tombstones_end: Offset,
}

/// What a broker has to do for a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Role {
    /// Accept publishes and bring the other replicas up to date.
    Leader,
    /// Follow the leader.
    Follower {
        /// The leader.
        leader: BrokerId,
    },
    /// Keep the log and wait until another replica leads.
    Waiting,
}

impl Assignment {
    /// A partition with the single replica `replica`.
    pub fn sole(replica: BrokerId, leader_epoch: LeaderEpoch) -> Self {
        Self {
            leader: Some(replica.clone()),
            leader_epoch,
            epoch: PartitionEpoch::new(leader_epoch.get()),
            replicas: vec![BrokerLife { id: replica.clone(), incarnation: BrokerIncarnation::default() }],
            in_sync: vec![replica],
            eligible: Vec::new(),
            joined: Vec::new(),
            majority_of: 1,
            in_sync_min: None,
            trimmed_to: Offset::ZERO,
            purged_to: Offset::ZERO,
            unclean_epoch: None,
            lost_end: Offset::ZERO,
            given_up_end: Offset::ZERO,
            tombstones_end: Offset::ZERO,
        }
    }

    /// The role of the broker `me`.
    ///
    /// A broker leads only if its leadership was decided on in its current incarnation. Both numbers are indexes of
    /// the metadata log, so they can be compared. An example shows why. A leads in epoch 7 and appends x at offset
    /// 3. A has not synced x yet, but B already has it. A's machine loses power and returns before any other broker
    /// notices. If A continued in epoch 7, it would store y at offset 3. Then B's x and A's y would have the same
    /// epoch and the same offset, and no broker could tell them apart. So A waits. The cluster learns of A's new
    /// incarnation, and the next leader gets another epoch. A sole replica has no other log to differ from, so it
    /// need not wait.
    pub fn role_of(&self, me: &BrokerLife) -> Role {
        if !self.replicas.iter().any(|life| life.id == me.id) {
            // The partition has moved to other brokers.
            return Role::Waiting;
        }
        match &self.leader {
            Some(leader) if *leader != me.id => Role::Follower { leader: leader.clone() },
            Some(_) if self.replicas.len() == 1 || self.leader_epoch.get() > me.incarnation.get() => Role::Leader,
            Some(_) | None => Role::Waiting,
        }
    }

    /// Whether `id` is one of the in-sync replicas.
    pub fn is_in_sync(&self, id: &BrokerId) -> bool {
        self.in_sync.contains(id)
    }

    /// Whether `id` has every committed record, according to the agreed state.
    pub fn has_all(&self, id: &BrokerId) -> bool {
        self.in_sync.contains(id) || self.eligible.contains(id)
    }

    /// Whether the present leader was elected although it may lack committed records.
    pub fn is_led_uncleanly(&self) -> bool {
        self.unclean_epoch == Some(self.leader_epoch)
    }

    /// The minimum of in-sync replicas for the ack policy `ALL`.
    pub fn minimum_for_all(&self) -> usize {
        minimum_in_sync(self.majority_of, self.in_sync_min)
    }

    /// The minimum of in-sync replicas for the high watermark to advance.
    ///
    /// A sole replica commits alone, whatever the configured minimum is. It has no other replica to wait for, and
    /// without commits the subscribers of such a partition would never see a record.
    pub fn minimum_to_commit(&self) -> usize {
        if self.replicas.len() == 1 { 1 } else { self.minimum_for_all() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn life(name: &str, incarnation: u64) -> BrokerLife {
        BrokerLife { id: BrokerId::new(name).unwrap(), incarnation: BrokerIncarnation::new(incarnation) }
    }

    fn of(count: usize, in_sync_min: Option<u32>) -> Assignment {
        let replicas: Vec<BrokerLife> = (0..count).map(|n| life(&n.to_string(), 1)).collect();
        Assignment {
            leader: Some(BrokerId::new("0").unwrap()),
            leader_epoch: LeaderEpoch::new(5),
            epoch: PartitionEpoch::new(5),
            in_sync: replicas.iter().map(|replica| replica.id.clone()).collect(),
            eligible: Vec::new(),
            replicas,
            joined: Vec::new(),
            majority_of: count,
            in_sync_min,
            trimmed_to: Offset::ZERO,
            purged_to: Offset::ZERO,
            unclean_epoch: None,
            lost_end: Offset::ZERO,
            given_up_end: Offset::ZERO,
            tombstones_end: Offset::ZERO,
        }
    }

    #[track_caller]
    fn check(replicas: usize, in_sync_min: Option<u32>, for_all: usize, to_commit: usize) {
        let assignment = of(replicas, in_sync_min);
        assert_eq!((assignment.minimum_for_all(), assignment.minimum_to_commit()), (for_all, to_commit));
    }

    #[test]
    fn the_minimum_is_a_majority_unless_set_and_a_sole_replica_commits_alone() {
        check(1, None, 1, 1);
        check(2, None, 2, 2);
        check(3, None, 2, 2);
        check(5, None, 3, 3);
        check(3, Some(1), 1, 1);
        check(3, Some(3), 3, 3);
        check(3, Some(0), 1, 1);
        check(1, Some(2), 2, 1);
        let growing = Assignment { majority_of: 1, ..of(3, None) };
        assert_eq!(growing.minimum_for_all(), 1, "new replicas do not make it harder to commit");
    }

    #[test]
    fn a_broker_does_not_lead_in_a_leadership_of_its_earlier_life() {
        assert_eq!(of(3, None).role_of(&life("0", 4)), Role::Leader);
        assert_eq!(of(3, None).role_of(&life("0", 5)), Role::Waiting);
        assert_eq!(of(3, None).role_of(&life("0", 6)), Role::Waiting);
        assert_eq!(of(1, None).role_of(&life("0", 6)), Role::Leader, "a sole replica has no other to differ from");
        assert_eq!(of(3, None).role_of(&life("1", 9)), Role::Follower { leader: BrokerId::new("0").unwrap() });
        assert_eq!(of(3, None).role_of(&life("3", 4)), Role::Waiting, "it does not keep the partition");
        assert_eq!(Assignment { leader: None, ..of(3, None) }.role_of(&life("1", 9)), Role::Waiting);
    }
}
