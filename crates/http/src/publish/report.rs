//! What became of the rows of a request. It is the body of the answer.

use std::collections::BTreeMap;

use axum::http::HeaderValue;
use axum::response::Response;
use liftbridge_broker::{Acked, Duplicate};
use liftbridge_ingest_formats::{BadRow, Parser, TypedColumn};
use liftbridge_types::Offset;
use serde::{Serialize, Serializer};

use super::idempotency::REPLAYED_HEADER;
use crate::refusal::{Refusal, RowLists};

/// How many bad rows an answer describes.
const DESCRIBED_ROWS_MAX: usize = 10;

/// The outcome of a request.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Report {
    pub(super) stream: String,
    pub(crate) published: u64,
    /// How many of those were stored before.
    #[serde(skip_serializing_if = "is_zero")]
    pub(super) duplicates: u64,
    /// The offset of the first duplicate for which the sender wants an error.
    #[serde(skip)]
    pub(super) refused_duplicate: Option<u64>,
    /// How many good rows were not acknowledged.
    #[serde(skip)]
    pub(super) failed: u64,
    /// For the answer of a request that is refused after its first rows.
    #[serde(skip)]
    pub(super) rows: RowLists,
    /// `None` if the server has not waited for acks.
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "as_list")]
    pub(super) partitions: Option<BTreeMap<u32, PartitionReport>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) columns: Option<Vec<String>>,
    /// Empty unless the rows are CSV without a schema.
    #[serde(skip_serializing_if = "Vec::is_empty", serialize_with = "as_object")]
    pub(super) types: Vec<TypedColumn>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<String>,
    /// The schema that has encoded the rows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) schema_id: Option<i32>,
    /// The partition and the offset of each published row.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) offsets: Option<Vec<(u32, u64)>>,
    #[serde(skip_serializing_if = "BadRows::is_empty")]
    pub(crate) refused: BadRows,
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
pub(crate) struct BadRows {
    pub(crate) count: u64,
    pub(crate) first: Vec<Refusal>,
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
    /// Adds the names and types of the columns that the parser has found.
    pub(super) fn describe_columns(&mut self, parser: &Parser) {
        self.columns = parser.columns().map(<[String]>::to_vec);
        if let Some(found) = parser.type_report() {
            self.types = found.columns;
            self.warnings = found.warnings;
        }
    }

    /// Notes the ack of a good row. `number` counts these rows from 0.
    pub(super) fn add(&mut self, number: usize, acked: &Acked, refuses_duplicates: bool) {
        let (partition, offset) = (acked.route.partition.get(), acked.offset.get());
        self.published += 1;
        if let Some(duplicate) = acked.duplicate {
            self.duplicates += 1;
            if refuses_duplicates || duplicate == Duplicate::RefusedId {
                self.refused_duplicate.get_or_insert(offset);
            }
        }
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

    pub(super) fn first_offset_in(&self, partition: u32) -> Option<Offset> {
        Some(Offset::new(self.partitions.as_ref()?.get(&partition)?.first))
    }

    /// The error for a sender that wants one if a row was stored before.
    pub(super) fn refused_duplicates(&self) -> Option<Refusal> {
        Some(Refusal::duplicate(self.refused_duplicate?, self.duplicates).after(self.published - self.duplicates))
    }

    /// Adds the header that says that the request has stored nothing new.
    pub(crate) fn mark(&self, mut answer: Response) -> Response {
        if self.duplicates > 0 && self.duplicates == self.published {
            answer.headers_mut().insert(REPLAYED_HEADER, HeaderValue::from_static("true"));
        }
        answer
    }
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

fn as_list<S: Serializer>(partitions: &Option<BTreeMap<u32, PartitionReport>>, to: S) -> Result<S::Ok, S::Error> {
    to.collect_seq(partitions.iter().flat_map(BTreeMap::values))
}

fn as_object<S: Serializer>(columns: &[TypedColumn], to: S) -> Result<S::Ok, S::Error> {
    to.collect_map(columns.iter().map(|column| (&column.name, column.type_name)))
}
