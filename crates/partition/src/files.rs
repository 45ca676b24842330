//! Small files in the data directory besides the logs, and the resources that a server runs out of.

pub mod clean_stop;
mod doubted_logs;
mod kept_copies;
mod known_logs;
pub mod one_line_file;
mod place;
mod shortages;

pub use clean_stop::Missing;
pub(crate) use clean_stop::UnsyncedStreams;
pub use doubted_logs::DoubtedLogs;
pub use kept_copies::KeptCopy;
pub use known_logs::{KnownLogs, LogKey};
pub use one_line_file::Line;
pub use place::place_of;
pub use shortages::ServerShortage;
pub(crate) use shortages::{FREE_INODES_MIN, FileShortages};
