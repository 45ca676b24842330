//! Writes MessagePack values as JSON.

use std::ops::Range;

use liftbridge_types::TimeText;

use super::token::{Reader, Stop, Token};
use crate::bad_row::Fault;
use crate::json_text::{check_names, separate, write_base64, write_text};
use crate::known_names::KnownNames;

/// The deepest nesting of a value. Many JSON parsers stop at 128.
const DEPTH_MAX: u32 = 100;
/// The extension type of timestamps.
const TIMESTAMP: i8 = -1;

/// The memory of the writer from one row to the next.
#[derive(Debug, Default)]
pub(super) struct Names {
    of_row: KnownNames,
    /// The places of the names in all objects that are open within the row.
    nested: Vec<Range<usize>>,
}

/// Writes one row.
pub(super) struct JsonWriter<'a> {
    json: &'a mut Vec<u8>,
    names: &'a mut Names,
}

impl<'a> JsonWriter<'a> {
    /// Begins the object of a row.
    pub(super) fn begin_row(json: &'a mut Vec<u8>, names: &'a mut Names) -> Self {
        names.of_row.begin();
        names.nested.clear();
        json.push(b'{');
        Self { json, names }
    }

    pub(super) fn end_row(self) -> Result<(), Stop> {
        self.names.of_row.end(self.json)?;
        self.json.push(b'}');
        Ok(())
    }

    /// Adds the next `count` pairs to the row.
    pub(super) fn members(&mut self, count: u32, reader: &mut Reader<'_>) -> Result<(), Stop> {
        for _ in 0..count {
            let start = *reader;
            if let Some(length) = self.names.of_row.write_expected(&start.bytes[start.at..], self.json) {
                reader.at += length;
                let value = reader.token()?;
                if bytes_of(value).is_none() {
                    self.value(1, value, reader).map_err(|stop| self.in_column(stop, self.names.of_row.last()))?;
                    continue;
                }
                // Bytes get another name.
                self.names.of_row.take_back(self.json);
                *reader = start;
            }
            let name = reader.token()?;
            let (written, value) = (&start.bytes[start.at..reader.at], reader.peek()?);
            let place = self.member_at(1, name, reader)?;
            self.names.of_row.add(bytes_of(value).is_none().then_some(written), &self.json[..place.end + 2], place);
        }
        Ok(())
    }

    /// Adds the next value to the row, with this name.
    pub(super) fn member(&mut self, name: Token<'_>, reader: &mut Reader<'_>) -> Result<(), Stop> {
        let place = self.member_at(1, name, reader)?;
        self.names.of_row.add(None, &self.json[..place.end + 2], place);
        Ok(())
    }

    /// Returns the place of the name in the JSON.
    fn member_at(&mut self, depth: u32, name: Token<'_>, reader: &mut Reader<'_>) -> Result<Range<usize>, Stop> {
        separate(self.json);
        let start = self.json.len() + 1;
        self.name(name)?;
        let value = reader.token()?;
        let bytes = bytes_of(value);
        if bytes.is_some() {
            self.json.pop();
            self.json.extend_from_slice(b"_base64\"");
        }
        let place = start..self.json.len() - 1;
        self.json.push(b':');
        match bytes {
            Some(bytes) => write_base64(bytes, self.json),
            None => self.value(depth, value, reader).map_err(|stop| self.in_column(stop, place.clone()))?,
        }
        Ok(place)
    }

    fn in_column(&self, stop: Stop, name: Range<usize>) -> Stop {
        match stop {
            Stop::Bad(fault) => fault.in_column(&self.json[name]).into(),
            other => other,
        }
    }

    fn name(&mut self, name: Token<'_>) -> Result<(), Fault> {
        match name {
            Token::Text(text) | Token::Binary(text) if is_utf8(text) => write_text(text, self.json),
            Token::Nil => write_text(b"null", self.json),
            Token::Boolean(value) => write_text(if value { b"true" } else { b"false" }, self.json),
            Token::Unsigned(number) => write_text(itoa::Buffer::new().format(number).as_bytes(), self.json),
            Token::Signed(number) => write_text(itoa::Buffer::new().format(number).as_bytes(), self.json),
            _ => return Err(Fault::new("a name must be UTF-8, an integer, a boolean or nil")),
        }
        Ok(())
    }

