//! One export: its folder, its columns, and the file that is being written.

use std::collections::HashSet;
use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};

use liftbridge_schemas::{DataField, NamedTypes};
use liftbridge_types::{Offset, Timestamp};

use crate::error::TableError;
use crate::evolution::columns_beside;
use crate::file::ParquetFile;
use crate::folder::{FileName, Folder};
use crate::layout::Layout;
use crate::options::TableOptions;
use crate::renames::{Renamed, look_alike, renamed_fields};
use crate::row::{Content, Row};

/// The stream of an export.
#[derive(Clone, Copy, Debug)]
pub struct Source<'a> {
    /// Its name.
    pub stream: &'a str,
    /// When it was created, if its server tells.
    pub created_at: Option<Timestamp>,
}

/// A file that has its name.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FinishedFile {
    /// Where it is.
    pub path: PathBuf,
    /// Its size.
    pub bytes: u64,
    /// The number of its rows.
    pub rows: u64,
    /// How many of them have something in the column `_rest`.
    pub rows_with_rest: u64,
    /// How many of them have an `_error`.
    pub undecoded_rows: u64,
    /// Whether earlier files have other columns.
    pub has_new_columns: bool,
    /// The new columns that stand beside the one of their field, such as `after.at__timestamp`.
    pub added_beside: Vec<String>,
    /// The fields that are split, and those that this file is the first to have in a column with another name.
    pub renamed: Vec<Renamed>,
}

/// Writes the rows of one partition after the other, each in the order of their offsets.
pub struct Table {
    folder: Folder,
    layout: Layout,
    file_bytes_max: usize,
    open: Option<OpenFile>,
}

struct OpenFile {
    parquet: ParquetFile<File>,
    name: FileName,
    columns: Vec<DataField>,
    rows: u64,
    rows_with_rest: u64,
    undecoded_rows: u64,
}

impl Table {
    /// Begins an export, or goes on with the one in the folder.
    ///
    /// # Errors
    /// When the folder has another export, or is in use.
    pub fn open(
        folder: &Path,
        source: &Source<'_>,
        options: &TableOptions,
        file_bytes_max: usize,
    ) -> Result<Self, TableError> {
        let folder = Folder::open(folder, source.stream, source.created_at.map(Timestamp::as_nanos), options)?;
        Ok(Self { layout: Layout::new(folder.description()), folder, file_bytes_max, open: None })
    }

    /// How its rows must be decoded.
    pub fn named_types(&self) -> NamedTypes {
        self.folder.description().named_types
    }

    /// Whether it should also [expect](Self::expect) rows that are written already. The folders of earlier releases do
    /// not know the Protobuf numbers of their columns, and so would not notice a renamed field.
    pub fn needs_earlier_rows(&self) -> bool {
        !self.folder.description().has_identities()
    }

    /// Whether the folder had no export before.
    pub fn is_new(&self) -> bool {
        self.folder.is_new()
    }

    /// Notes that a partition has no further message before this offset. Its last file must be finished.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn pass(&mut self, partition: u32, end: Offset) -> Result<(), TableError> {
        self.folder.pass(partition, end)
    }

    /// The offset at which the export of a partition goes on.
    pub fn end_of(&self, partition: u32) -> Option<Offset> {
        self.folder.end_of(partition)
    }

    /// Makes room for a row that will be written. If all fields are seen before, all files get the same columns.
    pub fn expect(&mut self, row: &Row<'_>) {
        self.layout.place(row);
    }

    /// Adds a row. Returns the file before it, if the row begins a new one.
    ///
    /// # Errors
    /// When the disk refuses. The rows since the last finished file are not written then.
    pub fn write(&mut self, row: &Row<'_>) -> Result<Option<FinishedFile>, TableError> {
        if self.layout.has_grown() {
            self.layout.settle();
        }
        let placed = self.layout.place(row);
        let is_over = |open: &OpenFile| open.parquet.is_full() || open.name.partition != row.partition;
        let finished =
            if self.layout.has_grown() || self.open.as_ref().is_some_and(is_over) { self.finish()? } else { None };
        let mut open = self.open.take().map_or_else(|| self.begin(row), Ok)?;
        let has_rest =
            open.parquet.add(row, placed).map_err(|error| TableError::at(&self.folder.unfinished())(error))?;
        (open.name.last, open.rows) = (row.offset, open.rows + 1);
        open.rows_with_rest += u64::from(has_rest);
        open.undecoded_rows += u64::from(matches!(row.content, Content::Undecoded(..)));
        self.open = Some(open);
        Ok(finished)
    }

    fn begin(&mut self, row: &Row<'_>) -> Result<OpenFile, TableError> {
        let (columns, path) = (self.layout.fix(), self.folder.unfinished());
        let prefix = &self.folder.description().column_prefix;
        let parquet =
            ParquetFile::create(&path, &columns, prefix, self.file_bytes_max).map_err(TableError::at(&path))?;
        let name = FileName { partition: row.partition, first: row.offset, last: row.offset };
        Ok(OpenFile { parquet, name, columns, rows: 0, rows_with_rest: 0, undecoded_rows: 0 })
    }

    /// Ends the file that is being written, if there is one.
    ///
    /// # Errors
    /// When the disk refuses.
    pub fn finish(&mut self) -> Result<Option<FinishedFile>, TableError> {
        let Some(OpenFile { parquet, name, columns, rows, rows_with_rest, undecoded_rows }) = self.open.take() else {
            return Ok(None);
        };
        let before = self.folder.description();
        let has_new_columns = self.folder.has_files() && !look_alike(&columns, &before.columns);
        let known: HashSet<_> = columns_beside(&before.columns).into_iter().collect();
        let mut added_beside = columns_beside(&columns);
        added_beside.retain(|path| !known.contains(path));
        let told = renamed_fields(&before.columns, "");
        let mut renamed = Vec::from_iter(renamed_fields(&columns, ""));
        renamed.retain(|field| matches!(field, Renamed::Split(_)) || !told.contains(field));
        let description = before.next(columns, self.layout.large_integers().clone());
        let bytes = parquet.finish(&description).map_err(TableError::at(&self.folder.unfinished()))?;
        let path = self.folder.keep(name, description)?;
        Ok(Some(FinishedFile {
            path,
            bytes,
            rows,
            rows_with_rest,
            undecoded_rows,
            has_new_columns,
            added_beside,
            renamed,
        }))
    }
}

impl fmt::Debug for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").field("folder", &self.folder).finish_non_exhaustive()
    }
}
