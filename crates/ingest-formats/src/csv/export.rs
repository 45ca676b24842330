//! The CSV of exported messages, whose cells must stay text in a spreadsheet.
//!
//! ```text
//! offset,timestamp,key,value,headers
//! 0,2026-01-01T00:00:00Z,k,plain,
//! 1,"2026-01-01T00:00:01Z",k,'=1+1,
//! ```
//!
//! A cell that could be a formula gets a `'` in front, and so does one that begins with `'`. A row with such a mark has
//! its timestamp in quotes, which changes nothing for other programs. Our reader removes marks only from these rows. So
//! it reads an export without marks, and every other file, as it stands.

use std::borrow::Cow;

use super::fields::Field;

const MARK: char = '\'';
/// The columns of an export. The first two are only in an export of several partitions.
const COLUMNS: [&str; 7] = ["stream", "partition", "offset", "timestamp", "key", "value", "headers"];
const PLACE_COLUMNS: usize = 2;
/// The columns from `timestamp` on.
const MESSAGE_COLUMNS: usize = 4;

/// How the cells of a CSV file are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cells {
    /// A cell that a spreadsheet could take for a formula begins with `'`.
    Marked,
    /// Each cell has exactly its text.
    Exact,
}

impl Cells {
    /// A row with its line feed.
    pub fn row(self, cells: &[&str]) -> String {
        self.row_with_quotes(cells, None)
    }

    /// The header row of an export. With `has_places`, each row names its stream and partition.
    pub fn export_header(self, has_places: bool) -> String {
        self.row(&COLUMNS[if has_places { 0 } else { PLACE_COLUMNS }..])
    }

    /// A row of an export, with a cell for each name in its header.
    pub(crate) fn export_row(self, cells: &[&str]) -> String {
        let has_marks = self == Self::Marked && cells.iter().any(|cell| needs_mark(cell));
        self.row_with_quotes(cells, cells.len().checked_sub(MESSAGE_COLUMNS).filter(|_| has_marks))
    }

    fn row_with_quotes(self, cells: &[&str], quoted: Option<usize>) -> String {
        let written = |(number, cell): (usize, &&str)| {
            let is_marked = self == Self::Marked && needs_mark(cell);
            let text: Cow<'_, str> = if is_marked { format!("{MARK}{cell}").into() } else { (*cell).into() };
            // A spreadsheet may split at other separators, too. A formula could begin behind one.
            let may_be_split = self == Self::Marked && text.contains([';', '\t']);
            match quoted == Some(number) || may_be_split || text.contains([',', '"', '\r', '\n']) {
                true => format!("\"{}\"", text.replace('"', "\"\"")),
                false => text.into_owned(),
            }
        };
        Vec::from_iter(cells.iter().enumerate().map(written)).join(",") + "\n"
    }
}

