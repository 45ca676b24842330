//! Keeps Iceberg tables up to date with their streams. Each server runs one *writer* for each table that the broker
//! gives it. `liftbridge-tables` has the formats, and `docs/internals/iceberg.md` the reasons.
//!
//! | module | job |
//! |---|---|
//! | `rules` | where a table goes on reading, which files are joined, which objects may go; no I/O |
//! | `objects`, `tenure` | reads a table's objects; names, uploads and commits new ones under one epoch |
//! | `converting`, `round` | turns new messages into files, and appends them |
//! | `upkeep`, `sweep` | joins small files, drops old days and snapshots; deletes what no snapshot needs |
//! | `writer`, `supervisor` | the timers and troubles of one table; starts and stops the writers |
//!
//! # Invariants
//!
//! - One `metadata.json` has the rows and the offsets after them, and one commit in the cluster's metadata makes it the
//!   table. So a message is a row exactly once, wherever a writer stops.
//! - A writer keeps nothing of a table between two commits. Each change begins with the committed `metadata.json`.
//! - A writer that does not know whether it has committed begins a new epoch, which settles that.
//! - No object is written twice, and an object that no committed snapshot needs is never needed again.

mod converting;
mod objects;
mod round;
mod rules;
mod shared;
mod supervisor;
mod sweep;
mod tenure;
mod trouble;
mod upkeep;
mod writer;

pub use rules::state::{Position, TableState};
pub use shared::WriterConfig;
pub use supervisor::TableWriters;
