//! From the log to a subscriber.

mod batch_reads;
mod both_tiers;
mod delivery;
mod position;
mod read_budget;
mod subscribing;
mod subscription;
mod tail_budget;

pub(crate) use batch_reads::TimeNotes;
pub use batch_reads::{ReadBatches, ReadFailure};
#[cfg(test)]
pub(crate) use delivery::READ_BYTES_MODEST;
pub use delivery::{record_bytes, record_copy, record_memory_bytes};
pub(crate) use read_budget::ReadBudget;
pub use subscription::Subscription;
pub(crate) use tail_budget::{TailBudget, TailShare};
