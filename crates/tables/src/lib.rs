//! Writes the messages of a stream as Parquet files into a folder. It knows no client and no server.
//!
//! | part | job |
//! |---|---|
//! | [`Table`] | takes the rows of one partition after the other, and decides when a file ends |
//! | `layout` | the columns for the fields of messages; it only grows |
//! | `columns`, `cell` | turn JSON into Parquet's values and levels |
//! | `file`, `folder` | a file that appears when it is complete, and the position that the names of the files are |
//!
//! No message is skipped. What does not fit its column is kept as JSON in the column `_rest`.

mod cell;
mod columns;
mod error;
mod file;
mod folder;
mod layout;
mod row;
mod table;
#[cfg(test)]
mod tests;

pub use error::TableError;
pub use row::{Content, Row};
pub use table::{FinishedFile, Source, Table};
