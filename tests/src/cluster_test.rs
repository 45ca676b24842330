//! Runs real servers as one cluster under load, and causes faults on a schedule that follows from a seed. Then
//! reads everything back from every replica.
//!
//! The test checks these promises: no message acknowledged under `ALL` is lost or changed, all replicas have the
//! same records, messages that a consumer has read stay, and a consumer group processes all messages. Messages
//! with a stamp or a message id are stored once and in order, however often they are sent. A job with transactions
//! (`copy_job`) copies each message once. Each acknowledged MQTT message (`mqtt`) reaches each session.
//!
//! These parts do not depend on each other: the faults (`fault`, `network`, `disk`), the publishers (`workload`), the
//! readers (`readers`, `kafka_readers`, `group`, `read_back`), the archive (`tiering`) and the rules (`checker`).

mod checker;
mod copy_job;
mod disk;
mod fault;
mod go_client;
mod group;
mod hurt;
mod judge;
mod kafka;
mod kafka_readers;
mod ledger;
mod message_id;
mod mqtt;
mod network;
mod node;
mod nodes;
mod plan;
mod raw_copy;
mod read_back;
mod readers;
mod report;
mod run;
mod schedule;
mod tiering;
mod view;
mod weather;
mod workload;

use std::fmt;

pub use fault::Fault;
pub use plan::{Plan, Scenario, Storage};
pub use report::Report;
pub use run::run;

/// Why a run could not be carried out: one line, or the last lines of a server's log.
#[derive(Debug)]
pub struct Failure(pub String);

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Failure {
    fn new(what: impl fmt::Display, why: impl fmt::Display) -> Self {
        Self(format!("{what}: {why}"))
    }
}
