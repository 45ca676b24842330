//! The world of a cluster: its servers, the network, clients and accidents. It lets time pass, and hands the
//! servers' reports to the checkers.

mod access;
mod accidents;
mod activity;
mod clients;
mod clocks;
mod consumers;
mod full_disk;
mod healing;
mod judging;
mod operator;
mod producer_judging;
mod producers;
mod reading;
mod set_back;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{ClusterState, ProposalOutcome};
use liftbridge_types::{Offset, StreamId};

use super::accident::Accident;
use super::checkers::producers::{Duplicates, History, SentMessages, Tables};
use super::checkers::{
    AckedMessages, Ages, AgreedOrder, Changes, Decisions, GroupEpochs, GroupPlace, Leaders, Memberships, Offsets,
    OwnCommits, Positions, Processed, PublishedActivity, ReadMessages, Replicas, Watermarks,
};
use super::consumer::Consumer;
use super::network::Network;
use super::process::{Beginning, Process};
use super::server::Server;
use super::settings::{Repeating, Settings};
use super::words::{Packet, PartitionKey, PositionTold, Said};
use crate::dice::Dice;
use crate::simulation::trace::Trace;
use clocks::Clocks;
use producers::Producers;
use reading::Question;
use upgrade::Upgrade;

/// The most servers in a world.
pub(super) const SERVERS_MAX: u64 = 5;
/// The number of the server that founds the cluster.
const FOUNDER: u64 = 1;
/// How many starts in a row may fail on a volume with planned faults.
const STARTS_MAX: usize = 40;
/// How often partitions handle an event at once.
const AT_ONCE_PERCENT: u64 = 50;
/// How long the first servers may take to form a cluster.
const FOUNDING_MAX: Duration = Duration::from_secs(60);

/// The result of a step: a sentence for the trace, or the broken rule.
type Step = Result<String, String>;

/// All rules.
#[derive(Debug, Default)]
struct Rules {
    acked: AckedMessages,
    activity: PublishedActivity,
    ages: Ages,
    agreed: AgreedOrder,
    changes: Changes,
    decisions: Decisions,
    duplicates: Duplicates,
    groups: GroupEpochs,
    history: History,
    leaders: Leaders,
    memberships: Memberships,
    offsets: Offsets,
    own_commits: OwnCommits,
    positions: Positions,
    processed: Processed,
    readers: ReadMessages,
    replicas: Replicas,
    sent: SentMessages,
    tables: Tables,
    watermarks: Watermarks,
}

/// The world of one seed.
pub(super) struct World {
    dice: Dice,
    /// Whether an operator changes rules. Only some seeds have one, so the others keep the runs that once found bugs.
    changes_access: bool,
    upgrade: Option<Upgrade>,
    now: Duration,
    clocks: Clocks,
    servers: BTreeMap<u64, Server>,
    network: Network,
    rules: Rules,
    trace: Trace,
    /// The time of the last acknowledgement under `ALL`, by partition.
    acked_at: BTreeMap<PartitionKey, Duration>,
    published: u64,
    /// The time at which each message was published. Message `n` is at `n - 1`.
    published_at: Vec<Duration>,
    requests: u64,
    voters_max: usize,
    lives: u64,
    /// The server whose disk flips bits. There is only one, because two damaged copies may be all copies.
    rotten: Option<u64>,
    /// The server whose files were replaced by older ones.
    set_back: Option<u64>,
    /// The server that may lose data that it has not synced, if the sync policy allows that.
    forgetful: Option<u64>,
    /// The server that has lost the files of a partition. For each partition there is only one.
    lost_files: BTreeMap<PartitionKey, u64>,
    /// Whether a stream was ever to have only one replica, or to need only one in sync. From then on, a server may
    /// have the only copy of a record.
    is_daring: bool,
    /// Partitions whose only complete copy an operator has given up.
    excused: BTreeSet<PartitionKey>,
    /// Open requests to remove a server, by server.
    removals: BTreeMap<u64, u64>,
    removal_forced: BTreeSet<u64>,
    consumers: Vec<Consumer>,
    producers: Producers,
    /// The offset before which a client has asked to remove the messages, by partition.
    trimmed: BTreeMap<PartitionKey, Offset>,
    /// The stream that keeps the positions of groups.
    cursors: Option<StreamId>,
    /// The streams of messages that are compacted.
    compacted: BTreeSet<StreamId>,
    /// The streams whose messages are removed after some time.
    aging: BTreeSet<StreamId>,
    /// Open requests about positions, and answers that the client has not taken yet, also to requests for changes
    /// of the metadata.
    questions: BTreeMap<u64, Question>,
    told: BTreeMap<u64, PositionTold>,
    decided: BTreeMap<u64, ProposalOutcome>,
    /// Groups that are being moved, or whose move has an unknown outcome.
    moving: BTreeSet<GroupPlace>,
    healing: bool,
    /// The time at which the accidents ended.
    mended_at: Duration,
}

