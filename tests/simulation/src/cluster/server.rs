//! A machine: its volume, its clock, and its process while there is one.

use std::cell::Cell;
use std::time::Duration;

use liftbridge_commitlog::FaultyVolume;
use liftbridge_metadata_raft::{ClusterState, DirectoryId, LogIndex};
use liftbridge_types::Timestamp;

use super::outbox::Power;
use super::process::{Process, Time};
use super::settings::Settings;

/// The time at which every run begins, by a right clock: 2026-07-01. Logs trust the times of records only after
/// 2025.
pub(super) const BEGINNING: Timestamp = Timestamp::from_nanos(1_782_864_000_000_000_000);

/// A machine.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) number: u64,
    pub(super) power: Power,
    /// How many disks it has had.
    pub(super) disks: u64,
    /// The id of its present data directory, once the cluster has registered it.
    pub(super) directory: Option<DirectoryId>,
    pub(super) process: Option<Process>,
    /// Whether its process is frozen.
    pub(super) paused: bool,
    /// The normal deviation of its clock, and the error while the clock is wrong, both in nanoseconds.
    pub(super) clock_off: i64,
    pub(super) clock_error: i64,
    /// The latest time at which a planned power cut takes effect.
    pub(super) power_fails_at: Option<Duration>,
    /// Whether its old entry in the cluster, with another disk, still has to be removed.
    pub(super) is_to_be_removed: bool,
    /// Whether the cluster has expelled it with its present disk.
    pub(super) expelled: bool,
    /// Whether its volume may lack space or file descriptors.
    pub(super) is_short: Cell<bool>,
    pub(super) settings: Settings,
}

impl Server {
    pub(super) fn new(number: u64, volume_seed: u64, settings: Settings) -> Self {
        Self {
            number,
            power: Power::new(FaultyVolume::new(volume_seed)),
            disks: 1,
            directory: None,
            process: None,
            paused: false,
            clock_off: 0,
            clock_error: 0,
            power_fails_at: None,
            is_to_be_removed: false,
            expelled: false,
            is_short: Cell::new(false),
            settings,
        }
    }

    /// What its clocks show.
    pub(super) fn time(&self, now: Duration) -> Time {
        Time { now, wall: self.wall(now) }
    }

    /// The time that its clock shows.
    pub(super) fn wall(&self, now: Duration) -> Timestamp {
        let since = i64::try_from(now.as_nanos()).expect("runs are short");
        let beginning =
            if self.settings.has_tables { BEGINNING.minus(super::tables::UNTIL_MIDNIGHT) } else { BEGINNING };
        Timestamp::from_nanos(beginning.as_nanos() + since + self.clock_off + self.clock_error)
    }

    /// The index up to which it has applied the metadata.
    pub(super) fn applied(&self) -> LogIndex {
        self.process.as_ref().map_or(LogIndex::default(), Process::applied)
    }

    /// Whether its process runs and is not frozen.
    pub(super) fn is_moving(&self) -> bool {
        self.process.is_some() && !self.paused
    }

    /// Whether it takes the requests of clients.
    pub(super) fn serves(&self) -> bool {
        !self.paused && self.process.as_ref().is_some_and(Process::serves)
    }

    /// The metadata that its process knows.
    pub(super) fn state(&self) -> Option<ClusterState> {
        self.process.as_ref().and_then(Process::state)
    }

    pub(super) fn has_hung_disk(&self) -> bool {
        self.process.as_ref().and_then(Process::blocked).is_some()
    }

    pub(super) fn fill_volume(&self, free_bytes: u64) {
        self.is_short.set(true);
        self.power.volume.limit_free_bytes(Some(free_bytes));
    }

    /// Ends all planned faults of its volume.
    pub(super) fn mend_volume(&self) {
        self.is_short.set(false);
        self.power.volume.fail_syncs(None);
        self.power.volume.limit_free_bytes(None);
        self.power.volume.exhaust_files(None);
    }
}
