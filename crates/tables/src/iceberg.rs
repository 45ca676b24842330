//! The files of an Iceberg table in format version 2, partitioned by the day of `_time`. Nothing here does I/O.
//!
//! ```text
//! metadata.json --> manifest list --> manifests --> Parquet files
//!                   (one for each     (each has
//!                    snapshot)         one day)
//! ```
//!
//! The readers of these formats know only what the writers here produce. `docs/internals/iceberg.md` has the details.

mod avro;
mod converter;
mod data_file;
mod joining;
mod manifest;
mod manifest_list;
mod metadata;
mod schema;
#[cfg(test)]
mod tests;

use liftbridge_types::Timestamp;
use serde::{Deserialize, Serialize};
use thiserror::Error;

pub use converter::{Added, Converter};
pub use data_file::{ColumnSummary, DataFile, FileSummary};
pub use joining::Join;
pub use manifest::{EntryStatus, ManifestEntry, decode_manifest, encode_manifest};
pub use manifest_list::{ManifestFile, Tally, decode_manifest_list, encode_manifest_list};
pub use metadata::{Operation, Snapshot, SnapshotId, TableMetadata, Totals};
pub use schema::TableColumns;

const NANOS_PER_DAY: i64 = 24 * 3600 * 1_000_000_000;

/// A day in UTC, counted from 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Day(pub i32);

impl Day {
    /// The day that has this time.
    pub fn of(time: Timestamp) -> Self {
        Self(time.as_nanos().div_euclid(NANOS_PER_DAY).try_into().expect("nanoseconds in 64 bits span 600 years"))
    }
}

/// A file cannot be read or written, for this reason.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct FormatError(String);

impl FormatError {
    fn because(reason: impl ToString) -> Self {
        Self(reason.to_string())
    }
}
