//! The audit log: records in hash-chained files. `docs/audit.md` is the manual.
//!
//! | module | job |
//! |---|---|
//! | `log` | the handle that requests use; it never waits for a disk |
//! | `merging`, `counters` | many equal events in one record |
//! | `queue`, `writer` | the records that wait, and the thread that writes them |
//! | `file_sink`, `directory` | the open file; the names and the retention of files |
//! | `reader`, `backlog`, `stdout` | copies, which read the files and so cannot delay them |
//! | `event`, `chain`, `record` | how a line is written, linked and read |
//! | `verify`, `ocsf` | what `liftbridge-admin audit` does with lines |

mod backlog;
mod chain;
mod config;
mod counters;
mod directory;
mod event;
mod file_sink;
mod log;
mod merging;
mod ocsf;
mod queue;
mod reader;
mod record;
mod stdout;
#[cfg(test)]
mod tests;
mod verify;
mod writer;

pub use backlog::Backlog;
pub use config::{AuditConfig, Class, Enabled};
pub use counters::Counter;
pub use directory::{FileError, files_in};
pub use event::{Actor, Event};
pub use log::{AuditLog, ConfirmedTime};
pub use merging::CLIENT_RECORDS_MAX;
pub use ocsf::to_ocsf;
pub use reader::Reader;
pub use record::Record;
pub use verify::{Break, Summary, Verifier, VerifyError};
