//! Runs the planner and the metadata's state machine alone, for 100 servers in five racks, with three replicas of each
//! partition.
//!
//! A server fails and returns, one restarts, one joins, one is drained and one is removed. Each row of the state
//! machine is the longest step of its kind. Raft, snapshots and the brokers' own work are not part of it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use liftbridge_metadata_raft::{
    BrokerLife, ChangeInSync, ClusterState, Command, CreateStream, DirectoryId, DrainBroker, FEATURE_LEVEL, Goal,
    LogIndex, Member, MembershipChange, PartitionChange, PartitionName, PartitionSizes, PlanOptions, RaftId,
    RegisterBroker, RemoveBroker, ReplicaCount, plan,
};
use liftbridge_types::{BrokerId, SettingOverrides, StreamName, Subject, Timestamp};

use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale};

const SERVERS: u64 = 100;
const RACKS: u64 = 5;
const PARTITIONS_PER_STREAM: u32 = 1000;
/// As many changes as a broker puts into one entry.
const CHANGES_PER_ENTRY: usize = 512;

/// Measures each plan and each step once.
///
/// # Errors
/// If the state machine rejects a command.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let mut machine = Machine { state: ClusterState::founded("bench".to_owned()), index: 1, longest: BTreeMap::new() };
    for number in 1..=SERVERS {
        machine.start(number)?;
    }
    if machine.state.feature_level() < FEATURE_LEVEL {
        machine.apply("raise the feature level", Command::SetFeatureLevel(FEATURE_LEVEL))?;
    }
    for number in 0..scale.planned_partitions / PARTITIONS_PER_STREAM {
        machine.create(&format!("stream-{number}"))?;
    }
    let failed = machine.life(&server(2)?)?;
    machine.apply("fence a server", Command::FenceBroker(failed.clone()))?;
    let dead = PlanOptions { dead: BTreeSet::from([failed.id.clone()]), ..machine.options(Goal::Safety) };
    let mut rows = vec![machine.plan("for a dead server", &dead).row];
    machine.apply("unfence a server", Command::UnfenceBroker(failed.clone()))?;
    machine.recover(&failed.id)?;
    machine.start(3)?;
    machine.recover(&server(3)?)?;

    machine.start(SERVERS + 1)?;
    rows.push(machine.plan("for a new server", &machine.options(Goal::Evenness)).row);
    machine.apply("drain a server", Command::DrainBroker(DrainBroker { id: server(4)?, drained: true }))?;
    let TimedPlan { row, commands } = machine.plan("for a drain", &machine.options(Goal::Drain(server(4)?)));
    rows.push(row);
    commands.into_iter().try_for_each(|command| machine.apply("queue moves", command))?;
    machine.catch_up("finish moves", &server(4)?)?;
    machine.apply("fence a server", Command::FenceBroker(failed.clone()))?;
    machine.apply("remove a server", Command::RemoveBroker(RemoveBroker { id: failed.id, forced: false }))?;

    rows.extend(machine.longest.iter().map(|(step, time)| {
        Row::new(format!("planner: step, {step}"), time.as_secs_f64() * 1e3, Unit::Milliseconds)
            .bound(Bound::AtMost(100.0))
    }));
    Ok(rows)
}

fn server(number: u64) -> Result<BrokerId, Failure> {
    Ok(BrokerId::new(&format!("server-{number}"))?)
}

struct Machine {
    state: ClusterState,
    index: u64,
    /// The longest time of each kind of step.
    longest: BTreeMap<&'static str, Duration>,
}

impl Machine {
    fn apply(&mut self, step: &'static str, command: Command) -> Result<(), Failure> {
        self.index += 1;
        let began = Instant::now();
        // In a server, another thread drops the events.
        let _events = self.state.apply(LogIndex::new(self.index), command).map_err(|why| format!("{step}: {why}"))?;
        let longest = self.longest.entry(step).or_default();
        *longest = began.elapsed().max(*longest);
        Ok(())
    }

    fn life(&self, id: &BrokerId) -> Result<BrokerLife, Failure> {
        let incarnation = self.state.brokers().get(id).ok_or("a server is unknown")?.incarnation;
        Ok(BrokerLife { id: id.clone(), incarnation })
    }

