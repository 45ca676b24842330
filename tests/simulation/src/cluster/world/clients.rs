//! Clients: publishers, and clients that create, change and delete streams.

use std::time::Duration;

use liftbridge_metadata_raft::{
    Command, CreateStream, DeleteStream, MoveLeader, PartitionName, PauseStream, ReplicaCount, ResumeStream,
    SetReadonly, TrimPartition,
};
use liftbridge_types::{AckPolicy, Compression, Offset, PartitionId, SettingOverrides, StreamName, Subject};

use super::balancing::REQUEST_MAX;
use super::{NO_LEADER, Step, World};
use crate::cluster::checkers::{AgreedOrder, Change};
use crate::cluster::excuse::Excuse;
use crate::cluster::parcel::{Encoding, Parcel};
use crate::cluster::process::Process;
use crate::cluster::replica::Replica;
use crate::cluster::server::Server;
use crate::cluster::words::{PartitionKey, Target};

/// The number of different stream names. This is low, so that names are used again.
const NAMES: usize = 4;
/// The most messages that arrive together, and the most bytes of a value.
const TOGETHER_MAX: u64 = 5;
const VALUE_BYTES_MAX: usize = 120;
/// How often messages that arrive together are one batch that their client has encoded, and how often one of Kafka's.
const BATCH_PERCENT: u64 = 25;
const KAFKA_PERCENT: u64 = 15;
/// How often a publisher asks any server, and not the leader.
const ELSEWHERE_PERCENT: u64 = 40;
/// How often a client that repeats messages has the turn, in a world that has such clients.
const REPEATING_PERCENT: u64 = 70;

impl World {
    /// Sends messages to a server that takes itself for the leader of a partition, or to any other one.
    pub(super) fn publish(&mut self) -> Step {
        let leads = |replica: &Replica| replica.leadership().is_some() && replica.is_for_clients();
        let Some((leader, key)) = self.some_replica(leads) else { return Ok(self.idle(NO_LEADER)) };
        let entry = if self.dice.percent(ELSEWHERE_PERCENT) { self.some_serving().unwrap_or(leader) } else { leader };
        if self.repeating().is_on()
            && self.dice.percent(REPEATING_PERCENT)
            && !self.may_miss_repetitions(key)
            && !self.excuses(Excuse::Namesake, self.is_ambiguous(key))
        {
            return self.produce(entry, key);
        }
        let mut parcels: Vec<Parcel> =
            (0..=self.dice.below(TOGETHER_MAX)).map(|_| self.new_message(leader, key)).collect();
        let encoding = match self.dice.below(100) {
            ..BATCH_PERCENT => Encoding::Batch(self.some_compression()),
            roll if roll < BATCH_PERCENT + KAFKA_PERCENT => Encoding::Kafka,
            _ => return self.send_parcels(entry, key, parcels, false),
        };
        let messages = parcels.iter().flat_map(|parcel| parcel.messages.clone()).collect();
        let mut batch = Parcel { messages, encoding, ..parcels.swap_remove(0) };
        batch.expected_offset.take_if(|_| encoding == Encoding::Kafka);
        self.send_parcels(leader, key, vec![batch], false)
    }

    /// Sends a message under `ALL` to a server. Those that must succeed go in pairs, whose order has to hold.
    pub(super) fn publish_to(&mut self, number: u64, key: PartitionKey, must_succeed: bool) -> Result<(), String> {
        let parcels = (0..=u8::from(must_succeed)).map(|_| Parcel::new(vec![(self.new_value(), None)])).collect();
        self.send_parcels(number, key, parcels, must_succeed).map(drop)
    }

    pub(super) fn some_compression(&mut self) -> Compression {
        if self.dice.percent(30) { "lz4".parse().expect("a codec") } else { Compression::NONE }
    }

    /// The value of the next message.
    pub(super) fn new_value(&mut self) -> Vec<u8> {
        self.published += 1;
        self.published_at.push(self.now);
        let mut value = self.published.to_be_bytes().to_vec();
        value.resize(8 + self.dice.index(VALUE_BYTES_MAX), b'.');
        value
    }

    fn new_message(&mut self, number: u64, key: PartitionKey) -> Parcel {
        let value = self.new_value();
        let ack_policy = match self.dice.below(10) {
            0..7 => AckPolicy::All,
            7..9 => AckPolicy::Leader,
            _ => AckPolicy::None,
        };
        let log_end = self.replica(number, key).map(Replica::log_end);
        let expected_offset = log_end.filter(|_| self.dice.percent(5) && self.repeating().expects_offsets);
        Parcel { ack_policy, expected_offset, ..Parcel::new(vec![(value, None)]) }
    }

