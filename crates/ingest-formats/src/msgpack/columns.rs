//! MessagePack with an array for each column, as Arc and Telegraf's `arc` output define it.
//!
//! A row needs the start of every column, so the body is held whole. Its rows are built one by one.

use super::to_json::{JsonWriter, Names};
use super::token::{Reader, Stop, Token, refuse_other_file};
use crate::WHOLE_BODY_BYTES_MAX;
use crate::bad_row::{Fault, Reach, shown};
use crate::syntax::{Draft, Input, Step, Syntax};

/// The most bytes of all rows. Each row repeats the names, so the rows can be far larger than the body.
const ROWS_BYTES_MAX: usize = 256 * 1024 * 1024;
/// The most members of a map that describes columns.
const MEMBERS_MAX: u32 = 16_384;

/// Reads columns. Positions count from the start of the body, because no step uses input up.
#[derive(Default)]
pub(crate) struct Columns {
    /// The position of the next map.
    next: usize,
    /// How many maps of an array at the top are still to come.
    elements_left: u32,
    /// The members of each row of the present map, and how many rows it still has.
    members: Vec<Member>,
    rows_left: u32,
    rows_bytes: usize,
    names: Names,
}

/// The positions of a name and of its value in the next row.
#[derive(Clone, Copy)]
struct Member {
    name: usize,
    value: usize,
    /// Otherwise the value is the same in every row.
    is_column: bool,
}

impl Columns {
    /// Goes on to the next map, or into the array of maps that comes next.
    fn begin_value(&mut self, bytes: &[u8]) -> Result<Step, Stop> {
        let mut reader = Reader { bytes, at: self.next };
        let (at, is_at_top) = (self.next, self.elements_left == 0);
        if is_at_top && let Some(count) = enter_list(&mut reader)? {
            (self.next, self.elements_left) = (reader.at, count);
            return Ok(Step::Passed(0));
        }
        let start = Reader { bytes, at };
        reader = start;
        reader.skip()?;
        (self.next, self.elements_left) = (reader.at, self.elements_left.saturating_sub(1));
        match self.begin_table(start) {
            Err(Stop::Bad(fault)) => Ok(Step::Bad { fault: *fault, at, used: 0, reach: Reach::Row }),
            begun => begun.map(|()| Step::Passed(0)),
        }
    }

    fn begin_table(&mut self, map: Reader<'_>) -> Result<(), Stop> {
        let at = |at| Reader { at, ..map };
        let mut members = members_of(map, "expected a map of columns")?;
        let named = |name: &[u8]| members.iter().position(|member| name_of(at(member.name)) == name);
        let is_array = |member: &Member| matches!(at(member.value).peek(), Ok(Token::Array(_)));
        let (columns, is_arc_row) = (named(b"columns"), named(b"fields").is_some() && !members.iter().all(is_array));
        let columns = match columns {
            Some(number) => members_of(at(members.remove(number).value), "`columns` must be a map")?,
            None if is_arc_row => {
                (self.members, self.rows_left) = (members, 1);
                return Ok(());
            }
            None => std::mem::take(&mut members),
        };
        let mut first: Option<(&[u8], u32)> = None;
        for column in columns {
            let (name, mut values) = (name_of(at(column.name)), at(column.value));
            let Token::Array(count) = values.token()? else {
                return Err(Fault::new("a column must be an array").in_column(name).into());
            };
            let (first_name, first_count) = *first.get_or_insert((name, count));
            if count != first_count {
                let reason = format!("it has {count} values, `{}` has {first_count}", shown(first_name));
                return Err(Fault::new(reason).in_column(name).into());
            }
            members.push(Member { name: column.name, value: values.at, is_column: true });
        }
        let (_, count) = first.ok_or_else(|| Fault::new("there are no columns"))?;
        (self.members, self.rows_left) = (members, count);
        Ok(())
    }

