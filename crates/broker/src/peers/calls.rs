//! The calls between the servers of a cluster. Each is a type with one row in the table at the end, one arm in
//! `cluster/inbox`, and its wire form in `liftbridge-peer`.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_groups::cursors::{
    CursorError, FetchCursor, FoundCursor, PartitionExtent, PositionCorrection, SetCursor,
};
use liftbridge_groups::kafka::{KafkaGroupsError, KafkaOffsetChanges};
use liftbridge_groups::members::UnreadPartitions;
use liftbridge_metadata_raft::{Command, Heartbeat, HeartbeatAnswer, LogIndex, Rejection};
use liftbridge_mqtt_state::{MqttAnswer, MqttCall, MqttError};
use liftbridge_queues::{
    AskProgress, ChangePartition, Delivery, LeaderProgress, PartitionChanged, QueueError, RangeResult, SettleTickets,
    StoreAnswer, StoreCall, Take,
};
use liftbridge_transactions::{
    AskOutcome, ChangeName, EndTransaction, Ended, JoinTransaction, ListNames, Marker, Name, OpenName, Participant,
    Producer, Serial, TransactionError,
};
use liftbridge_types::{GroupId, LeaderEpoch, Offset, PartitionId, Sequence, StreamId, Timestamp};

use crate::access_follower::AccessStatus;
use crate::clients::CloseClient;
use crate::reports::{CommittedRanges, GroupStream, ReportTopic, ServerReport};
use crate::requests::{Fetch, FetchError, Fetched};
pub use crate::rules::kept_copies::LeaderEpochEnd;

/// How long a change of rules waits for the other servers to use it.
pub const ACCESS_TIMEOUT: Duration = Duration::from_secs(5);

/// Asks the controller to propose a command.
#[derive(Clone, Debug)]
pub struct Propose {
    /// The command.
    pub command: Command,
    /// How long the caller waits.
    pub timeout: Duration,
}

/// Asks a partition's leader for the end of its log. The answer is `None` if the server does not lead it.
#[derive(Clone, Debug)]
pub struct AskExtent {
    /// The stream.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The group whose reader the answer describes, too.
    pub group: Option<GroupId>,
}

/// A client's request about a cursor, for the server that keeps the cursor. The client's server has checked its
/// rights.
#[derive(Clone, Debug)]
pub struct ForCoordinator<R> {
    /// The request.
    pub request: R,
    /// The id of the stream that has the cursor's stream name on the client's server.
    pub known: Option<StreamId>,
    /// How long the caller waits.
    pub timeout: Duration,
}

/// A client's read, for the partition's leader. The client's server has checked its rights.
#[derive(Clone, Debug)]
pub struct ForLeader {
    /// The read.
    pub fetch: Fetch,
    /// Whose share of the calls to that server it takes.
    pub owner: Option<Owner>,
    /// How long the caller waits.
    pub timeout: Duration,
}

/// Asks a server what it decides access by. It answers when it uses this version, or after [`ACCESS_TIMEOUT`].
#[derive(Clone, Copy, Debug)]
pub struct AskAccessStatus {
    /// The version of the rules.
    pub version_min: u64,
}

/// Asks a server for its report. The answer is `None` if its release has no reports.
#[derive(Clone, Debug)]
pub struct AskReport {
    /// What the report has besides the server's state.
    pub topic: ReportTopic,
    /// The server waits a moment until it has carried out this change of the metadata.
    pub index: LogIndex,
}

/// Asks a server for the committed messages of those of these partitions that it leads.
#[derive(Clone, Debug, Default)]
pub struct AskCommitted {
    /// The partitions.
    pub partitions: Vec<(StreamId, PartitionId)>,
    /// Positions in them, to learn the age of the messages that wait there. An older release ignores them.
    pub positions: Vec<ReadPosition>,
}

/// The answer to [`AskCommitted`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Committed {
    /// The partitions that the server leads.
    pub ranges: CommittedRanges,
    /// One for each position that lies before the end of such a partition.
    pub oldest: Vec<OldestMessage>,
}

/// Where a group or a queue goes on reading.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReadPosition {
    /// The stream.
    pub stream: StreamId,
    /// The partition.
    pub partition: PartitionId,
    /// The next offset. It may lie before the start of the log.
    pub offset: Offset,
}

impl ReadPosition {
    /// Its partition, as [`CommittedRanges`] names it.
    pub fn key(self) -> (StreamId, PartitionId) {
        (self.stream, self.partition)
    }
}

