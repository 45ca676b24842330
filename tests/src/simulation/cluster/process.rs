//! The process of a server, from a start to its end. The metadata, the partitions and the rules between them are the
//! broker's own code. This module does for them what the broker's async tasks do: it passes messages and time.

mod agreement;
mod follow;
mod groups;
mod partitions;
mod producers;
mod registration;
mod session;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{BrokerConfig, CommittedChanges, PartitionMessage, Registration, Session, SteppedPartitions};
use liftbridge_metadata_raft::{
    Applied, CLUSTER_LEVEL, CallReply, ClusterState, DirectoryId, FEATURE_LEVEL, JOURNAL_LEVEL, Join, JoinAnswer,
    LogIndex, MetadataNode, MetadataOptions, Part, Ports, Presence, ProposalOutcome, RaftId, Standing,
    metadata_presence, note_joined,
};
use liftbridge_types::{BrokerId, BrokerIncarnation, Timestamp};
use parking_lot::Mutex;

use super::links::Links;
use super::medium::Witness;
use super::outbox::{Outbox, Power};
use super::replica::Replica;
use super::settings::Settings;
use super::words::{Answer, Call, Packet, PartitionKey, Said, broker, server};
use agreement::Wanted;
use groups::Groups;

pub(super) use groups::CONSUMER_TIMEOUT;

/// How long a broker may go without a heartbeat.
pub(super) const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two requests to join.
const JOIN_RETRY: Duration = Duration::from_millis(500);
/// After how many commands a snapshot is taken. This is low, so that servers that lag behind get the whole state.
const SNAPSHOT_THRESHOLD: u64 = 25;

/// The parameters of a process.
#[derive(Clone, Debug)]
pub(super) struct Beginning {
    pub(super) number: u64,
    pub(super) directory: DirectoryId,
    pub(super) power: Power,
    pub(super) settings: Settings,
    /// The number of its machine's boot.
    pub(super) boot: u64,
    pub(super) voters_max: usize,
    /// Whether it founds the cluster if its volume is empty.
    pub(super) founds: bool,
    /// Whether it offers only the old feature level. `None` in a world that never had that level.
    pub(super) holds_level: Option<bool>,
    pub(super) seed: u64,
    pub(super) now: Duration,
}

/// The answers that raft gives while it runs.
#[derive(Debug, Default)]
struct Answers {
    /// To proposals of this server, by the number of the attempt.
    own: Vec<(u64, ProposalOutcome)>,
    /// To calls of other servers.
    others: Vec<(u64, u64, Answer)>,
}

/// What the metadata reports through its interfaces.
#[derive(Clone, Debug, Default)]
struct Collected {
    applied: Arc<Mutex<Vec<Applied>>>,
    standing: Arc<Mutex<Option<Standing>>>,
    answers: Arc<Mutex<Answers>>,
}

/// The process of a server.
#[derive(Debug)]
pub(super) struct Process {
    beginning: Beginning,
    id: BrokerId,
    outbox: Outbox,
    now: Duration,
    wall: Timestamp,
    /// `None` before the server has joined the cluster, and after its metadata has failed.
    metadata: Option<MetadataNode>,
    metadata_failed: bool,
    raft_id: RaftId,
    collected: Collected,
    config: BrokerConfig,
    /// `None` until the metadata is open.
    registration: Option<Registration>,
    /// The index of its registration, until the server has applied that index.
    registered: Option<LogIndex>,
    incarnation: Option<BrokerIncarnation>,
    /// Its partitions, and their state when it was last read.
    partitions: SteppedPartitions,
    replicas: BTreeMap<PartitionKey, Replica>,
    links: Arc<Links>,
    witness: Arc<Witness>,
    groups: Groups,
    /// Whether its partitions are open.
    serves: bool,
    changes: CommittedChanges,
    /// The index up to which the changes are carried out.
    carried_out: LogIndex,
    /// The same, but only as far as no files of deleted streams are left. The metadata needs no earlier changes.
    reported: LogIndex,
    /// Open calls to other servers, by number.
    calls: BTreeMap<u64, Asked>,
    call_count: u64,
    wanted: Vec<Wanted>,
    next_giving_back: Duration,
    next_join: Duration,
    /// The session with the controller; `None` while there are no other servers.
    session: Option<Session>,
    /// The standing at the last heartbeat.
    heartbeat_standing: Option<Standing>,
    /// The server to ask next for joining.
    ask: u64,
}

