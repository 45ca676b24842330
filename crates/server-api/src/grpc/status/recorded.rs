//! Holds the code, the text and the trailers of each error against `tests/refusals`.

use liftbridge_broker::testing::{assert_recorded, metadata_errors, publish_errors};
use liftbridge_broker::*;
use liftbridge_commitlog::InvalidMasterKey;
use liftbridge_proto::api::PublishAsyncError;
use liftbridge_transactions::TransactionError;
use liftbridge_types::{BrokerId, ConsumerId, GroupEpoch, GroupId, Offset, PartitionId};
use tonic::Status;

use crate::grpc::status;

fn line(status: &Status) -> String {
    let headers = status.metadata().clone().into_headers();
    let mut trailers: Vec<String> = headers.iter().map(|(name, value)| format!("{name}={value:?}")).collect();
    trailers.sort();
    format!("{:?} | {} | {}", status.code(), status.message(), trailers.join(" "))
}

/// The lines of one call, under its name.
#[derive(Default)]
struct Lines(Vec<String>);

impl Lines {
    fn add<E>(&mut self, call: &str, of: fn(&E) -> Status, errors: impl IntoIterator<Item = E>) {
        self.0.extend(errors.into_iter().map(|error| format!("{call} | {}", line(&of(&error)))));
    }

    /// The same for a call that changes the metadata.
    fn add_change<E>(&mut self, call: &str, of: fn(&E) -> Status, metadata: fn(MetadataUnavailable) -> E, own: Vec<E>) {
        self.add(call, of, own.into_iter().chain(metadata_errors().map(metadata)));
    }
}

fn text() -> String {
    "x".to_owned()
}

fn server() -> BrokerId {
    BrokerId::new("b").unwrap()
}

fn level() -> LevelNotReached {
    LevelNotReached { needed: 9, old_servers: vec![text()] }
}

const REJECTED: Rejection = Rejection::StreamNotFound;
const MINIMUM: MinimumAboveReplicas = MinimumAboveReplicas { minimum: 3, replicas: 2 };
const NO_KEY: InvalidMasterKey = InvalidMasterKey::Size { bytes: 0 };

#[test]
fn each_refusal_of_a_message_keeps_its_answers() {
    let lines = publish_errors().into_iter().chain(TransactionError::ALL.map(Into::into)).flat_map(|error| {
        let pipelined = status::publish_async(&error);
        let PublishAsyncError { message, last_sequence, reason, in_doubt, .. } = &pipelined;
        let beside_status = format!("{:?} {}", status::nack(&error), status::of_stamp(&error).is_some());
        [
            format!("Publish | {}", line(&status::publish(&error))),
            format!("  Append | {}", line(&status::append(&error))),
            format!("  PublishAsync | {:?} | {message} | {last_sequence:?} {reason} {in_doubt}", pipelined.code()),
            format!("  as an ack or an error of a stamp | {beside_status}"),
            format!("  SetCursor | {:?}", status::cursor(&error.into()).code()),
        ]
    });
    assert_recorded("tests/refusals/publishing.txt", lines);
}

#[test]
fn each_refusal_of_a_change_of_streams_keeps_its_status() {
    let mut lines = Lines::default();
    let create = {
        use CreateStreamError as E;
        vec![
            E::Reserved,
            E::NoPartitions,
            E::TooManyPartitions { partitions: 9, limit: 8 },
            E::NoReplicas { factor: 0 },
            E::TooManyReplicas { factor: 3, brokers: 1 },
            E::Exists,
            E::NoMasterKey(NO_KEY),
            E::Level(level()),
            E::DiskFull { place: text() },
        ]
    };
    lines.add_change("CreateStream", status::create_stream, CreateStreamError::Metadata, create);
    let change = || {
        use ChangeStreamError as E;
        let missing = [E::NotFoundForAll, E::StreamNotFound, E::PartitionNotFound];
        [E::Reserved, E::ReservedSettings, E::NoMasterKey(NO_KEY), E::Level(level()), E::Minimum(MINIMUM)]
            .into_iter()
            .chain(missing)
            .collect()
    };
    lines.add_change("DeleteStream", status::delete_stream, ChangeStreamError::Metadata, change());
    lines.add_change("PauseStream", status::pause_stream, ChangeStreamError::Metadata, change());
    lines.add_change("AlterStream", status::alter_stream, ChangeStreamError::Metadata, Vec::new());
    lines.add_change("SetStreamReadonly", status::set_stream_readonly, ChangeStreamError::Metadata, Vec::new());
    let add = {
        use AddPartitionsError as E;
        vec![E::Reserved, E::NotFound, E::Count(REJECTED), E::Level(level()), E::DiskFull { place: text() }]
    };
    lines.add_change("AddPartitions", status::add_partitions, AddPartitionsError::Metadata, add);
    let trim = {
        use TrimError as E;
        let early = E::NotCommitted { start: Offset::new(9), high_watermark: Offset::new(8) };
        let elsewhere = E::NotLeader { leader: server(), address: None };
        let open = E::NotDecided { decided_end: Offset::new(8), name: Some(text()) };
        vec![E::Reserved, E::NotFound, E::NoLeader, elsewhere, early, open, E::Lookup(SubscribeError::Paused)]
    };
    lines.add_change("TrimPartition", status::trim_partition, TrimError::Metadata, trim);
    assert_recorded("tests/refusals/streams.txt", lines.0);
}

