//! The committed metadata of one partition: its leader, replicas and settings.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_types::{
    ArchivePointer, BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch, Timestamp, minimum_in_sync,
};

use super::Tombstones;
use crate::state::PartitionArchive;

/// The first and the latest time of a repeated change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangeTimes {
    /// The first time.
    pub first: Timestamp,
    /// The latest time.
    pub latest: Timestamp,
}

impl ChangeTimes {
    /// The times after another change at `at`.
    pub(crate) fn noting(earlier: Option<Self>, at: Timestamp) -> Option<Self> {
        Some(Self { first: earlier.map_or(at, |times| times.first), latest: at })
    }
}

/// Committed records that a replica has lost. It has stopped leading because of that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// The replica that has reported the loss.
    pub replica: BrokerId,
    /// From the first lost offset to the end of the last one.
    pub offsets: Range<Offset>,
}

/// The committed metadata of one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Partition {
    /// The broker that leads it. `None` while no replica can.
    pub leader: Option<BrokerId>,
    /// The brokers that keep it.
    pub replicas: Arc<[BrokerId]>,
    /// The in-sync replicas. They decide what is committed, so they have every committed record.
    pub isr: Arc<[BrokerId]>,
    /// The other replicas that have every committed record. When they left the in-sync replicas, too few remained to
    /// commit anything, or the partition had no leader (eligible leader replicas, Kafka KIP-966). They may lead.
    pub eligible: Arc<[BrokerId]>,
    /// The leader epoch. Each leadership has its own.
    pub leader_epoch: LeaderEpoch,
    /// The partition epoch: the version of the leader and the replicas.
    pub epoch: PartitionEpoch,
    /// Whether it is closed until a client uses it.
    pub paused: bool,
    /// Whether it was paused because no client published to it, and not by a request.
    pub paused_itself: bool,
    /// Whether it refuses publishes.
    pub readonly: bool,
    /// When it was paused or resumed; `None` = never.
    pub pause_changes: Option<ChangeTimes>,
    /// When it was made read-only or writable; `None` = never.
    pub readonly_changes: Option<ChangeTimes>,
    /// The replicas that leave as soon as all the others are in sync and one of them leads.
    pub leaving: Arc<[BrokerId]>,
    /// The replicas that were added after the partition was created, each with the partition epoch at which it was
    /// added. A replica that was removed and added again has none of its former records, though it may not know that
    /// yet. So its reports count only from this epoch on.
    pub joined: Arc<[(BrokerId, PartitionEpoch)]>,
    /// The number of replicas that the minimum of in-sync replicas is a majority of. Replicas that leave do not
    /// count. Of the replicas added later, only as many count as were ever in sync at the same time. So the leader
    /// can go on committing records while new replicas catch up.
    pub majority_of: usize,
    /// All records before this offset were removed by a request, even if retention would keep them.
    pub trimmed_to: Offset,
    /// Its messages in an object store.
    pub archive: PartitionArchive,
    /// The records that it waits for. Meanwhile it has no leader, or the replica with the loss leads only to
    /// compare logs.
    pub loss: Option<Arc<Loss>>,
    /// The leader epoch that began with the latest unclean election.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The end of a loss whose wait has ended without a complete replica. No later leader uses an offset before it.
    /// Zero once a follower has caught up, because the logs then reach that far themselves.
    pub given_up_end: Offset,
    /// Which tombstones may be removed. `None` = none.
    pub tombstones: Option<Arc<Tombstones>>,
}

impl Partition {
    /// The archived messages, without those that a request has removed.
    pub fn archived(&self) -> Option<Arc<ArchivePointer>> {
        let pointer = self.archive.pointer.as_ref()?;
        let is_trimmed = pointer.start < self.trimmed_to;
        Some(if is_trimmed { Arc::new(pointer.starting_at(self.trimmed_to)) } else { Arc::clone(pointer) })
    }

    /// The end of the lost records that the partition waits for, or zero.
    pub fn lost_end(&self) -> Offset {
        self.loss.as_ref().map_or(Offset::ZERO, |loss| loss.offsets.end)
    }

    /// See [`Tombstones::removable_end`].
    pub fn tombstones_end(&self) -> Offset {
        self.tombstones.as_ref().map_or(Offset::ZERO, |tombstones| tombstones.removable_end)
    }

    /// Replicas keep nothing before this offset.
    pub fn local_start_min(&self) -> Offset {
        self.trimmed_to.max(self.archive.local_start)
    }

    /// The incarnation of a replica: that of its broker's process, or a later one if the replica was added to the
    /// partition after the process had started.
    pub fn life_of(&self, id: &BrokerId, broker: BrokerIncarnation) -> BrokerIncarnation {
        let joined = self.joined.iter().find(|(of, _)| of == id).map(|(_, version)| version.get());
        broker.max(BrokerIncarnation::new(joined.unwrap_or_default()))
    }

    /// The fewest in-sync replicas that may commit, given the configured minimum.
    pub fn minimum_in_sync(&self, configured: Option<u32>) -> usize {
        minimum_in_sync(self.majority_of, configured)
    }

    /// The replicas that do not leave.
    pub fn staying(&self) -> impl Iterator<Item = &BrokerId> {
        self.replicas.iter().filter(|id| !self.leaving.contains(id))
    }
}
