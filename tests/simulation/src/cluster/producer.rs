//! The process of an idempotent producer: its stamps, and the parcels that it still has to send.

use std::collections::{BTreeMap, VecDeque};

use liftbridge_broker::PublishError;
use liftbridge_types::{ProducerEpoch, ProducerId, Sequence, Stamp};

use super::parcel::{Parcel, Receipt};
use super::words::PartitionKey;

/// The process of a producer.
#[derive(Debug)]
pub(super) struct Producer {
    pub(super) id: ProducerId,
    pub(super) epoch: ProducerEpoch,
    /// The sequence with which it begins in each partition.
    first: Sequence,
    lanes: BTreeMap<PartitionKey, Lane>,
}

/// The messages of a producer for one partition.
#[derive(Debug, Default)]
pub(super) struct Lane {
    /// The sequence of the newest message.
    last: Option<Sequence>,
    /// The parcels without a final answer, in the order of their sequences.
    pub(super) open: VecDeque<Parcel>,
    /// The parcels with one. Copies of them may still be on their way.
    pub(super) done: Vec<Parcel>,
}

impl Lane {
    /// Whether the next parcel is the first one.
    pub(super) fn is_new(&self) -> bool {
        self.last.is_none()
    }
}

impl Producer {
    pub(super) fn new(id: ProducerId, epoch: ProducerEpoch, first: Sequence) -> Self {
        Self { id, epoch, first, lanes: BTreeMap::new() }
    }

    pub(super) fn lane(&mut self, partition: PartitionKey) -> &mut Lane {
        self.lanes.entry(partition).or_default()
    }

    /// Stamps a new parcel. `left_out` sequences before it get no message.
    pub(super) fn add(&mut self, partition: PartitionKey, mut parcel: Parcel, left_out: u32) -> Parcel {
        let Self { id: producer, epoch, first, .. } = *self;
        let lane = self.lane(partition);
        let sequence = lane.last.map_or(first, |last| last.plus(1 + left_out));
        parcel.stamp = Some(Stamp { producer, epoch, sequence, after: lane.last });
        lane.last = Some(sequence.plus(parcel.count() - 1));
        lane.open.push_back(parcel.clone());
        parcel
    }

    /// Takes an answer. Returns `false` if the partition has forgotten the producer, so that it needs a new id.
    pub(super) fn on_answer(&mut self, partition: PartitionKey, number: u64, receipt: &Receipt) -> bool {
        let lane = self.lane(partition);
        let Some(place) = lane.open.iter().position(|open| open.number() == number) else { return true };
        match receipt {
            Ok(_) | Err(PublishError::PartlyStored | PublishError::SequenceForgotten { .. }) => {
                lane.done.extend(lane.open.remove(place));
            }
            // The message before it was not stored: it had a known id, or was refused for good.
            Err(PublishError::OutOfSequence { last }) if place == 0 => match &mut lane.open[0].stamp {
                Some(stamp) if stamp.sequence.is_after(*last) => stamp.after = Some(*last),
                _ => lane.done.extend(lane.open.pop_front()),
            },
            Err(PublishError::UnknownProducer) if place == 0 => return false,
            Err(_) => {}
        }
        true
    }
}
