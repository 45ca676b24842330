//! The stored forms of these types. Their bytes must never change.

#![expect(missing_docs, reason = "they mirror the types in memory, which explain them")]

use std::collections::BTreeMap;

use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId};
use serde::{Deserialize, Serialize};

use super::{EpochOffset, PartitionKey, PartitionOffset, Positions};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Partition {
    stream: u64,
    partition: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    partition: Partition,
    offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetInEpoch {
    epoch: u64,
    offset: u64,
}

impl From<PartitionKey> for Partition {
    fn from(key: PartitionKey) -> Self {
        Self { stream: key.stream.get(), partition: key.partition.get() }
    }
}

impl From<Partition> for PartitionKey {
    fn from(stored: Partition) -> Self {
        // No server writes a number that is out of range.
        Self { stream: StreamId::new(stored.stream), partition: PartitionId::new(stored.partition).unwrap_or_default() }
    }
}

impl From<PartitionOffset> for Place {
    fn from(place: PartitionOffset) -> Self {
        Self { partition: place.partition.into(), offset: place.offset.get() }
    }
}

impl From<Place> for PartitionOffset {
    fn from(stored: Place) -> Self {
        Self { partition: stored.partition.into(), offset: Offset::new(stored.offset) }
    }
}

impl From<EpochOffset> for OffsetInEpoch {
    fn from(place: EpochOffset) -> Self {
        Self { epoch: place.epoch.get(), offset: place.offset.get() }
    }
}

impl From<OffsetInEpoch> for EpochOffset {
    fn from(stored: OffsetInEpoch) -> Self {
        Self { epoch: LeaderEpoch::new(stored.epoch), offset: Offset::new(stored.offset) }
    }
}

pub(crate) fn store_positions(positions: &Positions) -> BTreeMap<Partition, u64> {
    positions.iter().map(|(key, offset)| ((*key).into(), offset.get())).collect()
}

pub(crate) fn load_positions(stored: &BTreeMap<Partition, u64>) -> Positions {
    stored.iter().map(|(key, offset)| ((*key).into(), Offset::new(*offset))).collect()
}

/// Lets serde write positions with plain numbers.
pub(crate) mod positions {
    use std::collections::BTreeMap;

    use serde::{Deserialize, Deserializer, Serialize, Serializer};

    use crate::position::Positions;

    pub(crate) fn serialize<S: Serializer>(positions: &Positions, serializer: S) -> Result<S::Ok, S::Error> {
        super::store_positions(positions).serialize(serializer)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Positions, D::Error> {
        Ok(super::load_positions(&BTreeMap::deserialize(deserializer)?))
    }
}
