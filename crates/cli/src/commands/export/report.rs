//! What an export tells its user: each file on standard output, the progress and the warnings on standard error.

use std::collections::BTreeSet;

use indicatif::ProgressBar;
use liftbridge_tables::{FinishedFile, Renamed};
use liftbridge_types::readable_size;
use serde::Serialize;

use crate::failure::{self, Failure};
use crate::output::{Output, note, printable};

pub(super) struct Report<'a> {
    output: &'a mut Output,
    pub(super) bar: ProgressBar,
    file_count: u64,
    totals: Counts,
    /// Each is told once.
    renamed: BTreeSet<Renamed>,
}

#[derive(Clone, Copy, Debug, Default, Serialize)]
struct Counts {
    rows: u64,
    bytes: u64,
    rows_with_rest: u64,
    undecoded_rows: u64,
}

#[derive(Debug, Serialize)]
struct FileView {
    file: String,
    #[serde(flatten)]
    counts: Counts,
}

impl<'a> Report<'a> {
    pub(super) fn new(output: &'a mut Output) -> Self {
        Self { output, bar: ProgressBar::hidden(), file_count: 0, totals: Counts::default(), renamed: BTreeSet::new() }
    }

    pub(super) fn file(&mut self, file: &FinishedFile) -> Result<(), Failure> {
        let FinishedFile { rows, bytes, rows_with_rest, undecoded_rows, .. } = *file;
        self.file_count += 1;
        self.totals.rows += rows;
        self.totals.bytes += bytes;
        self.totals.rows_with_rest += rows_with_rest;
        self.totals.undecoded_rows += undecoded_rows;
        let view = FileView {
            file: file.path.display().to_string(),
            counts: Counts { rows, bytes, rows_with_rest, undecoded_rows },
        };
        let text = || format!("{}  rows: {rows}, size: {}", printable(&view.file), readable_size(bytes));
        self.bar.suspend(|| self.output.result(&view, text))?;
        if !file.added_beside.is_empty() {
            let names = printable(&file.added_beside.join("`, `"));
            self.warn(&format!(
                "some values do not fit the column with their field's name, and are in `{names:.1000}`"
            ));
        }
        for renamed in &file.renamed {
            if self.renamed.insert(renamed.clone()) {
                self.warn(&text_of(renamed));
            }
        }
        if file.has_new_columns {
            self.warn("this file has new or wider columns: read the folder by the names of the columns, with `union_by_name` in DuckDB");
        }
        Ok(())
    }

    pub(super) fn warn(&self, text: &str) {
        self.bar.suspend(|| failure::warn(text));
    }

    pub(super) fn tell(&self, failure: &Failure) {
        self.bar.suspend(|| failure::tell(failure));
    }

    pub(super) fn sum_up(&self) {
        self.bar.finish_and_clear();
        let Counts { rows, bytes, rows_with_rest, undecoded_rows } = self.totals;
        note!("exported rows: {rows}, new files: {}, size: {}", self.file_count, readable_size(bytes));
        if rows_with_rest > 0 {
            note!(
                "rows with a value that does not fit its column: {rows_with_rest}. The column `_rest` has it as JSON"
            );
        }
        if undecoded_rows > 0 {
            note!("rows that could not be decoded: {undecoded_rows}. See the columns `_value_bytes` and `_error`");
        }
    }
}

fn text_of(renamed: &Renamed) -> String {
    match renamed {
        Renamed::Moved { field, column } => {
            format!(
                "a field was renamed or renumbered, so the values of `{field:.255}` are in the column `{column:.255}`"
            )
        }
        Renamed::Split([one, other]) => format!(
            "the values of a renamed field may be split between `{one:.255}` and `{other:.255}`: read both. If the \
             folder is from release 0.1.3, a new one can have them in one column"
        ),
    }
}