    fn write_row(&mut self, bytes: &[u8], draft: &mut Draft) -> Result<Step, Stop> {
        self.rows_left -= 1;
        let at =
            self.members.iter().find(|member| member.is_column).or(self.members.first()).map_or(0, |first| first.value);
        let mut row = JsonWriter::begin_row(&mut draft.value, &mut self.names);
        let mut built = Ok(());
        for member in &mut self.members {
            let start = Reader { bytes, at: member.value };
            let mut values = start;
            built = built.and_then(|()| row.member(Reader { bytes, at: member.name }.peek()?, &mut values));
            if member.is_column {
                if built.is_err() {
                    values = start;
                    values.skip()?;
                }
                member.value = values.at;
            }
        }
        let built = built.and_then(|()| row.end_row());
        // A bad row takes as long as a good one, so it counts, too.
        self.rows_bytes += draft.value.len().max(self.members.len());
        match built {
            _ if self.rows_bytes > ROWS_BYTES_MAX => Ok(too_large("the rows have more than 256 MiB", at)),
            Ok(()) => Ok(Step::Row { at, used: 0 }),
            Err(Stop::Bad(fault)) => Ok(Step::Bad { fault: *fault, at, used: 0, reach: Reach::Row }),
            Err(stop) => Err(stop),
        }
    }
}

impl Syntax for Columns {
    fn step(&mut self, input: Input<'_>, draft: &mut Draft) -> Step {
        if !input.is_last || (self.next == input.bytes.len() && self.elements_left == 0 && self.rows_left == 0) {
            return Step::Short;
        }
        if let Some(refusal) = (self.next == 0).then(|| refuse_other_file(input)).flatten() {
            return refusal;
        }
        let at = self.next;
        let step = if self.rows_left > 0 { self.write_row(input.bytes, draft) } else { self.begin_value(input.bytes) };
        step.unwrap_or_else(|stop| stop.into_fatal(input, at))
    }

    fn input_bytes_max(&self, _message_bytes_max: usize) -> usize {
        WHOLE_BODY_BYTES_MAX
    }

    fn too_long(&self, input: &[u8], _message_bytes_max: usize) -> Step {
        too_large("a body of columns has more than 16 MiB", input.len())
    }
}

fn too_large(reason: &str, at: usize) -> Step {
    Step::Bad { fault: Fault::new(format!("{reason}: send fewer rows at once")), at, used: 0, reach: Reach::Size }
}

/// Enters `[map, …]` or `{batch: [map, …]}`, and returns the number of maps. `None` for any other value.
fn enter_list(reader: &mut Reader<'_>) -> Result<Option<u32>, Stop> {
    let is_batch = match reader.token()? {
        Token::Array(count) => return Ok(Some(count)),
        Token::Map(1) => reader.token()? == Token::Text(b"batch"),
        _ => false,
    };
    Ok(match is_batch.then(|| reader.token()).transpose()? {
        // Otherwise it is a column with the name `batch`.
        Some(Token::Array(count)) if count == 0 || matches!(reader.peek()?, Token::Map(_)) => Some(count),
        _ => None,
    })
}

/// The members of a map. `otherwise` is the reason if the value is no map.
fn members_of(mut map: Reader<'_>, otherwise: &str) -> Result<Vec<Member>, Stop> {
    let Token::Map(count) = map.token()? else { return Err(Fault::new(otherwise).into()) };
    if count > MEMBERS_MAX {
        return Err(Fault::new(format!("there are more than {MEMBERS_MAX} columns")).into());
    }
    let member = |_| {
        let name = map.at;
        map.skip()?;
        let value = map.at;
        map.skip()?;
        Ok(Member { name, value, is_column: false })
    };
    (0..count).map(member).collect()
}

/// The text of a name. Empty if it is of another type.
fn name_of(name: Reader<'_>) -> &[u8] {
    if let Ok(Token::Text(text) | Token::Binary(text)) = name.peek() { text } else { &[] }
}
