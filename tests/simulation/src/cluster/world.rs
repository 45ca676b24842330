//! The world of a cluster: its servers, the network, clients and accidents. It lets time pass, and hands the
//! servers' reports to the checkers.

mod access;
mod accidents;
mod balancing;
mod bookmarks;
mod broken_links;
mod clients;
mod clocks;
mod configuring;
mod consumers;
mod counting;
mod dead_server;
mod deleting;
mod full_disk;
mod handover;
mod harmed_files;
mod healing;
mod hung_disk;
mod jetstream;
mod judging;
mod last_copy;
mod last_transactions;
mod linking;
mod members;
mod moves;
mod mqtt;
mod one_protocol;
mod operator;
mod planting;
mod producer_judging;
mod producers;
mod queue_judging;
mod queue_operator;
mod queueing;
mod readers;
mod reading;
mod registering;
mod removals;
mod retention;
mod rules;
mod tables;
mod transacting;
mod transaction_judging;
mod upgrade;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::FutureExt as _;
use liftbridge_dice::Dice;
use liftbridge_metadata_raft::{Balancing, ClusterState};
use liftbridge_types::{Offset, StreamId, StreamName};

use super::accident::Accident;
use super::bucket::Bucket;
use super::checkers::GroupPartition;
use super::consumer::Consumer;
use super::fault::ClusterFault;
use super::network::Network;
use super::process::{Beginning, Client, Process};
use super::replica::Replica;
use super::run::Simulated;
use super::server::Server;
use super::settings::{Racks, Repeating, Settings};
use super::words::{Packet, PartitionKey, PositionTold, Said, broker};
use crate::summary::Summary;
use crate::trace::Trace;
use clocks::Clocks;
use configuring::Configuring;
use deleting::Deleting;
use harmed_files::Harmed;
use jetstream::Applications;
pub(super) use jetstream::JetStreamWorld;
use members::Members;
use mqtt::Fleet;
pub(super) use mqtt::MqttWorld;
use producers::Producers;
use queueing::Queueing;
use reading::Question;
use registering::Registering;
pub(super) use removals::RemovalsWorld;
use removals::Removing;
use rules::Rules;
pub(super) use tables::TablesWorld;
use transacting::Transacting;
use upgrade::Upgrade;

/// The most servers in a world.
pub(super) const SERVERS_MAX: u64 = 5;
/// The number of the server that founds the cluster.
const FOUNDER: u64 = 1;
/// Why a step does nothing if it needs a leader. After this many such steps in a row, every second one is a remedy.
const NO_LEADER: &str = "no partition has a leader";
const LEADERLESS_STEPS_MAX: u64 = 3;
/// How often a server handles an event at once.
const AT_ONCE_PERCENT: u64 = 50;
/// How long the first servers may take to form a cluster.
const FOUNDING_MAX: Duration = Duration::from_secs(60);

/// The result of a step: a sentence for the trace, or the broken rule.
type Step = Result<String, String>;

