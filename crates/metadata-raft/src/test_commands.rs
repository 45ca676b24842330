//! Short forms of commands for tests, and random commands.

use std::collections::BTreeSet;
use std::num::NonZero;
use std::time::Duration;

use liftbridge_auth::{AccessChange, Owner};
use liftbridge_types::{
    BrokerId, BrokerIncarnation, ConsumerId, GroupEpoch, GroupId, HostPort, LeaderEpoch, Offset, PartitionEpoch,
    PartitionId, ProducerId, ProducerName, SettingOverrides, StreamId, StreamName, StreamSetting, Subject, SyncPolicy,
    Timestamp,
};
use proptest::prelude::*;

use crate::apply::MembershipChange;
use crate::cluster_state::FEATURE_LEVEL;
use crate::command::{
    AddPartitions, AdvertiseKafka, AlterStream, AssignReplicas, BrokerLife, ChangeInSync, ChosenNames, Command,
    CreateStream, DeclareSettings, DeleteStream, DrainBroker, ElectUnclean, GiveWay, JoinGroup, LeaveGroup, Member,
    MoveLeader, OpenProducer, PartitionName, PauseStream, PreferLeader, RegisterBroker, ReleaseProducerNames,
    RemoveBroker, ReplicaCount, ReportCoordinator, ReportLoss, ResumeStream, SetReadonly, SetReplicaCount,
    TombstonesUpdate, TrimPartition,
};
use crate::log_index::LogIndex;
use crate::node_id::{DirectoryId, RaftId};
use crate::state::{TimedEnd, Tombstones};

pub(crate) fn broker(id: &str) -> BrokerId {
    BrokerId::new(id).unwrap()
}

pub(crate) fn name(text: &str) -> StreamName {
    StreamName::new(text).unwrap()
}

pub(crate) fn partitions(numbers: &[u32]) -> Vec<PartitionId> {
    numbers.iter().map(|number| PartitionId::new(*number).unwrap()).collect()
}

pub(crate) fn at(nanos: i64) -> Timestamp {
    Timestamp::from_nanos(nanos)
}

pub(crate) fn register(id: &str) -> Command {
    let host = "localhost".to_owned();
    Command::RegisterBroker(RegisterBroker { id: broker(id), host, port: 9292, member: None })
}

/// The server with raft id `number` starts with its log, as a broker of the same name.
pub(crate) fn start(number: u64) -> Command {
    Command::RegisterBroker(RegisterBroker {
        id: broker(&number.to_string()),
        host: "localhost".to_owned(),
        port: 9292,
        member: Some(member(number, true)),
    })
}

/// The same with a change to what the server reports.
pub(crate) fn start_as(number: u64, change: impl FnOnce(&mut Member)) -> Command {
    let Command::RegisterBroker(mut command) = start(number) else { unreachable!("that is what it makes") };
    change(command.member.as_mut().unwrap());
    Command::RegisterBroker(command)
}

/// The same without its log.
pub(crate) fn start_empty(number: u64) -> Command {
    start_as(number, |member| member.kept_log = false)
}

pub(crate) fn member(number: u64, kept_log: bool) -> Member {
    Member {
        raft_id: raft_id(number),
        directory: directory(number),
        peer_address: Some(format!("h:{number}")),
        rack: None,
        feature_level: 2,
        kept_log,
        in_sync_min: None,
        session_timeout: None,
        lost: BTreeSet::new(),
    }
}

pub(crate) fn raft_id(number: u64) -> RaftId {
    RaftId::new(number).unwrap()
}

pub(crate) fn directory(number: u64) -> DirectoryId {
    DirectoryId::new(&format!("d{number}")).unwrap()
}

pub(crate) fn added(number: u64) -> MembershipChange {
    MembershipChange::Add {
        id: raft_id(number),
        broker: broker(&number.to_string()),
        directory: directory(number),
        peer_address: format!("h:{number}"),
    }
}

pub(crate) fn life(id: &str, incarnation: u64) -> BrokerLife {
    BrokerLife { id: broker(id), incarnation: BrokerIncarnation::new(incarnation) }
}

/// The server with raft id `number` sends heartbeats in this incarnation.
pub(crate) fn unfenced(number: u64, incarnation: u64) -> Command {
    Command::UnfenceBroker(life(&number.to_string(), incarnation))
}

pub(crate) fn partition_name(stream: &str, id: u64, number: u32) -> PartitionName {
    PartitionName { stream: name(stream), stream_id: StreamId::new(id), partition: PartitionId::new(number).unwrap() }
}