/// A call to another server.
#[derive(Clone, Copy, Debug)]
enum Asked {
    Join,
    Heartbeat,
    Propose { try_number: u64 },
    LogEnd { request: u64 },
}

impl Process {
    /// Starts a process.
    ///
    /// # Errors
    /// If the data on the volume cannot be opened.
    pub(super) fn start(beginning: Beginning, ask: u64) -> Result<Self, String> {
        let volume = beginning.power.volume.clone();
        let presence = metadata_presence(&volume).map_err(|error| error.to_string())?;
        let (now, id) = (beginning.now, broker(beginning.number));
        let outbox = Outbox::new(beginning.power.clone());
        let witness = Witness::new(outbox.clone(), volume.clone(), beginning.settings.sync);
        let links = Links::new(outbox.clone(), witness.clone());
        let mut config = beginning.settings.of_server(id.clone(), volume, beginning.boot);
        config.cluster.peer_address = Some(format!("h:{}", beginning.number));
        config.cluster.session_timeout = SESSION_TIMEOUT;
        config.cluster.holds_feature_level = beginning.holds_level == Some(true);
        let partitions = SteppedPartitions::begin(&config, links.clone()).map_err(|error| error.to_string())?;
        if beginning.holds_level.is_none() {
            partitions.allow_journal();
        }
        let mut process = Self {
            groups: Groups::new(id.clone()),
            changes: CommittedChanges::new(id.clone(), Vec::new()),
            id,
            outbox,
            now,
            wall: Timestamp::EPOCH,
            metadata: None,
            metadata_failed: false,
            raft_id: RaftId::FOUNDER,
            collected: Collected::default(),
            config,
            registration: None,
            registered: None,
            incarnation: None,
            partitions,
            replicas: BTreeMap::new(),
            links,
            witness,
            serves: false,
            carried_out: LogIndex::default(),
            reported: LogIndex::default(),
            calls: BTreeMap::new(),
            call_count: beginning.seed << 20,
            wanted: Vec::new(),
            next_giving_back: now,
            next_join: now,
            session: None,
            heartbeat_standing: None,
            ask,
            beginning,
        };
        if presence != Presence::Nothing || process.beginning.founds {
            process.open_metadata()?;
        }
        Ok(process)
    }

    fn open_metadata(&mut self) -> Result<(), String> {
        let Beginning { power, voters_max, founds, seed, .. } = &self.beginning;
        let options = MetadataOptions {
            snapshot_threshold: SNAPSHOT_THRESHOLD,
            may_found: *founds,
            session_timeout: SESSION_TIMEOUT,
            voters_max: *voters_max,
            seed: *seed,
            new_feature_level: if self.holds_level() { CLUSTER_LEVEL } else { FEATURE_LEVEL },
            ..MetadataOptions::new("simulated".to_owned())
        };
        let Collected { applied, standing, .. } = self.collected.clone();
        let outbox = self.outbox.clone();
        let ports = Ports {
            deliver: Box::new(move |event| applied.lock().push(event)),
            send: Box::new(move |to, bytes| outbox.say(Said::Packet { to: server(to), packet: Packet::Raft(bytes) })),
            stand: Box::new(move |part| *standing.lock() = Some(part.clone())),
        };
        let (metadata, recovery) =
            MetadataNode::open(&power.volume, &options, ports).map_err(|error| error.to_string())?;
        self.raft_id = recovery.raft_id;
        self.changes = CommittedChanges::new(self.id.clone(), self.partitions.remove(recovery.deleted));
        self.on_carried_out(recovery.index);
        let (directory, level) = (self.beginning.directory.clone(), metadata.state().feature_level());
        self.metadata = Some(metadata);
        self.registration = Some(self.partitions.registration(&self.config, recovery.raft_id, directory, level));
        self.look_for_lost()
    }

    /// Its messages and reports since the last call.
    pub(super) fn take_said(&self) -> Vec<Said> {
        self.outbox.take()
    }

    /// The metadata that it knows; `None` before it has joined.
    pub(super) fn state(&self) -> Option<ClusterState> {
        self.metadata.as_ref().map(|metadata| metadata.state().clone())
    }

    /// The index up to which it has applied the metadata.
    pub(super) fn applied(&self) -> LogIndex {
        self.metadata.as_ref().map_or(LogIndex::default(), MetadataNode::applied)
    }