    /// Writes a value that is not [bytes](bytes_of). `depth` counts the arrays and objects around it.
    #[inline]
    fn value(&mut self, depth: u32, token: Token<'_>, reader: &mut Reader<'_>) -> Result<(), Stop> {
        let json = &mut *self.json;
        match token {
            Token::Nil => json.extend_from_slice(b"null"),
            Token::Boolean(value) => json.extend_from_slice(if value { b"true" } else { b"false" }),
            Token::Unsigned(number) => json.extend_from_slice(itoa::Buffer::new().format(number).as_bytes()),
            Token::Signed(number) => json.extend_from_slice(itoa::Buffer::new().format(number).as_bytes()),
            Token::Float32(number) => write_float(number, json),
            Token::Float64(number) => write_float(number, json),
            Token::Text(text) | Token::Binary(text) => write_text(text, json),
            Token::Extension(kind, data) => write_extension(kind, data, json),
            Token::Array(_) | Token::Map(_) if depth >= DEPTH_MAX => {
                return Err(Fault::new(format!("the value has more than {DEPTH_MAX} levels")).into());
            }
            Token::Array(count) => self.array(depth + 1, count, reader)?,
            Token::Map(count) => self.object(depth + 1, count, reader)?,
        }
        Ok(())
    }

    fn array(&mut self, depth: u32, count: u32, reader: &mut Reader<'_>) -> Result<(), Stop> {
        self.json.push(b'[');
        (0..count).try_for_each(|_| self.element(depth, reader))?;
        self.json.push(b']');
        Ok(())
    }

    fn object(&mut self, depth: u32, count: u32, reader: &mut Reader<'_>) -> Result<(), Stop> {
        let outer_names = self.names.nested.len();
        self.json.push(b'{');
        for _ in 0..count {
            let place = self.member_at(depth, reader.token()?, reader)?;
            self.names.nested.push(place);
        }
        check_names(self.json, &mut self.names.nested[outer_names..])?;
        self.names.nested.truncate(outer_names);
        self.json.push(b'}');
        Ok(())
    }

    fn element(&mut self, depth: u32, reader: &mut Reader<'_>) -> Result<(), Stop> {
        separate(self.json);
        let token = reader.token()?;
        let Some(bytes) = bytes_of(token) else { return self.value(depth, token, reader) };
        self.json.extend_from_slice(br#"{"base64":"#);
        write_base64(bytes, self.json);
        self.json.push(b'}');
        Ok(())
    }
}

/// The content of a value that is bytes and not text.
fn bytes_of(token: Token<'_>) -> Option<&[u8]> {
    match token {
        Token::Binary(bytes) => Some(bytes),
        Token::Text(bytes) if !is_utf8(bytes) => Some(bytes),
        _ => None,
    }
}

fn is_utf8(text: &[u8]) -> bool {
    text.is_ascii() || std::str::from_utf8(text).is_ok()
}

/// Writes the shortest digits that give the same float. JSON has no NaN and no infinity, so those become text.
fn write_float<F: serde::Serialize + Into<f64> + Copy>(number: F, json: &mut Vec<u8>) {
    match number.into() {
        f64::INFINITY => write_text(b"Infinity", json),
        f64::NEG_INFINITY => write_text(b"-Infinity", json),
        wide if wide.is_nan() => write_text(b"NaN", json),
        _ => serde_json::to_writer(json, &number).expect("writing to memory cannot fail"),
    }
}

fn write_extension(kind: i8, data: &[u8], json: &mut Vec<u8>) {
    if let Some(time) = timestamp(kind, data).and_then(|(seconds, nanos)| TimeText::new(seconds, nanos)) {
        return write_text(time.as_bytes(), json);
    }
    json.extend_from_slice(br#"{"ext":"#);
    json.extend_from_slice(itoa::Buffer::new().format(kind).as_bytes());
    json.extend_from_slice(br#","base64":"#);
    write_base64(data, json);
    json.push(b'}');
}

/// The seconds since 1970 and the nanoseconds of an extension that is a timestamp.
pub(super) fn timestamp(kind: i8, data: &[u8]) -> Option<(i64, u32)> {
    match data.len() {
        _ if kind != TIMESTAMP => None,
        4 => Some((u32::from_be_bytes(*data.first_chunk()?).into(), 0)),
        8 => {
            let both = u64::from_be_bytes(*data.first_chunk()?);
            Some((i64::try_from(both & ((1 << 34) - 1)).ok()?, u32::try_from(both >> 34).ok()?))
        }
        12 => Some((i64::from_be_bytes(*data.last_chunk()?), u32::from_be_bytes(*data.first_chunk()?))),
        _ => None,
    }
}
