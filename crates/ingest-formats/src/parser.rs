//! Holds the input that is not read yet, lets the format read rows from it, and makes a message of each.

use std::fmt;

use bytes::{Bytes, BytesMut};
use liftbridge_types::{Header, Message};

use crate::bad_row::{BadRow, Fault, InputLocation, Reach, shown};
use crate::csv::{Csv, TypeReport};
use crate::json::Json;
use crate::key_field;
use crate::line_protocol::LineProtocol;
use crate::msgpack::{Columns, Rows};
use crate::options::{Layout, Options};
use crate::plain::{Lines, Whole};
use crate::row_encoder::{JsonRow, RowEncoder, RowFault};
use crate::syntax::{Draft, Input, Step, Syntax};
use crate::text_decoder::{SIGNATURE_BYTES, TextDecoder, why_no_text};

/// The header of each message that names the format in which it was sent.
pub const FORMAT_HEADER: &str = "X-Liftbridge-Format";
/// The header with the time of a row that has it beside its value, as nanoseconds since 1970 in digits.
pub const TIMESTAMP_HEADER: &str = "X-Liftbridge-Timestamp";

/// Messages share blocks of memory of up to this size.
const BLOCK_BYTES_MAX: usize = 64 * 1024;
/// How many bytes before a wrong character an error shows.
const EXCERPT_BYTES_MAX: usize = 40;

/// One row as a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The message.
    pub message: Message,
    /// The partition that the row itself names.
    pub partition: Option<u32>,
}

/// Reads one body. Take all rows after each [`Parser::push`], and it holds little more than one row.
pub struct Parser {
    syntax: Box<dyn Syntax>,
    /// `None` for a binary format.
    decoder: Option<TextDecoder>,
    key_field: Option<String>,
    encoder: Option<RowEncoder>,
    headers: Vec<Header>,
    message_bytes_max: usize,
    input: Vec<u8>,
    /// How much of `input` is read.
    read: usize,
    /// How many bytes came before `input`.
    dropped: u64,
    /// How many unread bytes the next step waits for. A long row in small pieces must not be read again for each.
    wanted: usize,
    is_finished: bool,
    has_failed: bool,
    lines: LineCount,
    /// How many rows were read, and where in `input` the last one begins.
    row_count: u64,
    row_at: usize,
    header_place: Option<InputLocation>,
    pushed_bytes: u64,
    made_bytes: u64,
    draft: Draft,
    block: BytesMut,
}

/// Counts lines only when an error needs them, or before the input is dropped.
#[derive(Debug, Default)]
struct LineCount {
    /// The line ends before the position `counted`.
    ends: u64,
    counted: usize,
    is_after_return: bool,
    /// The characters between the last line end and `counted`.
    characters: u64,
}

impl LineCount {
    /// The line of a position. CR LF, LF and CR end a line.
    fn line_at(&mut self, input: &[u8], position: usize) -> u64 {
        let fresh = input.get(self.counted..position).unwrap_or_default();
        let follows_return =
            |at: usize| at.checked_sub(1).map_or(self.is_after_return, |before| fresh[before] == b'\r');
        let ends = memchr::memchr2_iter(b'\r', b'\n', fresh).filter(|at| fresh[*at] == b'\r' || !follows_return(*at));
        self.ends += ends.count() as u64;
        self.is_after_return = fresh.last().map_or(self.is_after_return, |last| *last == b'\r');
        let line_start = memchr::memrchr2(b'\r', b'\n', fresh).map(|line_end| line_end + 1);
        let characters = fresh[line_start.unwrap_or(0)..].iter().filter(|byte| starts_character(**byte)).count();
        self.characters = line_start.map_or(self.characters, |_| 0) + characters as u64;
        self.counted += fresh.len();
        self.ends + 1
    }
}

impl Parser {
    /// A parser before the first byte.
    pub fn new(options: Options) -> Self {
        let Options { layout, key_field, charset, mut headers, message_bytes_max } = options;
        headers.insert(0, header(FORMAT_HEADER, Bytes::from_static(layout.format().name().as_bytes())));
        let decoder = layout.is_text().then(|| TextDecoder::new(charset));
        let syntax: Box<dyn Syntax> = match layout {
            Layout::Csv(options) => Box::new(Csv::new(options, key_field.clone())),
            Layout::LineProtocol(options) => Box::new(LineProtocol::new(options, key_field.is_none())),
            Layout::Msgpack => Box::new(Rows::default()),
            Layout::MsgpackColumnar => Box::new(Columns::default()),
            Layout::Json(options) => Box::new(Json::new(options)),
            Layout::Lines => Box::new(Lines),
            Layout::Whole => Box::new(Whole::default()),
        };
        Self {
            wanted: if decoder.is_some() { SIGNATURE_BYTES } else { 0 },
            syntax,
            decoder,
            key_field,
            encoder: None,
            headers,
            message_bytes_max,
            input: Vec::new(),
            read: 0,
            dropped: 0,
            is_finished: false,
            has_failed: false,
            lines: LineCount::default(),
            row_count: 0,
            row_at: 0,
            header_place: None,
            pushed_bytes: 0,
            made_bytes: 0,
            draft: Draft::default(),
            block: BytesMut::new(),
        }
    }

