//! A client's subscription: the reader of a partition and, for a consumer group, its place there.

use std::sync::Arc;

use liftbridge_partition::{BatchDelivery, Delivery, PartitionRoute, SubscriptionEnd};
use liftbridge_types::Offset;

use crate::group_state::{ReaderPermit, lost};

/// A running subscription. Drop it to end it.
#[derive(Debug)]
pub struct Subscription {
    reader: liftbridge_partition::Subscription,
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
    pub(crate) fn new(reader: liftbridge_partition::Subscription) -> Self {
        Self { reader, group: None }
    }

    pub(crate) fn for_group(reader: liftbridge_partition::Subscription, group: GroupReading) -> Self {
        reader.partition().published_state().count_group_reader(true);
        if let Some(next) = reader.next_offset() {
            group.place.begin_at(next);
        }
        Self { reader, group: Some(group) }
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
        self.reader.next_batches().await
    }

    /// The next records. Waits until there are some. Cancel safe.
    ///
    /// # Errors
    /// The reason why the subscription has ended. Nothing follows after that.
    pub async fn next(&mut self) -> Result<Delivery, SubscriptionEnd> {
        let Some(group) = &self.group else { return self.reader.next().await };
        let next = tokio::select! {
            biased;
            end = lost(group.place.watch()) => {
                self.reader.end(end.clone());
                Err(end)
            }
            next = self.reader.next() => next,
        };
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
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if self.group.is_some() {
            self.reader.partition().published_state().count_group_reader(false);
        }
    }
}
