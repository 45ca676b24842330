//! What the Kafka listener needs besides the calls that all listeners share. Nothing here knows Kafka's wire format.

mod cluster;
mod groups;
mod mirrors;

pub use cluster::{AdvertiseError, KafkaNode};
