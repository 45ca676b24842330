//! The types that the servers, the network and the checkers of a simulated cluster share.

use std::fmt;
use std::ops::Range;

use liftbridge_broker::{CursorError, CursorName, FetchCursor, FoundCursor, SetCursor};
use liftbridge_metadata_raft::{Applied, Command, Heartbeat, HeartbeatAnswer, Join, JoinAnswer, ProposalOutcome};
use liftbridge_replication::Message;
use liftbridge_types::{AckPolicy, BrokerId, BrokerIncarnation, LeaderEpoch, Offset, PartitionId, StreamId};

use super::parcel::Receipt;

/// A partition of a stream. The stream's id tells it from other streams of the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartitionKey {
    pub(super) stream: StreamId,
    pub(super) partition: PartitionId,
}

impl fmt::Display for PartitionKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.stream, self.partition)
    }
}

/// The stream that keeps the positions of consumer groups.
pub(super) const CURSORS: &str = "__cursors";

/// The broker id of a server.
pub(super) fn broker(server: u64) -> BrokerId {
    BrokerId::new(&server.to_string()).expect("digits are a legal name")
}

/// The number of the server with this broker id.
pub(super) fn server(broker: &BrokerId) -> u64 {
    broker.as_str().parse().expect("brokers are called by numbers here")
}

/// A packet from one server to another.
#[derive(Clone, Debug)]
pub(super) enum Packet {
    Raft(Vec<u8>),
    Partition(PartitionKey, Message),
    /// A call. Its answer has the same number.
    Call(u64, Call),
    Answer(u64, Answer),
}

/// A call of one server to another.
#[derive(Clone, Debug)]
pub(super) enum Call {
    Propose(Command),
    Heartbeat(Heartbeat),
    Join(Join),
    /// Asks for the end of a partition's log that the other server leads.
    LogEnd(PartitionKey),
}

/// The answer to a call.
#[derive(Clone, Debug)]
pub(super) enum Answer {
    Proposed(ProposalOutcome),
    Heard(HeartbeatAnswer),
    Joined(JoinAnswer),
    LogEnd(Option<Offset>),
}

/// A request to the server that keeps a position.
#[derive(Clone, Debug)]
pub(super) enum AboutPosition {
    Fetch(FetchCursor),
    Set(SetCursor),
}

impl AboutPosition {
    pub(super) fn name(&self) -> &CursorName {
        match self {
            Self::Fetch(FetchCursor { name, .. }) | Self::Set(SetCursor { name, .. }) => name,
        }
    }
}

/// The answer to such a request.
#[derive(Clone, Debug)]
pub(super) enum PositionTold {
    Found(FoundCursor),
    /// The position is as requested. `stored_at` is the offset of its record; `None` = it did not have to change.
    Set {
        stored_at: Option<Offset>,
    },
    Refused(CursorError),
}

/// A message to publish. Its value begins with its number.
#[derive(Clone, Debug)]
pub(super) struct Publish {
    pub(super) value: Vec<u8>,
    pub(super) ack_policy: AckPolicy,
    pub(super) expected_offset: Option<Offset>,
}

/// The number of different keys. This is low, so that compaction has records to remove.
const KEYS: u8 = 5;

/// The key of the message with this value.
pub(super) fn key_of(value: &[u8]) -> u8 {
    value.get(7).map_or(0, |byte| byte % KEYS)
}

/// The promises that a server makes about its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Vouching {
    /// An acknowledgement under `ALL` to a publisher.
    Acknowledging,
    /// The answer under `ALL` that a message is stored already. Its record may be removed by now.
    Recognising,
    /// A confirmation to the leader.
    Confirming,
    /// A high watermark that is shown to readers.
    Showing,
}

/// A leadership of a server, in one of its incarnations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Leadership {
    pub(super) epoch: LeaderEpoch,
    pub(super) server: u64,
    pub(super) incarnation: BrokerIncarnation,
}

/// A message or a report of a server. A server without power sends none.
#[derive(Clone, Debug)]
#[expect(clippy::large_enum_variant, reason = "most are packets, so a box would save nothing")]
pub(super) enum Said {
    Packet {
        to: u64,
        packet: Packet,
    },
    /// To a publisher: the message is stored as its ack policy asks, at this offset.
    Acked {
        partition: PartitionKey,
        leadership: Leadership,
        publish: Publish,
        offset: Offset,
    },
    /// A promise that depends on the server having everything before `end`. Its disk has the records before
    /// `durable_end`.
    Vouched {
        partition: PartitionKey,
        vouching: Vouching,
        end: Offset,
        durable_end: Offset,
    },
    /// To a publisher: the message is not stored, or its outcome is unknown.
    Refused,
    /// To the client that has sent a parcel.
    Answered {
        request: u64,
        leadership: Leadership,
        receipt: Receipt,
    },
    /// To readers: everything before this offset is committed.
    Committed {
        partition: PartitionKey,
        end: Offset,
    },
    /// The server begins to lead a partition.
    Leads {
        partition: PartitionKey,
        leadership: Leadership,
    },
    /// A partition goes offline on this server.
    Offline {
        partition: PartitionKey,
        reason: String,
    },
    /// The partition has moved to other servers. This one has removed its files.
    Vacated {
        partition: PartitionKey,
    },
    /// The server cuts its log of a partition from `log.end` back to `log.start`.
    Cut {
        partition: PartitionKey,
        log: Range<Offset>,
    },
    /// The server removes the beginning of its log of a partition.
    LetGo {
        partition: PartitionKey,
        offsets: Range<Offset>,
        may_be_reset: bool,
    },
    /// The server has applied a change of the metadata.
    Applied(Applied),
    /// The answer to a request for a change of the metadata.
    Decided {
        request: u64,
        outcome: ProposalOutcome,
    },
    /// The answer to a request about a position.
    Told {
        request: u64,
        told: PositionTold,
    },
    /// The process ends, because the cluster has expelled the server.
    Expelled,
    /// The process ends, because the broker has a later incarnation.
    Superseded,
}
