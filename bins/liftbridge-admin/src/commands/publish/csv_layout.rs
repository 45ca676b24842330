//! Finds the header row, the delimiter and the columns with key and id of a CSV file from its first rows.
//!
//! The header row is not published, and every other row is. So if the first rows could be read in two ways, the file
//! is refused, and the user has to say which way is right.

use std::collections::BTreeSet;

use csv_core::ReadRecordResult;

/// The number of rows that are examined.
pub(super) const ROWS_MAX: usize = 20;

/// The delimiters that CSV files use, the most common first.
const DELIMITERS: [u8; 4] = [b',', b';', b'\t', b'|'];

/// The user's options for the file.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Told<'a> {
    pub(super) delimiter: Option<u8>,
    pub(super) key_column: Option<&'a str>,
    pub(super) id_column: Option<&'a str>,
    /// Whether the first of the rows is the header, whatever it looks like.
    pub(super) is_header_first: bool,
}

/// How to read the file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Layout {
    pub(super) delimiter: u8,
    /// The number of rows up to and including the header. They are not published.
    pub(super) header_rows: usize,
    /// The names of the columns.
    pub(super) names: Vec<String>,
    /// The index of the column with the key.
    pub(super) key_column: Option<usize>,
    /// The index of the column with the message id.
    pub(super) id_column: Option<usize>,
}

impl Layout {
    /// Finds the layout from the first `rows`.
    ///
    /// # Errors
    /// The index of the row with the problem, and the problem.
    pub(super) fn of(rows: &[&[u8]], told: &Told<'_>) -> Result<Self, (usize, String)> {
        // Excel reads its delimiter from such a line, and other programs write it for Excel.
        let declared = rows.first().and_then(|row| declared_delimiter(row));
        let declaration_rows = usize::from(declared.is_some());
        let rows = rows.get(declaration_rows..).unwrap_or_default();
        if rows.is_empty() {
            return Err((0, "there is no header row".to_owned()));
        }
        let delimiter = told.delimiter.or(declared).unwrap_or_else(|| likely_delimiter(rows));
        let mut fields = Fields::new(delimiter);
        let table: Vec<Vec<String>> = rows.iter().map(|row| fields.names(row)).collect();
        let at_row = |(row, reason): (usize, String)| (declaration_rows + row, reason);
        // The header is the first row that has a column with a name that the user gave.
        let searched = if told.is_header_first { table.get(..1).unwrap_or_default() } else { &table };
        let header = match told.key_column.or(told.id_column) {
            Some(name) => only_column(searched, name).map_err(at_row)?.0,
            None if told.is_header_first => 0,
            None => check_first_row(&table).map(|()| 0).map_err(|reason| at_row((0, reason)))?,
        };
        let column = |name| {
            let found = only_column(table.get(header..=header).unwrap_or_default(), name);
            found.map(|(_, column)| column).map_err(|(_, reason)| at_row((header, reason)))
        };
        let (key_column, id_column) =
            (told.key_column.map(column).transpose()?, told.id_column.map(column).transpose()?);
        let names = table.into_iter().nth(header).unwrap_or_default();
        Ok(Self { delimiter, header_rows: declaration_rows + header + 1, names, key_column, id_column })
    }
}

/// The first row with a column of this name, and the index of that column. The error has a row and its problem.
fn only_column(table: &[Vec<String>], name: &str) -> Result<(usize, usize), (usize, String)> {
    match find_columns(table, name).as_ref().map(|(row, columns)| (*row, &columns[..])) {
        Some((row, &[column])) => Ok((row, column)),
        Some((row, columns)) => {
            Err((row, format!("{} columns are called `{name}`: rename all but one", columns.len())))
        }
        None => {
            let names = table.first().map(|names| names.join(", ")).unwrap_or_default();
            Err((0, format!("there is no column `{name}`, only {names}")))
        }
    }
}

/// The delimiter that a first line such as `sep=;` declares.
fn declared_delimiter(row: &[u8]) -> Option<u8> {
    let (name, rest) = row.split_at_checked(4)?;
    name.eq_ignore_ascii_case(b"sep=").then(|| rest.first().copied().unwrap_or(b'\t'))
}

/// The delimiter that splits the most rows into the same number of fields.
fn likely_delimiter(rows: &[&[u8]]) -> u8 {
    let regular_rows = |delimiter: u8| {
        let mut fields = Fields::new(delimiter);
        let widths: Vec<usize> = rows.iter().map(|row| fields.of(row).count()).filter(|width| *width > 1).collect();
        most_common(&widths).map_or(0, |(_, count)| count)
    };
    let mut likely = (DELIMITERS[0], regular_rows(DELIMITERS[0]));
    for delimiter in &DELIMITERS[1..] {
        let count = regular_rows(*delimiter);
        if count > likely.1 {
            likely = (*delimiter, count);
        }
    }
    likely.0
}

