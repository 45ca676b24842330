//! Finds the fields of a row.
//!
//! The crates `csv` and `csv-core` accept text after a closing quote and drop the quotes, which changes the value.

use crate::bad_row::Fault;
use crate::syntax::Input;

/// The separators that a header row is searched for. At a tie, the earlier one wins.
pub(super) const DELIMITERS: [u8; 4] = *b",;\t|";
/// The most fields of a row: as many as a spreadsheet has columns.
const FIELDS_MAX: usize = 16_384;

/// How the fields of a row are told apart.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dialect {
    pub(super) delimiter: u8,
    /// Whether a quote at the start of a field opens a quoted field.
    pub(super) has_quoting: bool,
}

/// The place of a field in its row, without the quotes around it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Field {
    start: usize,
    end: usize,
    pub(super) is_quoted: bool,
    has_doubled_quotes: bool,
}

impl Field {
    pub(super) fn is_empty(&self) -> bool {
        self.start == self.end
    }

    /// Its bytes between the quotes around it.
    pub(super) fn written<'a>(&self, row: &'a [u8]) -> &'a [u8] {
        &row[self.start..self.end]
    }

    /// Its text as the name of a column.
    pub(super) fn name(&self, row: &[u8]) -> String {
        String::from_utf8_lossy(self.text(row, &mut Vec::new())).trim().to_owned()
    }

    /// Its text. `unquoted` holds the text if it has doubled quotes.
    #[inline]
    pub(super) fn text<'a>(&self, row: &'a [u8], unquoted: &'a mut Vec<u8>) -> &'a [u8] {
        let mut text = self.written(row);
        if !self.has_doubled_quotes {
            return text;
        }
        unquoted.clear();
        while let Some(quote) = memchr::memchr(b'"', text) {
            unquoted.extend_from_slice(&text[..=quote]);
            text = &text[quote + 2..];
        }
        unquoted.extend_from_slice(text);
        unquoted
    }
}

/// The result of [`split`].
#[derive(Debug)]
pub(super) enum Split {
    /// A row of this many bytes, its line end included.
    Row(usize),
    Bad {
        fault: Fault,
        at: usize,
        used: usize,
    },
    /// The quote at this position is never closed.
    Unclosed(usize),
    /// There is no complete row. It may end within the quote that opens at this position.
    Short {
        open_quote: Option<usize>,
    },
}

/// Finds the fields of the first row. Of CR LF, the LF is left over as an empty row.
pub(super) fn split(Input { bytes, is_last }: Input<'_>, dialect: Dialect, fields: &mut Vec<Field>) -> Split {
    let Dialect { delimiter, has_quoting } = dialect;
    fields.clear();
    let (mut start, mut bad) = (0, None);
    loop {
        let mut field = Field { start, ..Field::default() };
        let mut after = start;
        if has_quoting && bytes.get(start) == Some(&b'"') {
            let Some(quoted) = quoted_field(bytes, start) else { return Split::Short { open_quote: Some(start) } };
            (field, after) = (quoted, quoted.end + 1);
        }
        let end =
            memchr::memchr3(delimiter, b'\n', b'\r', &bytes[after..]).map_or(bytes.len(), |length| after + length);
        if !field.is_quoted {
            field.end = end;
        } else if end > after {
            // The quote that seems to close the field opens one in a later row. The rows between must not be dropped.
            if memchr::memchr2(b'\n', b'\r', &bytes[start..after]).is_some() {
                return Split::Unclosed(start);
            }
            bad.get_or_insert((start, "text follows a closing quote: double the quotes within a quoted field"));
        }
        if fields.len() < FIELDS_MAX {
            fields.push(field);
        } else if !field.is_empty() {
            bad.get_or_insert((start, "the row has more than 16384 fields"));
        }
        let used = match bytes.get(end) {
            Some(byte) if *byte == delimiter => {
                start = end + 1;
                continue;
            }
            Some(_) => end + 1,
            None if is_last && !bytes.is_empty() => end,
            None => return Split::Short { open_quote: None },
        };
        return bad.map_or(Split::Row(used), |(at, reason)| Split::Bad { fault: Fault::new(reason), at, used });
    }
}

/// The field whose opening quote is at `quote`. `None` if it is not closed.
fn quoted_field(bytes: &[u8], quote: usize) -> Option<Field> {
    let mut field = Field { start: quote + 1, end: quote + 1, is_quoted: true, has_doubled_quotes: false };
    loop {
        field.end += memchr::memchr(b'"', &bytes[field.end..])?;
        if bytes.get(field.end + 1) != Some(&b'"') {
            return Some(field);
        }
        (field.end, field.has_doubled_quotes) = (field.end + 2, true);
    }
}

/// Whether a text has one of the usual separators.
pub(super) fn has_delimiter(text: &[u8]) -> bool {
    text.iter().any(|byte| DELIMITERS.contains(byte))
}

/// The most frequent separator outside quotes in the first row, or the first one that gives it
/// `field_count` fields. `None` if the row is not complete.
pub(super) fn guess_delimiter(
    Input { bytes, is_last }: Input<'_>,
    has_quoting: bool,
    field_count: Option<usize>,
) -> Option<u8> {
    let (mut counts, mut at, mut is_field_start) = ([0_usize; DELIMITERS.len()], 0, true);
    loop {
        let byte = match bytes.get(at) {
            Some(b'\r' | b'\n') => break,
            Some(byte) => *byte,
            None if is_last => break,
            None => return None,
        };
        if byte == b'"' && is_field_start && has_quoting {
            at = quoted_field(bytes, at).map_or(bytes.len(), |field| field.end);
        }
        let delimiter = DELIMITERS.iter().position(|delimiter| *delimiter == byte);
        delimiter.inspect(|number| counts[*number] += 1);
        (at, is_field_start) = (at + 1, delimiter.is_some());
    }
    DELIMITERS
        .into_iter()
        .zip(counts)
        .rev()
        .max_by_key(|(_, count)| (Some(count + 1) == field_count, *count))
        .map(|(delimiter, _)| delimiter)
}

/// The first line, whatever quotes it has, and its length with its line end. `None` if it is not complete.
pub(super) fn physical_line(Input { bytes, is_last }: Input<'_>) -> Option<(&[u8], usize)> {
    let end = memchr::memchr2(b'\r', b'\n', bytes).unwrap_or(bytes.len());
    let line_end_bytes = match bytes[end..] {
        [b'\r', b'\n', ..] => 2,
        [] | [b'\r'] if !is_last => return None,
        [] => 0,
        _ => 1,
    };
    (!bytes.is_empty()).then(|| (&bytes[..end], end + line_end_bytes))
}
