//! Works on the logs of a data directory without a server. [`LogSearch`] finds them.
//!
//! | tool | job |
//! |---|---|
//! | [`verify`] | checks every checksum, and what the next start of a server would find |
//! | [`count`] | counts messages, keys, bytes and codecs |
//! | [`Walk`] | visits the batches as they are stored |
//! | [`OpenedLog`] | reads the messages between two offsets or times |
//! | [`plan_repair`], [`repair`] | give up the messages that cannot be read |
//!
//! Only [`repair`] changes files. The other tools also work while a server uses the log, and do not take its changes
//! for damage. No tool prints anything.

mod error;
mod found_log;
mod journal;
mod keys;
mod messages;
mod moment;
mod opening;
mod progress;
mod repair;
mod search;
mod stats;
#[cfg(test)]
mod testing;
mod transactions;
mod undisturbed;
mod verify;
mod walk;

pub use error::ToolError;
pub use found_log::{FoundLog, LogName};
pub use keys::{KEY_VARIABLE, KeySources, VARIABLE_KEY_ID};
pub use messages::{Messages, OpenedLog, Point, Selection};
pub use opening::lock;
pub use progress::Progress;
pub use repair::{LostRange, Repair, plan_repair, repair};
pub use search::LogSearch;
pub use stats::{Contents, Stats, count};
pub use transactions::{TransactionCounts, Uncommitted};
pub use verify::{DamagedRange, Verdict, damaged_journal_files, verify};
pub use walk::Walk;
