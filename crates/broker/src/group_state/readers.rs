//! Tells which member of each consumer group reads a partition that this broker leads. There is one at most.
//!
//! Members learn of a new assignment one after the other, so two may want the same partition. The member that knows
//! the later epoch of the group reads it. If both know the same epoch, the one that came last does. A member with
//! an earlier epoch is refused. When a partition is assigned to another member, the present reader ends at once,
//! even if the other one has not come yet: a member that was put out may not know it.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use liftbridge_metadata_raft::ClusterState;
use liftbridge_partition::{SubscribeError, SubscriptionEnd};
use liftbridge_types::{GroupId, Offset, PartitionId, StreamId, StreamName};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::requests::GroupReader;

type PartitionKey = (StreamId, PartitionId);
/// The messages that a reader was given; `None` = it has not begun, or it reads downward.
type DeliveredRange = Arc<Mutex<Option<Range<Offset>>>>;

/// The readers of all partitions that this broker leads.
///
/// Invariant: a reader is removed when its place is dropped, or is told why it ends.
#[derive(Debug, Default)]
pub(crate) struct GroupReaders {
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    partitions: BTreeMap<PartitionKey, BTreeMap<GroupId, Reader>>,
    /// The number of the next reader.
    next: u64,
}

#[derive(Debug)]
struct Reader {
    number: u64,
    who: GroupReader,
    stream: StreamName,
    end: watch::Sender<Option<SubscriptionEnd>>,
    given: DeliveredRange,
}

/// The place of a group's reader at a partition. Dropping it frees the place.
#[derive(Debug)]
pub(crate) struct ReaderPermit {
    readers: Arc<GroupReaders>,
    partition: PartitionKey,
    group: GroupId,
    number: u64,
    end: watch::Receiver<Option<SubscriptionEnd>>,
    given: DeliveredRange,
}

impl GroupReaders {
    /// Takes the group's place at a partition of a stream. If another member has the place, its subscription ends.
    ///
    /// # Errors
    /// If that member knows a later epoch of the group.
    pub(crate) fn take(
        self: &Arc<Self>,
        partition: PartitionKey,
        stream: &StreamName,
        who: GroupReader,
    ) -> Result<ReaderPermit, SubscribeError> {
        let mut inner = self.inner.lock();
        let inner = &mut *inner;
        let group = who.group.clone();
        let number = inner.next;
        let places = inner.partitions.entry(partition).or_default();
        // If the request is refused there is a reader, so no empty entry stays behind.
        if places.get(&group).is_some_and(|reader| reader.who.epoch > who.epoch) {
            return Err(SubscribeError::NotAssigned);
        }
        let (sender, end) = watch::channel(None);
        let given = DeliveredRange::default();
        let reader = Reader { number, who, stream: stream.clone(), end: sender, given: Arc::clone(&given) };
        if let Some(former) = places.insert(group.clone(), reader) {
            // The former reader may have gone already.
            let _ = former.end.send(Some(SubscriptionEnd::Superseded));
        }
        inner.next += 1;
        Ok(ReaderPermit { readers: Arc::clone(self), partition, group, number, end, given })
    }

    /// Ends the readers whose partition is no longer assigned to them, after a change of the group `changed`.
    /// `None` = any group may have changed. Readers of a deleted stream are left alone: their subscription tells
    /// them that it is deleted.
    pub(crate) fn follow(&self, state: &ClusterState, changed: Option<&GroupId>) {
        self.inner.lock().partitions.retain(|(_, partition), places| {
            places.retain(|group, Reader { who, stream, end, .. }| {
                let is_other = changed.is_some_and(|changed| changed != group);
                let is_gone = state.streams().get(stream.as_str()).is_none();
                let stays = is_other || is_gone || who.is_assigned(state, stream.as_str(), *partition);
                if !stays {
                    // The reader may have gone already.
                    let _ = end.send(Some(SubscriptionEnd::NotAssigned));
                }
                stays
            });
            !places.is_empty()
        });
    }

    /// Whether a member of the group reads the partition.
    pub(crate) fn is_read(&self, partition: PartitionKey, group: &GroupId) -> bool {
        self.inner.lock().partitions.get(&partition).is_some_and(|places| places.contains_key(group))
    }

    /// The messages given to the member that reads the partition now, from its first one on; `None` = no member
    /// reads it upward.
    pub(crate) fn given(&self, partition: PartitionKey, group: &GroupId) -> Option<Range<Offset>> {
        let inner = self.inner.lock();
        inner.partitions.get(&partition)?.get(group)?.given.lock().clone()
    }

    /// Ends all readers of a partition that another broker leads now. They have to subscribe there.
    pub(crate) fn send_away(&self, partition: PartitionKey) {
        let readers = self.inner.lock().partitions.remove(&partition).unwrap_or_default();
        for reader in readers.into_values() {
            let _ = reader.end.send(Some(SubscriptionEnd::LeadershipMoved));
        }
    }
}

