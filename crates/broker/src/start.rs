//! From an empty or existing data directory to a running server, and back to a stopped one.

mod begin;
mod directory_id;
mod feature_level;
mod foreign_directory;
mod founding;
mod identity;
mod join_cluster;
mod lost_logs;
mod open_metadata;
mod ready;
mod registration;
mod server_id;
mod shutdown;

pub use begin::Start;
pub(crate) use begin::begin_node;
pub use foreign_directory::check_data_directory;
