//! A replica of a partition on one server, as readers and publishers see it.

use liftbridge_broker::ReplicaProbe;
use liftbridge_commitlog::{DecidedEnds, LogView};
use liftbridge_partition::RunState;
use liftbridge_types::{BrokerIncarnation, LeaderEpoch, Offset};

use super::words::{Leadership, OUTPUT, PartitionKey, Target, broker, is_output, is_reserved};

/// A part of the reason for which a replica is offline if its leader lacks committed records.
const IRRECONCILABLE: &str = "has lost what was committed";

/// A replica of a partition.
#[derive(Clone, Debug)]
pub(super) struct Replica {
    pub(super) probe: ReplicaProbe,
    /// Its server, and the broker's incarnation.
    pub(super) server: u64,
    incarnation: BrokerIncarnation,
    /// Its state when it was last read, and the leadership that was last reported.
    pub(super) sight: Sight,
    pub(super) leadership_told: Option<Leadership>,
    /// The beginning of its log when it was last read, while the log is open.
    pub(super) log_start: Option<Offset>,
}

/// The state of a replica between two of its turns.
#[derive(Clone, Debug, Default)]
pub(super) struct Sight {
    is_open: bool,
    is_in_sync: bool,
    pub(super) leads: bool,
    pub(super) leader_epoch: LeaderEpoch,
    /// Why it cannot store messages, if its storage failed.
    pub(super) offline: Option<String>,
    pub(super) release_count: u64,
    pub(super) log_end: Offset,
    pub(super) high_watermark: Offset,
    pub(super) decided: DecidedEnds,
    view: Option<LogView>,
}

impl Sight {
    pub(super) fn of(probe: &ReplicaProbe, server: u64) -> Self {
        let ((seen, view), assignment) = (probe.published_state().view(), probe.assignment());
        let is_open = seen.state == RunState::Open;
        Self {
            is_open,
            is_in_sync: assignment.in_sync.contains(&broker(server)),
            leads: is_open && seen.leads,
            leader_epoch: assignment.leader_epoch,
            offline: if let RunState::Offline { reason } = seen.state { Some(reason) } else { None },
            release_count: probe.published_state().release_count(),
            log_end: seen.log_end,
            high_watermark: seen.high_watermark,
            decided: seen.decided,
            view,
        }
    }
}

impl Replica {
    /// A replica that was not looked at yet.
    pub(super) fn new(probe: ReplicaProbe, server: u64, incarnation: BrokerIncarnation) -> Self {
        Self { probe, server, incarnation, sight: Sight::default(), leadership_told: None, log_start: None }
    }

    /// Its partition, as clients name it.
    pub(super) fn target(&self) -> Target {
        let route = self.probe.route();
        Target {
            name: route.stream.clone(),
            key: PartitionKey { stream: self.probe.stream, partition: route.partition },
        }
    }

    /// Its leadership, if it leads.
    pub(super) fn leadership(&self) -> Option<Leadership> {
        let Self { server, incarnation, .. } = *self;
        self.sight.leads.then_some(Leadership { epoch: self.sight.leader_epoch, server, incarnation })
    }

    /// The high watermark that it knows.
    pub(super) fn high_watermark(&self) -> Offset {
        self.sight.high_watermark
    }

    /// The same while its log is open.
    pub(super) fn committed_end(&self) -> Option<Offset> {
        self.sight.is_open.then_some(self.sight.high_watermark)
    }

    /// The offset of the next record.
    pub(super) fn log_end(&self) -> Offset {
        self.sight.log_end
    }

    /// A view to read its log with; `None` if the log cannot be read.
    pub(super) fn view(&self) -> Option<&LogView> {
        self.sight.view.as_ref()
    }

    /// Whether transactions write to it.
    pub(super) fn is_output(&self) -> bool {
        is_output(self.probe.route().stream.as_str())
    }

    /// Whether its server takes itself for the leader of a partition of the queue.
    pub(super) fn leads_queue(&self) -> bool {
        self.sight.leads && self.target().name.as_str() == OUTPUT
    }

    /// Whether the clients without transactions publish to it and read it.
    pub(super) fn is_for_clients(&self) -> bool {
        !is_reserved(self.probe.route().stream.as_str())
    }

    /// Whether it may serve readers: it leads, or is in sync according to the metadata.
    pub(super) fn is_readable(&self) -> bool {
        self.sight.is_open && (self.sight.leads || self.sight.is_in_sync)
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
        let start = self.view().map(LogView::log_start);
        let Sight { is_open, offline, leads, log_end, high_watermark, leader_epoch, .. } = &self.sight;
        format!(
            "{start:?}..{high_watermark}..{log_end}, open {is_open}, offline {offline:?}, leads {leads}, leader epoch \
             {leader_epoch}"
        )
    }
}

/// Whether a replica is offline because its leader lacks committed records. That happens only after an operator has
/// chosen such a leader.
pub(super) fn is_irreconcilable(reason: &str) -> bool {
    reason.contains(IRRECONCILABLE)
}