impl World {
    /// A world whose first servers have formed a cluster.
    pub(super) fn new(seed: u64) -> Result<Self, String> {
        let mut dice = Dice::new(seed);
        let count = 3 + dice.below(SERVERS_MAX - 2);
        let settings = Settings::roll(&mut dice, Repeating::of_seed(seed));
        let servers = (1..=count).map(|number| (number, Server::new(number, dice.number(), settings))).collect();
        let voters_max = if dice.percent(30) { 3 } else { 0 };
        let mut world = Self {
            dice,
            changes_access: seed % 5 == 1,
            upgrade: Upgrade::of_seed(seed),
            now: Duration::ZERO,
            clocks: Clocks::new(seed),
            servers,
            network: Network::new(),
            rules: Rules::default(),
            trace: Trace::default(),
            acked_at: BTreeMap::new(),
            published: 0,
            published_at: Vec::new(),
            requests: 0,
            voters_max,
            lives: 0,
            rotten: None,
            set_back: None,
            forgetful: None,
            lost_files: BTreeMap::new(),
            is_daring: false,
            excused: BTreeSet::new(),
            removals: BTreeMap::new(),
            removal_forced: BTreeSet::new(),
            consumers: consumers::all(),
            producers: Producers::default(),
            trimmed: BTreeMap::new(),
            cursors: None,
            compacted: BTreeSet::new(),
            aging: BTreeSet::new(),
            questions: BTreeMap::new(),
            told: BTreeMap::new(),
            decided: BTreeMap::new(),
            moving: BTreeSet::new(),
            healing: false,
            mended_at: Duration::ZERO,
        };
        for number in 1..=count {
            world.start(number)?;
        }
        while !world.all_serve() {
            if world.now > FOUNDING_MAX {
                let amiss = world.what_is_amiss();
                return Err(format!("servers that nothing happens to do not become a cluster: {amiss:?}"));
            }
            world.beat(Duration::from_millis(10))?;
        }
        Ok(world)
    }

    /// Carries out one step.
    pub(super) fn step(&mut self, step: u64) -> Result<(), String> {
        let pause = Duration::from_micros(500 + self.dice.below(30_000));
        self.beat(pause)?;
        self.disturb_clocks();
        self.compare_clocks();
        let accident = Accident::roll(&mut self.dice);
        let told = self.happen(accident)?;
        self.trace.tell(format!("{step} {:?} {accident:?}: {told}", self.now));
        self.check_levels()
    }

    pub(super) fn trace(&self) -> &Trace {
        &self.trace
    }

    pub(super) fn acked_count(&self) -> usize {
        self.rules.acked.count()
    }

    pub(super) fn committed_count(&self) -> usize {
        self.rules.own_commits.count()
    }

    pub(super) fn duplicate_count(&self) -> usize {
        self.rules.duplicates.count()
    }

    pub(super) fn lives(&self) -> u64 {
        self.lives
    }

    pub(super) fn leaderships(&self) -> usize {
        self.rules.leaders.count()
    }

    pub(super) fn now(&self) -> Duration {
        self.now
    }

    /// Lets some time pass on all servers.
    fn beat(&mut self, pause: Duration) -> Result<(), String> {
        self.now += pause;
        self.compare_clocks();
        let listening: BTreeSet<u64> = self.numbers(Server::is_moving).into_iter().collect();
        for flight in self.network.arrivals(self.now, |to| listening.contains(&to)) {
            self.with(flight.to, |process| process.receive(flight.from, flight.packet))?;
        }
        self.notice_links()?;
        for number in self.numbers(Server::is_moving) {
            self.with(number, Process::tick)?;
        }
        self.check_suspects()?;
        self.finish_power_cuts();
        self.let_consumers_work()?;
        self.pursue_removals()
    }

    /// Calls a process and handles its reports. Its partitions handle their events at once, or later together with
    /// others.
    fn with(&mut self, number: u64, act: impl FnOnce(&mut Process)) -> Result<(), String> {
        let Some(server) = self.servers.get_mut(&number) else { return Ok(()) };
        let wall = server.wall(self.now);
        let Some(process) = &mut server.process else { return Ok(()) };
        let _log = tracing::info_span!("server", number).entered();
        process.set_time(self.now, wall);
        act(process);
        if self.dice.percent(AT_ONCE_PERCENT) {
            process.work();
        }
        self.hear(number)
    }