#[test]
fn each_refusal_of_an_operator_keeps_its_status() {
    let mut lines = Lines::default();
    lines.add("FetchPartitionMetadata", status::of, [DescribeError::NotFound, DescribeError::NotLeader]);
    let remove = vec![RemoveMemberError::NotFound { id: text() }, RemoveMemberError::Refused(REJECTED)];
    lines.add_change("RemoveMember", status::remove_member, RemoveMemberError::Metadata, remove);
    let explain = [ExplainError::NotFound, ExplainError::NotLeader { leader: server(), address: Some(text()) }];
    lines.add("ExplainPartition", status::of, explain);
    let replicas = || vec![server()];
    let prefer =
        vec![PreferLeaderError::NotFound, PreferLeaderError::NoReplica { leader: text(), replicas: replicas() }];
    lines.add_change("PreferLeader", status::prefer_leader, PreferLeaderError::Metadata, prefer);
    let discard = {
        use DiscardCopiesError as E;
        [E::NotFound, E::NoServer, E::NoCopy { server: server() }, E::Failed { reason: text() }]
    };
    lines.add("DiscardCopies", status::of, discard);
    let moves = {
        use MoveReplicasError as E;
        let missing = [E::NotFound, E::NoStream { stream: text() }, E::NoServer { id: text() }];
        let wrong = [E::NamedTwice { id: server() }, E::Minimum(MINIMUM), E::Refused(REJECTED)];
        [missing, wrong].into_iter().flatten().chain([E::Level(level())]).collect()
    };
    lines.add_change("MoveReplicas", status::move_replicas, MoveReplicasError::Metadata, moves);
    let elect = {
        use ElectLeaderError as E;
        let not_live = [E::NotHeardOf { leader: server() }, E::NoLiveReplica { replicas: replicas() }];
        [&[E::NotFound, E::HasLeader, E::NoReplica { leader: text(), replicas: replicas() }][..], &not_live].concat()
    };
    lines.add_change("ElectLeader", status::elect_leader, ElectLeaderError::Metadata, elect);
    let open = {
        use OpenProducerError as E;
        let rising = LevelNotReached { old_servers: Vec::new(), ..level() };
        vec![E::Level(level()), E::Level(rising), E::OfAnother(REJECTED), E::TooManyNames(REJECTED), E::Overtaken]
    };
    lines.add_change("OpenProducer", status::open_producer, OpenProducerError::Metadata, open);
    let producers =
        [DescribeProducersError::NotFound, DescribeProducersError::NotLeader, DescribeProducersError::Paused];
    lines.add("DescribeProducers", status::of, producers);
    lines.add("Transactions", status::of, TransactionError::ALL);
    assert_recorded("tests/refusals/operating.txt", lines.0);
}

#[test]
fn each_refusal_and_end_of_a_subscription_keeps_its_status() {
    let mut lines = Lines::default();
    let subscribe = {
        use SubscribeError as E;
        vec![
            E::NotFound,
            E::NotLeader,
            E::Paused,
            E::TimestampLookup { reason: text() },
            E::BeforeBeginning,
            E::NoTimes,
            E::Empty,
            E::StopBeforeStart { stop: 1, start: 2 },
            E::StopAfterStart { stop: 2, start: 1 },
            E::StopNegative { stop: -2 },
            E::NotAssigned,
            E::PositionNotKept,
            E::GroupOnReplica,
            E::TooManySubscriptions { limit: 8 },
            E::Archive { reason: text() },
            E::Reader { reason: text() },
            E::ShuttingDown,
        ]
    };
    lines.add_change("Subscribe", status::subscribe, SubscribeError::Resume, subscribe);
    let ends = {
        use SubscriptionEnd as E;
        let damaged = E::DataLoss {
            stream: text(),
            partition: PartitionId::default(),
            start: Offset::new(5),
            last: Offset::new(9),
            tier: DamagedTier::Disk,
            go_on: GoOn::Upward(Offset::new(10)),
        };
        let of_groups = [E::Superseded, E::NotAssigned, E::PausedItself, E::LeadershipMoved];
        let failures = [damaged, E::Archive { reason: text() }, E::Storage { reason: text() }, E::ShuttingDown];
        [[E::StopReached, E::ReadonlyEnd, E::Deleted, E::Paused], of_groups, failures].concat()
    };
    lines.add("end of Subscribe", status::subscription_end, ends);
    assert_recorded("tests/refusals/reading.txt", lines.0);
}