pub(crate) fn create(stream: &str, partitions: u32, replicas: ReplicaCount) -> Command {
    Command::CreateStream(CreateStream {
        name: name(stream),
        subject: Subject::new(stream).unwrap(),
        group: None,
        partitions,
        replicas,
        overrides: SettingOverrides::default(),
        at: at(1),
    })
}

pub(crate) fn grow(stream: &str, partitions: u32) -> Command {
    Command::AddPartitions(AddPartitions { name: name(stream), partitions })
}

pub(crate) fn advertise(broker: BrokerLife, host: &str, port: u16) -> Command {
    Command::AdvertiseKafka(AdvertiseKafka { broker, addresses: vec![HostPort::new(host, port)] })
}

pub(crate) fn delete(stream: &str) -> Command {
    Command::DeleteStream(DeleteStream::named(name(stream)))
}

pub(crate) fn trim(stream: &str, id: u64, number: u32, start: u64) -> Command {
    Command::TrimPartition(TrimPartition::new(partition_name(stream, id, number), Offset::new(start)))
}

/// The same trim as a leader asks for it.
pub(crate) fn trim_under(leader_epoch: u64, trim: Command) -> Command {
    let Command::TrimPartition(trim) = trim else { panic!("{trim:?} is no trim") };
    Command::TrimPartition(TrimPartition { leader_epoch: Some(LeaderEpoch::new(leader_epoch)), ..trim })
}

pub(crate) fn pause(stream: &str, numbers: &[u32], resume_all: bool, nanos: i64) -> Command {
    let partitions = partitions(numbers);
    Command::PauseStream(PauseStream { name: name(stream), partitions, resume_all: Some(resume_all), at: at(nanos) })
}

pub(crate) fn resume(stream: &str, numbers: &[u32], nanos: i64) -> Command {
    Command::ResumeStream(ResumeStream { name: name(stream), partitions: partitions(numbers), at: at(nanos) })
}

pub(crate) fn set_readonly(stream: &str, numbers: &[u32], readonly: bool, nanos: i64) -> Command {
    Command::SetReadonly(SetReadonly { name: name(stream), partitions: partitions(numbers), readonly, at: at(nanos) })
}

pub(crate) fn join(group: &str, consumer: &str, streams: &[&str]) -> Command {
    join_within(None, group, consumer, streams)
}

/// A consumer joins that was told how many seconds it may be silent.
pub(crate) fn join_within(timeout: Option<u64>, group: &str, consumer: &str, streams: &[&str]) -> Command {
    let (group, consumer) = (GroupId::new(group).unwrap(), ConsumerId::new(consumer).unwrap());
    let (streams, timeout) = (streams.iter().map(|stream| name(stream)).collect(), timeout.map(Duration::from_secs));
    Command::JoinGroup(JoinGroup { group, consumer, streams, timeout, replaces: false })
}

pub(crate) fn leave(group: &str, consumer: &str, silent_at: Option<u64>) -> Command {
    let (group, consumer) = (GroupId::new(group).unwrap(), ConsumerId::new(consumer).unwrap());
    Command::LeaveGroup(LeaveGroup { group, consumer, silent_at: silent_at.map(GroupEpoch::new), joined_at: None })
}

/// A report that counts for five milliseconds.
pub(crate) fn report(group: &str, consumer: &str, coordinator: &str, epoch: u64, nanos: i64) -> Command {
    Command::ReportCoordinator(ReportCoordinator {
        group: GroupId::new(group).unwrap(),
        consumer: ConsumerId::new(consumer).unwrap(),
        coordinator: broker(coordinator),
        epoch: GroupEpoch::new(epoch),
        at: at(nanos),
        lifetime: Duration::from_millis(5),
    })
}

