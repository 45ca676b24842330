//! Why a schema is invalid, and why a value or another version does not fit it.

use std::fmt::{self, Display, Write};

use liftbridge_types::is_unprintable;
use thiserror::Error;

use crate::limits::{DEPTH_MAX, ITEMS_MAX, JSON_BYTES_MAX};

/// How many characters of a client's name, and of a whole reason, an error repeats.
const NAME_CHARACTERS_MAX: usize = 80;
const REASON_CHARACTERS_MAX: usize = 600;
/// A longer path is named by its end.
const PATH_NAMES_MAX: usize = 12;

/// A text is no schema, or exceeds a limit.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct InvalidSchema(String);

impl InvalidSchema {
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(cut(reason, REASON_CHARACTERS_MAX))
    }
}

/// A field and what is wrong with it. It never has the field's value, so it can be logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch(Box<Details>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Details {
    /// The innermost name comes first.
    path: Vec<String>,
    reason: String,
}

impl Mismatch {
    #[cold]
    pub(crate) fn new(reason: impl Display) -> Self {
        Self(Box::new(Details { path: Vec::new(), reason: cut(reason, REASON_CHARACTERS_MAX) }))
    }

    #[cold]
    pub(crate) fn expected(wanted: impl Display, found: impl Display) -> Self {
        Self::new(format_args!("expected {wanted}, found {found}"))
    }

    pub(crate) fn no_json(error: serde_json::Error) -> Self {
        Self::new(format_args!("it is not JSON: {error}"))
    }

    pub(crate) fn too_deep() -> Self {
        Self::new(format_args!("it is nested more than {DEPTH_MAX} deep"))
    }

    pub(crate) fn too_many_items() -> Self {
        Self::new(format_args!("it has more than {ITEMS_MAX} items"))
    }

    pub(crate) fn too_much_json() -> Self {
        Self::new(format_args!("its JSON has more than {JSON_BYTES_MAX} bytes"))
    }

    /// The same, seen from the value that has this field or item.
    #[cold]
    pub(crate) fn within(mut self, name: impl Display) -> Self {
        if self.0.path.len() < PATH_NAMES_MAX {
            self.0.path.push(cut(name, NAME_CHARACTERS_MAX));
        }
        self
    }

    /// The field, as in `address.zip`. `None` = the whole value.
    pub fn field(&self) -> Option<String> {
        let names = Vec::from_iter(self.0.path.iter().rev().map(String::as_str));
        (!names.is_empty()).then(|| names.join("."))
    }

    /// An estimate of its memory.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.path.iter().chain([&self.0.reason]).map(|text| 64 + text.len()).sum()
    }

    /// What is wrong.
    pub fn reason(&self) -> &str {
        &self.0.reason
    }

    /// The whole text, after the name of the schema.
    pub fn under(&self, schema: impl Display) -> String {
        format!("{schema}{} {self}", if self.0.path.is_empty() { ':' } else { ',' })
    }
}

impl Display for Mismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field() {
            Some(field) if let Some(rest) = self.0.reason.strip_prefix("it has no ") => {
                write!(f, "field `{field}` has no {rest}")
            }
            Some(field) => write!(f, "field `{field}`: {}", self.0.reason),
            None => f.write_str(&self.0.reason),
        }
    }
}

impl std::error::Error for Mismatch {}

/// A short text without control characters.
#[inline(never)]
fn cut(text: impl Display, characters_max: usize) -> String {
    let mut start = BoundedText { text: String::with_capacity(64), characters_left: characters_max };
    if write!(start, "{text}").is_err() {
        start.text.push('…');
    }
    start.text
}

/// Ends the formatting when it is full, so that a long name costs no more than a short one.
struct BoundedText {
    text: String,
    characters_left: usize,
}

impl Write for BoundedText {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        for character in text.chars() {
            self.characters_left = self.characters_left.checked_sub(1).ok_or(fmt::Error)?;
            self.text.push(if is_unprintable(character) { ' ' } else { character });
        }
        Ok(())
    }
}
