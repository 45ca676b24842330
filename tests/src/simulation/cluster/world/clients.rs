//! Clients: publishers, consumers, and clients that create, change and delete streams.

use liftbridge_metadata_raft::{
    Command, CreateStream, DeleteStream, MoveLeader, PartitionName, PauseStream, ReplicaCount, ResumeStream,
    SetReadonly, TrimPartition,
};
use liftbridge_types::{AckPolicy, Compression, Offset, SettingOverrides, StreamName, Subject};

use super::{Step, World};
use crate::simulation::cluster::checkers::{AgreedOrder, Change};
use crate::simulation::cluster::process::Process;
use crate::simulation::cluster::replica::Replica;
use crate::simulation::cluster::server::Server;
use crate::simulation::cluster::words::{PartitionKey, Publish};

/// The number of different stream names. This is low, so that names are used again.
const NAMES: u64 = 4;
/// The most messages that arrive together, and the most bytes of a value.
const TOGETHER_MAX: u64 = 5;
const VALUE_BYTES_MAX: usize = 120;
/// How often messages that arrive together are one batch that their client has encoded.
const BATCH_PERCENT: u64 = 35;
/// How often a client that repeats messages has the turn, in a world that has such clients.
const REPEATING_PERCENT: u64 = 70;

impl World {
    /// Sends messages to a server that takes itself for the leader of a partition.
    pub(super) fn publish(&mut self) -> Step {
        let leads = |replica: &Replica| replica.leadership().is_some() && replica.is_for_clients();
        let Some((number, key)) = self.some_replica(leads) else {
            return Ok("no partition for clients has a leader".to_owned());
        };
        if self.repeating().is_on() && !self.producers.gapped.contains(&key) && self.dice.percent(REPEATING_PERCENT) {
            return self.produce(number, key);
        }
        let publishes: Vec<Publish> =
            (0..=self.dice.below(TOGETHER_MAX)).map(|_| self.new_message(number, key)).collect();
        let told = format!("{} to {key} on server {number}", publishes.len());
        if self.dice.percent(BATCH_PERCENT) {
            let compression = if self.dice.percent(30) { "lz4".parse().expect("a codec") } else { Compression::NONE };
            self.with(number, |process| process.publish_batch(key, publishes, compression))?;
            return Ok(format!("a batch of {told}"));
        }
        self.with(number, |process| publishes.into_iter().for_each(|publish| process.publish(key, publish)))?;
        Ok(told)
    }

    /// The value of the next message.
    pub(super) fn new_value(&mut self) -> Vec<u8> {
        self.published += 1;
        self.published_at.push(self.now);
        let mut value = self.published.to_be_bytes().to_vec();
        value.resize(8 + self.dice.index(VALUE_BYTES_MAX), b'.');
        value
    }

    pub(super) fn new_message(&mut self, number: u64, key: PartitionKey) -> Publish {
        let value = self.new_value();
        let ack_policy = match self.dice.below(10) {
            0..7 => AckPolicy::All,
            7..9 => AckPolicy::Leader,
            _ => AckPolicy::None,
        };
        let process = self.servers[&number].process.as_ref();
        let log_end = process.and_then(|process| process.replicas().get(&key)).map(Replica::log_end);
        let expected_offset = log_end.filter(|_| self.dice.percent(5) && self.repeating().expects_offsets);
        Publish { value, ack_policy, expected_offset }
    }

    /// A consumer reads committed records from a server.
    pub(super) fn read(&mut self) -> Step {
        let Some((number, key)) = self.some_replica(|replica| replica.is_readable() && replica.is_for_clients()) else {
            return Ok("no replica can be read".to_owned());
        };
        let process = self.servers[&number].process.as_ref();
        let Some(replica) = process.and_then(|process| process.replicas().get(&key)) else { return Ok(String::new()) };
        let Some(view) = replica.view() else { return Ok(String::new()) };
        let (start, end, epoch) = (view.log_start(), replica.high_watermark(), replica.leader_epoch);
        let from = start.plus(self.dice.below(1 + end.get().saturating_sub(start.get())));
        self.rules.watermarks.check_read(number, key, end)?;
        let Some(found) = self.stored(number, key, from..end)? else { return Ok("the power fails".to_owned()) };
        for damaged in &found.damaged {
            self.with(number, |process| process.note_damage(key, damaged.clone()))?;
        }
        if self.excused.contains(&key) {
            return Ok("what was given up".to_owned());
        }
        let (mut next, is_compacted) = (from, self.compacted.contains(&key.stream));
        for seen in &found.seen {
            let is_excused = is_compacted || found.damaged.iter().any(|damaged| damaged.contains(&next));
            if next < seen.offset && !is_excused {
                return Err(format!("{key} on server {number} has no offset {next}"));
            }
            self.rules.readers.on_read(key, epoch, seen.offset, &seen.value)?;
            next = seen.offset.next();
        }
        Ok(format!("{from} to {end} of {key} from server {number}"))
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
        let retention_max_age = self.clocks.age_of_messages();
        let command = Command::CreateStream(CreateStream {
            name: StreamName::new(&name).expect("a legal name"),
            subject: Subject::new(&name).expect("a legal subject"),
            group: None,
            partitions: 1 + u32::try_from(self.dice.below(3)).expect("it is small"),
            replicas,
            overrides: SettingOverrides {
                compact_enabled: compact_enabled.then_some(true),
                encryption: encryption.then_some(true),
                retention_max_age,
                // Messages are then removed for their age only.
                retention_max_messages: retention_max_age.map(|_| 0),
                ..SettingOverrides::default()
            },
            at: self.servers[&1].wall(self.now),
        });
        self.ask(command, Some(Change::Create(name)))
    }