/// The world of one seed.
pub(super) struct World {
    dice: Dice,
    /// Whether an operator changes rules. Only some seeds have one, so the others keep the runs that once found bugs.
    changes_access: bool,
    upgrade: Option<Upgrade>,
    now: Duration,
    clocks: Clocks,
    configuring: Configuring,
    deleting: Deleting,
    fault: Option<ClusterFault>,
    /// Whether the run ends with the test of a last copy, and the partition whose copy an operator has discarded.
    tries_last_copy: bool,
    discarded: Option<PartitionKey>,
    servers: BTreeMap<u64, Server>,
    network: Network,
    /// Half of the worlds with transactions have an archive.
    bucket: Option<Bucket>,
    rules: Rules,
    trace: Trace,
    /// The time of the last acknowledgement under `ALL`, by partition.
    acked_at: BTreeMap<PartitionKey, Duration>,
    published: u64,
    /// The time at which each message was published. Message `n` is at `n - 1`.
    published_at: Vec<Duration>,
    requests: u64,
    /// What has happened how often, and why steps did nothing.
    counts: RefCell<BTreeMap<&'static str, u64>>,
    idleness: Cell<Option<&'static str>>,
    idle_steps: BTreeMap<&'static str, u64>,
    steps: u64,
    leaderless_steps: u64,
    lives: u64,
    /// How often a replica has gone offline.
    offline_count: u64,
    /// The server whose disk flips bits. There is only one, because two damaged copies may be all copies.
    rotten: Option<u64>,
    harmed: Option<Harmed>,
    /// The server that may lose data that it has not synced, if the sync policy allows that.
    forgetful: Option<u64>,
    /// The server that has lost the files of a partition. For each partition there is only one.
    lost_files: BTreeMap<PartitionKey, u64>,
    /// Whether a stream was ever to have only one replica, or to need only one in sync. From then on, a server may
    /// have the only copy of a record.
    is_daring: bool,
    /// Partitions whose only complete copy an operator has given up.
    given_up: BTreeSet<PartitionKey>,
    /// Open requests to remove a server, by server.
    removals: BTreeMap<u64, u64>,
    removal_forced: BTreeSet<u64>,
    consumers: Vec<Consumer>,
    members: Members,
    fleet: Fleet,
    applications: Applications,
    removing: Removing,
    producers: Producers,
    queueing: Queueing,
    registering: Registering,
    transacting: Transacting,
    /// Partitions with records that could not be read when a server first showed them as committed.
    unseen: BTreeSet<PartitionKey>,
    /// The offset before which a client has asked to remove the messages, by partition.
    trimmed: BTreeMap<PartitionKey, Offset>,
    /// The furthest that a server has moved the beginning of its log, by partition.
    log_starts: BTreeMap<PartitionKey, Offset>,
    /// All streams that ever existed. Some are deleted, have the name of an earlier one, or are reserved.
    names: BTreeMap<StreamId, StreamName>,
    deleted: BTreeSet<StreamId>,
    namesakes: BTreeSet<StreamId>,
    reserved: BTreeSet<StreamId>,
    /// The server that Kafka's clients take for the coordinator of their group.
    kafka_coordinator: Option<u64>,
    /// The streams of messages that are compacted.
    compacted: BTreeSet<StreamId>,
    /// The streams whose messages are removed after some time.
    aging: BTreeSet<StreamId>,
    /// Open requests about positions, and answers that the client has not taken yet.
    questions: BTreeMap<u64, Question>,
    told: BTreeMap<u64, PositionTold>,
    /// Groups that are being moved, or whose move has an unknown outcome.
    moving: BTreeSet<GroupPartition>,
    /// The settings that the operator wants. In the worlds with racks it also tries others during the faults.
    balancing: Balancing,
    healing: bool,
    /// The time at which the accidents ended.
    mended_at: Duration,
}

impl Simulated for World {
    fn new(seed: u64) -> Self {
        let mut dice = Dice::new(seed);
        let count = 3 + dice.below(SERVERS_MAX - 2);
        let mut settings = Settings::roll(&mut dice, Repeating::of_seed(seed));
        settings.racks = Racks::of_seed(seed);
        let servers = (1..=count).map(|number| (number, Server::new(number, dice.number(), settings))).collect();
        Self {
            dice,
            changes_access: seed % 5 == 1,
            upgrade: Upgrade::of_seed(seed),
            now: Duration::ZERO,
            clocks: Clocks::new(seed),
            configuring: Configuring::of_seed(seed),
            deleting: Deleting::of_seed(seed),
            fault: None,
            tries_last_copy: seed % 4 == 2,
            discarded: None,
            servers,
            network: Network::new(),
            bucket: seed.is_multiple_of(6).then(|| Bucket::new(seed)),
            rules: Rules::default(),
            trace: Trace::default(),
            acked_at: BTreeMap::new(),
            published: 0,
            published_at: Vec::new(),
            requests: 0,
            counts: RefCell::default(),
            idleness: Cell::default(),
            idle_steps: BTreeMap::new(),
            steps: 0,
            leaderless_steps: 0,
            lives: 0,
            offline_count: 0,
            rotten: None,
            harmed: None,
            forgetful: None,
            lost_files: BTreeMap::new(),
            is_daring: false,
            given_up: BTreeSet::new(),
            removals: BTreeMap::new(),
            removal_forced: BTreeSet::new(),
            consumers: consumers::all(),
            members: Members::of_seed(seed),
            fleet: Fleet::default(),
            applications: Applications::default(),
            removing: Removing::default(),
            producers: Producers::default(),
            queueing: Queueing::of_seed(seed),
            registering: Registering::of_seed(seed),
            transacting: Transacting::of_seed(seed),
            unseen: BTreeSet::new(),
            trimmed: BTreeMap::new(),
            log_starts: BTreeMap::new(),
            names: BTreeMap::new(),
            deleted: BTreeSet::new(),
            namesakes: BTreeSet::new(),
            reserved: BTreeSet::new(),
            kafka_coordinator: None,
            compacted: BTreeSet::new(),
            aging: BTreeSet::new(),
            questions: BTreeMap::new(),
            told: BTreeMap::new(),
            moving: BTreeSet::new(),
            balancing: balancing::AUTOMATIC,
            healing: false,
            mended_at: Duration::ZERO,
        }
    }

    /// Lets the first servers form a cluster with some streams.
    fn found(&mut self) -> Result<(), String> {
        self.form_cluster()?;
        self.shrink_table_segments()?;
        self.serve_anywhere(|client| async move { client.find_coordinator("first").map(drop).await })?;
        if self.transacting.is_on() || self.queueing.is_on {
            self.begin_transacting()?;
        }
        if self.registering.is_on {
            self.create_checked_stream()?;
        }
        self.begin_deleting()?;
        (0..2).try_for_each(|_| self.create().map(drop))
    }