/// The most common value and the number of its occurrences. If several values are equally common, the smallest.
fn most_common(values: &[usize]) -> Option<(usize, usize)> {
    let count = |value: usize| values.iter().filter(|other| **other == value).count();
    values.iter().map(|value| (*value, count(*value))).max_by_key(|(value, count)| (*count, usize::MAX - value))
}

/// The first row with columns of this name, and the indexes of these columns. If no column has exactly this name,
/// blanks and upper case are ignored.
fn find_columns(table: &[Vec<String>], name: &str) -> Option<(usize, Vec<usize>)> {
    let find = |is_it: &dyn Fn(&String) -> bool| {
        let columns = |names: &[String]| (0..).zip(names).filter(|(_, name)| is_it(name)).map(|(at, _)| at).collect();
        let mut rows = table.iter().map(|names| columns(names)).enumerate();
        rows.find(|(_, columns): &(usize, Vec<usize>)| !columns.is_empty())
    };
    let wanted = name.trim().to_lowercase();
    find(&|found| found == name).or_else(|| find(&|found| found.trim().to_lowercase() == wanted))
}

/// Returns an error if the first row may be a title, or may span several columns of the real header below it.
fn check_first_row(table: &[Vec<String>]) -> Result<(), String> {
    let Some((first, later)) = table.split_first() else { return Ok(()) };
    let filled = |row: &[String]| row.iter().filter(|field| !field.trim().is_empty()).count();
    let widths: Vec<usize> = later.iter().map(|row| filled(row)).collect();
    let Some((width, _)) = most_common(&widths) else { return Ok(()) };
    let remedy = "say with `--header-line` which line has the columns' names";
    if filled(first) * 2 <= width {
        return Err(format!("this looks like a title, not like the names of {width} columns: {remedy}"));
    }
    let has_gap = first.iter().skip_while(|field| field.trim().is_empty());
    let has_gap = has_gap.skip_while(|field| !field.trim().is_empty()).any(|field| !field.trim().is_empty());
    let is_next_whole = later.first().is_some_and(|row| filled(row) >= first.len());
    if has_gap && is_next_whole {
        return Err(format!("some columns have no name here: {remedy}"));
    }
    let others: Vec<usize> = later.iter().filter(|row| !has_fields_of(first, row)).map(|row| row.len()).collect();
    match most_common(&others) {
        Some((width, _)) if others.len() * 2 >= later.len() => {
            return Err(format!("this row has {} fields, and those after it have {width}: {remedy}", first.len()));
        }
        _ => {}
    }
    let has_values = |row: &[String]| row.iter().any(|field| is_value(field));
    let is_next_header = later.first().is_some_and(|row| !has_values(row) && !has_twins(row));
    if first.first().is_some_and(|field| is_value(field)) || (is_next_header && has_values(first)) {
        return Err(format!("this row has a number or a date, not only the columns' names: {remedy}"));
    }
    if has_twins(first) && is_next_header {
        return Err(format!("several columns have the same name here, and none below: {remedy}"));
    }
    if later.split_first().is_some_and(|(next, rest)| !has_values(next) && has_text_above_values(next, rest)) {
        return Err(format!("the next row has text above a column of numbers, like a second header: {remedy}"));
    }
    Ok(())
}

/// Whether `row` has text in a column where each of several `later` rows has a number or a date.
fn has_text_above_values(row: &[String], later: &[Vec<String>]) -> bool {
    const NO_VALUE: [&str; 10] = ["", "-", "?", "na", "n/a", "#n/a", "nan", "none", "null", "unknown"];
    let mut texts = row.iter().enumerate().filter(|(_, field)| !NO_VALUE.contains(&&*field.trim().to_lowercase()));
    let has_values = |column: usize| later.iter().all(|row| row.get(column).is_some_and(|field| is_value(field)));
    later.len() > 1 && texts.any(|(column, _)| has_values(column))
}

/// Whether a field looks like a number, a date or a time.
fn is_value(field: &str) -> bool {
    let field = field.trim();
    let is_part = |letter: char| letter.is_ascii_digit() || "+-.,:/TZ %'".contains(letter);
    field.contains(|letter: char| letter.is_ascii_digit()) && field.chars().all(is_part)
}

/// Whether two fields have the same text.
fn has_twins(row: &[String]) -> bool {
    let filled: Vec<&str> = row.iter().map(|field| field.trim()).filter(|field| !field.is_empty()).collect();
    let different: BTreeSet<&str> = filled.iter().copied().collect();
    different.len() < filled.len()
}

