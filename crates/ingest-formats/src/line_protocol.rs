//! InfluxDB line protocol: `measurement[,tag=value…] field=value[,field=value…] [timestamp]`.
//!
//! The rules are those of InfluxDB 1 and 2, because senders were tested against them.

mod line_end;
mod number;
mod precision;
#[cfg(test)]
mod tests;

use liftbridge_types::{TimeText, Timestamp};

pub use precision::Precision;

use crate::bad_row::{Fault, shown};
use crate::json_text::{separate, write_text};
use crate::known_names::KnownNames;
use crate::syntax::{Draft, Input, Step, Syntax, first_line, not_utf8};

/// The options of line protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LineProtocolOptions {
    /// The unit of timestamps.
    pub precision: Precision,
    /// Whether the value has the timestamp, too. It is always in a header.
    pub timestamp_in_value: bool,
}

/// Reads line protocol.
pub(crate) struct LineProtocol {
    options: LineProtocolOptions,
    is_keyed_by_measurement: bool,
    /// A text without its escapes.
    unescaped: Vec<u8>,
    tags: KnownNames,
    fields: KnownNames,
}

impl LineProtocol {
    pub(crate) fn new(options: LineProtocolOptions, is_keyed_by_measurement: bool) -> Self {
        let (tags, fields) = Default::default();
        Self { options, is_keyed_by_measurement, unescaped: Vec::new(), tags, fields }
    }