/// The first message at or after a position. Aborted and expired messages do not count. Those that an open transaction
/// holds back do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldestMessage {
    /// The position.
    pub position: ReadPosition,
    /// Its times. They may be known from an earlier read, although there is a trouble now.
    pub times: OldestTimes,
    /// Why it cannot be read now.
    pub trouble: Option<String>,
}

/// What a leader knows of the times of an [`OldestMessage`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OldestTimes {
    /// It has not been able to read the message yet.
    Unknown,
    /// No offset from the position on has a message.
    NoMessage,
    /// It has read the message.
    Known(MessageTimes),
}

/// The times from which the age of a message counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageTimes {
    /// Its time in the log.
    pub stored_at: Timestamp,
    /// When queues may deliver it. It is later than `stored_at` only for a delayed message.
    pub due_at: Timestamp,
    /// The earliest due time of this message and all later ones. `None` if too many delayed messages hide it.
    pub earliest_due_at: Option<Timestamp>,
}

/// Asks a server in which streams it keeps positions of consumer groups. An older release names none.
#[derive(Clone, Copy, Debug)]
pub struct AskGroupStreams;

/// Asks a server for its time.
#[derive(Clone, Copy, Debug)]
pub struct AskTime;

/// The answer to [`AskTime`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServerTime {
    /// The server's own clock.
    pub own: Timestamp,
    /// The time of most servers, if it knows that.
    pub agreed: Option<Timestamp>,
}

/// Asks a server how far its replicas of these partitions are compacted. The answer has one offset for each.
#[derive(Clone, Debug)]
pub struct AskCompacted {
    /// The partitions.
    pub partitions: Vec<(StreamId, PartitionId)>,
}

/// Asks a partition's leader where an epoch ends in its log. The answer is `None` if the server cannot tell.
#[derive(Clone, Copy, Debug)]
pub struct AskEpochEnd {
    /// The partition.
    pub partition: (StreamId, PartitionId),
    /// The epoch.
    pub epoch: LeaderEpoch,
}

/// Asks a server to delete what it keeps of a partition although the leader lacks it. The answer is the number of
/// copies, or why they could not be deleted.
#[derive(Clone, Copy, Debug)]
pub struct AskToDiscard {
    /// The partition.
    pub partition: (StreamId, PartitionId),
}

/// A question for the links on a server. The answer is `None` while they do not run.
#[derive(Clone, Debug)]
pub struct AskLinks(pub Bytes);

/// A question for JetStream's API on a server. The answer is `None` while that does not run.
#[derive(Clone, Debug)]
pub struct AskJetStream(pub Bytes);

/// Asks the leader of some partitions whether they have committed all messages of a transaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepare {
    /// The producer of the transaction.
    pub producer: Producer,
    /// Each partition with the sequence of the last message there.
    pub last_messages: Vec<(Participant, Sequence)>,
}

/// Asks the leader of some partitions to end a transaction. The answer has those that may still lack the marker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteMarkers {
    /// The decision.
    pub marker: Marker,
    /// The partitions.
    pub participants: Vec<Participant>,
    /// The streams of all participants, which positions remember. Empty if an earlier release sends the call.
    pub streams: BTreeSet<StreamId>,
}

/// The result of a command that another server proposed for this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ProposeAnswer {
    /// The command was committed at this index.
    Agreed(LogIndex),
    /// The command was committed, but the metadata rejected it.
    Rejected(Rejection),
    /// The server that was asked is not the controller. It proposed nothing.
    NotController,
    /// Nothing was proposed: too many proposals wait, the command is too large, or the metadata log failed.
    Refused {
        /// The reason.
        reason: String,
    },
    /// The command was proposed, and it is not known whether it was committed.
    Unknown,
}

/// The stored position of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredPosition {
    /// The group processes this message next.
    Next(Offset),
    /// No position is stored.
    Nowhere,
    /// The server that was asked does not keep the position, or could not store it.
    Unknown,
}

/// A request to another server.
pub trait PeerCall: Into<Call> + Send + 'static {
    /// What that server answers.
    type Answer: Send + 'static;

    /// Its own answer. `None` for the answer to another call.
    fn answer_in(answer: Answer) -> Option<Self::Answer>;
}