impl ReaderPermit {
    /// Notes that the member reads upward from `next`.
    pub(crate) fn begin_at(&self, next: Offset) {
        *self.given.lock() = Some(next..next);
    }

    /// Notes that the member was given all messages before `end`.
    pub(crate) fn note_given(&self, end: Offset) {
        if let Some(given) = &mut *self.given.lock() {
            given.end = end;
        }
    }

    /// A receiver that gets the reason when the place is lost.
    pub(crate) fn watch(&self) -> watch::Receiver<Option<SubscriptionEnd>> {
        self.end.clone()
    }
}

impl Drop for ReaderPermit {
    fn drop(&mut self) {
        let mut inner = self.readers.inner.lock();
        let Some(places) = inner.partitions.get_mut(&self.partition) else { return };
        if places.get(&self.group).is_some_and(|reader| reader.number == self.number) {
            places.remove(&self.group);
        }
        if places.is_empty() {
            inner.partitions.remove(&self.partition);
        }
    }
}

/// Waits until the place is lost, and returns the reason.
pub(crate) async fn lost(mut end: watch::Receiver<Option<SubscriptionEnd>>) -> SubscriptionEnd {
    let told = end.wait_for(Option::is_some).await.map(|end| end.clone());
    // The sender is dropped without a reason only if the place itself is dropped.
    told.ok().flatten().unwrap_or(SubscriptionEnd::Superseded)
}

#[cfg(test)]
mod tests {
    use liftbridge_types::{ConsumerId, GroupEpoch};

    use super::*;

    fn partition(number: u32) -> PartitionKey {
        (StreamId::new(1), PartitionId::new(number).unwrap())
    }

    fn take(readers: &Arc<GroupReaders>, number: u32, group: &str, epoch: u64) -> Result<ReaderPermit, SubscribeError> {
        let (group, consumer) = (GroupId::new(group).unwrap(), ConsumerId::new("c").unwrap());
        let who = GroupReader { group, consumer, epoch: GroupEpoch::new(epoch) };
        readers.take(partition(number), &StreamName::new("s").unwrap(), who)
    }

    fn end_of(place: &ReaderPermit) -> Option<SubscriptionEnd> {
        place.end.borrow().clone()
    }

    #[test]
    fn the_reader_with_the_latest_epoch_reads_and_of_equal_ones_the_last_to_come() {
        let readers = Arc::new(GroupReaders::default());
        let first = take(&readers, 0, "g", 5).unwrap();
        assert_eq!(take(&readers, 0, "g", 4).unwrap_err(), SubscribeError::NotAssigned);
        assert_eq!(end_of(&first), None);
        let second = take(&readers, 0, "g", 5).unwrap();
        assert_eq!((end_of(&first), end_of(&second)), (Some(SubscriptionEnd::Superseded), None));
        let third = take(&readers, 0, "g", 6).unwrap();
        assert_eq!((end_of(&second), end_of(&third)), (Some(SubscriptionEnd::Superseded), None));
    }

    #[test]
    fn groups_and_partitions_do_not_get_in_each_others_way() {
        let readers = Arc::new(GroupReaders::default());
        let places = [take(&readers, 0, "g", 5), take(&readers, 0, "h", 1), take(&readers, 1, "g", 1)];
        assert!(places.iter().all(|place| end_of(place.as_ref().unwrap()).is_none()));
    }

    #[test]
    fn a_reader_that_gave_way_does_not_free_the_place_of_the_next_one_when_it_goes() {
        let readers = Arc::new(GroupReaders::default());
        let first = take(&readers, 0, "g", 5).unwrap();
        let second = take(&readers, 0, "g", 6).unwrap();
        drop(first);
        assert_eq!(take(&readers, 0, "g", 5).unwrap_err(), SubscribeError::NotAssigned);
        drop(second);
        assert!(readers.inner.lock().partitions.is_empty());
        take(&readers, 0, "g", 1).unwrap();
    }

    #[test]
    fn readers_follow_their_partition_to_its_new_leader() {
        let readers = Arc::new(GroupReaders::default());
        let (moved, stays) = (take(&readers, 0, "g", 5).unwrap(), take(&readers, 1, "g", 5).unwrap());
        readers.send_away(partition(0));
        assert_eq!((end_of(&moved), end_of(&stays)), (Some(SubscriptionEnd::LeadershipMoved), None));
        // The partition comes back to this broker before the former reader has gone.
        let again = take(&readers, 0, "g", 5).unwrap();
        drop(moved);
        assert_eq!(end_of(&again), None);
        assert_eq!(take(&readers, 0, "g", 4).unwrap_err(), SubscribeError::NotAssigned);
    }
}