#[test]
fn a_missing_majority_is_explained_beside_the_text_that_clients_wait_on() {
    let why = Some(NoMajority { missing: vec![server()] });
    let status = status::create_stream(&CreateStreamError::Metadata(MetadataUnavailable::NoLeader { why }));
    let detail = status.metadata().get_bin(liftbridge_proto::DETAIL).unwrap().to_bytes().unwrap();
    assert_eq!(status.message(), "no known metadata leader");
    assert_eq!(detail, "the cluster has no majority, `b` cannot be reached");
}

#[test]
fn each_refusal_of_a_cursor_keeps_its_status() {
    use CursorError as E;
    let partition = PartitionId::default();
    let errors = vec![
        E::NoStream,
        E::NotLeader { partition },
        E::Late { partition },
        E::NoAnswer { partition },
        E::Unreadable { partition, reason: text() },
        E::DataLoss { partition },
        E::NoPartition { stream: text(), partition: 3 },
        E::Full { partition },
        E::GroupHasMembers { group: text() },
        E::GroupStays { group: text() },
        E::NotGiven { group: text(), next: Offset::new(9), given: Offset::ZERO..Offset::new(5) },
        E::FromBeforeMove { group: text() },
        E::NotInGroup { consumer: ConsumerId::new("c").unwrap(), group: text() },
        E::Behind { named: LogIndex::new(9), agreed: LogIndex::new(8) },
        E::BeyondEnd { offset: Offset::new(9), log_end: Offset::new(8) },
        E::ShuttingDown,
    ];
    let mut lines = Lines::default();
    lines.add_change("SetCursor", status::cursor, E::Resume, errors);
    assert_recorded("tests/refusals/cursors.txt", lines.0);
}

#[test]
fn each_refusal_of_a_group_keeps_its_status() {
    let mut lines = Lines::default();
    let join = {
        use JoinGroupError as E;
        vec![E::AlreadyInGroup, E::StreamNotFound, E::GroupNotFound, E::Full, E::Refused(REJECTED)]
    };
    lines.add_change("JoinConsumerGroup", status::join_group, JoinGroupError::Metadata, join);
    let leave = vec![LeaveGroupError::GroupNotFound, LeaveGroupError::NotInGroup, LeaveGroupError::Refused(REJECTED)];
    lines.add_change("LeaveConsumerGroup", status::leave_group, LeaveGroupError::Metadata, leave);
    let fetch = {
        use FetchAssignmentsError as E;
        [E::GroupNotFound, E::NotCoordinator, E::OtherEpoch, E::NotInGroup, E::ShuttingDown]
    };
    lines.add("FetchConsumerGroupAssignments", status::of, fetch);
    let report = {
        use ReportCoordinatorError as E;
        let group = || GroupId::new("g").unwrap();
        let epoch = GroupEpoch::default();
        let other =
            E::OtherCoordinator { current: None, current_epoch: epoch, reported: server(), reported_epoch: epoch };
        let outside = E::NotInGroup { consumer: ConsumerId::new("c").unwrap(), group: group() };
        vec![E::GroupNotFound { group: group() }, other, outside, E::NoCoordinator, E::Refused(REJECTED)]
    };
    lines.add_change("ReportCoordinator", status::report_coordinator, ReportCoordinatorError::Metadata, report);
    let kafka = {
        use KafkaGroupsError as E;
        let passing = [E::NotLeader, E::Loading, E::NoCoordinator];
        [passing, [E::OldCoordinator, E::HasMembers, E::Full], [E::NoPartition, E::IllegalId, E::Taken]].concat()
    };
    lines.add("MoveKafkaGroup", status::of, kafka);
    assert_recorded("tests/refusals/groups.txt", lines.0);
}

#[test]
fn each_refusal_of_the_registry_keeps_its_status_and_its_number() {
    let lines = liftbridge_schemas::Code::ALL.iter().map(|code| {
        let status = crate::grpc::schemas::refused(code.because(text()));
        format!("Schemas | {} | REST {} {}", line(&status), code.status(), code.number())
    });
    assert_recorded("tests/refusals/schemas.txt", lines);
}
