//! The state that only a partition's own turns use.

use std::time::Duration;

use liftbridge_types::Offset;

use crate::errors::PublishError;
use crate::replica::Replica;
use crate::state::failure::Until;
use crate::state::metadata::PartitionMetadata;

/// State that only the partition's own turns use.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) state: State,
    pub(crate) metadata: PartitionMetadata,
    /// Where the log ended when this process first opened it.
    pub(crate) found_end: Option<Offset>,
    /// Whether the log was found to end before tombstones that other replicas may have removed.
    pub(crate) has_missed_tombstones: bool,
    pub(crate) schedule: Schedule,
}

/// Which duties are scheduled. Their reminders are not taken back, so a partition may get one that is out of date.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    /// When the next scheduled tick is due, in the clock's elapsed time.
    pub(crate) tick_at: Option<Duration>,
    /// When the next cleaning is due, if one is scheduled. Another one is scheduled only if it is due earlier.
    pub(crate) clean_due: Option<Duration>,
    /// Whether a reminder to sync is scheduled.
    pub(crate) sync_scheduled: bool,
    /// Whether a reminder to note the high watermark is scheduled.
    pub(crate) note_scheduled: bool,
    /// Whether a reminder to pause an idle partition is scheduled.
    pub(crate) pause_scheduled: bool,
    /// Since when there has been no publish, in the clock's elapsed time. Only for streams that pause idle partitions.
    pub(crate) idle_since: Duration,
}

/// The state a partition is in.
#[derive(Debug)]
pub(crate) enum State {
    /// The log is open, and this broker is one of the replicas.
    Open(Box<Replica>),
    /// The files are closed until the partition is resumed.
    Paused,
    /// Nothing can be stored: the storage failed, or the log must not be changed.
    Offline {
        /// What is wrong.
        reason: String,
        /// How long the partition stays offline.
        until: Until,
    },
    /// Other brokers keep the partition: there are no files of it here.
    Released,
    /// The partition was deleted, with its files.
    Deleted,
    /// The server is stopping.
    Stopped,
}

impl State {
    /// The error for a publish that finds the partition in this state.
    pub(crate) fn refusal(&self) -> PublishError {
        match self {
            // The partition is open, but another broker leads it.
            Self::Open(_) | Self::Released => PublishError::NotLeader,
            Self::Paused | Self::Deleted => PublishError::Closed,
            Self::Offline { reason, .. } => PublishError::Offline { reason: reason.clone() },
            Self::Stopped => PublishError::ShuttingDown,
        }
    }

    /// The open log with this broker's role; `None` in all other states.
    pub(crate) fn replica(&mut self) -> Option<&mut Replica> {
        if let Self::Open(replica) = self { Some(replica) } else { None }
    }
}