    /// The same parser, which gives each row of JSON to `encoder`.
    #[must_use]
    pub fn encoding(self, encoder: Option<RowEncoder>) -> Self {
        Self { encoder, ..self }
    }

    /// Adds the next bytes of the body.
    pub fn push(&mut self, piece: &[u8]) {
        self.pushed_bytes += piece.len() as u64;
        if self.has_failed {
            return;
        }
        self.place_at(self.read);
        self.input.drain(..self.read);
        self.dropped += self.read as u64;
        (self.read, self.row_at, self.lines.counted) = (0, 0, 0);
        match &mut self.decoder {
            Some(decoder) => decoder.decode(piece, false, &mut self.input),
            None => self.input.extend_from_slice(piece),
        }
    }

    /// Ends the body. After this, [`Parser::next_row`] gives the last rows.
    pub fn finish(&mut self) {
        if let Some(decoder) = self.decoder.as_mut().filter(|_| !self.is_finished) {
            decoder.decode(&[], true, &mut self.input);
        }
        self.is_finished = true;
    }

    /// Says that the next bytes may take long, as on a pipe. [`Parser::next_row`] then gives each row that is complete.
    /// The header of CSV is judged by the rows that have come.
    pub fn hurry(&mut self) {
        self.syntax.hurry();
        if self.dropped > 0 || self.input.len() >= SIGNATURE_BYTES {
            self.wanted = 0;
        }
    }

    /// The next row. `None` if the parser needs more bytes, or if the body has no further row.
    pub fn next_row(&mut self) -> Option<Result<Row, BadRow>> {
        loop {
            let (start, had_columns) = (self.read, self.columns().is_some());
            let step = self.step()?;
            let (at, used, made) = match step {
                Step::Short => return None,
                Step::Passed(used) => {
                    if !had_columns && used > 0 && self.columns().is_some() {
                        self.header_place = Some(self.place_at(start));
                    }
                    self.read += used;
                    continue;
                }
                Step::Row { at, used } => (at, used, self.make_row().map_err(|fault| (fault, Reach::Row))),
                Step::Bad { mut fault, at, used, reach } => {
                    if fault.is_at_character {
                        fault.reason += &self.point_at(start, start + at);
                    }
                    (at, used, Err((fault, reach)))
                }
            };
            self.made_bytes += made.as_ref().map_or(self.draft.value.len(), |row| row.message.payload_bytes()) as u64;
            (self.row_at, self.read, self.row_count) = (start + at, start + used, self.row_count + 1);
            return Some(made.map_err(|(fault, reach)| self.bad_row(fault, reach)));
        }
    }

    /// Refuses the row that [`Parser::next_row`] has just given, for a reason of the caller.
    pub fn refuse_last(&mut self, reason: String) -> BadRow {
        self.bad_row(Fault::new(reason), Reach::Row)
    }

    /// How many bytes it was given.
    pub fn pushed_bytes(&self) -> u64 {
        self.pushed_bytes
    }

    /// The bytes of all rows so far. A bad row takes as long as a good one, so it counts, too.
    pub fn made_bytes(&self) -> u64 {
        self.made_bytes
    }

    /// The names of the columns of CSV, once its header row is read.
    pub fn columns(&self) -> Option<&[String]> {
        self.syntax.columns()
    }

    /// The types in the rows of CSV so far. `None` if the rows keep their bytes, or if a schema gives the types.
    pub fn type_report(&self) -> Option<TypeReport> {
        if self.encoder.is_some() { None } else { self.syntax.type_report() }
    }

    /// Where the row begins that [`Parser::next_row`] has just given.
    pub fn place_of_last(&mut self) -> InputLocation {
        self.place_at(self.row_at)
    }

    /// Where the header row of CSV begins, once it is read.
    pub fn place_of_header(&self) -> Option<InputLocation> {
        self.header_place
    }

    /// How many rows of CSV were passed over because they repeat the header.
    pub fn repeated_header_count(&self) -> u64 {
        self.syntax.repeated_header_count()
    }

    /// How many cells of exported messages look marked, in rows that do not say so. They have kept their `'`.
    pub fn kept_mark_count(&self) -> u64 {
        self.syntax.kept_mark_count()
    }

