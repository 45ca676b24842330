//! The names and types of the columns.

use std::collections::HashMap;

use super::options::{ColumnType, CsvOptions};
use super::value::is_number;
use crate::bad_row::{Fault, shown};
use crate::json_text::write_text;

/// How many names an error lists.
const LISTED_NAMES_MAX: usize = 12;

/// The columns of one body.
#[derive(Debug)]
pub(super) struct Columns {
    pub(super) names: Vec<String>,
    pub(super) each: Vec<Column>,
    /// The number of the key field.
    pub(super) key: Option<usize>,
    pub(super) delimiter: u8,
    /// Whether neither the sender nor the header row has shown the separator.
    pub(super) is_delimiter_assumed: bool,
    /// The decimal sign; `None` = it is not known.
    pub(super) decimal: Option<u8>,
}

#[derive(Debug)]
pub(super) struct Column {
    /// What comes before its value in the JSON object.
    pub(super) prefix: Vec<u8>,
    pub(super) kind: ColumnType,
}

impl Columns {
    /// The columns with the `written` names.
    pub(super) fn new(
        written: &[String],
        delimiter: u8,
        options: &CsvOptions,
        key_field: Option<&str>,
    ) -> Result<Self, Fault> {
        let names = distinct(without_trailing(written));
        if names.is_empty() {
            return Err(Fault::new("the header has no names"));
        }
        let column = |(number, name): (usize, &String)| {
            let mut prefix = vec![if number == 0 { b'{' } else { b',' }];
            write_text(name.as_bytes(), &mut prefix);
            prefix.push(b':');
            Column { prefix, kind: options.default_type }
        };
        let mut each: Vec<Column> = names.iter().enumerate().map(column).collect();
        let number_of = |name: &str| names.iter().position(|other| other == name).ok_or_else(|| unknown(name, &names));
        for (name, kind) in &options.types {
            each[number_of(name)?].kind = *kind;
        }
        let key = key_field.map(number_of).transpose()?;
        let decimal = options.decimal.or((delimiter != b';').then_some(b'.'));
        let is_delimiter_assumed = written.len() == 1 && options.delimiter.is_none() && options.columns.is_none();
        Ok(Self { names, each, key, delimiter, is_delimiter_assumed, decimal })
    }
}

/// The names without the empty ones at the end, which come from trailing separators.
pub(super) fn without_trailing(names: &[String]) -> &[String] {
    &names[..names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)]
}

/// Refuses a first row that is probably data. Otherwise each request would lose one row.
pub(super) fn check_looks_like_header(first_row: &[String]) -> Result<(), Fault> {
    let Some(number) = first_row.first().filter(|name| is_number(name.as_bytes())) else { return Ok(()) };
    Err(Fault::new(format!(
        "the first name is the number `{}`: say `columns=` if there is no header, or `header=first` if this is one",
        shown(number.as_bytes())
    )))
}

/// Gives empty and repeated names a name of their own: `column1`, `temp_2`.
fn distinct(written: &[String]) -> Vec<String> {
    // For each name in use, the number that its next repetition tries first.
    let mut used: HashMap<String, usize> = HashMap::new();
    let name = |(position, written): (usize, &String)| {
        let wanted = if written.is_empty() { format!("column{}", position + 1) } else { written.clone() };
        let mut name = wanted.clone();
        while used.contains_key(&name) {
            let repetition = used.entry(wanted.clone()).or_insert(2);
            name = format!("{wanted}_{repetition}");
            *repetition += 1;
        }
        used.insert(name.clone(), 2);
        name
    };
    written.iter().enumerate().map(name).collect()
}

fn unknown(name: &str, names: &[String]) -> Fault {
    let listed: Vec<String> = names.iter().take(LISTED_NAMES_MAX).map(|name| shown(name.as_bytes())).collect();
    let more = if names.len() > listed.len() { " and more" } else { "" };
    Fault::new(format!("there is no such column, only `{}`{more}", listed.join("`, `"))).in_column(name.as_bytes())
}
