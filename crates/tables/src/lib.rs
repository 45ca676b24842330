//! Writes the messages of a stream as Parquet files, into the folder of an export or for an [Iceberg](iceberg) table.
//! It knows no client and no server.
//!
//! | part | job |
//! |---|---|
//! | [`Table`] | takes the rows of one partition after the other, and decides when a file ends |
//! | `layout` | the columns for the fields of messages; it only grows |
//! | `evolution`, `routes` | fit those columns to each version of a schema, and lead its values into them |
//! | `renames` | keeps a renamed field in its column |
//! | `columns`, `cell` | turn JSON into Parquet's values and levels |
//! | `file`, `folder` | a file that appears when it is complete, and the position that the names of the files are |
//!
//! No message is skipped. What does not fit its column is kept as JSON in the column `_rest`.

mod cell;
mod columns;
mod description;
mod error;
mod evolution;
mod field_ids;
mod file;
mod folder;
pub mod iceberg;
mod layout;
mod names;
mod options;
mod renames;
mod routes;
mod row;
mod table;
#[cfg(test)]
mod tests;
mod widening;

pub use error::TableError;
pub use options::{TableOptions, TimesOfDay};
pub use renames::Renamed;
pub use row::{Content, Row};
pub use table::{FinishedFile, Source, Table};