/// Any command, with few names and numbers, so that commands concern the same objects.
pub(crate) fn any_command() -> impl Strategy<Value = Command> {
    let stream = || "[ab]{1,2}".prop_map(|text| name(&text));
    let numbers = || proptest::collection::vec(0..4u32, 0..4).prop_map(|numbers| partitions(&numbers));
    let time = || any::<i64>().prop_map(at);
    let register =
        ("[xyz]", ".{0,5}", any::<u16>(), proptest::option::of(any_member())).prop_map(|(id, host, port, member)| {
            Command::RegisterBroker(RegisterBroker { id: broker(&id), host, port, member })
        });
    let create =
        (stream(), any_subject(), proptest::option::of("[gh]?"), any_count(), any_replicas(), any_overrides(), time())
            .prop_map(|(name, subject, group, partitions, replicas, overrides, at)| {
                Command::CreateStream(CreateStream { name, subject, group, partitions, replicas, overrides, at })
            });
    let pause = (stream(), numbers(), any::<Option<bool>>(), time()).prop_map(|(name, partitions, resume_all, at)| {
        Command::PauseStream(PauseStream { name, partitions, resume_all, at })
    });
    let readonly = (stream(), numbers(), any::<bool>(), time()).prop_map(|(name, partitions, readonly, at)| {
        Command::SetReadonly(SetReadonly { name, partitions, readonly, at })
    });
    prop_oneof![
        2 => register,
        4 => create,
        1 => stream().prop_map(|name| Command::DeleteStream(DeleteStream::named(name))),
        3 => pause,
        3 => (stream(), numbers(), time())
            .prop_map(|(name, partitions, at)| Command::ResumeStream(ResumeStream { name, partitions, at })),
        2 => readonly,
        2 => (stream(), any_overrides(), proptest::option::of(Just(StreamSetting::MinIsr))).prop_map(
            |(name, changes, unset)| {
                Command::AlterStream(AlterStream { name, changes, unset: unset.into_iter().collect() })
            }
        ),
        8 => any_cluster_command(),
        6 => any_group_command(),
        2 => any_housekeeping_command(),
        2 => ("(allow|deny) ada read stream:[ab]", any::<bool>()).prop_map(|(rule, adds)| {
            let (rules, if_version) = (vec![rule.parse().unwrap()], None);
            let change = match adds {
                true => AccessChange::AddRules { rules, if_version },
                false => AccessChange::RevokeRules { rules, if_version },
            };
            Command::ChangeAccess(Box::new(change))
        }),
        2 => ("[pq]", "(ada)?", 0..9u64, time()).prop_map(|(name, owner, id, at)| {
            let (name, fresh_id) = (ProducerName::new(&name).unwrap(), ProducerId::wrapping(id));
            let address = Owner::parse("address:10.0.0.7").filter(|_| owner.is_empty() && id % 2 == 0);
            Command::OpenProducer(OpenProducer { name, owner, address, fresh_id, at })
        }),
        1 => (proptest::option::of("[pq]"), proptest::option::of("ada|bob")).prop_map(|(name, new_user)| {
            let one = name.map(|name| ChosenNames::One(ProducerName::new(&name).unwrap()));
            let names = one.unwrap_or_else(|| ChosenNames::AllOf(Owner::user("ada")));
            Command::ReleaseProducerNames(ReleaseProducerNames { names, new_user })
        }),
        2 => (stream(), 0..7u32).prop_map(|(name, partitions)| grow(name.as_str(), partitions)),
        1 => ("[xyz]", 0..6u64).prop_map(|(id, incarnation)| advertise(life(&id, incarnation), "kafka.example", 9092)),
        2 => (0..4u8).prop_map(|dice| Command::RecordActivity(dice > 0)),
        1 => (0..40u64).prop_map(|index| Command::PassActivity(LogIndex::new(index))),
    ]
}

fn any_housekeeping_command() -> impl Strategy<Value = Command> {
    let settings = proptest::collection::btree_map("[ab]", 0..3u64, 0..3);
    let timed =
        || (any::<u64>(), any::<i64>()).prop_map(|(end, nanos)| TimedEnd { end: Offset::new(end), at: at(nanos) });
    let copies = proptest::collection::btree_map("[cd]", timed(), 0..3);
    let tombstones = (any::<u64>(), proptest::option::of(timed()), copies).prop_map(|(end, waiting, copies)| {
        Tombstones { removable_end: Offset::new(end), waiting, copies, ..Tombstones::default() }
    });
    prop_oneof![
        ("[xyz]", 0..6u64, settings).prop_map(|(id, incarnation, settings)| {
            Command::DeclareSettings(DeclareSettings { broker: life(&id, incarnation), settings })
        }),
        ("[ab]", 0..6u64, tombstones).prop_map(|(stream, id, tombstones)| {
            let partition = partition_name(&stream, id, 0);
            Command::UpdateTombstones(vec![TombstonesUpdate { partition, epoch: PartitionEpoch::new(id), tombstones }])
        }),
        ("[ab]", 0..6u64).prop_map(|(stream, id)| {
            Command::DeleteStream(DeleteStream { name: name(&stream), id: Some(StreamId::new(id)) })
        }),
    ]
}