    /// The column of the character at `position`, and the text from `start` up to it. Later text may not have come yet.
    fn point_at(&mut self, start: usize, position: usize) -> String {
        self.place_at(position);
        let has_letter = self.input.get(position).is_some_and(u8::is_ascii_graphic);
        let text =
            &self.input[start.max(position.saturating_sub(EXCERPT_BYTES_MAX))..position + usize::from(has_letter)];
        let line = text.rsplit(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
        let excerpt = line[line.iter().take_while(|byte| !starts_character(**byte)).count()..].trim_ascii();
        let column = self.lines.characters + 1;
        match has_letter {
            _ if excerpt.is_empty() => format!(" in column {column}"),
            true => format!(" in column {column}, at the end of `{}`", shown(excerpt)),
            false => format!(" in column {column}, after `{}`", shown(excerpt)),
        }
    }

    fn step(&mut self) -> Option<Step> {
        let rest = &self.input[self.read..];
        if self.has_failed || (rest.len() < self.wanted && !self.is_finished) {
            return None;
        }
        let is_start_of_text = self.decoder.is_some() && self.dropped + self.read as u64 == 0;
        if is_start_of_text && let Some(reason) = why_no_text(rest) {
            return Some(Step::fatal(Fault::new(reason), 0));
        }
        let bytes_max = self.syntax.input_bytes_max(self.message_bytes_max);
        let bytes = rest.get(..bytes_max).unwrap_or(rest);
        self.draft.clear();
        let step =
            self.syntax.step(Input { bytes, is_last: self.is_finished && bytes.len() == rest.len() }, &mut self.draft);
        self.wanted = 0;
        match step {
            Step::Short if bytes.len() < rest.len() => Some(self.syntax.too_long(bytes, self.message_bytes_max)),
            Step::Short => {
                self.wanted = (2 * rest.len()).clamp(1, bytes_max.saturating_add(1));
                None
            }
            step => Some(step),
        }
    }

    fn make_row(&mut self) -> Result<Row, Fault> {
        let draft = &mut self.draft;
        if let Some(name) = self.key_field.as_ref().filter(|_| !draft.has_key) {
            let key = key_field::find(&draft.value, name).map_err(|fault| fault.in_column(name.as_bytes()))?;
            draft.key.extend_from_slice(key.as_bytes());
            draft.has_key = true;
        }
        if let Some(encode) = self.encoder.as_mut().filter(|_| !draft.is_bytes) {
            let decimal_sign = self.syntax.decimal_sign();
            let encoded = encode(JsonRow { value: &mut draft.value, headers: &mut draft.headers, decimal_sign });
            encoded.map_err(|RowFault { column, reason }| Fault { column, ..Fault::new(reason) })?;
        }
        // Blocks grow with the body, so that a small request holds little memory.
        let block_bytes = self.input.len().min(BLOCK_BYTES_MAX);
        let mut keep = |bytes: &[u8]| {
            if self.block.capacity() < bytes.len() {
                self.block = BytesMut::with_capacity(bytes.len().max(block_bytes));
            }
            self.block.extend_from_slice(bytes);
            self.block.split().freeze()
        };
        let mut headers = Vec::with_capacity(self.headers.len() + usize::from(draft.timestamp.is_some()));
        let is_replaced = |common: &Header| draft.headers.iter().any(|own| own.name == common.name);
        headers.extend(self.headers.iter().filter(|common| !is_replaced(common)).cloned());
        if let Some(nanos) = draft.timestamp {
            headers.push(header(TIMESTAMP_HEADER, keep(itoa::Buffer::new().format(nanos).as_bytes())));
        }
        headers.append(&mut draft.headers);
        let message = Message { key: draft.has_key.then(|| keep(&draft.key)), value: keep(&draft.value), headers };
        let (bytes, limit) = (message.payload_bytes(), self.message_bytes_max);
        if bytes > limit {
            return Err(Fault::new(format!("the message has {bytes} bytes, the limit is {limit}")));
        }
        Ok(Row { message, partition: draft.partition })
    }

    fn bad_row(&mut self, Fault { column, reason, .. }: Fault, reach: Reach) -> BadRow {
        self.has_failed = reach != Reach::Row;
        BadRow { place: self.place_at(self.row_at), number: self.row_count, column, reason, reach }
    }

    fn place_at(&mut self, position: usize) -> InputLocation {
        match self.decoder {
            Some(_) => InputLocation::Line(self.lines.line_at(&self.input, position)),
            None => InputLocation::Byte(self.dropped + position as u64),
        }
    }
}

impl fmt::Debug for Parser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Parser").field("row_count", &self.row_count).finish_non_exhaustive()
    }
}

/// Whether a byte of UTF-8 is the first one of its character.
fn starts_character(byte: u8) -> bool {
    byte & 0xc0 != 0x80
}

fn header(name: &'static str, value: Bytes) -> Header {
    Header { name: Bytes::from_static(name.as_bytes()), value }
}

#[cfg(test)]
mod tests;
