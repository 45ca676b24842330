//! Reads the data directories of stopped Go servers, version 1.0 and later. It never writes to them.
//!
//! [`GoCluster::open`] finds the streams and their settings. [`GoCluster::partition`] chooses the best copy of a
//! partition, and [`GoPartition::batches`] turns its messages into batches with the same offsets and times.
//! A [`Source`] does both for all partitions of a stream.

mod bolt;
mod cluster;
mod encryption;
mod error;
mod log_file;
mod metadata;
mod partition;
mod raft_log;
mod source;
#[cfg(test)]
mod tests;

pub use cluster::{GoCluster, GoCursor, GoStream};
pub use encryption::GoKey;
pub use error::GoError;
pub use partition::{Batches, GoPartition, Reading, Tally};
pub use source::Source;