    /// Whether it has joined and its metadata works.
    pub(super) fn has_metadata(&self) -> bool {
        self.metadata.is_some()
    }

    /// Whether it offers only the old feature level.
    pub(super) fn holds_level(&self) -> bool {
        self.config.cluster.holds_feature_level
    }

    /// Whether a part of it has failed so that only a restart helps.
    pub(super) fn is_lame(&self) -> bool {
        self.metadata_failed || self.replicas.values().any(Replica::is_lame)
    }

    /// Its state as text, for the report of a failure.
    pub(super) fn shown(&self) -> String {
        let Self { carried_out, incarnation, wanted, ask, .. } = self;
        let (standing, applied) = (self.standing(), self.applied());
        format!(
            "{standing:?}, applied {applied}, carried out {carried_out}, {incarnation:?}, wants {wanted:?}, asks {ask}"
        )
    }

    /// Whether it takes itself for the controller.
    pub(super) fn controls(&self) -> bool {
        self.standing().is_some_and(|standing| standing.part == Part::Controller)
    }

    /// Its replicas.
    pub(super) fn replicas(&self) -> &BTreeMap<PartitionKey, Replica> {
        &self.replicas
    }

    /// Whether its partitions are open.
    pub(super) fn serves(&self) -> bool {
        self.serves
    }

    /// Sets the time.
    pub(super) fn set_time(&mut self, now: Duration, wall: Timestamp) {
        (self.now, self.wall) = (now, wall);
        self.partitions.set_time(now, wall);
    }

    /// Does everything that is due.
    pub(super) fn tick(&mut self) {
        if !self.serves && !self.metadata_failed {
            self.ask_to_join();
        }
        self.with_metadata(|metadata, now| metadata.advance_to(now));
        self.settle();
        self.keep_session();
        self.give_back();
        self.pursue_wanted();
        self.work();
        self.look_after_groups();
        self.pursue_requests();
        self.settle();
    }

    /// Handles a packet.
    pub(super) fn receive(&mut self, from: u64, packet: Packet) {
        match packet {
            Packet::Raft(bytes) => {
                let from = broker(from);
                self.with_metadata(|metadata, _| metadata.receive(&from, &bytes));
            }
            Packet::Partition(PartitionKey { stream, partition }, message) => {
                self.partitions.on_message(&broker(from), PartitionMessage { stream, partition, message });
            }
            Packet::Call(number, call) => self.on_call(from, number, call),
            Packet::Answer(number, answer) => self.on_answer(number, answer),
        }
    }

    /// The connection to another server has opened or closed.
    pub(super) fn set_link(&mut self, to: u64, up: bool) {
        let to = broker(to);
        if self.links.set(&to, up) {
            self.partitions.on_link(&to, up);
        }
    }

    /// Whether it takes the connection to another server for open.
    pub(super) fn is_linked(&self, to: u64) -> bool {
        liftbridge_broker::PartitionLinks::is_linked(&*self.links, &broker(to))
    }

    /// Gives up the role of the controller.
    pub(super) fn resign(&mut self) {
        self.with_metadata(|metadata, _| {
            metadata.resign();
            Ok(())
        });
    }

    /// Stops cleanly.
    pub(super) fn stop(self) {
        self.partitions.shut_down();
        if let Some(metadata) = self.metadata {
            metadata.close(self.reported);
        }
    }

    fn standing(&self) -> Option<Standing> {
        self.collected.standing.lock().clone()
    }

    fn with_metadata(
        &mut self,
        act: impl FnOnce(&mut MetadataNode, Duration) -> Result<(), liftbridge_metadata_raft::Unavailable>,
    ) {
        let Some(metadata) = &mut self.metadata else { return };
        if act(metadata, self.now).is_err() {
            self.metadata = None;
            self.metadata_failed = true;
        }
    }

    /// Lets the metadata do its work, and carries out the results.
    fn settle(&mut self) {
        let reported = self.reported;
        self.with_metadata(|metadata, _| metadata.settle(reported));
        if self.metadata.as_ref().is_some_and(|metadata| metadata.stored_feature_level() >= JOURNAL_LEVEL) {
            self.partitions.allow_journal();
        }
        let applied = std::mem::take(&mut *self.collected.applied.lock());
        for applied in applied {
            self.outbox.say(Said::Applied(applied.clone()));
            self.carry_out_all(applied);
        }
        let answers = std::mem::take(&mut *self.collected.answers.lock());
        for (to, number, answer) in answers.others {
            self.outbox.say(Said::Packet { to, packet: Packet::Answer(number, answer) });
        }
        for (try_number, outcome) in answers.own {
            self.on_decided(try_number, outcome);
        }
        if self.standing().is_some_and(|standing| standing.part == Part::Removed) {
            self.outbox.say(Said::Expelled);
        }
        self.maybe_begin_to_serve();
    }

