//! The listener for Kafka's clients. Topics are streams, and what one listener writes, every other one reads.
//!
//! | room | job |
//! |---|---|
//! | `listener`, `connection` | sockets, TLS, frames, the order of responses |
//! | `session` | one client: its login and its quotas |
//! | `calls` | one file for each family of requests |
//! | `groups` | the coordinator of classic groups |
//! | `topic_configs` | between Kafka's topic configs and the settings of streams |
//! | `failure` | the error code for each error of the broker and the gate |
//!
//! `docs/kafka.md` is the manual.

mod calls;
mod config;
mod connection;
mod context;
mod failure;
mod groups;
mod listener;
mod metrics;
mod requests;
mod session;
mod topic_configs;
mod topics;

pub use config::{CurrentTls, GroupRules, KafkaConfig, ListenerAddresses, TopicDefaults};
pub use groups::OffsetKeeper;
pub use listener::{BindError, KafkaListener};
