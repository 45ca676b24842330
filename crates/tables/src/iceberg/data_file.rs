//! A finished Parquet file, and what its manifest says about it.

use std::ops::RangeInclusive;

use bytes::Bytes;
use parquet::basic::{LogicalType, Type as Physical};
use parquet::file::metadata::ParquetMetaData;
use parquet::file::statistics::Statistics;
use parquet::schema::types::ColumnDescriptor;

use super::schema::PARTITION_COLUMN;

/// Each one makes every manifest larger.
const SUMMARIES_MAX: usize = 32;

/// A Parquet file in memory.
#[derive(Clone, Debug)]
pub struct DataFile {
    /// Its bytes.
    pub content: Bytes,
    /// Files with the same version have the same columns.
    pub columns_version: u32,
    /// What its manifest says about it.
    pub summary: FileSummary,
}

/// What a manifest says about the contents of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileSummary {
    /// The number of its rows.
    pub rows: u64,
    /// Its size.
    pub bytes: u64,
    /// Its CRC-32. Without it, joining files would make damage permanent and invisible.
    pub checksum: u32,
    /// By these, readers leave out the files that a filter cannot match.
    pub columns: Vec<ColumnSummary>,
}

/// The values of one column in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ColumnSummary {
    /// Its field id.
    pub id: i32,
    /// The rows without a value.
    pub nulls: u64,
    /// The lowest and the highest value, in little-endian bytes. `None` if there is no value.
    pub bounds: Option<RangeInclusive<Vec<u8>>>,
}

impl DataFile {
    pub(super) fn new(content: Vec<u8>, footer: &ParquetMetaData, columns_version: u32) -> Self {
        let leaves = footer.file_metadata().schema_descr().columns().iter().enumerate();
        let columns =
            leaves.filter(|(_, leaf)| has_summary(leaf)).filter_map(|(at, leaf)| summary_of(footer, at, leaf));
        let summary = FileSummary {
            rows: footer.file_metadata().num_rows().unsigned_abs(),
            bytes: content.len() as u64,
            checksum: crc32fast::hash(&content),
            columns: columns.take(SUMMARIES_MAX).collect(),
        };
        Self { content: content.into(), columns_version, summary }
    }
}

impl FileSummary {
    /// Whether these are the bytes of its file.
    pub fn matches(&self, content: &[u8]) -> bool {
        content.len() as u64 == self.bytes && crc32fast::hash(content) == self.checksum
    }
}

/// A wrong bound silently hides rows. So only the outermost columns of whole numbers, dates and times have one, and
/// only if their type cannot be promoted: readers would have to know that an old bound has fewer bytes.
fn has_summary(leaf: &ColumnDescriptor) -> bool {
    leaf.path().parts().len() == 1
        && match (leaf.physical_type(), leaf.logical_type_ref()) {
            (Physical::INT64, None | Some(LogicalType::Timestamp(_))) | (Physical::INT32, Some(LogicalType::Date)) => {
                true
            }
            _ => leaf.name() == PARTITION_COLUMN,
        }
}

/// `None` if a row group lacks its statistics.
fn summary_of(footer: &ParquetMetaData, position: usize, leaf: &ColumnDescriptor) -> Option<ColumnSummary> {
    let mut nulls = 0;
    let mut extremes = Vec::<i64>::new();
    for group in footer.row_groups() {
        let statistics = group.column(position).statistics()?;
        nulls += statistics.null_count_opt()?;
        match statistics {
            Statistics::Int32(it) => {
                extremes.extend(it.min_opt().into_iter().chain(it.max_opt()).map(|it| i64::from(*it)))
            }
            Statistics::Int64(it) => extremes.extend(it.min_opt().into_iter().chain(it.max_opt())),
            _ => return None,
        }
    }
    let width = if leaf.physical_type() == Physical::INT32 { 4 } else { 8 };
    let bytes_of = |value: &i64| value.to_le_bytes()[..width].to_vec();
    let bounds = extremes.iter().min().zip(extremes.iter().max()).map(|(min, max)| bytes_of(min)..=bytes_of(max));
    Some(ColumnSummary { id: leaf.self_type().get_basic_info().id(), nulls, bounds })
}
