//! A broker's partitions without threads, for simulations that control the time.

mod probe;
mod stepped_partitions;

pub use probe::{Probe, ReplicaProbe, is_removal};
pub use stepped_partitions::{PartitionSight, SteppedPartitions, partition_directory};
