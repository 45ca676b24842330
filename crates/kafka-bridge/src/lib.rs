//! Copies topics from one cluster to another. Both are reached by Kafka's protocol, so each can be Kafka or Liftbridge.
//!
//! The process keeps nothing of its own and can be killed at any time. Its position is in the target cluster.
//!
//! - A *mirror* keeps the offsets of its source, so the end of its log is the position. Only Liftbridge has mirrors.
//! - For every other target, the bridge first notes which records and which sequence the next batch has, and then
//!   sends it. After a restart it sends that batch again, and the target recognises it.
//!
//! `docs/kafka-bridge.md` is the manual.

mod bridge;
mod checkpoint;
mod client;
mod copying;
mod group_offsets;
mod lease;
mod options;
mod progress;
mod topics;
mod trouble;

pub use bridge::run;
pub use client::{ClientSettings, Cluster, InvalidSettings};
pub use options::{BridgeOptions, Event, Until};
pub use trouble::Trouble;
