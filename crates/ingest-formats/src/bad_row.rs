//! A row that cannot become a message: where it is, and why.

use std::fmt;

/// How many characters of a sender's text an error repeats.
const SHOWN_CHARACTERS_MAX: usize = 60;

/// A place in a body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InputLocation {
    /// A line of text, counted from 1. Titles and the header row count.
    Line(u64),
    /// A byte of a binary format, counted from 0.
    Byte(u64),
}

/// How much of the body a fault concerns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// Only this row. The parser goes on with the next one.
    Row,
    /// Everything from here on. The parser gives no further rows.
    Rest,
    /// The same, because the body is too large for its format. Smaller bodies would be accepted.
    Size,
}

/// A row that cannot become a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BadRow {
    /// Where the fault is.
    pub place: InputLocation,
    /// The number of the row among the rows of data, from 1.
    pub number: u64,
    /// The column or field, if the fault is in one.
    pub column: Option<String>,
    /// What is wrong, and what to do.
    pub reason: String,
    /// Whether later rows can be read.
    pub reach: Reach,
}

impl fmt::Display for BadRow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place {
            InputLocation::Line(line) => write!(f, "line {line}")?,
            InputLocation::Byte(byte) => write!(f, "row {} at byte {byte}", self.number)?,
        }
        if let Some(column) = &self.column {
            write!(f, ", column `{column}`")?;
        }
        write!(f, ": {}", self.reason)
    }
}

impl std::error::Error for BadRow {}

/// What is wrong with a row, as its format sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) column: Option<String>,
    pub(crate) reason: String,
    /// Whether the position of the step is that of the wrong character. The error then shows it.
    pub(crate) is_at_character: bool,
}

impl Fault {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self { column: None, reason: reason.into(), is_at_character: false }
    }

    /// The fault of one character in JSON.
    pub(crate) fn invalid_json(reason: &str) -> Self {
        Self { is_at_character: true, ..Self::new(format!("invalid JSON: {reason}")) }
    }

    /// Names the column, unless the fault names one already.
    pub(crate) fn in_column(mut self, name: &[u8]) -> Self {
        self.column.get_or_insert_with(|| shown(name));
        self
    }
}

/// A sender's text for an error: short, and without control characters.
pub(crate) fn shown(text: &[u8]) -> String {
    let start = String::from_utf8_lossy(text.get(..4 * SHOWN_CHARACTERS_MAX + 1).unwrap_or(text));
    let printable = |character: char| if character.is_control() { char::REPLACEMENT_CHARACTER } else { character };
    let mut characters = start.chars().map(printable);
    let mut shown: String = characters.by_ref().take(SHOWN_CHARACTERS_MAX).collect();
    shown.extend(characters.next().map(|_| '…'));
    shown
}
