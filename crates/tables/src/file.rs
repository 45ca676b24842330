//! A Parquet file that is being written.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use liftbridge_schemas::DataField;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::metadata::ParquetMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;

use crate::columns::Columns;
use crate::description::Description;
use crate::field_ids::FieldIds;
use crate::layout::{Placed, PlacedCell, PlacedRow};
use crate::row::{HEAD, Row, TAIL, with_head_and_tail};

/// The memory of the rows that wait for their row group.
const GROUP_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The writer keeps the description of each row group in memory.
const GROUPS_MAX: usize = 128;
/// In a server, the same holds for the columns of all row groups together.
const COLUMN_CHUNKS_MAX: usize = 8000;
/// In a server, one row takes no more memory than about this. Its further lists and maps go into `_rest`.
const ROW_BYTES_MAX: usize = 8 * 1024 * 1024;

pub(crate) struct ParquetFile<W: Write + Send> {
    writer: SerializedFileWriter<W>,
    columns: Columns,
    field_count: usize,
    bytes_max: usize,
    groups_max: usize,
    row_bytes_max: Option<usize>,
    is_full: bool,
}

/// How the files of Iceberg tables are written. Their readers choose row groups, but no pages.
pub(crate) fn table_properties() -> Arc<WriterProperties> {
    let builder = WriterProperties::builder().set_compression(Compression::SNAPPY);
    Arc::new(builder.set_statistics_enabled(EnabledStatistics::Chunk).set_offset_index_disabled(true).build())
}

impl ParquetFile<File> {
    /// A file of an export.
    pub(crate) fn create(
        path: &Path,
        fields: &[DataField],
        prefix: &str,
        bytes_max: usize,
    ) -> Result<Self, ParquetError> {
        let (columns, schema) = Columns::new(&with_head_and_tail(fields, prefix), None)?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = SerializedFileWriter::new(File::create(path)?, schema, Arc::new(properties))?;
        Ok(Self::new(writer, columns, fields.len(), bytes_max))
    }

    /// Makes the file durable, and returns its size.
    pub(crate) fn finish(mut self, description: &Description) -> Result<u64, ParquetError> {
        self.write_last_group()?;
        self.writer.append_key_value_metadata(description.footer());
        let file = self.writer.into_inner()?;
        file.sync_all()?;
        Ok(file.metadata()?.len())
    }
}

impl ParquetFile<Vec<u8>> {
    /// A file of an Iceberg table. `all` has the columns of [`HEAD`] and [`TAIL`] too.
    pub(crate) fn in_memory(all: &[DataField], ids: &mut FieldIds, bytes_max: usize) -> Result<Self, ParquetError> {
        let (columns, schema) = Columns::new(all, Some(ids))?;
        let groups_max = (COLUMN_CHUNKS_MAX / columns.leaf_count()).clamp(1, GROUPS_MAX);
        // A buffer that grows would be there twice while it is copied. Unused pages take no memory.
        let writer = SerializedFileWriter::new(Vec::with_capacity(bytes_max), schema, table_properties())?;
        let file = Self::new(writer, columns, all.len() - HEAD.len() - TAIL.len(), bytes_max);
        Ok(Self { groups_max, row_bytes_max: Some(ROW_BYTES_MAX), ..file })
    }

    /// Its bytes, and what its footer says.
    pub(crate) fn into_bytes(mut self) -> Result<(Vec<u8>, ParquetMetaData), ParquetError> {
        self.write_last_group()?;
        let footer = self.writer.finish()?;
        Ok((std::mem::take(self.writer.inner_mut()), footer))
    }
}

impl<W: Write + Send> ParquetFile<W> {
    fn new(writer: SerializedFileWriter<W>, columns: Columns, field_count: usize, bytes_max: usize) -> Self {
        Self { writer, columns, field_count, bytes_max, groups_max: GROUPS_MAX, row_bytes_max: None, is_full: false }
    }

    /// Returns whether a part of the row is in the column `_rest`.
    pub(crate) fn add(&mut self, row: &Row<'_>, placed: PlacedRow<'_>) -> Result<bool, ParquetError> {
        if let Some(bytes) = self.row_bytes_max {
            self.columns.limit_next_row(bytes);
        }
        let mut is_filled = vec![false; self.field_count];
        if let Some(PlacedCell { column, json }) = placed.message_type {
            is_filled[column] = true;
            self.columns.put_json(HEAD.len() + column, &json);
        }
        let mut rest = Vec::new();
        for Placed { member, cells, mut has_rest } in placed.members {
            for PlacedCell { column, json } in cells {
                let is_repeated = std::mem::replace(&mut is_filled[column], true);
                has_rest |=
                    if is_repeated { json != "null" } else { !self.columns.put_json(HEAD.len() + column, &json) };
            }
            if has_rest {
                rest.push(member);
            }
        }
        for (column, _) in (HEAD.len()..).zip(is_filled).filter(|(_, is_filled)| !is_filled) {
            self.columns.put_json(column, "null");
        }
        let tail = (HEAD.len() + self.field_count..).zip(row.content.tail(placed.is_object, &rest));
        (0..).zip(row.head()).chain(tail).for_each(|(column, cell)| self.columns.put_cell(column, cell));
        if self.columns.bytes() >= GROUP_BYTES_MAX.min(self.bytes_max) {
            self.write_group()?;
        }
        Ok(!rest.is_empty())
    }

    fn write_group(&mut self) -> Result<(), ParquetError> {
        let before = self.writer.bytes_written();
        let mut group = self.writer.next_row_group()?;
        self.columns.write(&mut group)?;
        group.close()?;
        // The next row group would be about as large as this one.
        let after_next = 2 * self.writer.bytes_written() - before;
        self.is_full = after_next > self.bytes_max || self.writer.flushed_row_groups().len() == self.groups_max;
        Ok(())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    fn write_last_group(&mut self) -> Result<(), ParquetError> {
        if self.columns.bytes() > 0 { self.write_group() } else { Ok(()) }
    }
}
