//! Rule: no move lowers the number of whole copies. A replica that has every committed record leaves its partition
//! only if as many whole copies remain as there were, or as the partition is to have. A move need not wait for
//! an old replica that stays, if its disk is slow.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_metadata_raft::{Applied, ClusterEvent, ClusterState, DiskSpeed, LogIndex, Partition};
use liftbridge_types::BrokerId;

use super::Verdict;
use crate::cluster::words::PartitionKey;

/// The whole copies of each partition, as each server knows them. Only one process sees changes without a gap.
#[derive(Debug, Default)]
pub(in crate::cluster) struct WholeCopies {
    known: BTreeMap<u64, BTreeMap<PartitionKey, Copies>>,
    /// The servers with a slow disk, as of each index of the metadata log at which they were seen.
    slow: BTreeMap<LogIndex, BTreeSet<BrokerId>>,
}

#[derive(Debug, Default)]
struct Copies {
    whole: BTreeSet<BrokerId>,
    /// The replicas before the present move, if its beginning was seen.
    before_move: Option<BTreeSet<BrokerId>>,
}

impl Copies {
    fn update(&mut self, agreed: &Partition) {
        self.whole = whole_copies(agreed);
        if agreed.leaving.is_empty() {
            self.before_move = Some(agreed.replicas.iter().cloned().collect());
        }
    }

    /// One command can take a replica out of sync and then start the move that removes it. That move drops no whole
    /// copy. A replica that the earlier step has removed still counts, because that removal must be checked too.
    fn discount_out_of_sync(&mut self, earlier: &Partition) {
        let still_whole = whole_copies(earlier);
        self.whole.retain(|id| still_whole.contains(id) || !earlier.replicas.contains(id));
    }
}

impl WholeCopies {
    /// Notes the slow disks in a server's metadata.
    pub(in crate::cluster) fn on_known(&mut self, index: LogIndex, state: &ClusterState) {
        let slow = state.brokers().iter().filter(|(_, broker)| broker.disk.speed == DiskSpeed::Slow);
        self.slow.entry(index).or_default().extend(slow.map(|(id, _)| id.clone()));
    }

