//! Which state a partition is in (open, paused, offline, released), and what readers see of it.

mod auto_pause;
mod begin;
mod described_message;
mod failure;
pub(crate) mod index_file;
pub(crate) mod indexing;
mod lifecycle;
mod log_producers;
mod metadata;
mod offline;
mod open_log;
mod opening;
mod partition_core;
mod published_state;
mod released;
mod status;

pub(crate) use failure::{LogFailed, Until};
pub(crate) use log_producers::LogProducers;
pub(crate) use metadata::{PartitionMetadata, joined};
pub(crate) use open_log::{OpenLog, SyncUnderWay, refusal_for, stable_end};
pub(crate) use partition_core::{Core, Schedule, State};
pub use published_state::{PublishedState, StateSnapshot};
pub use status::{PartitionStatus, RunState};
