//! MessagePack, by rows or by columns. Each row becomes a JSON object.

mod columns;
mod rows;
#[cfg(test)]
mod tests;
mod to_json;
mod token;

pub(crate) use columns::Columns;
pub(crate) use rows::Rows;

use to_json::{JsonWriter, Names};
use token::{Reader, Token};

/// The JSON of a value that is exactly one map of MessagePack. An empty map does not count: it is a single byte.
pub fn msgpack_as_json(bytes: &[u8]) -> Option<String> {
    let mut reader = Reader { bytes, at: 0 };
    let Ok(Token::Map(count @ 1..)) = reader.token() else { return None };
    let (mut json, mut names) = (Vec::new(), Names::default());
    let mut row = JsonWriter::begin_row(&mut json, &mut names);
    row.members(count, &mut reader).and_then(|()| row.end_row()).ok()?;
    String::from_utf8(json).ok().filter(|_| reader.at == bytes.len())
}
