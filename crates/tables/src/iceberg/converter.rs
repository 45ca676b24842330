//! Turns rows into the Parquet files of a table, one file at a time.

use std::collections::BTreeMap;
use std::fmt;

use liftbridge_schemas::DataType;

use super::schema::RESERVED_NAMES;
use super::{DataFile, FormatError, TableColumns};
use crate::file::ParquetFile;
use crate::layout::Layout;
use crate::renames::look_alike;
use crate::row::Row;

/// The columns of a table, and the file that is being written.
pub struct Converter {
    layout: Layout,
    /// Those of the newest file.
    columns: TableColumns,
    file_bytes_max: usize,
    open: Option<ParquetFile<Vec<u8>>>,
    rows_with_rest: u64,
}

/// What has become of a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Added {
    /// It is in the open file.
    Yes,
    /// The open file is full. [Finish](Converter::finish) it, and add the row again.
    NeedsFile,
    /// The row needs other columns. Finish the open file, [expect](Converter::expect) the next rows, and
    /// [settle](Converter::settle). Then add the row again.
    NeedsColumns,
}

impl Converter {
    /// Goes on with the columns of a table. `chosen` has the columns whose type a user has named. One is ignored if the
    /// table has it with another type.
    pub fn new(columns: TableColumns, chosen: &BTreeMap<String, String>, file_bytes_max: usize) -> Self {
        let mut layout = Layout::for_iceberg(columns.fields.clone(), columns.large_integers.clone(), RESERVED_NAMES);
        for (name, type_name) in chosen {
            if let Some(data_type) = DataType::of_iceberg_name(type_name) {
                layout.choose(name, &data_type);
            }
        }
        let mut converter = Self { layout, columns, file_bytes_max, open: None, rows_with_rest: 0 };
        converter.settle();
        converter
    }

    /// Adds a row to the open file, or begins a file with it.
    ///
    /// # Errors
    /// When Parquet's library refuses.
    pub fn add(&mut self, row: &Row<'_>) -> Result<Added, FormatError> {
        let placed = self.layout.place(row);
        if self.layout.has_grown() {
            return Ok(Added::NeedsColumns);
        }
        let open = match &mut self.open {
            Some(open) if open.is_full() => return Ok(Added::NeedsFile),
            Some(open) => open,
            None => {
                let file = ParquetFile::in_memory(&self.columns.all(), &mut self.columns.ids, self.file_bytes_max);
                self.open.insert(file.map_err(FormatError::because)?)
            }
        };
        let has_rest = open.add(row, placed).map_err(FormatError::because)?;
        self.rows_with_rest += u64::from(has_rest);
        Ok(Added::Yes)
    }

    /// Makes room for a row that will be added. The more rows a new column has seen, the better its type fits.
    pub fn expect(&mut self, row: &Row<'_>) {
        self.layout.place(row);
    }

    /// Gives the new columns their types for good. No file may be open.
    pub fn settle(&mut self) {
        debug_assert!(self.open.is_none());
        self.layout.settle();
        let fields = self.layout.fix();
        if !look_alike(&fields, &self.columns.fields) {
            self.columns.version = self.columns.version.saturating_add(1);
        }
        self.columns.fields = fields;
    }

    /// Ends the open file, if there is one.
    ///
    /// # Errors
    /// When Parquet's library refuses.
    pub fn finish(&mut self) -> Result<Option<DataFile>, FormatError> {
        let Some(open) = self.open.take() else { return Ok(None) };
        let (content, footer) = open.into_bytes().map_err(FormatError::because)?;
        Ok(Some(DataFile::new(content, &footer, self.columns.version)))
    }

    /// How many of the added rows have a value in `_rest`.
    pub fn rows_with_rest(&self) -> u64 {
        self.rows_with_rest
    }

    /// The columns that the table needs for all files so far.
    pub fn into_columns(self) -> TableColumns {
        TableColumns { large_integers: self.layout.large_integers().clone(), ..self.columns }
    }
}

impl fmt::Debug for Converter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Converter").field("columns_version", &self.columns.version).finish_non_exhaustive()
    }
}
