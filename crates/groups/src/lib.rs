//! Consumer groups of both kinds, and cursors. Nothing here has a clock, a socket or randomness.
//!
//! | module | job |
//! |---|---|
//! | [`cursors`] | the machine for `__cursors`: cursors, and the positions of Liftbridge's groups |
//! | [`members`] | which members of Liftbridge's groups are alive; who reads what is agreed in the metadata |
//! | [`kafka`] | the machine for `__kafka_groups`: members and offsets of Kafka's groups |
//! | [`view`] | members and positions of either kind, for operators and for measuring the lag |
//!
//! The two protocols and their stored forms are separate, because their clients rely on each.
//!
//! For Liftbridge's own groups, who is in a group and who reads what is agreed on: `metadata-raft/assignment` shares
//! the partitions out. The coordinator hears the members and has the silent ones put out (`groups/members`). A
//! partition's leader lets only the assigned member read (`broker/read/groups`). Positions are cursors, in `__cursors`
//! (`groups/cursors`).
//!
//! Kafka's groups keep members and offsets in `__kafka_groups` (`groups/kafka`). Every server coordinates those of the
//! partitions that it leads, even without a Kafka listener, so restores and operators always reach them.
//!
//! # Invariants
//!
//! - An answer includes everything that was committed before the question, and waits until the records that it depends
//!   on are committed.
//! - A machine that is loading answers nothing, so no client hears "no offset" by mistake. Nor does one while a restore
//!   still brings positions.
//! - A consumer group's positions never go back by what its members commit. They never apply to another stream of the
//!   same name.
//! - Each entry of a table that all users fill counts for one owner, and only growth is refused. `shared_tables` shows
//!   full tables to operators.

mod copies;
pub mod cursors;
pub mod kafka;
pub mod members;
mod outputs;
mod pending;
pub mod view;

pub use copies::{CopiedPosition, PositionCopy};
pub use outputs::OutputIds;
pub use pending::{KeepsPositions, Transaction};
