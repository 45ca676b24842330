//! A client's subscription: the reader of a partition and, for a consumer group, its place there.

use std::sync::Arc;

use liftbridge_partition::{BatchDelivery, Delivery, PartitionRoute, SubscriptionEnd};
use liftbridge_types::Offset;

use crate::disk_watch::DiskWatch;
use crate::group_state::{ReaderPermit, lost};

/// A running subscription. Drop it to end it.
#[derive(Debug)]
pub struct Subscription {
    reader: liftbridge_partition::Subscription,
    disk: Arc<DiskWatch>,
    /// Set if it reads for a consumer group.
    group: Option<GroupReading>,
}

/// What a subscription for a consumer group has in addition.
#[derive(Debug)]
pub(crate) struct GroupReading {
    /// The group's place at the partition. If the place is lost, the subscription ends.
    pub(crate) place: ReaderPermit,
    /// The first message, if the consumer asked for another one.
    pub(crate) moved_to: Option<Offset>,
    /// Whether the partition pauses automatically when nothing is published.
    pub(crate) pauses_itself: bool,
}

impl Subscription {
    pub(crate) fn new(reader: liftbridge_partition::Subscription, disk: Arc<DiskWatch>) -> Self {
        Self { reader, disk, group: None }
    }

    pub(crate) fn for_group(
        reader: liftbridge_partition::Subscription,
        disk: Arc<DiskWatch>,
        group: GroupReading,
    ) -> Self {
        reader.partition().published_state().count_group_reader(true);
        if let Some(next) = reader.next_offset() {
            group.place.begin_at(next);
        }
        Self { reader, disk, group: Some(group) }
    }

    /// The reader of the partition. Not for a consumer group, whose place would not hear what was read.
    pub(crate) fn reader(&mut self) -> &mut liftbridge_partition::Subscription {
        &mut self.reader
    }

    /// The first message, if the consumer asked for another one. See `Broker::begin_reading`.
    pub fn moved_to(&self) -> Option<Offset> {
        self.group.as_ref().and_then(|group| group.moved_to)
    }

    /// The names of the stream and the partition, and its subjects.
    pub fn route(&self) -> &Arc<PartitionRoute> {
        self.reader.route()
    }

    /// The next records in whole batches. Waits until there are some. Cancel safe. Not for consumer groups, and not in
    /// reverse.
    ///
    /// # Errors
    /// As [`Subscription::next`].
    pub async fn next_batches(&mut self) -> Result<BatchDelivery, SubscriptionEnd> {
        tokio::select! {
            biased;
            next = self.reader.next_batches() => next,
            () = self.disk.until_out_of_service() => Err(self.send_away()),
        }
    }

    /// The next records. Waits until there are some. Cancel safe.
    ///
    /// # Errors
    /// The reason why the subscription has ended. Nothing follows after that.
    pub async fn next(&mut self) -> Result<Delivery, SubscriptionEnd> {
        let place_lost = async {
            match &self.group {
                Some(group) => lost(group.place.watch()).await,
                None => std::future::pending().await,
            }
        };
        let next = tokio::select! {
            biased;
            end = place_lost => {
                self.reader.end(end.clone());
                Err(end)
            }
            next = self.reader.next() => next,
            () = self.disk.until_out_of_service() => Err(self.send_away()),
        };
        let Some(group) = &self.group else { return next };
        match next {
            Ok(delivery) => {
                if let Some(last) = delivery.last() {
                    group.place.note_given(last.offset.next());
                }
                Ok(delivery)
            }
            // The pause was decided before the group subscribed.
            Err(SubscriptionEnd::Paused) if group.pauses_itself => Err(SubscriptionEnd::PausedItself),
            Err(end) => Err(end),
        }
    }

    /// Ends the subscription so that its client looks for the new leader. No more records arrive on a hung disk.
    fn send_away(&mut self) -> SubscriptionEnd {
        self.reader.end(SubscriptionEnd::LeadershipMoved);
        SubscriptionEnd::LeadershipMoved
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if self.group.is_some() {
            self.reader.partition().published_state().count_group_reader(false);
        }
    }
}
