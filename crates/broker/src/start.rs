//! From an empty or existing data directory to a running server, and back to a stopped one.

mod begin;
pub(crate) mod directories;
mod directory_id;
mod feature_level;
mod foreign_directory;
mod founding;
mod identity;
mod join_cluster;
mod lifecycle;
mod lost_logs;
mod readiness;
mod ready;
mod registration;
mod server_id;
mod shutdown;

pub use begin::Start;
pub use foreign_directory::check_data_directory;
pub(crate) use join_cluster::request_of;
pub(crate) use lifecycle::Lifecycle;
pub(crate) use lost_logs::LostLogs;
pub(crate) use readiness::Readiness;