    /// A server joins, or starts again.
    fn start(&mut self, number: u64) -> Result<(), Failure> {
        let id = server(number)?;
        let raft_id = RaftId::new(number).ok_or("servers count from 1")?;
        let directory = DirectoryId::new(id.as_str())?;
        if raft_id != RaftId::FOUNDER && self.state.brokers().get(&id).is_none() {
            let join = MembershipChange::Add {
                id: raft_id,
                broker: id.clone(),
                directory: directory.clone(),
                peer_address: id.to_string(),
            };
            self.state.change_membership(join);
        }
        let member = Member {
            raft_id,
            directory,
            peer_address: Some(id.to_string()),
            rack: Some(format!("rack-{}", number % RACKS)),
            feature_level: FEATURE_LEVEL,
            kept_log: true,
            in_sync_min: None,
            session_timeout: None,
            lost: BTreeSet::new(),
        };
        let registration = RegisterBroker { id: id.clone(), host: id.to_string(), port: 9292, member: Some(member) };
        self.apply("register a server", Command::RegisterBroker(registration))?;
        if !self.state.brokers().is_serving(&id) {
            self.apply("unfence a server", Command::UnfenceBroker(self.life(&id)?))?;
        }
        Ok(())
    }

    fn create(&mut self, name: &str) -> Result<(), Failure> {
        let stream = CreateStream {
            name: StreamName::new(name)?,
            subject: Subject::new(name)?,
            group: None,
            partitions: PARTITIONS_PER_STREAM,
            replicas: ReplicaCount::Exactly(3),
            overrides: SettingOverrides::default(),
            at: Timestamp::from_nanos(0),
        };
        self.apply("create 1000 partitions", Command::CreateStream(stream))
    }

    /// A server gets in sync, and its leaderships back.
    fn recover(&mut self, id: &BrokerId) -> Result<(), Failure> {
        self.catch_up("change in-sync replicas", id)?;
        let moves = self.state.brokers().iter().flat_map(|(id, _)| self.state.leaderships_to_move(id, usize::MAX));
        let moves = Vec::from_iter(moves);
        moves
            .chunks(CHANGES_PER_ENTRY)
            .try_for_each(|some| self.apply("move leaders", Command::MoveLeaders(some.to_vec())))
    }

    /// All replicas of the partitions on a server get in sync.
    fn catch_up(&mut self, step: &'static str, id: &BrokerId) -> Result<(), Failure> {
        let mut changes = Vec::new();
        for (stream, number, partition) in self.state.partitions_on(id) {
            if partition.isr.len() == partition.replicas.len() {
                continue;
            }
            let life = |id| {
                self.life(id).map(|life| BrokerLife { incarnation: partition.life_of(id, life.incarnation), ..life })
            };
            let change = PartitionChange::InSync(ChangeInSync {
                partition: PartitionName { stream: stream.name.clone(), stream_id: stream.id, partition: number },
                leader_epoch: partition.leader_epoch,
                epoch: partition.epoch,
                in_sync: partition.replicas.iter().map(life).collect::<Result<_, _>>()?,
                damaged: Vec::new(),
            });
            // An entry would leave out a wrong change, and seem fast.
            self.state.check_change(&change)?;
            changes.push(change);
        }
        changes
            .chunks(CHANGES_PER_ENTRY)
            .try_for_each(|some| self.apply(step, Command::ChangePartitions(some.to_vec())))
    }

    /// The partitions have between 1 and 97 MiB.
    fn options(&self, goal: Goal) -> PlanOptions {
        let mut sizes = PartitionSizes::default();
        let streams = self.state.streams().iter();
        let partitions = streams.flat_map(|stream| stream.numbered_partitions().map(|(id, _)| (stream.id, id)));
        for ((stream, partition), mebibytes) in partitions.zip((1..=97_u64).cycle()) {
            sizes.insert(stream, partition, mebibytes << 20);
        }
        PlanOptions { sizes, goal, ..PlanOptions::default() }
    }

    fn plan(&self, purpose: &str, options: &PlanOptions) -> TimedPlan {
        let began = Instant::now();
        let moves = plan(&self.state, options);
        let name = format!("planner: plan {purpose}, {} moves", moves.len());
        let row = Row::new(name, began.elapsed().as_secs_f64(), Unit::Seconds).bound(Bound::AtMost(10.0));
        TimedPlan { row, commands: Command::queueing(moves) }
    }
}

struct TimedPlan {
    row: Row,
    /// The commands that queue its moves.
    commands: Vec<Command>,
}
