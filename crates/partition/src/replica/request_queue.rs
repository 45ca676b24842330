//! The metadata requests that wait for the broker.
//!
//! A partition repeats its request until the metadata changes. The repeat takes the place of a request that still
//! waits. So the queue has at most one request of each kind for each partition, however slow the controller is.

use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::sync::Arc;

use liftbridge_types::{PartitionId, StreamId};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::{MetadataChange, MetadataRequest};

/// Kinds do not replace each other. Otherwise the repeats of one could keep another from ever being proposed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Key {
    stream: StreamId,
    partition: PartitionId,
    kind: Discriminant<MetadataChange>,
}

#[derive(Debug, Default)]
struct Waiting {
    order: VecDeque<Key>,
    newest: HashMap<Key, MetadataRequest>,
}

/// The partitions' end of the queue.
#[derive(Debug)]
pub(crate) struct RequestSender {
    waiting: Arc<Mutex<Waiting>>,
    wake: mpsc::Sender<()>,
}

/// The broker's end of the queue of metadata requests.
#[derive(Debug)]
pub struct MetadataRequests {
    waiting: Arc<Mutex<Waiting>>,
    woken: mpsc::Receiver<()>,
}

/// Both ends of an empty queue.
pub(crate) fn request_queue() -> (RequestSender, MetadataRequests) {
    let waiting = Arc::default();
    let (wake, woken) = mpsc::channel(1);
    (RequestSender { waiting: Arc::clone(&waiting), wake }, MetadataRequests { waiting, woken })
}

impl RequestSender {
    pub(crate) fn send(&self, mut request: MetadataRequest) {
        let key =
            Key { stream: request.stream, partition: request.route.partition, kind: discriminant(&request.change) };
        let Waiting { order, newest } = &mut *self.waiting.lock();
        match newest.entry(key) {
            Entry::Occupied(mut older) => {
                if older.get().change.in_sync_epoch() == request.change.in_sync_epoch() {
                    request.replaced_count = older.get().replaced_count.saturating_add(1);
                }
                older.insert(request);
            }
            Entry::Vacant(place) => {
                place.insert(request);
                order.push_back(key);
            }
        }
        // This fails if the broker has been woken already, or is stopping.
        let _ = self.wake.try_send(());
    }
}

impl MetadataRequests {
    /// Waits until at least `count` requests wait. Returns `false` if no partition can request any more. Cancel safe.
    pub async fn wait_for(&mut self, count: usize) -> bool {
        while self.waiting.lock().order.len() < count {
            if self.woken.recv().await.is_none() {
                return false;
            }
        }
        true
    }

    /// Takes the requests that have waited longest.
    pub fn take(&mut self, count_max: usize) -> Vec<MetadataRequest> {
        let Waiting { order, newest } = &mut *self.waiting.lock();
        let taken = order.drain(..count_max.min(order.len())).filter_map(|key| newest.remove(&key)).collect();
        if order.is_empty() {
            order.shrink_to_fit();
            newest.shrink_to_fit();
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_replication::InSyncChange;
    use liftbridge_types::{LeaderEpoch, Offset, PartitionEpoch};

    use super::*;
    use crate::testing::spec;

    fn in_sync(epoch: u64) -> MetadataChange {
        let epoch = PartitionEpoch::new(epoch);
        let leader_epoch = LeaderEpoch::new(1);
        MetadataChange::ChangeInSync(InSyncChange { leader_epoch, epoch, in_sync: Vec::new(), damaged: Vec::new() })
    }

    #[tokio::test]
    async fn a_repeat_takes_the_place_of_the_waiting_request_of_its_kind() {
        let (sender, mut requests) = request_queue();
        let loss = MetadataChange::ReportLoss { epoch: PartitionEpoch::new(1), offsets: Offset::ZERO..Offset::new(1) };
        let sent = [(1, in_sync(1)), (0, in_sync(1)), (1, loss.clone()), (1, in_sync(2)), (1, in_sync(2))];
        for (partition, change) in sent {
            sender.send(MetadataRequest {
                route: spec(partition).route,
                stream: StreamId::new(1),
                change,
                replaced_count: 0,
            });
        }
        drop(sender);
        assert!(requests.wait_for(3).await);
        let mut take =
            |count| Vec::from_iter(requests.take(count).into_iter().map(|it| (it.change, it.replaced_count)));
        assert_eq!(take(1), [(in_sync(2), 1)], "the request for the older version does not count");
        assert_eq!(take(9), [(in_sync(1), 0), (loss, 0)]);
        assert!(!requests.wait_for(1).await);
    }
}
