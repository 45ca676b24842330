//! The first rows of a body. They show the separator, and which row is the header.

use super::fields::{self, DELIMITERS, Dialect, Split};
use crate::syntax::Input;

/// A sample ends at the first of these limits. The parser always holds more bytes than that.
const LINES_MAX: usize = 20;
const BYTES_MAX: usize = 32 * 1024;

/// The start of the input, from the first row that is not empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample<'a> {
    input: Input<'a>,
    /// Whether more input would leave the sample as it is.
    pub(super) is_complete: bool,
}

/// Two rows could be the header, and the rows between them would be data of the first one.
#[derive(Clone, Copy, Debug)]
pub(super) struct TwoHeaders;

impl<'a> Sample<'a> {
    pub(super) fn of(input: Input<'a>) -> Self {
        let bytes = input.bytes.get(..BYTES_MAX).unwrap_or(input.bytes);
        let lines_end = memchr::memchr_iter(b'\n', bytes).nth(LINES_MAX - 1).map(|line_end| line_end + 1);
        match lines_end.or((bytes.len() == BYTES_MAX).then_some(BYTES_MAX)) {
            Some(end) => Self { input: Input { bytes: &bytes[..end], is_last: false }, is_complete: true },
            None => Self { input, is_complete: input.is_last },
        }
    }

    /// The trimmed fields of each row that is not empty, up to the first row that cannot be read.
    pub(super) fn rows(self, dialect: Dialect) -> Vec<Vec<String>> {
        let (mut rest, mut rows) = (self.input, Vec::new());
        while let Some(row) = take_row(&mut rest, dialect) {
            rows.extend((filled(&row) > 0).then_some(row));
        }
        rows
    }

    /// A separator that gives more rows the width of the first one than that of `dialect` does.
    pub(super) fn better_delimiter(self, dialect: Dialect) -> Option<u8> {
        let regular_rows = |delimiter: u8| {
            let rows = self.rows(Dialect { delimiter, ..dialect });
            let width = rows.first().map_or(0, Vec::len);
            rows.iter().filter(|row| width > 1 && row.len() == width).count()
        };
        let best = DELIMITERS.into_iter().rev().max_by_key(|delimiter| regular_rows(*delimiter))?;
        (regular_rows(best) > regular_rows(dialect.delimiter)).then_some(best)
    }

    /// The position of the first row with the most known names. The rows above it must be comments or have fewer
    /// values, or else they may be data. One wider title may stand above a row in which most names are known.
    pub(super) fn header_with(
        self,
        count_known: impl Fn(&[String]) -> usize,
        delimiter: Option<u8>,
        has_quoting: bool,
    ) -> Result<Option<usize>, TwoHeaders> {
        let mut rest = self.input;
        let mut position = 0;
        let mut widths_above = Vec::new();
        let mut known_max = 0;
        let mut header = None;
        let mut has_rows_below_header = false;
        while let Some(delimiter) = delimiter.or_else(|| fields::guess_delimiter(rest, has_quoting, None))
            && let Some(row) = take_row(&mut rest, Dialect { delimiter, has_quoting })
        {
            let known = count_known(&row);
            let is_mostly_known = known > 1 && 2 * known > filled(&row);
            let wide_count = || widths_above.iter().filter(|width| **width >= filled(&row)).count();
            let is_comment = row.first().is_some_and(|first| first.starts_with("# "));
            if known > known_max && has_rows_below_header {
                return Err(TwoHeaders);
            }
            if known > known_max && wide_count() <= usize::from(is_mostly_known) {
                known_max = known;
                header = Some(position);
            } else if header.is_some() && !is_comment && filled(&row) > 0 {
                has_rows_below_header = true;
            }
            if !is_comment {
                widths_above.push(filled(&row));
            }
            position = self.input.bytes.len() - rest.bytes.len();
        }
        Ok(header)
    }
}

fn take_row(rest: &mut Input<'_>, dialect: Dialect) -> Option<Vec<String>> {
    let mut found = Vec::new();
    let Split::Row(used) = fields::split(*rest, dialect, &mut found) else { return None };
    let row = found.iter().map(|field| field.name(rest.bytes)).collect();
    rest.bytes = &rest.bytes[used..];
    Some(row)
}

/// How many fields are not empty.
pub(super) fn filled(row: &[String]) -> usize {
    row.iter().filter(|field| !field.is_empty()).count()
}
