//! MessagePack with a map for each row: maps one after the other, arrays of maps, and the events of Fluent Bit.

use super::to_json::{JsonWriter, Names, timestamp};
use super::token::{Reader, Stop, Token, refuse_other_file};
use crate::bad_row::Fault;
use crate::syntax::{Draft, Input, Step, Syntax};

/// The extension type of Fluent Bit's times: seconds and nanoseconds, 4 bytes each.
const EVENT_TIME: i8 = 0;
const NANOS_PER_SECOND: i64 = 1_000_000_000;

/// Reads rows.
#[derive(Default)]
pub(crate) struct Rows {
    has_begun: bool,
    /// How many rows of an array at the top are still to come.
    elements_left: u32,
    names: Names,
}

impl Rows {
    fn write_row(&mut self, reader: &mut Reader<'_>, draft: &mut Draft) -> Result<(), Stop> {
        let mut metadata = None;
        if is_event(*reader)? {
            reader.token()?;
            let has_metadata = reader.peek()? == Token::Array(2);
            if has_metadata {
                reader.token()?;
            }
            draft.timestamp =
                Some(event_nanos(reader.token()?).ok_or_else(|| Fault::new("the event's time is out of range"))?);
            if has_metadata {
                metadata = (!matches!(reader.peek()?, Token::Map(0) | Token::Nil)).then_some(*reader);
                reader.skip()?;
            }
        }
        let Token::Map(count) = reader.token()? else { return Err(Fault::new("a row must be a map").into()) };
        let mut row = JsonWriter::begin_row(&mut draft.value, &mut self.names);
        row.members(count, reader)?;
        if let Some(mut metadata) = metadata {
            row.member(Token::Text(b"_metadata"), &mut metadata)?;
        }
        row.end_row()
    }

    fn read(&mut self, start: Reader<'_>, draft: &mut Draft) -> Result<Step, Stop> {
        let mut reader = start;
        if let Token::Array(count) = start.peek()?
            && self.elements_left == 0
            && !is_event(start)?
        {
            reader.token()?;
            self.elements_left = count;
            return Ok(Step::Passed(reader.at));
        }
        let built = match self.write_row(&mut reader, draft) {
            Ok(()) => Ok(()),
            Err(Stop::Bad(fault)) => {
                reader = start;
                reader.skip()?;
                Err(*fault)
            }
            Err(stop) => return Err(stop),
        };
        self.elements_left = self.elements_left.saturating_sub(1);
        Ok(Step::row(built, reader.at))
    }
}

impl Syntax for Rows {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        if let Some(refusal) = (!self.has_begun).then(|| refuse_other_file(input)).flatten() {
            return refusal;
        }
        self.has_begun = true;
        if input.bytes.is_empty() && self.elements_left == 0 {
            return Step::Short;
        }
        self.read(Reader { bytes: input.bytes, at: 0 }, draft).unwrap_or_else(|stop| stop.into_fatal(input, 0))
    }
}

/// Whether the next value is `[time, map]` or `[[time, metadata], map]`.
fn is_event(mut reader: Reader<'_>) -> Result<bool, Stop> {
    if reader.token()? != Token::Array(2) {
        return Ok(false);
    }
    let mut time = reader;
    if time.peek()? == Token::Array(2) {
        time.token()?;
    }
    if !matches!(time.token()?, Token::Unsigned(_) | Token::Signed(_) | Token::Float64(_) | Token::Extension(..)) {
        return Ok(false);
    }
    reader.skip()?;
    Ok(matches!(reader.token()?, Token::Map(_)))
}

/// The time of an event in nanoseconds since 1970.
fn event_nanos(time: Token<'_>) -> Option<i64> {
    let (seconds, nanos) = match time {
        Token::Unsigned(seconds) => (i64::try_from(seconds).ok()?, 0),
        Token::Signed(seconds) => (seconds, 0),
        Token::Float64(seconds) => {
            return i64::try_from(std::time::Duration::try_from_secs_f64(seconds).ok()?.as_nanos()).ok();
        }
        Token::Extension(EVENT_TIME, data) if data.len() == 8 => {
            (u32::from_be_bytes(*data.first_chunk()?).into(), u32::from_be_bytes(*data.last_chunk()?))
        }
        Token::Extension(kind, data) => timestamp(kind, data)?,
        _ => return None,
    };
    seconds.checked_mul(NANOS_PER_SECOND)?.checked_add(nanos.into())
}
