//! One cluster of a federation. Its own network is good: the world of one cluster tries the faults there.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::SyncPolicy;
use liftbridge_dice::Dice;
use liftbridge_links::LinksConfig;
use liftbridge_metadata_raft::{ClusterState, LogIndex, Stream};
use liftbridge_proto::v1::{StoredPartition, StoredStream};
use liftbridge_types::{HostPort, Offset};
use prost::Message as _;

use super::plan::{Kind, Plan};
use super::wide_area::{Gateway, WideArea};
use super::{STREAM, name_of};
use crate::cluster::network::Network;
use crate::cluster::process::{Beginning, Client, Linked, Process};
use crate::cluster::replica::Replica;
use crate::cluster::server::Server;
use crate::cluster::settings::{Repeating, Settings};
use crate::cluster::words::Said;

/// The most that the clocks of two clusters differ, in nanoseconds.
const CLOCK_SKEW_MAX: u64 = 20_000_000_000;
/// With it, a clock is more than 30 seconds ahead of each other one.
const CLOCK_ERROR: i64 = 55_000_000_000;

pub(super) struct Site {
    pub(super) index: usize,
    pub(super) servers: BTreeMap<u64, Server>,
    network: Network,
    gateway: Gateway,
    config: LinksConfig,
    lives: u64,
    /// The newest metadata that any of its servers has had.
    pub(super) state: Option<ClusterState>,
    pub(super) applied: LogIndex,
}

/// What one partition of the linked stream remembers.
#[derive(Debug)]
pub(super) struct PartitionState {
    pub(super) partition: u32,
    pub(super) stored: StoredPartition,
    pub(super) gaps: Vec<Range<Offset>>,
}

impl Site {
    pub(super) fn new(index: usize, plan: &Plan, area: &Arc<WideArea>, dice: &mut Dice) -> Self {
        let count = if dice.percent(50) { 1 } else { 3 };
        let mut repeating = Repeating::of_seed(0);
        // Cuts outlast it, and the position of a merge must outlast them.
        repeating.expects_offsets = false;
        repeating.limits.expire_after = Duration::from_secs(10);
        let mut settings = Settings::roll(dice, repeating);
        settings.sync =
            if plan.loses_commits && count == 1 && index == 0 { SyncPolicy::Never } else { SyncPolicy::Commit };
        if plan.kind == Kind::Merge("report") {
            // The stream of conflicts goes by the defaults. A limit could remove reports before the ledger reads them.
            settings.messages_kept = None;
        }
        let clock_off = (dice.below(CLOCK_SKEW_MAX) >> dice.below(3).pow(3)).cast_signed();
        let clock_off = clock_off + if plan.has_wrong_clock && index == 0 { CLOCK_ERROR } else { 0 };
        let mut config = LinksConfig::default();
        if dice.percent(30) {
            // Then not even the few keys of a world fit.
            config.keys_bytes_max = 300;
        }
        let server = |number| (number, Server { clock_off, ..Server::new(number, dice.number(), settings) });
        let servers = (1..=count).map(server).collect();
        let gateway = Gateway { area: Arc::clone(area), site: index };
        Self {
            index,
            servers,
            network: Network::new(),
            gateway,
            config,
            lives: 0,
            state: None,
            applied: LogIndex::default(),
        }
    }

    pub(super) fn is_fully_up(&self) -> bool {
        self.servers.values().all(Server::serves)
    }

    pub(super) fn some_server(&self, dice: &mut Dice) -> u64 {
        1 + dice.below(self.servers.len() as u64)
    }

    pub(super) fn start_all(&mut self, now: Duration, dice: &mut Dice) {
        for number in Vec::from_iter(self.servers.keys().copied()) {
            let join = self.servers.keys().copied().filter(|other| *other != number && self.lives > 0).collect();
            let Some(server) = self.servers.get_mut(&number).filter(|it| it.process.is_none()) else { continue };
            self.lives += 1;
            let advertised = HostPort { host: name_of(self.index), port: number.try_into().expect("there are few") };
            let linked =
                Some(Linked { dialer: Arc::new(self.gateway.clone()), advertised, config: self.config.clone() });
            let power = server.power.clone();
            let settings = server.settings;
            let time = server.time(now);
            let life = self.lives;
            let beginning =
                Beginning { number, power, settings, bucket: None, join, holds_level: false, linked, life, time };
            server.process = Some(Process::start(beginning));
            self.with(number, now, dice, Process::work);
        }
    }

