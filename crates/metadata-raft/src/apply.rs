//! What each command does to the committed state, and when it is rejected. Each file handles the commands for one
//! kind of object.

mod activity;
mod archive;
mod brokers;
mod disks;
mod groups;
#[cfg(test)]
mod happenings;
mod housekeeping;
mod internal_streams;
mod jetstream;
mod legacy_placement;
mod links;
mod membership;
mod moves;
mod operations;
mod partitions;
mod producers;
mod queues;
mod removal;
mod replicas;
mod streams;
mod tables;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use activity::activity_of_consumer;
pub use membership::MembershipChange;
pub(crate) use moves::can_start_moves;
