//! What became of the rows of a request. It is the body of the answer.

use std::collections::BTreeMap;

use liftbridge_broker::Acked;
use liftbridge_ingest_formats::BadRow;
use serde::{Serialize, Serializer};

use crate::http::refusal::Refusal;

/// How many bad rows an answer describes.
const DESCRIBED_ROWS_MAX: usize = 10;

/// The outcome of a request.
#[derive(Debug, Default, Serialize)]
pub(in crate::http) struct Report {
    pub(super) stream: String,
    pub(in crate::http) published: u64,
    /// How many good rows were not acknowledged.
    #[serde(skip)]
    pub(super) failed: u64,
    /// `None` if the server has not waited for acks.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_list")]
    pub(super) partitions: Option<BTreeMap<u32, PartitionReport>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) columns: Option<Vec<String>>,
    /// The partition and the offset of each published row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offsets: Option<Vec<(u32, u64)>>,
    #[serde(skip_serializing_if = "BadRows::is_empty")]
    pub(in crate::http) refused: BadRows,
}

/// The messages in one partition. Messages of other clients can lie between the first and the last one.
#[derive(Debug, Serialize)]
pub(super) struct PartitionReport {
    partition: u32,
    first: u64,
    last: u64,
    count: u64,
}

#[derive(Debug, Default, Serialize)]
pub(in crate::http) struct BadRows {
    pub(in crate::http) count: u64,
    pub(in crate::http) first: Vec<Refusal>,
}

impl BadRows {
    fn is_empty(&self) -> bool {
        self.count == 0
    }

    pub(super) fn add(&mut self, bad: &BadRow) {
        self.count += 1;
        if self.first.len() < DESCRIBED_ROWS_MAX {
            self.first.push(bad.clone().into());
        }
    }
}

impl Report {
    /// Notes the ack of a good row. `number` counts these rows from 0.
    pub(super) fn add(&mut self, number: usize, acked: &Acked) {
        let (partition, offset) = (acked.route.partition.get(), acked.offset.get());
        self.published += 1;
        if let Some(partitions) = &mut self.partitions {
            let own = partitions.entry(partition).or_insert(PartitionReport {
                partition,
                first: offset,
                last: offset,
                count: 0,
            });
            (own.first, own.last, own.count) = (own.first.min(offset), own.last.max(offset), own.count + 1);
        }
        if let Some(offsets) = &mut self.offsets {
            offsets.resize(offsets.len().max(number + 1), (0, 0));
            offsets[number] = (partition, offset);
        }
    }
}

fn as_list<S: Serializer>(partitions: &Option<BTreeMap<u32, PartitionReport>>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(partitions.iter().flat_map(BTreeMap::values))
}
