//! MessagePack, by rows or by columns. Each row becomes a JSON object.

mod columns;
mod rows;
#[cfg(test)]
mod tests;
mod to_json;
mod token;

pub(crate) use columns::Columns;
pub(crate) use rows::Rows;
