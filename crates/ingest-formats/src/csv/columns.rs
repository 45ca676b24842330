//! The names and types of the columns.

use std::collections::{HashMap, HashSet};

use super::field_names::FieldNames;
use super::options::{ColumnType, CsvOptions};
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
    /// The number of the field with the message id.
    pub(super) id: Option<usize>,
    /// The number of the field `timestamp`, if these are the columns of exported messages.
    pub(super) export_timestamp: Option<usize>,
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
        let fields = FieldNames::new(&options.field_names);
        let taken: HashSet<&str> = names.iter().map(String::as_str).collect();
        let column = |(number, name): (usize, &String)| {
            let is_as_written = written[number] == *name;
            let name = fields.find(name).filter(|field| is_as_written && !taken.contains(field)).unwrap_or(name);
            let mut prefix = vec![if number == 0 { b'{' } else { b',' }];
            write_text(name.as_bytes(), &mut prefix);
            prefix.push(b':');
            Column { prefix, kind: options.default_type }
        };
        let mut each: Vec<Column> = names.iter().enumerate().map(column).collect();
        let number_of = |name: &str| match called(name, &names)[..] {
            [number] => Ok(number),
            [] => Err(unknown(name, &names)),
            ref several => Err(repeated(name, several.len())),
        };
        // The first of two columns keeps its name, but the sender may mean the other one.
        let only = |name: &str| match called(name, written).len() {
            count @ 2.. => Err(repeated(name, count)),
            _ => number_of(name),
        };
        for (name, kind) in &options.types {
            each[number_of(name)?].kind = *kind;
        }
        let key = key_field.map(only).transpose()?;
        let id = options.id_column.as_deref().map(only).transpose()?;
        let decimal = options.decimal.or((delimiter != b';').then_some(b'.'));
        let is_delimiter_assumed = written.len() == 1 && options.delimiter.is_none() && options.columns.is_none();
        let export_timestamp = super::export::timestamp_column(&names);
        Ok(Self { names, each, key, id, export_timestamp, delimiter, is_delimiter_assumed, decimal })
    }
}

/// The names without the empty ones at the end, which come from trailing separators.
pub(super) fn without_trailing(names: &[String]) -> &[String] {
    &names[..names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1)]
}

/// The columns with this name. If none has exactly this name, blanks around it and upper case do not count.
pub(super) fn called(name: &str, names: &[String]) -> Vec<usize> {
    let all = |is_it: &dyn Fn(&str) -> bool| (0..names.len()).filter(|at| is_it(&names[*at])).collect::<Vec<_>>();
    let (exact, lower) = (all(&|other| other == name), name.trim().to_lowercase());
    if exact.is_empty() { all(&|other| other.to_lowercase() == lower) } else { exact }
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

fn repeated(name: &str, count: usize) -> Fault {
    Fault::new(format!("{count} columns have this name: rename all but one")).in_column(name.as_bytes())
}

fn unknown(name: &str, names: &[String]) -> Fault {
    let listed: Vec<String> = names.iter().take(LISTED_NAMES_MAX).map(|name| shown(name.as_bytes())).collect();
    let more = if names.len() > listed.len() { " and more" } else { "" };
    Fault::new(format!("there is no such column, only `{}`{more}", listed.join("`, `"))).in_column(name.as_bytes())
}