    pub(super) fn create(&mut self) -> Step {
        let name = self.some_name();
        let replicas = match self.dice.below(9) {
            0 if !self.is_lossy() => ReplicaCount::Exactly(1),
            1..3 => ReplicaCount::Exactly(2),
            3..5 => ReplicaCount::EveryBroker,
            _ => ReplicaCount::Exactly(3),
        };
        let (compact_enabled, encryption) = (self.dice.percent(40), self.dice.percent(25));
        let limits = self.some_limits();
        let command = Command::CreateStream(CreateStream {
            name: StreamName::new(&name).expect("a legal name"),
            subject: Subject::new(&name).expect("a legal subject"),
            group: None,
            partitions: 1 + u32::try_from(self.dice.below(3)).expect("it is small"),
            replicas,
            overrides: SettingOverrides {
                compact_enabled: compact_enabled.then_some(true),
                encryption: encryption.then_some(true),
                ..limits
            },
            at: self.servers[&1].wall(self.now),
        });
        self.ask(command, Some(Change::Create(name)))
    }

    /// Creates a stream with one partition in a cluster that works, and waits for it.
    pub(super) fn create_and_await(
        &mut self,
        name: &str,
        replicas: ReplicaCount,
        overrides: SettingOverrides,
    ) -> Result<Target, String> {
        let command = Command::CreateStream(CreateStream {
            name: StreamName::new(name).expect("a legal name"),
            subject: Subject::new(name).expect("a legal subject"),
            group: None,
            partitions: 1,
            replicas,
            overrides,
            at: self.servers[&1].wall(self.now),
        });
        let end = self.now + REQUEST_MAX;
        while self.now < end {
            // Right after its founding, a cluster may not count all its servers yet.
            self.ask(command.clone(), None)?;
            for _ in 0..10 {
                self.run_servers(Duration::from_millis(20))?;
            }
            if let Some(stream) = self.agreed()?.streams().get(name) {
                let key = PartitionKey { stream: stream.id, partition: PartitionId::default() };
                return Ok(Target { name: stream.name.clone(), key });
            }
        }
        Err(format!("`{name}` is not created"))
    }

    pub(super) fn delete(&mut self) -> Step {
        let name = self.some_name();
        let command = Command::DeleteStream(DeleteStream::named(StreamName::new(&name).expect("a legal name")));
        self.ask(command, Some(Change::Delete(name)))
    }

    pub(super) fn pause_stream(&mut self) -> Step {
        let name = self.some_stream();
        let (resume_all, at) = (Some(self.dice.percent(50)), self.servers[&1].wall(self.now));
        self.ask(Command::PauseStream(PauseStream { name, partitions: Vec::new(), resume_all, at }), None)
    }

    /// Resumes a paused partition.
    pub(super) fn resume_stream(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let paused = state.streams().iter().find_map(|stream| {
            let mut numbered = stream.numbered_partitions().filter(|(_, partition)| partition.paused);
            numbered.next().map(|(id, _)| (stream.name.clone(), id))
        });
        let Some((name, id)) = paused else { return Ok(self.idle("nothing to act on")) };
        let at = self.servers[&1].wall(self.now);
        self.ask(Command::ResumeStream(ResumeStream { name, partitions: vec![id], at }), None)
    }

    pub(super) fn set_readonly(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let is_readonly = |stream: &&std::sync::Arc<liftbridge_metadata_raft::Stream>| {
            stream.partitions.iter().any(|partition| partition.readonly)
        };
        let readonly = state.streams().iter().find(is_readonly).map(|stream| stream.name.clone());
        let (name, readonly) = match readonly {
            Some(name) => (name, false),
            None if self.healing => return Ok(self.idle("nothing to act on")),
            None => (self.some_stream(), true),
        };
        let at = self.servers[&1].wall(self.now);
        self.ask(Command::SetReadonly(SetReadonly { name, partitions: Vec::new(), readonly, at }), None)
    }

