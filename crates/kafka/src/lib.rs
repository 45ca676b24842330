//! The listener for Kafka's clients. Topics are streams, and what one listener writes, every other one reads.
//!
//! | module | job |
//! |---|---|
//! | `listener`, `connection` | sockets, TLS, frames, the order of responses |
//! | `session` | one client: its login and its quotas |
//! | `supported_apis` | the requests and versions of each feature level |
//! | `calls` | one file for each family of requests |
//! | `coordinator` | the way to the groups, which the broker keeps |
//! | `offsets_view` | the topic `__consumer_offsets` |
//! | `share_groups` | the members and the sessions of share groups, which are only in memory |
//! | `topic_configs`, `group_configs` | between Kafka's configs and the settings of streams and queues |
//! | `topic_ids`, `epochs`, `gaps`, `ahead` | what makes a mirror and its source one topic for a client that moves |
//! | `name_pattern` | patterns of topics and of transactional ids, in the dialect of RE2 |
//! | `failure` | the error code for each error of the broker and the gate |
//!
//! `docs/kafka.md` is the manual.
//!
//! # One Kafka request
//!
//! `kafka/connection` reads a frame, `session` knows its client, and `calls` has the code for each request. A
//! producer's section is stored behind our header. `commitlog/batch/kafka_body` gives it 17 new bytes for a fetch, and
//! converts our own records. The socket gets the sections without a copy. The bridge needs no call of its own: the
//! listener takes a batch with the leader epoch `COPY_EPOCH` for a copy.
//!
//! # Invariants
//!
//! - Responses leave in the order of their requests, and the batches of one connection are appended in that order.
//! - A batch is a repetition only if its first and last sequence are those of one stored batch.
//! - A consumer gets a producer's records byte for byte, unless compaction has removed some of them.
//! - Only a leader that is certain of its log answers "out of range".

mod ahead;
mod calls;
mod config;
mod connection;
mod context;
mod coordinator;
mod epochs;
mod failure;
mod gaps;
mod group_configs;
mod listener;
mod metrics;
mod name_pattern;
mod offsets_view;
mod requests;
mod session;
mod share_groups;
mod supported_apis;
mod topic_configs;
mod topic_ids;
mod topics;

pub use config::{KafkaConfig, ListenerAddresses, TopicDefaults};
pub use liftbridge_groups::kafka::GroupRules;
pub use liftbridge_listener_core::CurrentTls;
pub use listener::{BindError, KafkaListener};