fn any_group_command() -> impl Strategy<Value = Command> {
    let streams = || proptest::collection::vec("[ab]{1,2}", 1..3);
    prop_oneof![
        6 => ("[gh]", "[m-p]", streams(), proptest::option::of(1..20u64)).prop_map(|(group, consumer, streams, timeout)| {
            let streams: Vec<&str> = streams.iter().map(String::as_str).collect();
            join_within(timeout, &group, &consumer, &streams)
        }),
        1 => ("[gh]", "[m-p]", proptest::option::of(2..40u64))
            .prop_map(|(group, consumer, silent_at)| leave(&group, &consumer, silent_at)),
        1 => ("[gh]", "[m-p]", "[xyz]", 2..40u64, 0..9i64).prop_map(|(group, consumer, coordinator, epoch, at)| {
            report(&group, &consumer, &coordinator, epoch, at * 2_000_000)
        }),
    ]
}

/// A command of feature level 2.
fn any_cluster_command() -> impl Strategy<Value = Command> {
    let number = || 0..6u64;
    let partition =
        || ("[ab]{1,2}", number(), 0..4u32).prop_map(|(stream, id, number)| partition_name(&stream, id, number));
    let life = || ("[xyz]", number()).prop_map(|(id, incarnation)| life(&id, incarnation));
    let lists = (proptest::collection::vec(life(), 0..3), proptest::collection::vec("[xyz]", 0..2));
    let change_in_sync =
        (partition(), number(), number(), lists).prop_map(|(partition, leader_epoch, epoch, (in_sync, damaged))| {
            let (leader_epoch, epoch) = (LeaderEpoch::new(leader_epoch), PartitionEpoch::new(epoch));
            let damaged = damaged.iter().map(|id| broker(id)).collect();
            Command::ChangeInSync(ChangeInSync { partition, leader_epoch, epoch, in_sync, damaged })
        });
    prop_oneof![
        life().prop_map(Command::FenceBroker),
        life().prop_map(Command::UnfenceBroker),
        change_in_sync,
        (partition(), number(), "[xyz]", any::<bool>()).prop_map(|(partition, epoch, to, leaves)| {
            Command::MoveLeader(MoveLeader { partition, epoch: PartitionEpoch::new(epoch), to: broker(&to), leaves })
        }),
        (partition(), number(), life()).prop_map(|(partition, epoch, to)| {
            Command::GiveWay(GiveWay { partition, epoch: PartitionEpoch::new(epoch), to })
        }),
        (partition(), number(), number()).prop_map(|(partition, epoch, end)| {
            let offsets = Offset::ZERO..Offset::new(end + 1);
            Command::ReportLoss(ReportLoss { partition, epoch: PartitionEpoch::new(epoch), offsets })
        }),
        (partition(), proptest::option::of("[xyz]")).prop_map(|(partition, to)| {
            Command::ElectUnclean(ElectUnclean { partition, to: to.as_deref().map(broker) })
        }),
        ("[xyz]", any::<bool>())
            .prop_map(|(id, forced)| Command::RemoveBroker(RemoveBroker { id: broker(&id), forced })),
        (0..4u32).prop_map(Command::SetFeatureLevel),
        (partition(), any::<u64>()).prop_map(|(partition, start)| {
            Command::TrimPartition(TrimPartition::new(partition, Offset::new(start)))
        }),
        (partition(), "[xyz]").prop_map(|(partition, leader)| {
            Command::PreferLeader(PreferLeader { partition, leader: broker(&leader) })
        }),
        (partition(), proptest::collection::vec("[xyz]", 0..3)).prop_map(|(partition, replicas)| {
            let replicas = replicas.iter().map(|id| broker(id)).collect();
            Command::AssignReplicas(AssignReplicas { partition, replicas })
        }),
        (0..4u32).prop_map(|count| Command::SetReplicaCount(SetReplicaCount { name: name("s"), count })),
        any::<bool>().prop_map(|drained| Command::DrainBroker(DrainBroker { id: broker("x"), drained })),
        Just(Command::RebalanceReplicas),
    ]
}

fn any_member() -> impl Strategy<Value = Member> {
    let texts = (proptest::option::of("[a-z:]{0,5}"), proptest::option::of("[a-z]{0,3}"));
    let lost = proptest::collection::btree_set((0..5u64, 0..9u32), 0..5);
    (1..4u64, texts, 1..=FEATURE_LEVEL, (any::<bool>(), 0..3u32, 0..3u32), lost).prop_map(
        |(number, (peer_address, rack), feature_level, (kept_log, in_sync_min, seconds), lost)| {
            let lost = lost.into_iter();
            Member {
                peer_address,
                rack,
                feature_level,
                in_sync_min: NonZero::new(in_sync_min),
                session_timeout: Some(Duration::from_secs(seconds.into())).filter(|timeout| !timeout.is_zero()),
                lost: lost.map(|(id, number)| (StreamId::new(id), PartitionId::new(number).unwrap())).collect(),
                ..member(number, kept_log)
            }
        },
    )
}

