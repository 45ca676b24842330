//! Kafka's groups. [`Groups`] is the machine for one partition of `__kafka_groups`. Its requests and codes are
//! those of Kafka's protocol, which defines every case by them.
//!
//! | part | files |
//! |---|---|
//! | classic groups, whose leader assigns | `joining`, `syncing` |
//! | the type `consumer`, where the coordinator assigns | `consumer`, `consumers`, `heartbeats`, `reconciling` |
//! | a change from one to the other | `converting`, `mixed` |
//! | the offsets of both | `offsets`, `pending_offsets`, `fencing` |
//! | the stored records, and their form for monitors | `record`, `consumer_offsets` |

#![allow(missing_docs, reason = "fields and requests have the names that Kafka's protocol gives them")]

mod consumer;
mod consumer_offsets;
mod consumers;
mod converting;
mod fencing;
mod group;
mod heartbeats;
mod joining;
mod mixed;
mod offsets;
mod operators;
mod owner_budget;
mod pending_offsets;
mod reconciling;
mod record;
mod rules;
mod state;
mod syncing;
#[cfg(test)]
mod tests;

pub use consumer::{Catalog, Consumer, Partition};
pub use consumer_offsets::{OffsetsReader, OffsetsRecord};
pub use consumers::Consumers;
pub use fencing::Committer;
pub use group::{Deferred, Group, Joiner, Member, Phase};
pub use heartbeats::{ConsumerHeartbeat, HeartbeatResult};
pub use offsets::METADATA_BYTES_MAX;
pub use operators::{
    KAFKA_GROUP_BYTES_MAX, KafkaGroup, KafkaGroupsError, KafkaMove, KafkaOffsetChange, KafkaOffsetChanges,
    MoveKafkaGroup, OffsetSource, partition_of_kafka_group,
};
pub use record::{Committed, KeptOffset, Profile, Protocol, Topic};
pub use rules::GroupRules;
pub use state::Groups;