    fn step(&mut self, step: u64) -> Result<(), String> {
        let pause = Duration::from_micros(500 + self.dice.below(30_000));
        self.beat(pause)?;
        self.disturb_clocks();
        self.compare_clocks();
        self.disturb_balancing()?;
        let needs_help = self.leaderless_steps >= LEADERLESS_STEPS_MAX && self.dice.percent(50);
        let accident = if needs_help { self.roll_remedy() } else { Accident::roll(&mut self.dice) };
        self.idleness.take();
        let told = self.happen(accident)?;
        // Consumers and the operator go on during a wait, and may find nothing to do.
        let idleness = self.idleness.take().filter(|_| accident != Accident::Wait);
        if accident == Accident::Publish {
            self.leaderless_steps = if idleness == Some(NO_LEADER) { self.leaderless_steps + 1 } else { 0 };
        }
        idleness.inspect(|reason| *self.idle_steps.entry(reason).or_default() += 1);
        self.steps = step;
        self.trace.tell(format!("{step} {:?} {accident:?}: {told}", self.now));
        self.check_levels()
    }

    fn heal(&mut self) -> Result<(), String> {
        self.recover()
    }

    fn trace(&self) -> &Trace {
        &self.trace
    }

    fn summary(&self) -> Summary {
        self.counted()
    }
}

impl World {
    /// Starts the first servers, and waits until all of them serve.
    fn form_cluster(&mut self) -> Result<(), String> {
        self.start_with_wrong_clocks();
        self.numbers(|_| true).into_iter().try_for_each(|number| self.start(number))?;
        let is_upgraded = self.upgrade.is_none();
        let has_agreed = |server: &Server| server.state().is_some_and(|state| state.agreed_settings().is_some());
        while !self.servers.values().all(|server| server.serves() && (has_agreed(server) || !is_upgraded)) {
            if self.now > FOUNDING_MAX {
                let amiss = self.what_is_amiss();
                return Err(format!("servers that nothing happens to do not become a cluster: {amiss:?}"));
            }
            self.beat(Duration::from_millis(10))?;
        }
        self.pursue_balancing()?;
        self.let_clocks_be_compared()
    }

    /// Lets a few milliseconds pass.
    fn short_beat(&mut self) -> Result<(), String> {
        let pause = Duration::from_micros(2000 + self.dice.below(12_000));
        self.beat(pause)
    }

    /// Lets some time pass on all servers.
    fn run_servers(&mut self, pause: Duration) -> Result<(), String> {
        self.now += pause;
        self.compare_clocks();
        let listening: BTreeSet<u64> = self.numbers(Server::is_moving).into_iter().collect();
        for flight in self.network.arrivals(self.now, |to| listening.contains(&to)) {
            self.with(flight.to, |process| process.receive(flight.from, flight.packet))?;
        }
        self.notice_links()?;
        for number in self.numbers(Server::is_moving) {
            self.with(number, Process::work)?;
        }
        self.check_suspects()?;
        self.finish_power_cuts();
        Ok(())
    }

    /// Lets some time pass on all servers, and gives the lasting clients a turn.
    fn beat(&mut self, pause: Duration) -> Result<(), String> {
        self.run_servers(pause)?;
        self.let_consumers_work()?;
        self.let_members_work()?;
        self.let_transactors_work()?;
        self.let_queue_work()?;
        self.let_devices_work()?;
        self.let_programs_work()?;
        self.let_callers_work()?;
        self.let_deleter_work()?;
        self.use_registry()?;
        if self.steps > 0 && self.dice.percent(1) {
            self.shrink_table_segments()?;
        }
        self.pursue_removals()
    }

    /// Calls a process and handles its reports. It works at once, or later on several things together.
    fn with(&mut self, number: u64, act: impl FnOnce(&mut Process)) -> Result<(), String> {
        let Some(server) = self.servers.get_mut(&number) else { return Ok(()) };
        let time = server.time(self.now);
        let Some(process) = &mut server.process else { return Ok(()) };
        let _log = tracing::info_span!("server", number).entered();
        process.set_time(time);
        act(process);
        if self.dice.percent(AT_ONCE_PERCENT) {
            process.work();
        }
        if server.directory.is_none() && process.serves() {
            let directory = |state: ClusterState| Some(state.nodes().of_broker(&broker(number))?.1.directory.clone());
            server.directory = process.state().and_then(directory);
        }
        let said = process.take_said();
        self.hear(number, said)
    }

