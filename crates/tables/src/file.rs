//! A Parquet file that is being written.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;

use liftbridge_schemas::DataField;
use parquet::basic::Compression;
use parquet::errors::ParquetError;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::SerializedFileWriter;

use crate::columns::Columns;
use crate::description::Description;
use crate::layout::{Placed, PlacedCell, PlacedRow};
use crate::row::{HEAD, Row, TAIL};

/// The memory of the rows that wait for their row group.
const GROUP_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The writer keeps the description of each row group in memory.
const GROUPS_MAX: usize = 128;

pub(crate) struct ParquetFile {
    writer: SerializedFileWriter<File>,
    columns: Columns,
    field_count: usize,
    bytes_max: usize,
    is_full: bool,
}

impl ParquetFile {
    pub(crate) fn create(
        path: &Path,
        fields: &[DataField],
        prefix: &str,
        bytes_max: usize,
    ) -> Result<Self, ParquetError> {
        let prefixed = |(name, data_type)| DataField::new(format!("{prefix}{name}"), data_type);
        let all = [&HEAD.map(prefixed)[..], fields, &TAIL.map(prefixed)].concat();
        let (columns, schema) = Columns::new(all.iter().map(|it| (it.name.as_str(), &it.data_type)))?;
        let properties = WriterProperties::builder().set_compression(Compression::SNAPPY).build();
        let writer = SerializedFileWriter::new(File::create(path)?, schema, Arc::new(properties))?;
        Ok(Self { writer, columns, field_count: fields.len(), bytes_max, is_full: false })
    }

    /// Returns whether a part of the row is in the column `_rest`.
    pub(crate) fn add(&mut self, row: &Row<'_>, placed: PlacedRow<'_>) -> Result<bool, ParquetError> {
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
        self.is_full = after_next > self.bytes_max || self.writer.flushed_row_groups().len() == GROUPS_MAX;
        Ok(())
    }

    pub(crate) fn is_full(&self) -> bool {
        self.is_full
    }

    /// Makes the file durable, and returns its size.
    pub(crate) fn finish(mut self, description: &Description) -> Result<u64, ParquetError> {
        if self.columns.bytes() > 0 {
            self.write_group()?;
        }
        self.writer.append_key_value_metadata(description.footer());
        let file = self.writer.into_inner()?;
        file.sync_all()?;
        Ok(file.metadata()?.len())
    }
}