    pub(super) fn kill(&mut self, number: u64, loses_power: bool) {
        if let Some(server) = self.servers.get_mut(&number) {
            drop(server.process.take());
            loses_power.then(|| server.power.crash());
        }
        self.network.drop_to(number, self.servers.keys().copied());
    }

    /// The task begins in the next beat.
    pub(super) fn serve<F: Future<Output = ()> + Send + 'static>(
        &self,
        number: u64,
        request: impl FnOnce(Client) -> F,
    ) {
        if let Some(process) = self.process(number) {
            process.serve(request);
        }
    }

    pub(super) fn process(&self, number: u64) -> Option<&Process> {
        self.servers.get(&number)?.process.as_ref()
    }

    pub(super) fn beat(&mut self, now: Duration, dice: &mut Dice) {
        for flight in self.network.arrivals(now, |_| true) {
            self.with(flight.to, now, dice, |process| process.receive(flight.from, flight.packet));
        }
        let numbers = 1..=self.servers.len() as u64;
        for from in numbers.clone() {
            numbers.clone().filter(|to| *to != from).for_each(|to| self.connect(from, to, now, dice));
            self.with(from, now, dice, Process::work);
        }
    }

    fn connect(&mut self, from: u64, to: u64, now: Duration, dice: &mut Dice) {
        let Some(own) = self.process(from).map(Process::peers) else { return };
        let is_stale = own.is_up(to) && self.network.is_broken(from, to);
        let is_open = own.dials(to) && !is_stale && self.process(to).is_some_and(|it| it.peers().is_open());
        if own.is_up(to) != is_open {
            self.network.reconnect(from, to);
            self.with(from, now, dice, |process| process.set_link(to, is_open));
        }
    }

    fn with(&mut self, number: u64, now: Duration, dice: &mut Dice, act: impl FnOnce(&mut Process)) {
        let Some(server) = self.servers.get_mut(&number) else { return };
        let time = server.time(now);
        let Some(process) = &mut server.process else { return };
        let _log = tracing::info_span!("server", site = self.index, number).entered();
        process.set_time(time);
        act(process);
        if process.applied() > self.applied {
            self.applied = process.applied();
            self.state = process.state();
        }
        for said in process.take_said() {
            match said {
                Said::Packet { to, packet } => self.network.send(now, number, to, packet, dice),
                Said::Ended { .. } => self.kill(number, false),
                _ => {}
            }
        }
    }

    pub(super) fn leaders(&self) -> impl Iterator<Item = &Replica> {
        let processes = self.servers.values().filter_map(|server| server.process.as_ref());
        processes.flat_map(|process| process.replicas().values()).filter(|replica| replica.sight.leads)
    }

    pub(super) fn stream(&self) -> Option<&Arc<Stream>> {
        self.stream_named(STREAM)
    }

    pub(super) fn stream_named(&self, name: &str) -> Option<&Arc<Stream>> {
        self.state.as_ref()?.streams().get(name)
    }

    /// Whether it has the stream, and takes its publishers.
    pub(super) fn is_writer(&self) -> bool {
        self.is_writer_of(STREAM)
    }

    pub(super) fn is_writer_of(&self, name: &str) -> bool {
        self.stream_named(name).is_some_and(|stream| !stream.overrides.topic_configs.is_mirror())
    }

    pub(super) fn stored(&self) -> StoredStream {
        self.stored_of(STREAM)
    }

    pub(super) fn stored_of(&self, name: &str) -> StoredStream {
        let entry = self.state.as_ref().and_then(|state| state.links().streams.get(name));
        StoredStream::decode(entry.map(|it| it.entry.value.clone()).unwrap_or_default()).expect("the links wrote it")
    }

    pub(super) fn partition_states(&self) -> Vec<PartitionState> {
        let entry = self.state.as_ref().and_then(|state| state.links().streams.get(STREAM));
        let partitions = entry.into_iter().flat_map(|it| &it.partitions);
        Vec::from_iter(partitions.map(|(id, it)| PartitionState {
            partition: id.get(),
            stored: StoredPartition::decode(it.entry.value.clone()).expect("the links wrote it"),
            gaps: it.gaps.clone(),
        }))
    }
}
