//! The wire form of each call between servers.

mod housekeeping;
mod queues;
mod transactions;

use std::time::Duration;

use liftbridge_auth::Owner;
use liftbridge_broker::calls::{
    AskAccessStatus, AskCommitted, AskExtent, AskGroupStreams, AskReport, ForCoordinator, ForLeader, PeerCall, Propose,
};
use liftbridge_broker::{
    AccessStatus, Command, FetchCursor, FetchError, Heartbeat, HeartbeatAnswer, KafkaGroupsError, KafkaOffsetChanges,
    PositionCorrection, ProposeAnswer, SetCursor, UnreadPartitions,
};
use liftbridge_proto::v1;
use liftbridge_types::{BrokerId, GroupId, PartitionId, StreamId};

use crate::convert::{self, Malformed};

/// Gives `$with` the table of calls: the name in `Call` and `Answer`, the RPC, and the type of the call.
macro_rules! rpcs {
    ($with:ident) => {
        $with! {
            Propose propose: Propose;
            Heartbeat heartbeat: Heartbeat;
            Extent log_end: AskExtent;
            CorrectPosition correct_position: PositionCorrection;
            SetCursor set_cursor: ForCoordinator<SetCursor>;
            FetchCursor fetch_cursor: ForCoordinator<FetchCursor>;
            Fetch fetch: ForLeader;
            Unread tell_unread: UnreadPartitions;
            AccessStatus fetch_access_standing: AskAccessStatus;
            Report report: AskReport;
            CloseClient close_client: liftbridge_broker::CloseClient;
            Committed fetch_committed: AskCommitted;
            GroupStreams fetch_group_streams: AskGroupStreams;
            KafkaOffsets change_kafka_offsets: KafkaOffsetChanges;
            OpenName open_name: OpenName;
            JoinTransaction join_transaction: JoinTransaction;
            EndTransaction end_transaction: EndTransaction;
            TransactionOutcome fetch_transaction_standing: AskOutcome;
            ListNames list_names: ListNames;
            ChangeName change_name: ChangeName;
            Prepare prepare: Prepare;
            WriteMarkers write_markers: WriteMarkers;
            QueueStore ask_queue_store: liftbridge_queues::StoreCall;
            Take take_from_queue: liftbridge_queues::Take;
            Settle settle_in_queue: liftbridge_queues::SettleTickets;
            QueueProgress fetch_queue_progress: liftbridge_queues::AskProgress;
            ChangeQueuePartition change_queue_partition: liftbridge_queues::ChangePartition;
            Time fetch_time: liftbridge_broker::calls::AskTime;
            Compacted fetch_compacted: liftbridge_broker::calls::AskCompacted;
            EpochEnd fetch_epoch_end: liftbridge_broker::calls::AskEpochEnd;
            Discard discard_copies: liftbridge_broker::calls::AskToDiscard;
            Links ask_links: liftbridge_broker::calls::AskLinks;
            JetStream ask_jet_stream: liftbridge_broker::calls::AskJetStream;
            Mqtt ask_mqtt: liftbridge_mqtt_state::MqttCall;
        }
    };
}
pub(crate) use rpcs;

/// The calling server measures the time of a call, so the called one has no use for its timeout.
const ZERO_TIMEOUT: Duration = Duration::ZERO;

/// Whose part of a connection's calls a call takes. Clients cannot take the part of the cluster.
pub(crate) enum Share<'a, A> {
    Cluster,
    /// It waits for its turn among the calls for clients.
    Clients(Queue),
    /// A read, which may last. If its owner has too many, the function makes the answer.
    Reads(Option<&'a Owner>, fn(&liftbridge_pool::Full) -> A),
}

/// The calls for clients that take turns with each other. A call may wait for one of a later queue, so they share none.
#[derive(Clone, Copy)]
pub(crate) enum Queue {
    /// Cursors, transactional names and acks of queues. A cursor may wait for the end of a transaction, and an ack
    /// for the write of its state.
    Requests,
    /// Joins and ends of transactions. They wait for votes and markers.
    Transactions,
    /// Votes, markers, questions about them, and the states of queues. They wait only for replicas.
    Decisions,
}

impl Queue {
    pub(crate) const COUNT: usize = 3;
}

/// A call as protobuf.
pub(crate) trait WireCall: PeerCall + Sync {
    type Request;
    type Response;

    /// Whether the call ends when the called server begins to stop. Other calls are short, and get their answer.
    const IS_LONG: bool = false;