fn any_subject() -> impl Strategy<Value = Subject> {
    "[a-c*>]{1,3}(\\.[a-c*]{1,3}){0,2}".prop_map(|text| Subject::new(&text).unwrap())
}

fn any_count() -> impl Strategy<Value = u32> {
    prop_oneof![8 => 0..5u32, 1 => Just(u32::MAX)]
}

fn any_replicas() -> impl Strategy<Value = ReplicaCount> {
    prop_oneof![
        Just(ReplicaCount::EveryBroker),
        any_count().prop_map(ReplicaCount::Exactly),
        any_count().prop_map(ReplicaCount::UpTo),
    ]
}

fn any_overrides() -> impl Strategy<Value = SettingOverrides> {
    let span = || proptest::option::of((any::<u64>(), 0..1_000_000_000u32).prop_map(|(s, n)| Duration::new(s, n)));
    let numbers = || proptest::option::of(any::<u64>());
    let flags = || proptest::option::of(any::<bool>());
    let spans = (span(), span(), span(), span());
    let counts =
        (numbers(), numbers(), numbers(), proptest::option::of(any::<u32>()), proptest::option::of(any::<u32>()));
    let compression = proptest::option::of(prop_oneof![Just("none"), Just("lz4"), Just("gzip:9"), Just("zstd:1")]);
    let flags = (flags(), flags(), flags(), flags(), compression);
    (spans, counts, flags).prop_map(|(spans, counts, flags)| SettingOverrides {
        retention_max_bytes: counts.0,
        retention_max_messages: counts.1,
        retention_max_age: spans.0,
        cleaner_interval: spans.1,
        segment_max_bytes: counts.2,
        segment_max_age: spans.2,
        compact_max_goroutines: counts.3,
        compact_enabled: flags.0,
        auto_pause_time: spans.3,
        auto_pause_disable_if_subscribers: flags.1,
        min_isr: counts.4,
        optimistic_concurrency_control: flags.2,
        encryption: flags.3,
        compression: flags.4.map(|text| text.parse().unwrap()),
        sync: counts.4.map(|millis| SyncPolicy::Interval(Duration::from_millis(u64::from(millis) + 1))),
        duplicate_window: spans.0.filter(|_| flags.0 == Some(true)),
        tiered: None,
        local_retention: None,
        topic_configs: counts.2.iter().map(|bytes| ("max.message.bytes".to_owned(), bytes.to_string())).collect(),
    })
}

/// A table that has a value in each field but those of its progress.
pub(crate) fn table(id: crate::TableId, name: &str) -> crate::Table {
    let offsets = |offset| [(PartitionId::default(), liftbridge_types::Offset::new(offset))].into();
    let columns = [("id".to_owned(), "long".to_owned())].into();
    let keep = Some(std::time::Duration::from_hours(48));
    crate::Table {
        id,
        version: 0,
        name: name.to_owned(),
        stream: StreamName::new("weather").unwrap(),
        stream_id: liftbridge_types::StreamId::new(2),
        created_at: Timestamp::from_nanos(3),
        archive: crate::ArchiveLocation { cluster_id: "c".to_owned(), url: "s3://b".to_owned() },
        location: format!("s3://b/c/tables/{id}"),
        creator: Some(liftbridge_auth::Owner::user("ada")),
        owner: Some(crate::QueueOwner::Name("ada".into())),
        settings: crate::TableSettings { keep, columns, allows_unencrypted: true, ..Default::default() },
        skips: offsets(4),
        restored_ends: offsets(5),
        life: crate::TableLife::Alive,
        progress: Default::default(),
    }
}

pub(crate) fn table_contents() -> crate::TableContents {
    crate::TableContents {
        metadata: crate::TableObject { epoch: 1, number: 2, salt: 3, kind: crate::TableObjectKind::Metadata },
        updated_at: Timestamp::from_nanos(4),
        rows: 5,
        files: 6,
        bytes: 7,
        undecoded_rows: 8,
        rows_with_rest: 11,
        missed_offsets: 9,
        reused_offsets: 10,
        next_offsets: vec![liftbridge_types::Offset::new(11)],
    }
}
