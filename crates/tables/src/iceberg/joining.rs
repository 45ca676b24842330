//! Joins files with the same columns into one. It copies values and levels column by column, so no row can change.

use std::collections::VecDeque;
use std::fmt;

use bytes::Bytes;
use parquet::column::reader::{ColumnReader, get_typed_column_reader};
use parquet::column::writer::{ColumnCloseResult, ColumnWriter, ColumnWriterImpl};
use parquet::data_type::DataType;
use parquet::errors::ParquetError;
use parquet::file::reader::{FileReader as _, SerializedFileReader};
use parquet::file::writer::SerializedFileWriter;

use super::{DataFile, FormatError};
use crate::file::table_properties;

/// Row groups become one as long as they have no more values than this together, and no more bytes without encoding.
const GROUP_VALUES_MAX: i64 = 4_000_000;
const GROUP_BYTES_MAX: i64 = 8 * 1024 * 1024;
/// Values that fitted the dictionaries of two row groups may not fit one, and then take far more room. So from this
/// size on, the remaining row groups are copied as they are.
const ENCODED_BYTES_MAX: usize = 16 * 1024 * 1024;
const ROWS_AT_ONCE: usize = 1024;

/// A file that is being made of others.
pub struct Join {
    files: Vec<Bytes>,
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
        let sources: Result<Vec<_>, _> = files.iter().cloned().map(SerializedFileReader::new).collect();
        let sources = sources.map_err(FormatError::because)?;
        let mut schemas = sources.iter().map(|it| it.metadata().file_metadata().schema_descr().root_schema_ptr());
        let schema = schemas.next().filter(|first| schemas.all(|other| other == *first));
        let schema = schema.ok_or_else(|| FormatError::because("the files have different columns"))?;
        let writer = SerializedFileWriter::new(Vec::new(), schema, table_properties()).map_err(FormatError::because)?;
        let groups_of = |file: usize| (0..sources[file].num_row_groups()).map(move |group| SourceGroup { file, group });
        let groups = (0..sources.len()).flat_map(groups_of).collect();
        Ok(Self { files, sources, groups, writer, columns_version })
    }

    /// Writes one row group. Returns the file after the last one.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn step(&mut self) -> Result<Option<DataFile>, FormatError> {
        let copied = match self.next_groups()[..] {
            [single] => self.copy_unchanged(single),
            ref several => self.merge(several),
        };
        copied.map_err(FormatError::because)?;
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
        while let Some(&next) = self.groups.front() {
            let group = self.sources[next.file].metadata().row_group(next.group);
            value_count += group.columns().iter().map(|column| column.num_values()).sum::<i64>();
            let texts = group.columns().iter().filter_map(|column| column.unencoded_byte_array_data_bytes());
            bytes += group.total_byte_size().max(texts.sum());
            let has_room = value_count <= GROUP_VALUES_MAX
                && bytes <= GROUP_BYTES_MAX
                && self.writer.bytes_written() < ENCODED_BYTES_MAX;
            if !has_room && !groups.is_empty() {
                break;
            }
            groups.extend(self.groups.pop_front());
        }
        groups
    }

    fn copy_unchanged(&mut self, SourceGroup { file, group }: SourceGroup) -> Result<(), ParquetError> {
        let group = self.sources[file].metadata().row_group(group);
        let mut target = self.writer.next_row_group()?;
        for column in group.columns() {
            let written = ColumnCloseResult {
                bytes_written: column.compressed_size().unsigned_abs(),
                rows_written: group.num_rows().unsigned_abs(),
                metadata: column.clone(),
                bloom_filter: None,
                column_index: None,
                offset_index: None,
            };
            target.append_column(&self.files[file], written)?;
        }
        target.close().map(drop)
    }

    fn merge(&mut self, groups: &[SourceGroup]) -> Result<(), ParquetError> {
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
        // A column outside of lists and maps has no levels of repetition.
        writer.write_batch(&values, Some(&definitions), (!repetitions.is_empty()).then_some(&repetitions))?;
    }
}

impl fmt::Debug for Join {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Join").field("groups_left", &self.groups.len()).finish_non_exhaustive()
    }
}
