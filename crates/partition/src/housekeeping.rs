//! Regular work on a log: retention, compaction, search for damage, keys.

mod begin_at;
mod chores;
mod clock_trouble;
mod compacting;
mod compaction_pass;
mod keys;
mod local_retention;
mod log_options;
mod maintenance;
mod pace;
mod removed_messages;
mod remover;
mod scrubbing;
mod trimming;

pub(crate) use begin_at::begin_at;
pub(crate) use clock_trouble::ClockWarning;
pub(crate) use compaction_pass::CompactionPass;
pub use keys::{ChangeKeys, PartitionKeys};
pub(crate) use keys::{KeysReply, look_at_keys};
pub use log_options::retention_limits;
pub(crate) use maintenance::{FileRemoval, LogMaintenance};
pub use pace::Pace;
pub(crate) use remover::Remover;
pub(crate) use scrubbing::ScrubPass;