    /// Runs a client's request on a server. One that is down, frozen or starting never gets it.
    fn serve<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        number: u64,
        request: impl FnOnce(Client) -> F,
    ) -> Result<(), String> {
        if !self.servers.get(&number).is_some_and(Server::is_moving) {
            return Ok(());
        }
        self.with(number, |process| process.serve(request))
    }

    fn serve_anywhere<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        request: impl FnOnce(Client) -> F,
    ) -> Result<(), String> {
        self.some_serving().map_or(Ok(()), |number| self.serve(number, request))
    }

    fn hear(&mut self, number: u64, mut said: Vec<Said>) -> Result<(), String> {
        // A partition answers in its turn, and shows its state after that. The answer is judged by that state.
        said.sort_by_key(|said| match said {
            Said::Ended { .. } => 2,
            Said::Answered { .. } => 1,
            _ => 0,
        });
        for said in said {
            match said {
                Said::Packet { to, packet } => self.send(number, to, packet),
                Said::Ended { reason, is_removed } => self.on_ended(number, &reason, is_removed),
                other => self.judge(number, other)?,
            }
        }
        Ok(())
    }

    fn send(&mut self, from: u64, to: u64, packet: Packet) {
        tracing::trace!("{:?} to {to}: {packet:?}", self.now);
        self.trace.note_hash(&(self.now, from, to, std::mem::discriminant(&packet)));
        self.note_mqtt_save(from, to, &packet);
        if let Some(answer) = self.forged_answer(from, &packet) {
            self.network.send(self.now, to, from, answer, &mut self.dice);
        } else if self.servers.contains_key(&to) {
            self.network.send(self.now, from, to, packet, &mut self.dice);
        }
    }

    /// Starts a process. Planned faults may make it end at once.
    fn start(&mut self, number: u64) -> Result<(), String> {
        self.lives += 1;
        self.configure(number);
        self.spoil_transaction_files(number);
        let mut join = self.numbers(|server| server.number != number);
        let first = self.dice.index(join.len());
        join.rotate_left(first);
        join.retain(|_| self.lives > FOUNDER);
        let (life, holds_level, bucket) = (self.lives, self.holds_level(number), self.bucket.clone());
        let Some(server) = self.servers.get_mut(&number) else { return Ok(()) };
        server.paused = false;
        let (power, settings, time) = (server.power.clone(), server.settings, server.time(self.now));
        server.process = Some(Process::start(Beginning {
            number,
            power,
            settings,
            bucket,
            join,
            holds_level,
            linked: None,
            life,
            time,
        }));
        self.with(number, Process::work)
    }

    /// A process has ended by itself. If its disk was the reason, an operator repairs that.
    fn on_ended(&mut self, number: u64, reason: &str, is_removed: bool) {
        self.trace.tell(format!("{:?} server {number} ends: {reason}", self.now));
        self.end(number);
        self.mend_volume(number);
        let is_unusable = self.harmed.as_ref().is_some_and(|it| it.server == number && it.may_refuse_start);
        if let Some(server) = self.servers.get_mut(&number) {
            server.expelled |= is_removed || is_unusable;
        }
    }

    /// Removes a process that has ended for any reason.
    fn end(&mut self, number: u64) {
        if let Some(server) = self.servers.get_mut(&number) {
            drop(server.process.take());
            server.paused = false;
        }
        self.producers.on_ended(number);
        self.fleet.on_ended(number);
        self.applications.on_ended(number);
        self.removing.on_ended(number);
        self.network.drop_to(number, self.servers.keys().copied());
        self.rules.watermarks.forget(number);
        self.rules.agreed.forget(number);
        self.rules.copies.forget(number);
    }

    fn replica(&self, number: u64, key: PartitionKey) -> Option<&Replica> {
        self.servers.get(&number)?.process.as_ref()?.replicas().get(&key)
    }

    fn is_lossy(&self) -> bool {
        self.servers.values().any(|server| server.settings.is_lossy())
    }

    fn numbers(&self, which: impl Fn(&Server) -> bool) -> Vec<u64> {
        self.servers.values().filter(|server| which(server)).map(|server| server.number).collect()
    }

    fn another_server(&mut self, number: u64) -> u64 {
        let others = self.numbers(|server| server.number != number);
        others[self.dice.index(others.len())]
    }

    fn one_of(&mut self, which: impl Fn(&Server) -> bool) -> Option<u64> {
        let numbers = self.numbers(which);
        if numbers.is_empty() { None } else { Some(numbers[self.dice.index(numbers.len())]) }
    }

    /// The metadata of the server that has applied the most.
    fn furthest_state(&self) -> Option<ClusterState> {
        let processes = self.servers.values().filter_map(|server| server.process.as_ref());
        let furthest = processes.filter(|process| process.has_metadata()).max_by_key(|process| process.applied())?;
        furthest.state()
    }
}
