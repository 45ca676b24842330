//! The changes of metadata that a partition asks for. The broker proposes them to the controller.

use std::ops::Range;
use std::sync::Arc;

use liftbridge_replication::{BrokerLife, InSyncChange};
use liftbridge_types::{BrokerId, Offset, PartitionEpoch, StreamId, Timestamp};

use crate::requests::PartitionRoute;

/// A metadata change that a partition asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MetadataChange {
    /// Change the in-sync replicas. If the change will certainly never be committed, the partition gets
    /// [`PeerEvent::InSyncRefused`](crate::PeerEvent::InSyncRefused).
    ChangeInSync(InSyncChange),
    /// Make another replica the leader, because this one cannot lead.
    MoveLeader {
        /// The version of the partition that the change follows.
        epoch: PartitionEpoch,
        /// The replica that could lead.
        to: BrokerId,
        /// Whether this broker also leaves the in-sync replicas, because it can store nothing meanwhile.
        leaves: bool,
    },
    /// Make another replica the leader, because it has more records.
    GiveWay {
        /// The version of the partition that the change follows.
        epoch: PartitionEpoch,
        /// The replica that has more, in the incarnation in which it reported that.
        to: BrokerLife,
    },
    /// End this leadership, because the leader has lost records that an absent replica may have.
    ReportLoss {
        /// The version of the partition that the change follows.
        epoch: PartitionEpoch,
        /// From the first lost offset to the end of the last one.
        offsets: Range<Offset>,
    },
    /// Pause the partition, because it gets no publishes.
    Pause {
        /// When the leader noticed that.
        at: Timestamp,
    },
}

impl MetadataChange {
    /// If this is a change of the in-sync replicas: the version of the partition that it follows.
    pub fn in_sync_epoch(&self) -> Option<PartitionEpoch> {
        if let Self::ChangeInSync(change) = self { Some(change.epoch) } else { None }
    }
}

/// A metadata change and the partition that asks for it.
#[derive(Clone, Debug)]
pub struct MetadataRequest {
    /// The partition's stream, number and subjects.
    pub route: Arc<PartitionRoute>,
    /// The id of the stream.
    pub stream: StreamId,
    /// The change.
    pub change: MetadataChange,
    /// How many waiting requests with the same [`MetadataChange::in_sync_epoch`] it has replaced. A leader counts its
    /// unanswered requests, so it needs a refusal for each of these too.
    pub replaced_count: u32,
}
