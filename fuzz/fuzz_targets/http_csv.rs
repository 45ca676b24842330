//! Any bytes as CSV, with any options.

#![no_main]

mod parsing;

use libfuzzer_sys::fuzz_target;
use liftbridge_ingest_formats::{ColumnType, CsvOptions, HeaderRow, Layout};

use parsing::pick;

fn layout(bits: u8) -> Layout {
    let is_set = |bit: u8| (bits >> bit) & 1 == 1;
    let (delimiter, decimal) =
        pick(bits, [(None, None), (None, Some(b',')), (Some(b'\t'), None), (Some(b';'), Some(b'.'))]);
    Layout::Csv(CsvOptions {
        delimiter,
        decimal,
        skipped_lines: u64::from(is_set(2)),
        header: pick(bits >> 3, [HeaderRow::Detected, HeaderRow::First]),
        columns: is_set(4).then(|| vec!["a".to_owned(), "b".to_owned()]),
        default_type: pick(bits >> 5, [ColumnType::Detected, ColumnType::Text]),
        types: is_set(6).then(|| ("b".to_owned(), ColumnType::Number)).into_iter().collect(),
        fills_short_rows: is_set(7),
        ..CsvOptions::default()
    })
}

fuzz_target!(|data: &[u8]| parsing::check(data, layout));
