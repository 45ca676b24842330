//! What the world `tables` needs besides its rules: its sizes, a reader of tables, and planted faults.

mod fault;
mod reader;

use std::time::Duration;

pub(super) use fault::Saboteur;
pub use fault::TableFault;
use liftbridge_table_writer::WriterConfig;
pub(super) use reader::{FileRow, Reader, SnapshotView, TableView};

pub(super) const STREAM: &str = "readings";
/// The clocks begin so long before the end of a day.
pub(super) const UNTIL_MIDNIGHT: Duration = Duration::from_secs(12);
pub(super) const WRITERS: WriterConfig = WriterConfig { sweep_interval: Duration::from_secs(3), file_bytes_max: 3000 };
