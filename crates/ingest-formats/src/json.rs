//! JSON values, one after the other or in an array. A message has the sender's bytes: they are checked, not rewritten.

#[cfg(test)]
mod tests;

use serde::de::IgnoredAny;

use crate::bad_row::{Fault, Reach};
use crate::json_message::{JsonMessage, without_place};
use crate::syntax::{Draft, Input, Step, Syntax, first_line, not_utf8};

/// The options of JSON. With the defaults, each value is a message, and so is each element of an array at the top.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JsonOptions {
    /// Whether an array at the top is one message.
    pub keeps_arrays: bool,
    /// The member of each object at the top whose elements are the messages.
    pub items: Option<String>,
    /// Whether each value is a [`JsonMessage`].
    pub as_messages: bool,
}

/// What must come next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Expected {
    /// A value at the top, or the end of the body.
    Top,
    /// An element, or the end of the array if it would be the first one.
    Element {
        is_first: bool,
    },
    AfterElement,
    /// The name of a member of the object around the items.
    Name,
    Colon {
        is_items: bool,
    },
    Member {
        is_items: bool,
    },
    AfterMember,
}

/// Reads JSON.
pub(crate) struct Json {
    options: JsonOptions,
    expected: Expected,
    /// Whether the present object at the top had the items.
    has_items: bool,
}

impl Json {
    pub(crate) fn new(options: JsonOptions) -> Self {
        Self { options, expected: Expected::Top, has_items: false }
    }

    /// What is expected after `byte`, if it belongs to the structure around the rows.
    fn after_structure(&mut self, byte: u8) -> Result<Option<Expected>, Fault> {
        let items = self.options.items.as_deref();
        let refused = |reason: &str| Err(Fault::new(reason).in_column(items.unwrap_or_default().as_bytes()));
        Ok(Some(match (self.expected, byte) {
            (Expected::Top, b'{') if items.is_some() => Expected::Name,
            (Expected::Top, _) if items.is_some() => return refused("`items=` needs an object at the top"),
            (Expected::Top, b'[') if !self.options.keeps_arrays => Expected::Element { is_first: true },
            (Expected::Element { is_first: true } | Expected::AfterElement, b']') => {
                if items.is_some() {
                    Expected::AfterMember
                } else {
                    Expected::Top
                }
            }
            (Expected::AfterElement, b',') => Expected::Element { is_first: false },
            (Expected::AfterElement, _) => return Err(Fault::invalid_json("expected `,` or `]`")),
            (Expected::Colon { is_items }, b':') => Expected::Member { is_items },
            (Expected::Colon { .. }, _) => return Err(Fault::invalid_json("expected `:`")),
            (Expected::Member { is_items: true }, b'[') => {
                self.has_items = true;
                Expected::Element { is_first: true }
            }
            (Expected::Member { is_items: true }, _) => return refused("the items must be an array"),
            (Expected::AfterMember, b',') => Expected::Name,
            (Expected::AfterMember, b'}') if std::mem::take(&mut self.has_items) => Expected::Top,
            (Expected::AfterMember | Expected::Name, b'}') => return refused("the object has no such member"),
            (Expected::AfterMember, _) => return Err(Fault::invalid_json("expected `,` or `}`")),
            (Expected::Top | Expected::Element { .. } | Expected::Name | Expected::Member { .. }, _) => {
                return Ok(None);
            }
        }))
    }

    fn take_value(&mut self, value: &[u8], draft: &mut Draft) -> Step {
        match self.expected {
            Expected::Name => {
                let Ok(name) = serde_json::from_slice::<String>(value) else {
                    return Step::fatal(Fault::invalid_json("expected the name of a member"), 0);
                };
                self.expected = Expected::Colon { is_items: self.options.items == Some(name) };
                return Step::Passed(value.len());
            }
            Expected::Member { .. } => {
                self.expected = Expected::AfterMember;
                return Step::Passed(value.len());
            }
            Expected::Element { .. } => self.expected = Expected::AfterElement,
            _ => {}
        }
        Step::row(self.write_row(value, draft), value.len())
    }

    fn write_row(&self, value: &[u8], draft: &mut Draft) -> Result<(), Fault> {
        let text = std::str::from_utf8(value).map_err(|error| not_utf8(error.valid_up_to()))?;
        if !self.options.as_messages {
            draft.value.extend_from_slice(value);
            return Ok(());
        }
        let written = JsonMessage::parse(text).map_err(Fault::new)?;
        (draft.partition, draft.is_bytes) = (written.partition, !written.has_json());
        let message = written.into_message().map_err(Fault::new)?;
        message.key.inspect(|key| draft.set_key(key));
        draft.value.extend_from_slice(&message.value);
        draft.headers = message.headers;
        Ok(())
    }

    /// The step for invalid JSON. In NDJSON the next line has the next value. If the value may have more lines, its end
    /// is not known, and going on could take its parts for rows.
    fn invalid(&self, input: Input<'_>, fault: Fault, at: usize) -> Step {
        if self.expected != Expected::Top {
            return Step::fatal(fault, at);
        }
        match first_line(input) {
            Some((line, _)) if matches!(line.trim_ascii_end(), [.., b',' | b':' | b'{' | b'[']) => {
                Step::fatal(fault, at)
            }
            Some((line, used)) => Step::Bad { fault, at: at.min(line.len()), used, reach: Reach::Row },
            None => Step::Short,
        }
    }
}

impl Syntax for Json {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        let blanks = input.bytes.iter().take_while(|byte| matches!(byte, b' ' | b'\t' | b'\r' | b'\n')).count();
        let first = match input.bytes.first() {
            Some(_) if blanks > 0 => return Step::Passed(blanks),
            Some(first) => *first,
            None if input.is_last && self.expected != Expected::Top => return Step::fatal(cut_off(), 0),
            None => return Step::Short,
        };
        match self.after_structure(first) {
            Ok(None) => {}
            Ok(Some(expected)) => {
                self.expected = expected;
                return Step::Passed(1);
            }
            Err(fault) => return Step::fatal(fault, 0),
        }
        match value_bytes(input) {
            Ok(Some(bytes)) => self.take_value(&input.bytes[..bytes], draft),
            Ok(None) => Step::Short,
            Err((fault, at)) => self.invalid(input, fault, at),
        }
    }
}

/// The length of the value at the start, or a fault and its position. `None` if more input could change the result.
fn value_bytes(Input { bytes, is_last }: Input<'_>) -> Result<Option<usize>, (Fault, usize)> {
    let mut values = serde_json::Deserializer::from_slice(bytes).into_iter::<IgnoredAny>();
    let error = match values.next() {
        Some(Err(error)) => error,
        // A number may go on.
        _ => return Ok(Some(values.byte_offset()).filter(|end| *end < bytes.len() || is_last)),
    };
    let line_start = error.line().checked_sub(2).and_then(|ends| memchr::memchr_iter(b'\n', bytes).nth(ends));
    let after = line_start.map_or(0, |line_end| line_end + 1) + error.column();
    if !is_last && (error.is_eof() || after >= bytes.len()) {
        return Ok(None);
    }
    let fault = if error.is_eof() { cut_off() } else { Fault::invalid_json(&without_place(&error)) };
    Err((fault, after.min(bytes.len()).saturating_sub(1)))
}

fn cut_off() -> Fault {
    Fault::new("the body ends within a JSON value")
}