    pub(super) fn delete(&mut self) -> Step {
        let name = self.some_name();
        let command = Command::DeleteStream(DeleteStream { name: StreamName::new(&name).expect("a legal name") });
        self.ask(command, Some(Change::Delete(name)))
    }

    pub(super) fn pause_stream(&mut self) -> Step {
        let name = StreamName::new(&self.some_name()).expect("a legal name");
        let (resume_all, at) = (Some(self.dice.percent(50)), self.servers[&1].wall(self.now));
        self.ask(Command::PauseStream(PauseStream { name, partitions: Vec::new(), resume_all, at }), None)
    }

    /// Resumes a paused partition.
    pub(super) fn resume_stream(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(String::new()) };
        let paused = state.streams().iter().find_map(|stream| {
            let mut numbered = stream.numbered_partitions().filter(|(_, partition)| partition.paused);
            numbered.next().map(|(id, _)| (stream.name.clone(), id))
        });
        let Some((name, id)) = paused else { return Ok("nothing is paused".to_owned()) };
        let at = self.servers[&1].wall(self.now);
        self.ask(Command::ResumeStream(ResumeStream { name, partitions: vec![id], at }), None)
    }

    pub(super) fn set_readonly(&mut self) -> Step {
        let Some(state) = self.furthest_state() else { return Ok(String::new()) };
        let is_readonly = |stream: &&std::sync::Arc<liftbridge_metadata_raft::Stream>| {
            stream.partitions.iter().any(|partition| partition.readonly)
        };
        let readonly = state.streams().iter().find(is_readonly).map(|stream| stream.name.clone());
        let (name, readonly) = match readonly {
            Some(name) => (name, false),
            None if self.healing => return Ok("all can be written".to_owned()),
            None => (StreamName::new(&self.some_name()).expect("a legal name"), true),
        };
        let at = self.servers[&1].wall(self.now);
        self.ask(Command::SetReadonly(SetReadonly { name, partitions: Vec::new(), readonly, at }), None)
    }

    pub(super) fn move_leader(&mut self) -> Step {
        let Some((number, key)) = self.some_replica(|replica| replica.leadership().is_some()) else {
            return Ok("no partition has a leader".to_owned());
        };
        let Some(state) = self.furthest_state() else { return Ok(String::new()) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == key.stream) else {
            return Ok("it is gone".to_owned());
        };
        let Some(partition) = stream.partition(key.partition) else { return Ok(String::new()) };
        let electable: Vec<_> = partition.isr.iter().chain(partition.eligible.iter()).collect();
        if electable.is_empty() {
            return Ok(format!("no replica has all of {key}"));
        }
        let to = electable[self.dice.index(electable.len())].clone();
        let (name, epoch) = (stream.name.clone(), partition.epoch);
        let partition = PartitionName { stream: name, stream_id: key.stream, partition: key.partition };
        let told = format!("{key} from server {number} to {to}: ");
        Ok(told + &self.ask(Command::MoveLeader(MoveLeader { partition, epoch, to, leaves: false }), None)?)
    }

    /// Asks a leader to remove the beginning of its partition, up to its high watermark at most.
    pub(super) fn trim(&mut self) -> Step {
        let leads = |replica: &Replica| replica.leadership().is_some() && replica.is_for_clients();
        let Some((number, key)) = self.some_replica(leads) else {
            return Ok("no partition for clients has a leader".to_owned());
        };
        let process = self.servers[&number].process.as_ref();
        let replica = process.and_then(|process| process.replicas().get(&key));
        let high_watermark = replica.map(Replica::high_watermark).unwrap_or_default();
        let Some(state) = self.furthest_state() else { return Ok(String::new()) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == key.stream) else {
            return Ok("it is gone".to_owned());
        };
        let partition = PartitionName { stream: stream.name.clone(), stream_id: key.stream, partition: key.partition };
        let start = Offset::new(self.dice.below(high_watermark.get() + 1));
        let trimmed = self.trimmed.entry(key).or_default();
        *trimmed = start.max(*trimmed);
        self.ask(Command::TrimPartition(TrimPartition { partition, start }), None)
    }

    /// Asks any server for a change of the metadata.
    pub(super) fn ask(&mut self, command: Command, change: Option<Change>) -> Step {
        let serves = |server: &Server| server.is_moving() && server.process.as_ref().is_some_and(Process::serves);
        let Some(number) = self.one_of(serves) else { return Ok("no server takes requests".to_owned()) };
        self.requests += 1;
        let (request, told) = (self.requests, format!("{command:?} at server {number}"));
        if let Some(change) = change {
            self.rules.changes.on_asked(request, change);
        }
        self.with(number, |process| process.request(request, command))?;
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

    pub(super) fn some_name(&mut self) -> String {
        format!("s{}", self.dice.below(NAMES))
    }
}