    fn hear(&mut self, number: u64) -> Result<(), String> {
        let Some(process) = self.servers.get(&number).and_then(|server| server.process.as_ref()) else {
            return Ok(());
        };
        let said = process.take_said();
        let (mut expelled, mut superseded) = (false, false);
        for said in said {
            match said {
                Said::Packet { to, packet } => self.send(number, to, &packet),
                Said::Expelled => expelled = true,
                Said::Superseded => superseded = true,
                other => self.judge(number, other)?,
            }
        }
        if expelled {
            self.expel(number);
        } else if superseded {
            self.trace.tell(format!("{:?} server {number} ends: a later life of it is the present one", self.now));
            self.end(number);
        }
        Ok(())
    }

    fn send(&mut self, from: u64, to: u64, packet: &Packet) {
        let kind = match packet {
            Packet::Raft(bytes) => format!("raft {}", bytes.len()),
            other => format!("{other:?}"),
        };
        self.trace.note(&format!("{from} to {to}: {kind}"));
        if self.servers.contains_key(&to) {
            self.network.send(self.now, from, to, packet, &mut self.dice);
        }
    }

    /// Tells servers, with some delay, whether they can reach the others.
    fn notice_links(&mut self) -> Result<(), String> {
        let numbers: Vec<u64> = self.servers.keys().copied().collect();
        for from in self.numbers(Server::is_moving) {
            for to in numbers.iter().copied().filter(|to| *to != from) {
                let server = &self.servers[&to];
                let open = server.is_moving() && self.network.joins(from, to);
                let process = self.servers[&from].process.as_ref();
                let differs = process.is_some_and(|process| process.is_linked(to) != open);
                if differs && self.dice.percent(if self.healing { 50 } else { 7 }) {
                    self.with(from, |process| process.set_link(to, open))?;
                }
            }
        }
        Ok(())
    }

    /// Starts a process. Planned faults may make it fail, but it has to start once its volume works again.
    fn start(&mut self, number: u64) -> Result<(), String> {
        let mut last = String::new();
        for _ in 0..STARTS_MAX {
            self.lives += 1;
            let (now, lives, voters_max) = (self.now, self.lives, self.voters_max);
            let (ask, holds_level) = (self.another_server(number), self.holds_level(number));
            let Some(server) = self.servers.get_mut(&number) else { return Ok(()) };
            server.lives += 1;
            server.paused = false;
            let beginning = Beginning {
                number,
                directory: server.directory(),
                power: server.power.clone(),
                settings: server.settings,
                boot: server.power.boot(),
                voters_max,
                founds: number == FOUNDER && server.disks == 1,
                holds_level,
                seed: lives,
                now,
            };
            let _log = tracing::info_span!("server", number).entered();
            match Process::start(beginning, ask) {
                Ok(process) => {
                    server.process = Some(process);
                    return self.hear(number);
                }
                Err(error) => last = error,
            }
            if server.power.is_off() {
                server.power.crash();
                server.power_fails_at = None;
            }
            server.mend_volume();
        }
        Err(format!("server {number} does not start on a volume that works again: {last}"))
    }

    /// Removes a process that has ended for any reason.
    fn end(&mut self, number: u64) {
        if let Some(server) = self.servers.get_mut(&number) {
            drop(server.process.take());
            server.paused = false;
        }
        self.producers.on_ended(number);
        self.network.drop_to(number);
        self.rules.watermarks.forget(number);
        self.rules.agreed.forget(number);
    }

    /// The cluster has expelled this server with its present disk.
    fn expel(&mut self, number: u64) {
        self.trace.tell(format!("{:?} server {number} is expelled", self.now));
        self.end(number);
        if let Some(server) = self.servers.get_mut(&number) {
            server.expelled = true;
        }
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

    fn all_serve(&self) -> bool {
        self.servers.values().all(|server| server.process.as_ref().is_some_and(Process::serves))
    }

    /// The metadata of the server that has applied the most.
    fn furthest_state(&self) -> Option<ClusterState> {
        let processes = self.servers.values().filter_map(|server| server.process.as_ref());
        let furthest = processes.filter(|process| process.has_metadata()).max_by_key(|process| process.applied())?;
        furthest.state()
    }
}
