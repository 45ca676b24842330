//! The decisions of a leader. The driver carries them out in the order in which they were given.

use std::ops::Range;

use liftbridge_types::{BrokerId, Damage, LeaderEpoch, Offset, PartitionEpoch, Timestamp};

use crate::assignment::BrokerLife;
use crate::event::ProposalId;
use crate::message::Message;

/// One decision of a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Add the proposal's messages to the batch being built, after those of earlier proposals.
    AddToBatch {
        /// The proposal.
        id: ProposalId,
    },
    /// The proposal's messages have reached what its ack policy asks for. Tell the publisher and release the
    /// id.
    Acknowledge {
        /// The proposal.
        id: ProposalId,
        /// The offset of the first message. Each further message has the next offset.
        offset: Offset,
        /// The stored time of the first message. Each further message is one nanosecond later. For repeated messages it
        /// is the time of the repetition.
        received_at: Timestamp,
        /// The time of this acknowledgement.
        acknowledged_at: Timestamp,
    },
    /// The proposal was not stored, or it is unknown whether its messages will stay in the log. Tell the
    /// publisher and release the id.
    Refuse {
        /// The proposal.
        id: ProposalId,
        /// The reason.
        refusal: Refusal,
    },
    /// Every record before `end` is committed, and subscribers may read it.
    AdvanceHighWatermark {
        /// The new high watermark, higher than the last one.
        end: Offset,
    },
    /// Send this message. It may get lost.
    Send {
        /// The receiver.
        to: BrokerId,
        /// The message.
        message: Box<Message>,
    },
    /// Read batches from the log, send them in an [`append_message`](crate::Leader::append_message), and then
    /// report [`Event::Pushed`](crate::Event::Pushed) or [`Event::PushDeferred`](crate::Event::PushDeferred).
    Push {
        /// The follower that needs them.
        to: BrokerId,
        /// The first offset that it needs.
        start: Offset,
        /// About how many bytes to send at most. At least one batch is sent.
        bytes_max: usize,
    },
    /// Read the batches with these offsets, or the first of them, and send them as
    /// [`Body::Repair`](crate::Body::Repair).
    Repair {
        /// The follower that needs them.
        to: BrokerId,
        /// The offsets that the follower reported as damaged.
        offsets: Range<Offset>,
    },
    /// Ask the controller to change the in-sync replicas. The request may get lost. The driver reports
    /// [`Event::InSyncRefused`](crate::Event::InSyncRefused) only if it is certain that the controller did not
    /// agree and never will.
    ProposeInSync(Box<InSyncChange>),
    /// Ask the controller to elect another replica, which has more records than this one, and to take this one
    /// out of the in-sync replicas. The request may get lost.
    GiveWay {
        /// The replica with more records, in the incarnation in which the leader heard from it.
        to: BrokerLife,
    },
    /// Tell the controller that this replica must not lead: it has lost these records, and a replica that does not
    /// answer may have them. The request may get lost.
    ReportLoss {
        /// From the first lost offset to the end of the last one.
        offsets: Range<Offset>,
    },
    /// A follower's log has shown the epoch of an unreadable record that stays, while the next one is given up. The
    /// log must keep that epoch, or the follower would seem to diverge.
    NoteEpoch {
        /// The record.
        offset: Offset,
        /// Its epoch.
        epoch: LeaderEpoch,
    },
    /// The log ends before the archive does, and no replica has more. At once, empty the log and continue it at the end
    /// of the archive. A gap would hide the archived records from readers.
    SkipArchived {
        /// The offset after the archived records.
        end: Offset,
    },
    /// The leader goes on without the lost end of the log. At once, replace it with batches of this epoch that have no
    /// records. A replica that returns with the records then keeps them, and reports that.
    GiveUpEnd {
        /// The lost offsets. They may reach beyond the log, which then ends with them.
        offsets: Range<Offset>,
    },
    /// The same for unreadable records that others follow. They keep their epochs. Replace them with batches that have
    /// no records, so that followers can copy the log, and report the remaining damage.
    GiveUp {
        /// The lost offsets.
        offsets: Damage,
    },
}

/// A change of the in-sync replicas. The controller makes it only if the partition still has the expected
/// version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InSyncChange {
    /// The leadership that asks for the change.
    pub leader_epoch: LeaderEpoch,
    /// The version of the partition that the change is based on. The controller refuses it if the partition has
    /// another version by then.
    pub epoch: PartitionEpoch,
    /// The new in-sync replicas, each in the incarnation in which the leader saw that it has every record.
    pub in_sync: Vec<BrokerLife>,
    /// The replicas with damaged records. None of them may lead.
    pub damaged: Vec<BrokerId>,
}

/// Why the leader refused a proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The partition accepts no publishes.
    Readonly,
    /// The message would not get the offset that its publisher expects.
    IncorrectOffset {
        /// The offset it would get.
        next: Offset,
    },
    /// There are too few in-sync replicas for the ack policy `ALL`.
    TooFewInSync {
        /// The number of in-sync replicas.
        in_sync_count: usize,
        /// The minimum.
        minimum: usize,
    },
    /// The leader cannot be sure that it still leads, or that it should. Another leader might cut away what
    /// this one stores.
    Lapsed,
    /// The messages are in the log, and too few replicas are in sync to commit them. Whether they stay is unknown.
    NotCommitted,
    /// The driver could not write the batch.
    NotAppended,
    /// The leadership ended before the message was committed. Whether the message stays in the log is unknown.
    Resigned,
}