/// Whether two rows have the same number of fields. Blank fields at the end do not count, because some programs
/// leave them out.
fn has_fields_of(one: &[String], other: &[String]) -> bool {
    let longer = if one.len() > other.len() { one } else { other };
    longer.iter().skip(one.len().min(other.len())).all(|field| field.trim().is_empty())
}

/// Whether a quoted field is still open after `line`. `is_quoted` says whether one was open before it. A quote opens
/// a field only at the beginning of the field. Anywhere else it is text, such as an inch sign.
pub(super) fn leaves_open(line: &[u8], mut is_quoted: bool, delimiter: Option<u8>) -> bool {
    let is_delimiter = |byte: u8| delimiter.map_or(DELIMITERS.contains(&byte), |delimiter| byte == delimiter);
    let mut position = 0;
    while let Some(found) = line.get(position..).and_then(|rest| memchr::memchr(b'"', rest)) {
        let quote = position + found;
        position = quote + 1;
        if !is_quoted {
            is_quoted =
                quote.checked_sub(1).and_then(|before| line.get(before)).is_none_or(|before| is_delimiter(*before));
        } else if line.get(position) == Some(&b'"') {
            // Two quotes in a row are one quote within the field.
            position += 1;
        } else {
            is_quoted = false;
        }
    }
    is_quoted
}

/// Splits records into fields. It uses the same memory for each record.
pub(super) struct Fields {
    reader: csv_core::Reader,
    delimiter: u8,
    text: Vec<u8>,
    ends: Vec<usize>,
}

impl Fields {
    pub(super) fn new(delimiter: u8) -> Self {
        let reader = csv_core::ReaderBuilder::new().delimiter(delimiter).build();
        Self { reader, delimiter, text: Vec::new(), ends: Vec::new() }
    }

    /// The fields of one complete record, without their quotes.
    pub(super) fn of(&mut self, record: &[u8]) -> impl Iterator<Item = &[u8]> {
        self.reader.reset();
        // Removing quotes never adds a byte, and there is a delimiter between any two fields.
        self.text.resize(record.len(), 0);
        self.ends.resize(memchr::memchr_iter(self.delimiter, record).count() + 1, 0);
        let (result, _, written, found) = self.reader.read_record(record, &mut self.text, &mut self.ends);
        // A carriage return outside of quotes ends the record for the parser. Anything after it belongs to no
        // column.
        let last = match result {
            ReadRecordResult::Record => 0,
            // An empty input tells the parser that the record is complete.
            _ => {
                let text = self.text.get_mut(written..).unwrap_or_default();
                let ends = self.ends.get_mut(found..).unwrap_or_default();
                self.reader.read_record(&[], text, ends).3
            }
        };
        let mut start = 0;
        let text = &self.text;
        let ends = self.ends.get(..found + last).unwrap_or_default();
        ends.iter().map(move |&end| text.get(std::mem::replace(&mut start, end)..end).unwrap_or_default())
    }

