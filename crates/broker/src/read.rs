//! Reading: subscriptions, single reads, consumer groups and cursors.

mod cursors;
mod epoch_end;
mod fetch;
mod groups;
mod key_check;
mod led_partition;
mod seek;
mod subscribe;
mod subscription;

pub(crate) use cursors::{KeptPositions, make_cursors_stream};
pub use groups::{JoinGroupError, LeaveGroupError, ReportCoordinatorError};
pub(crate) use groups::{put_out_the_silent, tell_of_the_unread};
pub use led_partition::{LedPartition, NotLed};
pub(crate) use seek::{CurrentPositions, ReaderKind, Seek, chosen_partitions};
pub use seek::{PartitionMove, SeekMode};
pub use subscription::Subscription;
