//! The producers and message ids of a partition on this server. `liftbridge_replication::Producers` has the rule.
//!
//! `log_producers` keeps that state in step with the log and its file. `memory` bounds the states of all partitions
//! together. `agreed` has what the cluster's metadata says about producers, and `report` what operators see.

mod agreed;
mod batch_facts;
mod log_producers;
mod memory;
mod report;

pub use agreed::AgreedProducers;
pub(crate) use batch_facts::{hashed_ids, is_remembered};
pub(crate) use log_producers::LogProducers;
pub use memory::ProducerLimits;
pub(crate) use memory::{ProducerCensus, ProducerMemory};
pub use report::{ProducersQuery, ProducersReport};
