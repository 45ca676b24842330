//! The coordinator of Kafka's classic groups.
//!
//! [`Groups`] is the core: all groups of one partition of `__kafka_groups`, without a clock, a socket or randomness. It
//! changes its state at once, and lists the records that make the change durable. The [`Coordinator`] writes them, and
//! holds every answer back until all records before it are committed. If a write fails, it drops the state and reads
//! the log again. So no client learns of a state that the next coordinator does not have.

mod coordinator;
mod group;
mod joining;
mod offsets;
mod operators;
mod record;
mod room;
mod shard;
mod state;
mod syncing;
#[cfg(test)]
mod tests;

pub(crate) use coordinator::Coordinator;
pub(crate) use group::{Deferred, Group, Joiner, Phase};
pub(crate) use offsets::{KeptOffset, METADATA_BYTES_MAX};
pub use operators::OffsetKeeper;
pub(crate) use record::Committed;
pub(crate) use state::Committer;
