//! Chooses partitions of a stream for an operation.

use liftbridge_types::PartitionId;

/// The partitions of a stream that an operation applies to.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Partitions {
    /// All of them.
    #[default]
    All,
    /// These partitions.
    Only(Vec<PartitionId>),
}