    fn to_wire(self) -> Self::Request;
    fn from_wire(from: &BrokerId, wire: Self::Request) -> Result<Self, Malformed>;
    fn wire_answer(answer: Self::Answer) -> Self::Response;
    fn answer(wire: Self::Response) -> Result<Self::Answer, Malformed>;

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Cluster
    }

    /// The answer of a server that has no broker, or does not understand the call. Without one the caller does not
    /// learn that nothing was done.
    fn not_done(_malformed: Option<Malformed>) -> Option<Self::Answer> {
        None
    }

    /// The answer that stands for a server whose release lacks the call.
    fn of_older_server() -> Option<Self::Answer> {
        None
    }
}

/// The messages of a call, and four conversions: call and answer to the wire, then both from the wire.
macro_rules! wire {
    ($request:ident -> $response:ident;
        |$call:pat_param| $to_wire:expr; |$answer:pat_param| $wire_answer:expr;
        |$from:pat_param, $wire:pat_param| $from_wire:expr; |$answered:pat_param| $read_answer:expr;
    ) => {
        type Request = v1::$request;
        type Response = v1::$response;

        fn to_wire(self) -> v1::$request {
            let $call = self;
            $to_wire
        }

        fn wire_answer($answer: Self::Answer) -> v1::$response {
            $wire_answer
        }

        fn from_wire($from: &BrokerId, $wire: v1::$request) -> Result<Self, Malformed> {
            $from_wire
        }

        fn answer($answered: v1::$response) -> Result<Self::Answer, Malformed> {
            $read_answer
        }
    };
}
use wire;

impl WireCall for Propose {
    wire! { ProposeRequest -> ProposeAnswer;
        |call| v1::ProposeRequest { command: call.command.encode().into() };
        |answer| convert::wire_propose_answer(answer);
        |_, wire| match Command::decode(&wire.command) {
            Ok(command) => Ok(Self { command, timeout: ZERO_TIMEOUT }),
            Err(_) => Err(Malformed { field: "command" }),
        };
        |wire| Ok(convert::propose_answer(wire));
    }

    fn not_done(malformed: Option<Malformed>) -> Option<ProposeAnswer> {
        let refused =
            |it| ProposeAnswer::Refused { reason: format!("the controller may be of an older release: {it}") };
        Some(malformed.map_or(ProposeAnswer::NotController, refused))
    }
}

impl WireCall for Heartbeat {
    wire! { HeartbeatRequest -> HeartbeatAnswer;
        |beat| convert::wire_heartbeat(&beat);
        |answer| convert::wire_heartbeat_answer(answer);
        |from, wire| convert::heartbeat(from, &wire);
        |wire| convert::heartbeat_answer(&wire);
    }

    fn not_done(_: Option<Malformed>) -> Option<HeartbeatAnswer> {
        Some(HeartbeatAnswer::NotController)
    }
}

impl WireCall for AskExtent {
    wire! { LogEndRequest -> LogEndAnswer;
        |Self { stream, partition, group }| {
            let group = group.map(|group| group.as_str().to_owned()).unwrap_or_default();
            v1::LogEndRequest { stream_id: stream.get(), partition: partition.get(), group }
        };
        |extent| convert::wire_extent(extent.as_ref());
        |_, wire| {
            let partition = PartitionId::new(wire.partition).ok_or(Malformed { field: "partition" })?;
            Ok(Self { stream: StreamId::new(wire.stream_id), partition, group: GroupId::new(&wire.group).ok() })
        };
        |wire| Ok(convert::extent(&wire));
    }
}

impl WireCall for PositionCorrection {
    wire! { CorrectPositionRequest -> CorrectPositionAnswer;
        |correction| convert::wire_position_correction(&correction);
        |position| convert::wire_stored_position(position);
        |_, wire| convert::position_correction(&wire);
        |wire| Ok(convert::stored_position(&wire));
    }
}

