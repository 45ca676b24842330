//! What the Kafka listener needs besides the calls that all listeners share. Nothing here knows Kafka's wire format.

mod cluster;
mod group_log;
mod groups;
mod led_partition;

pub use cluster::{AdvertiseError, KafkaNode};
pub use group_log::{GroupLog, GroupLogError};
pub use led_partition::{LedPartition, NotLed};