macro_rules! calls {
    ($($name:ident($call:ty) -> $answer:ty, |$it:pat_param| $timeout:expr;)*) => {
        /// Any call.
        #[derive(Clone, Debug)]
        #[allow(missing_docs, reason = "each has the documentation of its type")]
        pub enum Call {
            $($name($call),)*
        }

        /// The answer to the [`Call`] of the same name.
        #[derive(Debug)]
        #[allow(missing_docs, reason = "each has the documentation of its call")]
        pub enum Answer {
            $($name($answer),)*
        }

        impl Call {
            /// How long the caller waits for the answer.
            pub fn timeout(&self) -> Duration {
                match self {
                    $(Self::$name($it) => $timeout,)*
                }
            }
        }

        $(impl From<$call> for Call {
            fn from(call: $call) -> Self {
                Self::$name(call)
            }
        }

        impl PeerCall for $call {
            type Answer = $answer;

            fn answer_in(answer: Answer) -> Option<$answer> {
                if let Answer::$name(answer) = answer { Some(answer) } else { None }
            }
        })*
    };
}

/// For what the other server has in memory.
const MOMENT: Duration = Duration::from_millis(500);
/// For an answer for which the other server may measure the lag of groups.
const SURVEY: Duration = Duration::from_secs(3);
/// For a request about a transaction or a queue. Each can be repeated, and the other server may be frozen.
const COMMITS: Duration = Duration::from_secs(5);

calls! {
    Propose(Propose) -> ProposeAnswer, |call| call.timeout;
    Heartbeat(Heartbeat) -> HeartbeatAnswer, |_| Duration::from_secs(1);
    Extent(AskExtent) -> Option<PartitionExtent>, |_| MOMENT;
    // The position has to be stored.
    CorrectPosition(PositionCorrection) -> StoredPosition, |_| Duration::from_secs(5);
    SetCursor(ForCoordinator<SetCursor>) -> Result<(), CursorError>, |call| call.timeout;
    FetchCursor(ForCoordinator<FetchCursor>) -> Result<FoundCursor, CursorError>, |call| call.timeout;
    Fetch(ForLeader) -> Result<Fetched, FetchError>, |call| call.timeout;
    Unread(UnreadPartitions) -> (), |_| MOMENT;
    AccessStatus(AskAccessStatus) -> AccessStatus, |_| ACCESS_TIMEOUT;
    Report(AskReport) -> Option<Box<ServerReport>>, |_| SURVEY;
    CloseClient(CloseClient) -> bool, |_| SURVEY;
    Committed(AskCommitted) -> Committed, |_| SURVEY;
    GroupStreams(AskGroupStreams) -> Vec<GroupStream>, |_| SURVEY;
    // The groups are loaded first, and then the offsets are committed.
    KafkaOffsets(KafkaOffsetChanges) -> Result<(), KafkaGroupsError>, |_| Duration::from_secs(8);
    OpenName(OpenName) -> Result<Producer, TransactionError>, |_| COMMITS;
    JoinTransaction(JoinTransaction) -> Result<Serial, TransactionError>, |_| COMMITS;
    EndTransaction(EndTransaction) -> Result<Ended, TransactionError>, |_| COMMITS;
    TransactionOutcome(AskOutcome) -> Result<Option<Marker>, TransactionError>, |_| COMMITS;
    ListNames(ListNames) -> Result<Vec<Name>, TransactionError>, |_| COMMITS;
    ChangeName(ChangeName) -> Result<(), TransactionError>, |_| COMMITS;
    Prepare(Prepare) -> Result<bool, TransactionError>, |_| COMMITS;
    WriteMarkers(WriteMarkers) -> Vec<Participant>, |_| COMMITS;
    QueueStore(StoreCall) -> Result<StoreAnswer, QueueError>, |_| COMMITS;
    Take(Take) -> Result<Vec<Delivery>, QueueError>, |call| call.wait + COMMITS;
    Settle(SettleTickets) -> Vec<RangeResult>, |_| COMMITS + MOMENT;
    QueueProgress(AskProgress) -> LeaderProgress, |_| SURVEY;
    // The partition is loaded, its messages are read, and then the change is committed.
    ChangeQueuePartition(ChangePartition) -> Result<PartitionChanged, QueueError>, |_| Duration::from_secs(20);
    Time(AskTime) -> ServerTime, |_| Duration::from_secs(1);
    Compacted(AskCompacted) -> Vec<Offset>, |_| SURVEY;
    EpochEnd(AskEpochEnd) -> Option<LeaderEpochEnd>, |_| SURVEY;
    // Deleting many files takes its time.
    Discard(AskToDiscard) -> Result<u32, String>, |_| Duration::from_secs(20);
    Links(AskLinks) -> Option<Bytes>, |_| SURVEY;
    JetStream(AskJetStream) -> Option<Bytes>, |_| COMMITS;
    Mqtt(MqttCall) -> Result<MqttAnswer, MqttError>, |_| COMMITS;
}