impl WireCall for ForCoordinator<SetCursor> {
    wire! { ForwardedSetCursor -> SetCursorAnswer;
        |call| convert::wire_set_cursor(call.request, call.known);
        |outcome| convert::wire_set_cursor_answer(outcome);
        |_, wire| convert::set_cursor(wire).map(|(request, known)| Self { request, known, timeout: ZERO_TIMEOUT });
        |wire| convert::set_cursor_answer(wire);
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for ForCoordinator<FetchCursor> {
    wire! { ForwardedFetchCursor -> FetchCursorAnswer;
        |call| convert::wire_fetch_cursor(call.request, call.known);
        |outcome| convert::wire_fetch_cursor_answer(outcome);
        |_, wire| convert::fetch_cursor(wire).map(|(request, known)| Self { request, known, timeout: ZERO_TIMEOUT });
        |wire| convert::fetch_cursor_answer(wire);
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for ForLeader {
    const IS_LONG: bool = true;

    wire! { FetchRequest -> FetchAnswer;
        |call| convert::wire_fetch(&call.fetch);
        |answer| convert::wire_fetch_answer(answer);
        |_, wire| convert::fetch(&wire).map(|fetch| Self { fetch, owner: None, timeout: ZERO_TIMEOUT });
        |wire| Ok(convert::fetch_answer(wire));
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Reads(self.owner.as_ref(), |full| Err(FetchError::unavailable(full)))
    }
}

impl WireCall for UnreadPartitions {
    wire! { UnreadPartitions -> UnreadAnswer;
        |unread| convert::wire_unread(&unread);
        |()| v1::UnreadAnswer {};
        |_, wire| convert::unread(&wire);
        |_| Ok(());
    }
}

impl WireCall for AskAccessStatus {
    wire! { AccessStandingRequest -> AccessStanding;
        |Self { version_min }| v1::AccessStandingRequest { version_min };
        |AccessStatus { version, policy_file, audit_trouble }| {
            v1::AccessStanding { version, policy_file, audit_trouble }
        };
        |_, wire| Ok(Self { version_min: wire.version_min });
        |v1::AccessStanding { version, policy_file, audit_trouble }| {
            Ok(AccessStatus { version, policy_file, audit_trouble })
        };
    }
}

impl WireCall for AskReport {
    wire! { ReportRequest -> ServerReport;
        |call| convert::wire_report_request(call);
        |report| report.map(|it| convert::wire_report(*it)).unwrap_or_default();
        |_, wire| Ok(convert::report_request(wire));
        |wire| Ok(Some(Box::new(convert::report(wire))));
    }

    fn of_older_server() -> Option<Self::Answer> {
        Some(None)
    }
}

impl WireCall for liftbridge_broker::CloseClient {
    wire! { CloseClientRequest -> CloseClientAnswer;
        |Self { id }| v1::CloseClientRequest { id };
        |was_found| v1::CloseClientAnswer { was_found };
        |_, wire| Ok(Self { id: wire.id });
        |wire| Ok(wire.was_found);
    }
}

impl WireCall for AskCommitted {
    wire! { CommittedRequest -> CommittedAnswer;
        |call| convert::wire_committed_request(call);
        |committed| convert::wire_committed(committed);
        |_, wire| Ok(convert::committed_request(wire));
        |wire| Ok(convert::committed(wire));
    }
}

impl WireCall for AskGroupStreams {
    wire! { GroupStreamsRequest -> GroupStreamsAnswer;
        |_| v1::GroupStreamsRequest {};
        |streams| convert::wire_group_streams(streams);
        |_, _| Ok(Self);
        |wire| Ok(convert::group_streams(wire));
    }

    fn of_older_server() -> Option<Self::Answer> {
        Some(Vec::new())
    }
}

impl WireCall for liftbridge_broker::calls::AskLinks {
    wire! { LinkWords -> LinkWords;
        |Self(question)| v1::LinkWords { message: Some(question) };
        |message| v1::LinkWords { message };
        |_, wire| Ok(Self(wire.message.unwrap_or_default()));
        |wire| Ok(wire.message);
    }
}

impl WireCall for liftbridge_broker::calls::AskJetStream {
    wire! { EncodedJetStream -> EncodedJetStream;
        |Self(question)| v1::EncodedJetStream { json: Some(question) };
        |json| v1::EncodedJetStream { json };
        |_, wire| Ok(Self(wire.json.unwrap_or_default()));
        |wire| Ok(wire.json);
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        Share::Clients(Queue::Requests)
    }
}

impl WireCall for liftbridge_mqtt_state::MqttCall {
    wire! { EncodedMqtt -> EncodedMqtt;
        |call| v1::EncodedMqtt { value: liftbridge_mqtt_state::encode(&call) };
        |answer| v1::EncodedMqtt { value: liftbridge_mqtt_state::encode(&answer) };
        |_, wire| liftbridge_mqtt_state::decode(&wire.value).map_err(|_| Malformed { field: "value" });
        |wire| liftbridge_mqtt_state::decode(&wire.value).map_err(|_| Malformed { field: "value" });
    }

    fn share(&self) -> Share<'_, Self::Answer> {
        // An eviction waits for the last save of its connection.
        Share::Clients(if matches!(self, Self::Evict(..)) { Queue::Requests } else { Queue::Decisions })
    }
}

impl WireCall for KafkaOffsetChanges {
    wire! { KafkaOffsetChanges -> KafkaOffsetChangesAnswer;
        |changes| convert::wire_offset_changes(changes);
        |changed| convert::wire_offsets_changed(changed);
        |_, wire| Ok(convert::offset_changes(wire));
        |wire| Ok(convert::offsets_changed(wire));
    }

    fn of_older_server() -> Option<Self::Answer> {
        Some(Err(KafkaGroupsError::OldCoordinator))
    }
}