    /// Checks a change that a server applied.
    pub(in crate::cluster) fn on_applied(&mut self, server: u64, applied: &Applied) -> Verdict {
        // Servers apply several changes at once, so only the states around this one may have been seen.
        let before = self.slow.range(..applied.index).next_back();
        let after = self.slow.range(applied.index..).next();
        let slow = BTreeSet::from_iter(before.into_iter().chain(after).flat_map(|(_, ids)| ids).cloned());
        let known = self.known.entry(server).or_default();
        for event in &applied.events {
            match event {
                ClusterEvent::Replaced => known.clear(),
                // The operator has given up the copies of that server.
                ClusterEvent::BrokerRemoved(id) => {
                    known.values_mut().for_each(|copies| copies.whole.retain(|it| it != id))
                }
                ClusterEvent::StreamCreated(stream) => {
                    for (partition, agreed) in stream.numbered_partitions() {
                        known.entry(PartitionKey { stream: stream.id, partition }).or_default().update(agreed);
                    }
                }
                ClusterEvent::PartitionsReassigned(reassigned) => {
                    for (partition, earlier) in &reassigned.superseded {
                        let key = PartitionKey { stream: reassigned.stream, partition: *partition };
                        known.entry(key).or_default().discount_out_of_sync(earlier);
                    }
                    for (partition, agreed) in &reassigned.partitions {
                        let key = PartitionKey { stream: reassigned.stream, partition: *partition };
                        let copies = known.entry(key).or_default();
                        check_change(key, copies, agreed, &slow)?;
                        copies.update(agreed);
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Forgets a server whose process has ended.
    pub(in crate::cluster) fn forget(&mut self, server: u64) {
        self.known.remove(&server);
    }
}

fn whole_copies(agreed: &Partition) -> BTreeSet<BrokerId> {
    agreed.isr.iter().chain(agreed.eligible.iter()).cloned().collect()
}

fn check_change(key: PartitionKey, copies: &Copies, after: &Partition, slow: &BTreeSet<BrokerId>) -> Verdict {
    let before = &copies.whole;
    let Some(gone) = before.iter().find(|id| !after.replicas.contains(id)) else { return Ok(()) };
    let whole = whole_copies(after);
    let is_old = |id: &BrokerId| copies.before_move.as_ref().is_none_or(|replicas| replicas.contains(id));
    let awaited = after.staying().filter(|&id| whole.contains(id) || !(slow.contains(id) && is_old(id)));
    if whole.len() >= before.len().min(awaited.count()) {
        return Ok(());
    }
    Err(format!("{key} has fewer whole copies than {before:?}, because server {gone} has left: {after:?}"))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use liftbridge_metadata_raft::{PartitionArchive, ReassignedPartitions};
    use liftbridge_types::{LeaderEpoch, Offset, PartitionEpoch, PartitionId, StreamId, StreamName};

    use super::*;

    /// A partition whose replicas and in-sync replicas are written as `a b c`.
    fn partition(replicas: &str, isr: &str) -> Partition {
        let ids = |text: &str| text.split(' ').map(|id| BrokerId::new(id).unwrap()).collect::<Arc<[BrokerId]>>();
        Partition {
            leader: ids(isr).first().cloned(),
            replicas: ids(replicas),
            isr: ids(isr),
            eligible: Arc::default(),
            leader_epoch: LeaderEpoch::new(1),
            epoch: PartitionEpoch::new(1),
            paused: false,
            paused_itself: false,
            readonly: false,
            pause_changes: None,
            readonly_changes: None,
            leaving: Arc::default(),
            joined: Arc::default(),
            majority_of: 3,
            trimmed_to: Offset::ZERO,
            archive: PartitionArchive::default(),
            loss: None,
            unclean_epoch: None,
            given_up_end: Offset::ZERO,
            tombstones: None,
        }
    }

    fn applied(earlier: Option<Partition>, last: Partition) -> Applied {
        let reassigned = ReassignedPartitions {
            stream: StreamId::new(1),
            name: StreamName::new("s").unwrap(),
            partitions: vec![(PartitionId::default(), last)],
            superseded: Vec::from_iter(earlier.map(|state| (PartitionId::default(), state))),
        };
        Applied { index: LogIndex::new(1), events: vec![ClusterEvent::PartitionsReassigned(reassigned)] }
    }

    /// The verdict on a command that replaces `c` with the empty replica `d`, after an optional earlier step.
    fn replace_c_after(earlier: Option<Partition>) -> Verdict {
        let mut copies = WholeCopies::default();
        copies.on_applied(1, &applied(None, partition("a b c", "a b c"))).unwrap();
        copies.on_applied(1, &applied(earlier, partition("a b d", "a b")))
    }

    #[test]
    fn a_move_may_drop_a_replica_that_the_same_command_took_out_of_sync() {
        assert_eq!(replace_c_after(Some(partition("a b c", "a b"))), Ok(()));
    }

    #[test]
    fn an_earlier_step_does_not_bring_back_the_copy_of_a_removed_server() {
        let mut copies = WholeCopies::default();
        copies.on_applied(1, &applied(None, partition("a b c", "a b c"))).unwrap();
        let mut removal = applied(Some(partition("c b a", "c b a")), partition("a b d", "a b"));
        removal.events.insert(0, ClusterEvent::BrokerRemoved(BrokerId::new("c").unwrap()));
        assert_eq!(copies.on_applied(1, &removal), Ok(()));
    }

    #[test]
    fn a_move_may_not_drop_a_replica_that_was_still_in_sync() {
        for earlier in [None, Some(partition("c b a", "c b a")), Some(partition("a b", "a b"))] {
            let verdict = replace_c_after(earlier);
            assert!(verdict.unwrap_err().contains("server c has left"));
        }
    }
}
