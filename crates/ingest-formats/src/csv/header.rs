//! Judges whether the first row has the names of the columns.
//!
//! The header is not published, and every other row is. So a body is refused if its first row may be data or a title.

use std::collections::BTreeSet;

use super::options::OptionNames;
use super::sample::filled;
use super::value::is_number;
use crate::bad_row::{Fault, shown};

/// What a field looks like.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Look {
    Text,
    /// A number or a boolean.
    Plain,
    Year,
    /// A date, a time, a range or a share.
    Compound,
}

/// Refuses a `first` row that does not look like a header above the `next` one, which is empty if there is none.
pub(super) fn check(first: &[String], next: &[String], names: &OptionNames) -> Result<(), Fault> {
    let OptionNames { skip, columns, header_first, .. } = names;
    let is_next_header = filled(next) > 0 && !has_values(next) && !has_twins(next);
    if let Some(value) = value_among(first, next).or_else(|| first.iter().find(|it| is_next_header && is_value(it))) {
        return Err(Fault::new(format!(
            "the first row has the value `{}`, not only names: say `{columns}` if there is no header, `{header_first}` \
             if this is one, or `{skip}` if it is a title",
            shown(value.as_bytes())
        )));
    }
    let mut after_gap = first.iter().skip_while(|it| it.is_empty()).skip_while(|it| !it.is_empty());
    let reason = if is_next_header && filled(next) >= first.len() && after_gap.any(|it| !it.is_empty()) {
        "some columns have no name here, and all have one in the next row"
    } else if is_next_header && has_twins(first) {
        "several columns have the same name here, and none in the next row"
    } else {
        return Ok(());
    };
    Err(Fault::new(format!("{reason}: say `{skip}` if the header is further down, or `{header_first}` if this is it")))
}

/// The refusal of a body in which two rows name fields of the schema.
pub(super) fn ambiguous(names: &OptionNames) -> Fault {
    let OptionNames { skip, header_first, .. } = names;
    Fault::new(format!(
        "two rows look like the header: say `{skip}` if there are titles above it, or `{header_first}` if it is the \
         first row"
    ))
}

/// A field that shows the row to be data. A year or several dates can be names, as in `country,2023`. Then the next
/// row has something else below them.
fn value_among<'a>(first: &'a [String], next: &[String]) -> Option<&'a String> {
    let values = || first.iter().enumerate().filter(|(_, field)| is_value(field));
    let is_series = values().count() > 1;
    let is_name = |column: usize, own: Look| {
        (is_series || own == Look::Year)
            && column > 0
            && own != Look::Plain
            && next.get(column).is_some_and(|below| look(below) != own)
    };
    values().find(|(column, field)| !is_name(*column, look(field))).map(|(_, field)| field)
}

fn look(field: &str) -> Look {
    let digits = field.trim_start_matches(['+', '-', '.', '$', '€', '£']);
    let has_only = |others: &str| digits.chars().all(|letter| letter.is_ascii_digit() || others.contains(letter));
    if field.len() == 4 && field.parse().is_ok_and(|year: u16| (1800..2200).contains(&year)) {
        Look::Year
    } else if is_number(field.as_bytes()) || ["true", "false"].iter().any(|it| field.eq_ignore_ascii_case(it)) {
        Look::Plain
    } else if !digits.starts_with(|letter: char| letter.is_ascii_digit()) {
        Look::Text
    } else if has_only("") {
        Look::Plain
    } else if has_only("+-.,:/TZ %'") {
        Look::Compound
    } else {
        Look::Text
    }
}

fn is_value(field: &str) -> bool {
    look(field) != Look::Text
}

fn has_values(row: &[String]) -> bool {
    row.iter().any(|field| is_value(field))
}

/// Whether two fields have the same text.
fn has_twins(row: &[String]) -> bool {
    row.iter().filter(|field| !field.is_empty()).collect::<BTreeSet<_>>().len() < filled(row)
}
