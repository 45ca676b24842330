//! Kafka's classic groups. [`Groups`] is the machine for one partition of `__kafka_groups`. Its requests and codes are
//! those of Kafka's protocol, which defines every case by them.

#![allow(missing_docs, reason = "fields and requests have the names that Kafka's protocol gives them")]

mod group;
mod joining;
mod offsets;
mod operators;
mod record;
mod room;
mod rules;
mod state;
mod syncing;
#[cfg(test)]
mod tests;

pub use group::{Deferred, Group, Joiner, Member, Phase};
pub use offsets::{KeptOffset, METADATA_BYTES_MAX};
pub use operators::{
    KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupsError, KafkaMove, KafkaOffsetChange, KafkaOffsetChanges,
    MoveKafkaGroup, partition_of_kafka_group,
};
pub use record::Committed;
pub use rules::GroupRules;
pub use state::{Committer, Groups};
