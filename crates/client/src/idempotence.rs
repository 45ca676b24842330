//! Idempotent producers: the stamps by which a partition recognises a message that the client sends again.
//!
//! [`Sequences`](sequences::Sequences) has the rules for one partition. A [`Sequencer`] shares them between the parts
//! that send, and an [`Identity`] has the sequencers of one producer id. This module sends no messages itself.

mod describe;
mod identity;
mod losses;
mod sequencer;
mod sequences;

pub use describe::{PartitionProducers, ProducerInfo};
pub(crate) use identity::Identity;
pub(crate) use losses::Losses;
pub use losses::Lost;
pub(crate) use sequencer::{Objection, Repair, Sequencer};

#[cfg(test)]
mod tests;