    /// Asks a server to let this one join. A server that has joined before finds out with this whether it was
    /// removed.
    fn ask_to_join(&mut self) {
        if self.now < self.next_join {
            return;
        }
        self.next_join = self.now + JOIN_RETRY;
        let join = self.join();
        self.call(self.ask, Call::Join(join), Asked::Join);
        // If this server does not answer, ask all others before it is asked again.
        self.ask = 1 + self.ask % super::world::SERVERS_MAX;
    }

    /// Asks all other servers whether this one was removed.
    fn ask_whether_removed(&mut self) {
        let (me, join) = (self.beginning.number, self.join());
        for to in (1..=super::world::SERVERS_MAX).filter(|to| *to != me) {
            self.call(to, Call::Join(join.clone()), Asked::Join);
        }
    }

    /// The request to join, from which other servers also see whether this one was removed.
    fn join(&self) -> Join {
        let metadata = self.metadata.as_ref();
        let membership = metadata.map(|metadata| (metadata.state().cluster_id().to_owned(), self.raft_id));
        Join {
            broker: self.id.clone(),
            directory: self.beginning.directory.clone(),
            peer_address: format!("h:{}", self.beginning.number),
            cluster_id: membership.as_ref().map(|(cluster_id, _)| cluster_id.clone()),
            raft_id: membership.map(|(_, raft_id)| raft_id),
            feature_levels: 1..=FEATURE_LEVEL,
        }
    }

    fn call(&mut self, to: u64, call: Call, asked: Asked) {
        self.call_count += 1;
        self.calls.insert(self.call_count, asked);
        self.outbox.say(Said::Packet { to, packet: Packet::Call(self.call_count, call) });
    }

    fn on_call(&mut self, from: u64, number: u64, call: Call) {
        let answers = self.collected.answers.clone();
        let give = move |answer| answers.lock().others.push((from, number, answer));
        match call {
            Call::Propose(command) => self.propose(command, move |outcome| give(Answer::Proposed(outcome))),
            Call::Heartbeat(beat) => {
                let Some(metadata) = &mut self.metadata else { return };
                give(Answer::Heard(metadata.heartbeat(&beat)));
            }
            Call::LogEnd(key) => give(Answer::LogEnd(self.led_log_end(key))),
            Call::Join(join) => {
                let reply = CallReply::new(move |answer| give(Answer::Joined(answer)));
                self.with_metadata(|metadata, _| metadata.join(join, reply));
            }
        }
    }

    fn on_answer(&mut self, number: u64, answer: Answer) {
        match (self.calls.remove(&number), answer) {
            (Some(Asked::Join), Answer::Joined(answer)) => self.on_joined(answer),
            (Some(Asked::Heartbeat), Answer::Heard(answer)) => self.end_heartbeat(Some(answer)),
            (Some(Asked::Propose { try_number }), Answer::Proposed(outcome)) => self.on_decided(try_number, outcome),
            (Some(Asked::LogEnd { request }), Answer::LogEnd(end)) => self.groups.on_log_end(request, end),
            _ => {}
        }
    }

    fn on_joined(&mut self, answer: JoinAnswer) {
        if answer == JoinAnswer::Removed {
            return self.outbox.say(Said::Expelled);
        }
        if self.metadata.is_some() || self.metadata_failed {
            return;
        }
        match answer {
            JoinAnswer::Admitted(admitted) => {
                let volume = self.beginning.power.volume.clone();
                let noted = note_joined(&volume, admitted.raft_id, &admitted.cluster_id);
                // If the disk fails, the next process asks again, or finds that the admission was stored.
                self.metadata_failed = noted.is_err() || self.open_metadata().is_err();
            }
            JoinAnswer::NotController(controller) => {
                (self.ask, self.next_join) = (server(&controller.broker), self.now);
            }
            JoinAnswer::Refused(_) | JoinAnswer::Removed | JoinAnswer::Later => {}
        }
    }
}