    fn names(&mut self, record: &[u8]) -> Vec<String> {
        self.of(record).map(|name| String::from_utf8_lossy(name).into_owned()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(text: &str, told: &Told<'_>) -> Result<Layout, (usize, String)> {
        let rows: Vec<&[u8]> = text.lines().map(str::as_bytes).collect();
        Layout::of(&rows, told)
    }

    #[track_caller]
    fn check(text: &str, key_column: Option<&str>, delimiter: u8, header_rows: usize, key: Option<usize>) {
        let found = layout(text, &Told { key_column, ..Told::default() }).unwrap();
        assert_eq!(
            (char::from(found.delimiter), found.header_rows, found.key_column),
            (char::from(delimiter), header_rows, key)
        );
    }

    #[track_caller]
    fn check_refused(text: &str, key_column: Option<&str>, row: usize, reason: &str) {
        let (found, why) = layout(text, &Told { key_column, ..Told::default() }).unwrap_err();
        assert_eq!(found, row, "{why}");
        assert!(why.contains(reason), "{why}");
    }

    #[test]
    fn the_delimiter_is_declared_told_or_what_cuts_rows_alike() {
        check("id,name\n1,a", None, b',', 1, None);
        check("id;price\n1;2,5\n2;3,5", Some("price"), b';', 1, Some(1));
        check("id\tname\n1\ta, b", Some("name"), b'\t', 1, Some(1));
        check("sep=;\nid;name\n1;a", Some("id"), b';', 2, Some(0));
        check("id\n1\n2", Some("id"), b',', 1, Some(0));
        let told = Told { delimiter: Some(b'|'), key_column: Some("b"), ..Told::default() };
        assert_eq!(layout("a,x|b,x\n1,2|3", &told).unwrap_err().0, 0);
        assert_eq!(layout("a|b\n1,2|3", &told).unwrap().key_column, Some(1));
    }

    #[test]
    fn the_header_is_the_first_row_with_the_key() {
        check("Sales 2024\nid,name\n1,a", Some("name"), b',', 2, Some(1));
        check("Order,,Customer\nid,price,name\n1,2,a", Some("name"), b',', 2, Some(2));
        check("ID, Name\n1,a", Some("name"), b',', 1, Some(1));
        check_refused("id,name\n1,a", Some("city"), 0, "no column `city`, only id, name");
    }

    #[test]
    fn without_a_key_a_first_row_that_may_be_none_is_refused() {
        check_refused("Report, March\nid,name\n1,a\n2,b", None, 0, "like a second header");
        check_refused("city,wind\n,km/h\nOslo,3\nRome,4", None, 0, "like a second header");
        check("city,wind\nBern,NA\nOslo,3\nRome,4", None, b',', 1, None);
        check_refused("Sales 2024\nid,name\n1,a", None, 0, "looks like a title");
        check_refused("Sales in Berlin, 2024\nid,name,city,day\n1,a,b,c", None, 0, "looks like a title");
        check_refused("sep=,\nOrder,,Customer\nid,price,name\n1,2,a", None, 1, "no name here");
        check_refused("sep=;", None, 0, "no header row");
        check_refused("", None, 0, "no header row");
        let told = Told { is_header_first: true, ..Told::default() };
        assert_eq!(layout("message\nhello, world\none, two", &told).unwrap().names, ["message"]);
    }

    #[test]
    fn only_a_quote_that_begins_a_field_opens_it() {
        let check = |line: &str, is_quoted, expected| {
            assert_eq!(leaves_open(line.as_bytes(), is_quoted, None), expected, "{line}");
        };
        check(r#"1,5" pipe"#, false, false);
        check(r#"1,"two"#, false, true);
        check(r#"lines",5""#, true, false);
        check(r#""a ""b"","#, false, true);
        check(r#""a ""b""","c"#, false, true);
        check("plain", true, true);
        assert!(!leaves_open(br#"a;"b"#, false, Some(b',')));
    }

    #[test]
    fn headers_of_programs_that_leave_out_a_name_or_blank_fields_are_taken() {
        check(",a,b\n0,x,y\n1,x,y", None, b',', 1, None);
        check("a,b,\n1,2\n3,4", None, b',', 1, None);
        check("a,b\n1,2,,\n3,4,,", None, b',', 1, None);
        check("a,b,c\n1,2\n1,2,3\n4,5,6", None, b',', 1, None);
    }

    #[test]
    fn a_first_row_with_another_number_of_fields_may_be_a_title() {
        let reason = "this row has 2 fields, and those after it have 3: say with `--header-line`";
        check_refused("Sales, by region\nid,n,x\n1,2,3", None, 0, reason);
        check_refused("a,b\nrow1,1,2\nrow2,3,4", None, 0, reason);
        check_refused("Sales, by region, in 2024\nid,n\n1,2", None, 0, "this row has 3 fields");
        check("Sales, by region\nid,n,x\n1,2,3", Some("id"), b',', 2, Some(0));
        let told = Told { is_header_first: true, ..Told::default() };
        assert_eq!(layout("a,b\nrow1,1,2\nrow2,3,4", &told).unwrap().names, ["a", "b"]);
    }

    #[test]
    fn a_first_row_with_values_may_be_none_with_names() {
        let reason = "this row has a number or a date";
        check_refused("Exported,2024-06-01\nid,name\n1,a", None, 0, reason);
        check_refused(",2024,2024\nid,a,b\n1,2,3", None, 0, reason);
        check_refused("2024,Sales,\nid,name,city\n1,a,b", None, 0, reason);
        check_refused("1,Anna\n2,Bob\n3,Cid", None, 0, reason);
        check_refused("Buyer,Buyer,Order,Order\nid,name,no,day\n1,a,2,3", None, 0, "the same name");
        check("country,2023,2024\nCuba,1,2", None, b',', 1, None);
        check("id,n,n\n1,2,3", None, b',', 1, None);
    }

    #[test]
    fn a_key_column_of_which_there_are_two_is_refused() {
        check_refused("id,n,id\n1,2,3", Some("id"), 0, "2 columns are called `id`");
        check_refused("sep=,\nSales\nID, id\n1,2", Some("Id"), 2, "2 columns are called `Id`");
        check("id,ID\n1,2", Some("ID"), b',', 1, Some(1));
        check("id,n,n\n1,2,3", Some("id"), b',', 1, Some(0));
    }
}
