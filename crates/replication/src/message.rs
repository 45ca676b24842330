//! The messages between the leader and the followers of a partition. The envelope around a message names the
//! partition, and the driver carries it.
//!
//! The network may lose, duplicate, delay or reorder any message, and the protocol does not rely on their
//! order. A follower accepts an append only at the end of its log. It accepts an answer about its log only
//! while the log still ends where it did when the follower asked.

use bytes::Bytes;
use liftbridge_types::{BrokerIncarnation, Damage, LeaderEpoch, Offset, TraceContext};

use crate::divergence::LogTail;

/// One message about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The epoch of the leadership in which the message was sent.
    pub leader_epoch: LeaderEpoch,
    /// The content.
    pub body: Body,
}

/// The content of a [`Message`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body {
    /// Leader to follower: asks where the follower's log ends.
    Begin,
    /// Follower to leader: where the follower's log ends.
    Position {
        /// The follower's incarnation.
        incarnation: BrokerIncarnation,
        /// The last epoch and the end of its log.
        tail: LogTail,
        /// The end of its records on stable storage.
        durable_end: Offset,
        /// The end of the records that it knows to be committed.
        high_watermark: Offset,
        /// The offsets before that end which the follower cannot read and has not repaired.
        damaged: Damage,
        /// Whether its disk is full. The leader then takes it out of the in-sync replicas and sends no records
        /// until the follower reports that there is room.
        full: bool,
    },
    /// Leader to follower: the follower's log is not the beginning of the leader's. Names the leader's largest
    /// epoch that is not above the follower's last one.
    EpochEnd {
        /// The end of the follower's log that this answers. The follower ignores the answer if its log ends
        /// elsewhere by now.
        asked: LogTail,
        /// That epoch, or `None` if the leader has none, and the offset at which the epoch ends in the leader's
        /// log.
        answer: LogTail,
    },
    /// Leader to follower: the leader no longer has the records after the follower's log. The follower empties
    /// its log and continues at `start`.
    Reset {
        /// The end of the follower's log that this answers. The follower ignores the answer if its log ends
        /// elsewhere by now.
        asked: LogTail,
        /// The start of the leader's log.
        start: Offset,
        /// The offset after the archived records, as the leader knows it. The driver fills this in.
        archived_end: Offset,
    },
    /// Leader to follower: the next batches, exactly as the leader stores them. Without batches, the message
    /// only carries the high watermark.
    Append {
        /// What the batches have to follow: the epoch of the record before them, and their first offset. The
        /// epoch is `None` if there is no such record, or if the leader no longer knows its epoch.
        previous: LogTail,
        /// The end of the committed records.
        high_watermark: Offset,
        /// The batches in order, each as it is stored in the log.
        batches: Vec<Bytes>,
        /// For a follower whose log is empty: the [`Producers`](crate::Producers) before the batches, which it cannot
        /// learn from any batch. The driver fills this in.
        producers: Option<Bytes>,
        /// The leader's spans of uncommitted batches, each with the end of its batch. The driver fills this in.
        traces: Vec<(Offset, TraceContext)>,
    },
    /// Follower to leader: how much of the leader's log is on the follower's stable storage.
    Progress {
        /// The follower's incarnation.
        incarnation: BrokerIncarnation,
        /// The end of the records on stable storage.
        durable_end: Offset,
        /// The highest high watermark that the follower has heard of. `None` from older servers.
        known_high_watermark: Option<Offset>,
    },
    /// Leader or follower: the receiver's leadership is over. The message carries the newer epoch.
    Fenced,
    /// Follower to leader: records that were on its stable storage are damaged. If the leader can read any of
    /// them, it takes the follower out of the in-sync replicas and then sends those records again.
    Damaged {
        /// The follower's incarnation.
        incarnation: BrokerIncarnation,
        /// The offsets that the follower cannot read. Empty if the follower cannot work at all; the leader then
        /// does not wait for it.
        damaged: Damage,
    },
    /// Leader to follower: the leader's log begins at `start`. Damaged records before that need no repair.
    Trimmed {
        /// The start of the leader's log.
        start: Offset,
        /// The offset after the archived records, as the leader knows it. The driver fills this in.
        archived_end: Offset,
    },
    /// Leader to follower: batches, exactly as the leader stores them, that replace damaged records from
    /// `start` on.
    Repair {
        /// The first damaged offset that these batches repair.
        start: Offset,
        /// The batches in order, each as it is stored in the log. The first one may begin before `start`.
        batches: Vec<Bytes>,
    },
}

impl Message {
    /// A message sent in the leadership `leader_epoch`.
    pub fn new(leader_epoch: LeaderEpoch, body: Body) -> Self {
        Self { leader_epoch, body }
    }
    /// The answer of a broker that knows `leader_epoch` to a message from an earlier leadership. `None` if the
    /// message is not from an earlier leadership, or needs no answer.
    pub fn answer_if_stale(&self, leader_epoch: LeaderEpoch) -> Option<Self> {
        let is_stale = self.leader_epoch < leader_epoch && self.body != Body::Fenced;
        is_stale.then(|| Self::new(leader_epoch, Body::Fenced))
    }
}
