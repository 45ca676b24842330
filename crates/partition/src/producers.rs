//! The producers and message ids of a partition on this server. `liftbridge_replication::Producers` has the rule.
//!
//! `memory` bounds the states of all partitions together. `agreed` has what the cluster's metadata says about
//! producers, and `report` what operators see. `state/log_producers` keeps a state in step with its log.

mod agreed;
mod batch_facts;
mod memory;
mod owners;
mod report;

pub use agreed::AgreedProducers;
pub(crate) use batch_facts::{hashed_ids, stored_batch, stored_stamp};
pub(crate) use memory::{HeldProducers, ProducerCensus, ProducerMemory};
pub use memory::{ProducerLimits, ProducerMemoryUse};
pub use report::{ProducersQuery, ProducersReport};
