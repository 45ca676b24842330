//! State on a log. A [`Machine`] is a table without clock, socket or randomness, whose records are in one partition of
//! an internal stream. A [`CoordinatorRuntime`] runs one machine for each such partition that this server leads.
//!
//! The coordinator runtime does all that is the same for every kind of state:
//!
//! - **Loading.** A new leader has every committed record, but may not know yet that it is committed. So nothing is
//!   answered before the log is committed and read up to the end that it had when the leadership began.
//! - **Fencing.** Records are stored only under the leadership in which they were made. An answer leaves only while
//!   the server's lease lasts.
//! - **Holding answers** until the records that they depend on are committed. Requests that come meanwhile share the
//!   next sync.
//! - **Records of others,** such as those of a restore. If a machine follows its log, a request sees every record that
//!   was committed before it.
//! - **Damage,** failed writes, timers, and telling operators of a full table.

mod machine;
mod runtime;
mod shard;
mod shared_tables;
mod slots;

pub use machine::{Effects, Machine, Millis, Refused, Ticket, WallClock};
pub use runtime::{CoordinatorError, CoordinatorRuntime, LedLog};
pub use shard::{Commit, Shard};
pub use shared_tables::{Holdings, SharedTable, SharedTables, TableUse, WARNING_PREFIX};
pub use slots::{Slot, Slots};