    fn write_point(&mut self, mut rest: &[u8], draft: &mut Draft) -> Result<(), Fault> {
        if !rest.is_ascii() {
            std::str::from_utf8(rest).map_err(|error| not_utf8(error.valid_up_to()))?;
        }
        let measurement = take_text(&mut rest, Part::Measurement, &mut self.unescaped);
        if measurement.is_empty() {
            return Err(Fault::new("the measurement is missing"));
        }
        if self.is_keyed_by_measurement {
            draft.set_key(measurement);
        }
        let json = &mut draft.value;
        json.extend_from_slice(br#"{"measurement":"#);
        write_text(measurement, json);
        json.extend_from_slice(br#","tags":{"#);
        self.write_tags(&mut rest, json)?;
        json.extend_from_slice(br#"},"fields":{"#);
        rest = rest.trim_ascii_start();
        self.write_fields(&mut rest, json)?;
        json.push(b'}');
        if let written @ [_, ..] = rest.trim_ascii() {
            let nanos = self.options.precision.nanos(written)?;
            draft.timestamp = Some(nanos);
            if self.options.timestamp_in_value {
                json.extend_from_slice(br#","timestamp":"#);
                write_text(TimeText::from(Timestamp::from_nanos(nanos)).as_bytes(), json);
            }
        }
        json.push(b'}');
        Ok(())
    }

    fn write_tags(&mut self, rest: &mut &[u8], json: &mut Vec<u8>) -> Result<(), Fault> {
        self.tags.begin();
        while take(rest, b',') {
            write_name(rest, "tag", &mut self.tags, &mut self.unescaped, json)?;
            match take_text(rest, Part::TagValue, &mut self.unescaped) {
                [] => return Err(Fault::new("the tag has no value").in_column(&json[self.tags.last()])),
                value => write_text(value, json),
            }
        }
        self.tags.end(json)
    }

    fn write_fields(&mut self, rest: &mut &[u8], json: &mut Vec<u8>) -> Result<(), Fault> {
        if rest.is_empty() {
            return Err(Fault::new("the line has no fields"));
        }
        self.fields.begin();
        loop {
            write_name(rest, "field", &mut self.fields, &mut self.unescaped, json)?;
            self.write_field_value(rest, json).map_err(|fault| fault.in_column(&json[self.fields.last()]))?;
            if !take(rest, b',') {
                return self.fields.end(json);
            }
        }
    }

    fn write_field_value(&mut self, rest: &mut &[u8], json: &mut Vec<u8>) -> Result<(), Fault> {
        let is_end = |byte: &u8| matches!(byte, b',' | b' ');
        if !take(rest, b'"') {
            let value;
            (value, *rest) = rest.split_at(rest.iter().position(is_end).unwrap_or(rest.len()));
            return number::write(value, json);
        }
        write_text(take_text(rest, Part::Quoted, &mut self.unescaped), json);
        if !take(rest, b'"') {
            return Err(Fault::new("a quote is not closed"));
        }
        match rest.first().is_none_or(is_end) {
            true => Ok(()),
            false => Err(Fault::new(format!("`{}` follows the closing quote", shown(rest)))),
        }
    }
}

impl Syntax for LineProtocol {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        let Some((line, used)) = first_line(input) else { return Step::Short };
        if matches!(line.trim_ascii_start(), [] | [b'#', ..]) {
            return Step::Passed(used);
        }
        let built = self.write_point(line.trim_ascii_start(), draft);
        if built.is_err() && line.contains(&b'"') {
            // The line may go on after a line feed within quotes.
            let Some((line, used)) = line_end::with_quotes(input) else { return Step::Short };
            draft.clear();
            return Step::row(self.write_point(line.trim_ascii_start(), draft), used);
        }
        Step::row(built, used)
    }
}

/// Writes the name of a tag or field and takes its `=`.
#[inline(always)]
fn write_name(
    rest: &mut &[u8],
    kind: &str,
    names: &mut KnownNames,
    unescaped: &mut Vec<u8>,
    json: &mut Vec<u8>,
) -> Result<(), Fault> {
    let written = *rest;
    if let Some(length) = names.write_expected(written, json) {
        *rest = &written[length..];
        return Ok(());
    }
    let name = take_text(rest, Part::Name, unescaped);
    if name.is_empty() {
        return Err(Fault::new(format!("a {kind} has no name")));
    }
    if !take(rest, b'=') {
        return Err(Fault::new(format!("the {kind} has no value")).in_column(name));
    }
    separate(json);
    let start = json.len() + 1;
    write_text(name, json);
    json.push(b':');
    names.add(Some(&written[..written.len() - rest.len()]), json, start..json.len() - 2);
    Ok(())
}

/// A kind of text in a line.
#[derive(Clone, Copy)]
enum Part {
    Measurement,
    /// Of a tag or a field.
    Name,
    TagValue,
    Quoted,
}

impl Part {
    /// The position of the first backslash, or of the end of the text.
    #[inline]
    fn next_stop(self, bytes: &[u8]) -> Option<usize> {
        match self {
            // These texts are short, so a plain loop is faster than a search.
            Self::Measurement | Self::TagValue => bytes.iter().position(|byte| matches!(byte, b',' | b' ' | b'\\')),
            Self::Name => bytes.iter().position(|byte| matches!(byte, b'=' | b',' | b' ' | b'\\')),
            Self::Quoted => memchr::memchr2(b'"', b'\\', bytes),
        }
    }

    /// Whether a backslash escapes this byte. Before any other byte it is a normal character. So two backslashes in a
    /// tag stay two: senders do not escape them.
    fn is_escaped(self, byte: u8) -> bool {
        match self {
            Self::Measurement => matches!(byte, b',' | b' '),
            Self::Name | Self::TagValue => matches!(byte, b',' | b' ' | b'='),
            Self::Quoted => matches!(byte, b'"' | b'\\'),
        }
    }
}

/// Takes a text from the start of `rest`. `unescaped` holds it if it has a backslash.
#[inline(always)]
fn take_text<'a, 'line: 'a>(rest: &mut &'line [u8], part: Part, unescaped: &'a mut Vec<u8>) -> &'a [u8] {
    unescaped.clear();
    loop {
        let plain;
        (plain, *rest) = rest.split_at(part.next_stop(rest).unwrap_or(rest.len()));
        let (byte, length) = match **rest {
            [b'\\', next, ..] if part.is_escaped(next) => (next, 2),
            [b'\\', ..] => (b'\\', 1),
            _ if unescaped.is_empty() => return plain,
            _ => {
                unescaped.extend_from_slice(plain);
                return unescaped;
            }
        };
        unescaped.extend_from_slice(plain);
        unescaped.push(byte);
        *rest = &rest[length..];
    }
}

/// Takes this byte from the start of `rest`, if it is there.
fn take(rest: &mut &[u8], byte: u8) -> bool {
    rest.strip_prefix(&[byte]).map(|after| *rest = after).is_some()
}
