//! Consumer groups of both kinds, and cursors. Nothing here has a clock, a socket or randomness.
//!
//! | room | job |
//! |---|---|
//! | [`cursors`] | the machine for `__cursors`: cursors, and the positions of Liftbridge's groups |
//! | [`members`] | which members of Liftbridge's groups are alive; who reads what is agreed in the metadata |
//! | [`kafka`] | the machine for `__kafka_groups`: members and offsets of Kafka's groups |
//! | [`view`] | members and positions of either kind, for operators and for measuring the lag |
//!
//! The two protocols and their stored forms are separate, because their clients rely on each.

mod copies;
pub mod cursors;
pub mod kafka;
pub mod members;
mod pending;
pub mod view;

pub use copies::PositionCopy;
pub use pending::{KeepsPositions, Transaction};