fn needs_mark(cell: &str) -> bool {
    // Spreadsheets skip blanks before a formula, and some take the full-width forms of its signs.
    let visible = cell.trim_start_matches(|it: char| it.is_whitespace() || it.is_control() || it == '\u{feff}');
    cell.starts_with([MARK, '\t', '\r', '\n']) || visible.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

/// The number of the column `timestamp`, if these are the columns of an export.
pub(super) fn timestamp_column(names: &[String]) -> Option<usize> {
    (names == COLUMNS || names == &COLUMNS[PLACE_COLUMNS..]).then(|| names.len() - MESSAGE_COLUMNS)
}

/// Whether a row of an export has marks. A program that has quoted all its fields has also quoted the offset.
pub(super) fn has_marks(fields: &[Field], timestamp_column: usize) -> bool {
    matches!(fields.get(timestamp_column - 1..), Some([offset, time, ..]) if !offset.is_quoted && time.is_quoted)
}

pub(super) fn looks_marked(text: &[u8]) -> bool {
    text.strip_prefix(&[MARK as u8]).is_some_and(|rest| needs_mark(&String::from_utf8_lossy(rest)))
}

pub(super) fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(&[MARK as u8]).unwrap_or(text)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{keyed, keys, texts};
    use crate::{ColumnType, CsvOptions, Layout, Options};

    const TIME: &str = "2026-01-01T00:00:00Z";

    fn value_in(file: &str) -> String {
        let row = texts(&Options::new(Layout::Csv(CsvOptions::default())), file).concat();
        row.split_once(r#""value":"#).unwrap().1.split([',', '}']).next().unwrap().to_owned()
    }

    #[test]
    fn a_cell_that_could_be_a_formula_is_marked() {
        let cells = ["=1", "+1", "-5", "@a", " =1", "＝1", "'a", "\ta", "a;=1", "a=1", "5", ""];
        assert_eq!(Cells::Marked.row(&cells), "'=1,'+1,'-5,'@a,' =1,'＝1,''a,\"'\ta\",\"a;=1\",a=1,5,\n");
        assert_eq!(Cells::Exact.row(&cells), cells.join(",") + "\n");
    }

    #[test]
    fn only_a_row_that_an_export_has_marked_loses_its_marks() {
        let header = Cells::Marked.export_header(false);
        assert_eq!(value_in(&(header.clone() + &Cells::Marked.export_row(&["0", TIME, "", "-5", ""]))), "-5");
        for file in [
            format!("{header}0,{TIME},,'-5,"),
            format!("{header}\"0\",\"{TIME}\",\"\",\"'-5\",\"\""),
            format!("offset,timestamp,key,value,note\n0,\"{TIME}\",,'-5,"),
        ] {
            assert_eq!(value_in(&file), r#""'-5""#, "{file}");
        }
    }

    #[test]
    fn marks_are_counted_that_stay_because_another_program_has_saved_the_export() {
        let mut parser = crate::Parser::new(Options::new(Layout::Csv(CsvOptions::default())));
        let marked = Cells::Marked.export_row(&["0", TIME, "'a", "'=1", ""]);
        parser.push((Cells::Marked.export_header(false) + &marked + &format!("1,{TIME},'a,'=1,")).as_bytes());
        parser.finish();
        assert_eq!((std::iter::from_fn(|| parser.next_row()).count(), parser.kept_mark_count()), (2, 1));
    }

    proptest! {
        #[test]
        fn every_byte_of_an_export_is_read_again(
            cells in proptest::array::uniform3("([-=+@'＝ \t\r\n\",;|5a\\x00\\x1a\\\\]|\\PC){1,6}"),
            form in prop_oneof![Just(Cells::Marked), Just(Cells::Exact)],
            has_places: bool,
        ) {
            let [stream, key, value] = &cells;
            let cells = &[stream, "0", "7", TIME, key, value, ""][if has_places { 0 } else { PLACE_COLUMNS }..];
            let file = form.export_header(has_places) + &form.export_row(cells);
            let options = keyed(Layout::Csv(CsvOptions { default_type: ColumnType::Text, ..Default::default() }), "key");
            prop_assert_eq!(keys(&options, &file), [key.as_str()]);
            let row: serde_json::Value = serde_json::from_str(&texts(&options, &file).concat()).unwrap();
            prop_assert_eq!(row["value"].as_str(), Some(value.as_str()));
            prop_assert_eq!(row["stream"].as_str(), has_places.then_some(stream.as_str()));

            let record = csv::Reader::from_reader(file.as_bytes()).into_records().next().unwrap().unwrap();
            for (seen, cell) in record.iter().zip(cells) {
                let is_marked = form == Cells::Marked;
                prop_assert_eq!(seen.strip_prefix(MARK).filter(|_| is_marked).unwrap_or(seen), *cell);
                prop_assert!(!is_marked || !seen.trim_start().starts_with(['=', '+', '-', '@']));
            }
        }
    }
}
