//! Joins files with the same columns into one. It copies values and levels column by column, so no row can change.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use parquet::column::reader::{ColumnReader, get_typed_column_reader};
use parquet::column::writer::{ColumnWriter, ColumnWriterImpl};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;

use super::{DataFile, FormatError};
use crate::file::table_properties;

/// A new row group takes no further old one once it has so many values, or bytes before compression.
const GROUP_VALUES_TARGET: i64 = 2_000_000;
const GROUP_BYTES_TARGET: i64 = 8 * 1024 * 1024;
const ROWS_AT_ONCE: usize = 1024;

/// A file that is being made of others.
pub struct Join {
    sources: Vec<SerializedFileReader<Bytes>>,
    /// The row groups that are not copied yet.
    groups: VecDeque<SourceGroup>,
    writer: SerializedFileWriter<Vec<u8>>,
    columns_version: u32,
}

#[derive(Clone, Copy)]
struct SourceGroup {
    file: usize,
    group: usize,
}

impl Join {
    /// Begins to join these files, in this order. Check their checksums first.
    ///
    /// # Errors
    /// When one cannot be read, or they differ in their columns.
    pub fn new(files: Vec<Bytes>, columns_version: u32) -> Result<Self, FormatError> {
        let sources: Result<Vec<_>, _> = files.into_iter().map(SerializedFileReader::new).collect();
        let sources = sources.map_err(FormatError::because)?;
        let mut schemas = sources.iter().map(|it| it.metadata().file_metadata().schema_descr().root_schema_ptr());
        let schema = schemas.next().filter(|first| schemas.all(|other| other == *first));
        let schema = schema.ok_or_else(|| FormatError::because("the files have different columns"))?;
        let writer = SerializedFileWriter::new(Vec::new(), schema, table_properties()).map_err(FormatError::because)?;
        let groups_of = |file: usize| (0..sources[file].num_row_groups()).map(move |group| SourceGroup { file, group });
        let groups = (0..sources.len()).flat_map(groups_of).collect();
        Ok(Self { sources, groups, writer, columns_version })
    }

    /// Writes one row group. Returns the file after the last one.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn step(&mut self) -> Result<Option<DataFile>, FormatError> {
        let groups = self.next_groups();
        self.copy_groups(&groups).map_err(FormatError::because)?;
        if !self.groups.is_empty() {
            return Ok(None);
        }
        let footer = self.writer.finish().map_err(FormatError::because)?;
        Ok(Some(DataFile::new(std::mem::take(self.writer.inner_mut()), &footer, self.columns_version)))
    }

    fn next_groups(&mut self) -> Vec<SourceGroup> {
        let mut groups = Vec::new();
        let mut value_count = 0;
        let mut bytes = 0;
        while value_count < GROUP_VALUES_TARGET
            && bytes < GROUP_BYTES_TARGET
            && let Some(next) = self.groups.pop_front()
        {
            let group = self.sources[next.file].metadata().row_group(next.group);
            value_count += group.columns().iter().map(|column| column.num_values()).sum::<i64>();
            bytes += group.total_byte_size();
            groups.push(next);
        }
        groups
    }

    fn copy_groups(&mut self, groups: &[SourceGroup]) -> Result<(), ParquetError> {
        let mut target = self.writer.next_row_group()?;
        let mut position = 0;
        while let Some(mut column) = target.next_column()? {
            for SourceGroup { file, group } in groups {
                let reader = self.sources[*file].get_row_group(*group)?.get_column_reader(position)?;
                match column.untyped() {
                    ColumnWriter::BoolColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::Int32ColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::Int64ColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::FloatColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::DoubleColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::ByteArrayColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::FixedLenByteArrayColumnWriter(writer) => copy_column(reader, writer),
                    ColumnWriter::Int96ColumnWriter(_) => Err(ParquetError::General("no column has this type".into())),
                }?;
            }
            column.close()?;
            position += 1;
        }
        target.close().map(drop)
    }
}

fn copy_column<T: DataType>(reader: ColumnReader, writer: &mut ColumnWriterImpl<'_, T>) -> Result<(), ParquetError> {
    let mut reader = get_typed_column_reader::<T>(reader);
    loop {
        let mut definitions = Vec::new();
        let mut repetitions = Vec::new();
        let mut values = Vec::new();
        reader.read_records(ROWS_AT_ONCE, Some(&mut definitions), Some(&mut repetitions), &mut values)?;
        if definitions.is_empty() {
            return Ok(());
        }
        writer.write_batch(&values, Some(&definitions), Some(&repetitions))?;
    }
}

impl fmt::Debug for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Join").field("groups_left", &self.groups.len()).finish_non_exhaustive()
    }
}
