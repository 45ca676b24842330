//! The events that a leader handles.

use std::ops::Range;
use std::time::Duration;

use liftbridge_types::{AckPolicy, BrokerId, Damage, Offset, PartitionEpoch, Timestamp};

use crate::assignment::Assignment;
use crate::impairment::Impairments;
use crate::message::Message;

/// The driver's name for a proposal that still needs an answer. It has no meaning to the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ProposalId(usize);

impl ProposalId {
    /// The id with this number. The driver may use it again once the proposal was answered.
    pub const fn new(number: usize) -> Self {
        Self(number)
    }

    /// The number itself.
    pub const fn get(self) -> usize {
        self.0
    }
}

/// Consecutive messages that a publisher wants stored, either all or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// The id that the leader's answer will carry.
    pub id: ProposalId,
    /// The number of messages, at least one.
    pub message_count: u32,
    /// When to acknowledge the messages. The leader answers [`AckPolicy::None`] like [`AckPolicy::Leader`], so
    /// that the driver can release what it holds for the proposal.
    pub ack_policy: AckPolicy,
    /// The offset that the first message must get. `None` if any offset will do.
    pub expected_offset: Option<Offset>,
    /// Whether it ends a transaction. A read-only partition takes that, or its readers would wait for ever.
    pub is_marker: bool,
}

/// Something that happened, which the driver reports to a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A publisher wants messages stored.
    Proposed(Proposal),
    /// A publisher has sent messages again that are in the log already. They are acknowledged like the first ones, when
    /// those have reached what the ack policy asks for.
    Repeated {
        /// The id that the leader's answer will carry.
        id: ProposalId,
        /// The offsets of the first ones.
        offsets: Range<Offset>,
        /// When to acknowledge the messages.
        ack_policy: AckPolicy,
    },
    /// The driver wrote a batch: every proposal that the leader has accepted since the last batch. It may not
    /// be on stable storage yet.
    Appended {
        /// The offsets of the batch. They start at the leader's log end, with one offset for each accepted
        /// message.
        offsets: Range<Offset>,
        /// The time of the first record. The time of record `n` is `n` nanoseconds later.
        time: Timestamp,
    },
    /// The driver could not write the batch. None of it is in the log.
    AppendFailed,
    /// This replica has every record before `end` on stable storage.
    DurableEnd {
        /// The end of the records on stable storage.
        end: Offset,
    },
    /// The leadership has begun. Comes before any proposal.
    Began,
    /// The partition refuses publishes from now on (`true`), or accepts them again (`false`).
    SetReadonly(bool),
    /// The complete set of records that this replica cannot read.
    Damaged(Damage),
    /// The driver removed every record before `start`.
    Trimmed {
        /// The new start of the log.
        start: Offset,
    },
    /// The current time of the driver's monotonic clock. The driver reports it before any event that happens at
    /// another time, and when [`Leader::next_tick`](crate::Leader::next_tick) has come. A sole replica does not
    /// need it.
    Tick {
        /// The time since the clock began.
        elapsed: Duration,
    },
    /// A message from another broker arrived.
    Received {
        /// The sender.
        from: BrokerId,
        /// The message.
        message: Message,
    },
    /// The connection to another broker opened or closed.
    Link {
        /// The other broker.
        to: BrokerId,
        /// Whether the connection is open now.
        up: bool,
    },
    /// The driver read and sent what [`Effect::Push`](crate::Effect::Push) asked for.
    Pushed {
        /// The follower that it was sent to.
        to: BrokerId,
        /// The offset after the last record sent.
        end: Offset,
        /// The number of bytes sent. Zero if the driver could not read any record.
        bytes: usize,
    },
    /// The driver sent nothing for an [`Effect::Push`](crate::Effect::Push), because of a limit on the rate.
    PushDeferred {
        /// The follower.
        to: BrokerId,
        /// The leader asks again at this time of the driver, or sooner.
        until: Duration,
    },
    /// The controller agreed on a new version of this partition, within the same leadership.
    Assigned(Box<Assignment>),
    /// The controller did not agree to what [`Effect::ProposeInSync`](crate::Effect::ProposeInSync) asked for,
    /// and never will.
    InSyncRefused {
        /// The version of the partition that the refused change was based on.
        epoch: PartitionEpoch,
    },
    /// These brokers are impaired now, and no others.
    Impaired(Impairments),
    /// The controller has been silent for so long that it may have elected another leader.
    Lapsed,
    /// The controller has answered again: no other broker has led the partition until now.
    Renewed,
    /// This leadership is over for good: another leader was elected, the replica was moved away, or the
    /// partition was closed.
    Resigned,
}
