//! A replica of a partition on one server, as readers and publishers see it.

use liftbridge_broker::PartitionSight;
use liftbridge_commitlog::LogView;
use liftbridge_types::{BrokerIncarnation, LeaderEpoch, Offset, PartitionEpoch};

use super::words::{CURSORS, Leadership};

/// A part of the reason for which a replica is offline if its leader lacks committed records.
const IRRECONCILABLE: &str = "one of the two has lost what was committed";

/// A replica of a partition.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    /// The directory of its files.
    pub(super) directory: String,
    /// The partition's epoch that its server knows.
    pub(super) epoch: PartitionEpoch,
    pub(super) leader_epoch: LeaderEpoch,
    /// Whether it is an in-sync replica in that epoch.
    pub(super) is_in_sync: bool,
    /// Its server, and the broker's incarnation.
    pub(super) server: u64,
    pub(super) incarnation: BrokerIncarnation,
    /// Its state when it was last read, and the leadership that was last reported.
    pub(super) sight: PartitionSight,
    pub(super) leadership_told: Option<Leadership>,
    /// The beginning of its log when it was last read, while the log is open.
    pub(super) log_start: Option<Offset>,
    /// Whether it was told to remove its files since it was last read. It may have got the partition back by now.
    pub(super) was_unassigned: bool,
}

impl Replica {
    /// Its leadership, if it leads.
    pub(super) fn leadership(&self) -> Option<Leadership> {
        let Self { leader_epoch: epoch, server, incarnation, .. } = *self;
        self.sight.leads.then_some(Leadership { epoch, server, incarnation })
    }

    /// The high watermark that it knows.
    pub(super) fn high_watermark(&self) -> Offset {
        self.sight.high_watermark
    }

    /// The offset of the next record.
    pub(super) fn log_end(&self) -> Offset {
        self.sight.log_end
    }

    /// A view to read its log with; `None` if the log cannot be read.
    pub(super) fn view(&self) -> Option<&LogView> {
        self.sight.view.as_ref()
    }

    /// Whether clients publish to it and read it. They do not use the partitions that keep positions.
    pub(super) fn is_for_clients(&self) -> bool {
        !self.directory.contains(CURSORS)
    }

    /// Whether it may serve readers: it leads, or is in sync according to the metadata.
    pub(super) fn is_readable(&self) -> bool {
        self.sight.is_open && (self.sight.leads || self.is_in_sync)
    }

    /// Whether it is offline, so that it stores nothing.
    pub(super) fn is_offline(&self) -> bool {
        self.sight.offline.is_some()
    }

    /// Whether it has failed so that only a restart of its server helps.
    pub(super) fn is_lame(&self) -> bool {
        self.sight.offline.as_ref().is_some_and(|reason| !is_irreconcilable(reason))
    }

    /// Its state as text, for the report of a failure.
    pub(super) fn shown(&self) -> String {
        let Self { epoch, leader_epoch, sight, .. } = self;
        let start = self.view().map(LogView::log_start);
        let PartitionSight { is_open, offline, leads, log_end, high_watermark, .. } = sight;
        format!(
            "{start:?}..{high_watermark}..{log_end}, open {is_open}, offline {offline:?}, leads {leads}, version {epoch}, \
             leader epoch {leader_epoch}"
        )
    }
}

/// Whether a replica is offline because its leader lacks committed records. That happens only after an operator has
/// chosen such a leader.
pub(super) fn is_irreconcilable(reason: &str) -> bool {
    reason.contains(IRRECONCILABLE)
}
