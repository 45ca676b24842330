//! Changes of streams that clients ask for: creating, altering, pausing, resuming and deleting them.

mod add_partitions;
mod change_streams;
mod new_replicas;
mod resume_all;
mod setting_rules;

pub(crate) use change_streams::check_minimum;

pub use new_replicas::REPLICAS_DEFAULT;
