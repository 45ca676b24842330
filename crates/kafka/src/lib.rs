//! The listener for Kafka's clients. Topics are streams, and what one listener writes, every other one reads.
//!
//! | room | job |
//! |---|---|
//! | `listener`, `connection` | sockets, TLS, frames, the order of responses |
//! | `session` | one client: its login and its quotas |
//! | `supported_apis` | the requests and versions of each feature level |
//! | `calls` | one file for each family of requests |
//! | `coordinator` | the way to the groups, which the broker keeps |
//! | `share_groups` | the members and the sessions of share groups, which are only in memory |
//! | `topic_configs`, `group_configs` | between Kafka's configs and the settings of streams and queues |
//! | `name_pattern` | patterns of topics and of transactional ids, in the dialect of RE2 |
//! | `failure` | the error code for each error of the broker and the gate |
//!
//! `docs/kafka.md` is the manual.

mod calls;
mod config;
mod connection;
mod context;
mod coordinator;
mod failure;
mod group_configs;
mod listener;
mod metrics;
mod name_pattern;
mod requests;
mod session;
mod share_groups;
mod supported_apis;
mod topic_configs;
mod topics;

pub use config::{CurrentTls, KafkaConfig, ListenerAddresses, TopicDefaults};
pub use liftbridge_groups::kafka::GroupRules;
pub use listener::{BindError, KafkaListener};
