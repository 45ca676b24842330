//! Measurements of the log, the broker and the whole server. Most results are ratios to a reference from the same
//! run.
//!
//! An absolute number says more about the machine than about the code. So nearly every measurement has a reference:
//! the least work that is possible with the same bytes, on the same disk, at almost the same time. This crate also
//! defines the bounds that the results have to keep.

mod builds;
mod cluster;
mod compaction;
mod cursors;
mod directory;
mod figures;
pub mod file_receiver;
mod go_program;
mod groups;
mod grpc;
mod history;
mod idempotence;
mod idle;
pub mod least_server;
mod links;
mod log;
mod markdown;
mod misbehaving;
mod moves;
mod mqtt;
mod nats;
mod neighbours;
pub mod noop_server;
mod partition_files;
mod planner;
mod process;
mod publish;
mod queues;
mod recovery;
mod scale;
mod schemas;
mod sizing;
mod stored_forms;
mod subjects;
mod table;
mod versus;
mod waits;

pub use builds::measure as measure_builds;
pub use cluster::measure as measure_cluster;
pub use compaction::measure as measure_compaction;
pub use cursors::measure as measure_cursors;
pub use groups::measure as measure_groups;
pub use grpc::measure as measure_grpc;
pub use history::measure as measure_history;
pub use idempotence::measure as measure_idempotence;
pub use idle::measure as measure_idle;
pub use links::measure as measure_links;
pub use log::measure as measure_log;
pub use misbehaving::measure as measure_misbehaving;
pub use moves::measure as measure_moves;
pub use mqtt::measure as measure_mqtt;
pub use nats::measure as measure_nats;
pub use neighbours::{NeighboursArguments, Report as NeighboursReport, measure as measure_neighbours};
pub use planner::measure as measure_planner;
pub use publish::measure as measure_publish;
pub use queues::measure as measure_queues;
pub use recovery::measure as measure_recovery;
pub use scale::Scale;
pub use schemas::measure as measure_schemas;
pub use sizing::{Report as SizingReport, SizingArguments, measure as measure_sizing};
pub use stored_forms::measure as measure_stored_forms;
pub use subjects::measure as measure_subjects;
pub use table::Table;
pub use versus::{Report as VersusReport, VersusArguments, measure as measure_versus};

/// The reason why a measurement failed. The program can only report it.
pub type Failure = Box<dyn std::error::Error + Send + Sync>;