    pub(super) fn move_leader(&mut self) -> Step {
        let Some((number, key)) = self.some_replica(|replica| replica.leadership().is_some()) else {
            return Ok(self.idle(NO_LEADER));
        };
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == key.stream) else {
            return Ok(self.idle("nothing to act on"));
        };
        let Some(partition) = stream.partition(key.partition) else { return Ok(self.idle("nothing to act on")) };
        let electable: Vec<_> = partition.isr.iter().chain(partition.eligible.iter()).collect();
        if electable.is_empty() {
            return Ok(self.idle(NO_LEADER));
        }
        let to = electable[self.dice.index(electable.len())].clone();
        let (name, epoch) = (stream.name.clone(), partition.epoch);
        let partition = PartitionName { stream: name, stream_id: key.stream, partition: key.partition };
        let told = format!("{key} from server {number} to {to}: ");
        Ok(told + &*self.ask(Command::MoveLeader(MoveLeader { partition, epoch, to, leaves: false }), None)?)
    }

    /// Asks a leader to remove the beginning of its partition, up to its decided end at most.
    pub(super) fn trim(&mut self) -> Step {
        let leads =
            |replica: &Replica| replica.leadership().is_some() && (replica.is_for_clients() || replica.is_output());
        let Some((number, key)) = self.some_replica(leads) else {
            return Ok(self.idle(NO_LEADER));
        };
        let end = self.replica(number, key).map(|it| it.sight.decided.decided_end).unwrap_or_default();
        let Some(state) = self.furthest_state() else { return Ok(self.idle("nothing to act on")) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == key.stream) else {
            return Ok(self.idle("nothing to act on"));
        };
        let partition = PartitionName { stream: stream.name.clone(), stream_id: key.stream, partition: key.partition };
        let start = Offset::new(self.dice.below(end.get() + 1));
        let trimmed = self.trimmed.entry(key).or_default();
        *trimmed = start.max(*trimmed);
        self.ask(Command::TrimPartition(TrimPartition::new(partition, start)), None)
    }

    /// Asks any server for a change of the metadata.
    pub(super) fn ask(&mut self, command: Command, change: Option<Change>) -> Step {
        let Some(number) = self.some_serving() else { return Ok(self.idle("no server serves")) };
        self.requests += 1;
        let (request, told) = (self.requests, format!("{command:?} at server {number}"));
        if let Some(change) = change {
            self.rules.changes.on_asked(request, change);
        }
        self.serve(number, |client| client.propose(request, command))?;
        Ok(told)
    }

    /// Compares the states of servers that have applied the same index.
    pub(super) fn compare(&mut self) -> Step {
        let mut compared = 0;
        let processes: Vec<(u64, &Process)> = self
            .servers
            .values()
            .filter_map(|server| server.process.as_ref().map(|process| (server.number, process)))
            .filter(|(_, process)| process.has_metadata())
            .collect();
        for pair in processes.windows(2) {
            if let [(one, a), (other, b)] = pair
                && a.applied() == b.applied()
                && let (Some(state), Some(same)) = (a.state(), b.state())
            {
                AgreedOrder::check_states((*one, &state), (*other, &same))?;
                compared += 1;
            }
        }
        Ok(format!("{compared} pairs"))
    }

    /// A random replica on a running server.
    pub(super) fn some_replica(&mut self, which: impl Fn(&Replica) -> bool) -> Option<(u64, PartitionKey)> {
        let mut found = Vec::new();
        for server in self.servers.values().filter(|server| server.is_moving()) {
            let replicas = server.process.iter().flat_map(|process| process.replicas());
            found.extend(replicas.filter(|(_, replica)| which(replica)).map(|(key, _)| (server.number, *key)));
        }
        if found.is_empty() { None } else { Some(found[self.dice.index(found.len())]) }
    }

    /// The partition of such a replica.
    pub(super) fn some_target(&mut self, which: impl Fn(&Replica) -> bool) -> Option<Target> {
        let (number, key) = self.some_replica(which)?;
        self.replica(number, key).map(Replica::target)
    }

    pub(super) fn some_serving(&mut self) -> Option<u64> {
        self.one_of(Server::serves)
    }

    /// Clients that repeat messages could not tell a stream from a later one of its name. In their worlds, a name is
    /// retired when its stream is deleted.
    pub(super) fn some_name(&mut self) -> String {
        let names = (self.dice.index(NAMES)..).step_by(NAMES).map(|number| format!("s{number}"));
        let is_deleted =
            |name: &String| self.names.iter().any(|(id, it)| it.as_str() == name && self.deleted.contains(id));
        names.take(1000).find(|name| !self.repeating().is_on() || !is_deleted(name)).expect("few are deleted")
    }
}
