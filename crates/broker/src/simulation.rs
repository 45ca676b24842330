//! A broker's partitions without threads, for simulations that control the time.

mod stepped_partitions;

pub use stepped_partitions::{PartitionSight, SteppedPartitions, partition_directory};
