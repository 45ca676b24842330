//! From the log to a client. `reader` gets batches from every tier, and `visibility` decides what a client sees.

mod batch_reads;
mod both_tiers;
mod delivery;
mod empty_end;
mod indexed;
mod position;
mod read_ahead;
mod read_budget;
mod reader;
mod single_batches;
mod subscribing;
mod subscription;
mod tail_budget;
mod visibility;

pub use batch_reads::{ReadBatches, ReadContent, ReadOutcome, WaitingRead};
#[cfg(test)]
pub(crate) use delivery::READ_BYTES_MODEST;
pub use delivery::{record_bytes, record_copy, record_memory_bytes};
pub use read_ahead::{PlannedRead, ReadAhead};
pub(crate) use read_budget::ReadBudget;
pub use reader::ReadFailure;
pub use subscription::Subscription;
pub(crate) use tail_budget::{TailBudget, TailShare};
pub(crate) use visibility::tombstones_from;
