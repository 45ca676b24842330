//! The end of a run: all faults are repaired, and the cluster has to recover by itself, without losing anything.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_metadata_raft::{ClusterState, DiskSpeed, Move, PartitionName};

use super::World;
use super::balancing::check_no_moves;
use crate::cluster::accident::Accident;
use crate::cluster::checkers::AgreedOrder;
use crate::cluster::network::Weather;
use crate::cluster::process::Process;
use crate::cluster::server::Server;
use crate::cluster::words::{PartitionKey, broker, server};

/// How long clients go on, and how long the recovery may take.
const PUBLISHING: Duration = Duration::from_secs(2);
pub(super) const HEALING_MAX: Duration = Duration::from_secs(180);
/// While clients go on, they send a request in one of this many steps.
const BEATS_PER_REQUEST: u64 = 5;
/// How long transactional producers go on after the other clients.
const TRANSACTING: Duration = Duration::from_millis(30);
/// How long consumers are disturbed, and in one of how many steps.
const DISTURBING: Duration = Duration::from_secs(10);
const BEATS_PER_DISTURBANCE: u64 = 60;

impl World {
    /// Repairs the network, the disks and the clocks, and lets frozen servers go on.
    pub(super) fn end_faults(&mut self) -> Result<(), String> {
        self.trace.tell(format!("{:?} everything is mended", self.now));
        (self.healing, self.mended_at) = (true, self.now);
        self.transacting.busy_until = self.now;
        self.network.mend();
        self.network.weather = Weather::FAIR;
        for server in self.servers.values_mut() {
            server.paused = false;
            server.mend_volume();
        }
        self.release_disks()?;
        self.set_clocks_right();
        self.finish_upgrade();
        Ok(())
    }

    /// Ends all faults, waits until the cluster has recovered, and checks everything.
    pub(in crate::cluster) fn recover(&mut self) -> Result<(), String> {
        self.end_faults()?;
        self.become_well()?;
        self.disturb_consumers_only()?;
        self.become_well()?;
        self.let_kafka_reach_leaders()?;
        self.let_members_settle()?;
        self.let_messages_grow_old()?;
        if self.try_full_disk()? {
            self.become_well()?;
        }
        if self.try_handover()? {
            self.become_well()?;
        }
        if self.try_balancing()? {
            self.become_well()?;
        }
        if self.try_rolling_restart()? {
            self.become_well()?;
        }
        if self.try_odd_server()? {
            self.become_well()?;
        }
        if self.try_deleting_in_absence()? {
            self.become_well()?;
        }
        if self.try_broken_links()? {
            self.become_well()?;
        }
        if self.try_harming_files()? {
            self.become_well()?;
            self.check_harmed_files()?;
        }
        if self.transacting.is_on() {
            self.end_transacting()?;
            self.become_well()?;
        }
        if self.queueing.is_on {
            self.drain_queue()?;
            self.become_well()?;
            if self.try_seek()? {
                self.become_well()?;
                self.drain_queue()?;
                self.become_well()?;
            }
        }
        if self.registering.is_on {
            self.list_versions_everywhere()?;
            self.become_well()?;
        }
        self.check_upgraded()?;
        self.check_end()?;
        // This gives up a partition, after which other rules would be excused.
        self.try_last_copy()
    }

    /// Something that may help a cluster in which no partition for clients has a leader.
    pub(super) fn roll_remedy(&mut self) -> Accident {
        let has = |which: fn(&Server) -> bool| self.servers.values().any(which);
        let has_streams = self.names.keys().any(|id| !self.reserved.contains(id) && !self.deleted.contains(id));
        let is_paused = |state: ClusterState| state.streams().iter().any(|it| it.partitions.iter().any(|it| it.paused));
        let remedies = [
            (Accident::Start, has(|server| server.process.as_ref().is_none_or(Process::is_lame))),
            (Accident::Resume, has(|server| server.paused)),
            (Accident::FreeDisk, has(|server| server.is_short.get())),
            (Accident::MendNetwork, self.network.is_cut()),
            (Accident::Create, !has_streams),
            (Accident::ResumeStream, self.furthest_state().is_some_and(is_paused)),
            (Accident::ChangeWeather, self.network.weather != Weather::FAIR),
            (Accident::Wait, true),
        ];
        let fitting = Vec::from_iter(remedies.into_iter().filter_map(|(remedy, fits)| fits.then_some(remedy)));
        fitting[self.dice.index(fitting.len())]
    }

    /// Disturbs only the consumers, so that others take over. During other accidents, a consumer hardly ever
    /// commits after its successor.
    fn disturb_consumers_only(&mut self) -> Result<(), String> {
        let end = self.now + DISTURBING;
        self.healing = false;
        while self.now < end {
            self.short_beat()?;
            self.keep_clients_busy()?;
            if self.dice.below(BEATS_PER_DISTURBANCE) == 0 {
                self.disturb_consumer()?;
            }
        }
        self.healing = true;
        Ok(())
    }

    /// Now and then lets a client publish, read, or use a bookmark.
    pub(super) fn keep_clients_busy(&mut self) -> Result<(), String> {
        self.transacting.busy_until = self.now + TRANSACTING;
        match self.dice.below(BEATS_PER_REQUEST * 4) {
            0 | 1 => self.publish().map(drop),
            2 => self.read().map(drop),
            3 => self.use_bookmark().map(drop),
            _ => Ok(()),
        }
    }

    /// Lets clients go on for a while, and then waits until the cluster has recovered.
    pub(super) fn become_well(&mut self) -> Result<(), String> {
        let (publishing_end, end) = (self.now + PUBLISHING, self.now + HEALING_MAX);
        loop {
            self.short_beat()?;
            self.keep_running()?;
            if self.now < publishing_end {
                self.keep_clients_busy()?;
                continue;
            }
            let amiss = match self.dice.below(20) {
                0 => self.what_is_amiss(),
                _ => continue,
            };
            match amiss {
                None => return Ok(()),
                Some(amiss) if self.now > end => return Err(format!("never well again: {amiss}")),
                Some(_) => {}
            }
        }
    }

    /// Restarts servers that are down or have failed, and opens partitions that are paused or read-only.
    pub(super) fn keep_running(&mut self) -> Result<(), String> {
        if self.dice.percent(5) {
            self.resume_stream()?;
            self.set_readonly()?;
            self.relax_minimum()?;
            self.pursue_balancing()?;
            self.give_up_forgotten();
            self.scrub_harmed_files()?;
            self.end_hopeless_waits()?;
        }
        let is_lame = |server: &Server| server.process.as_ref().is_some_and(Process::is_lame);
        for number in self.numbers(is_lame) {
            if self.dice.percent(5) {
                self.mend_volume(number);
                self.end(number);
            }
        }
        for number in self.numbers(|server| server.process.is_none()) {
            if self.dice.percent(10) {
                self.renew_if_expelled(number);
                self.start(number)?;
            }
        }
        Ok(())
    }

    /// If servers may lose data, all replicas of a partition may have lost some: one its unsynced records, another
    /// one its records from before its log was begun. Then an operator has to choose the leader.
    fn give_up_forgotten(&mut self) {
        let Some(state) = self.furthest_state().filter(|_| self.is_lossy()) else { return };
        for stream in state.streams().iter() {
            let forgotten = stream.numbered_partitions().filter(|(_, partition)| {
                partition.leader.is_none() && partition.isr.is_empty() && partition.eligible.is_empty()
            });
            self.given_up.extend(forgotten.map(|(id, _)| PartitionKey { stream: stream.id, partition: id }));
        }
    }

    /// The first obstacle to a full recovery; `None` if there is none.
    pub(super) fn what_is_amiss(&self) -> Option<String> {
        let state = self.furthest_state()?;
        self.what_is_amiss_with_servers(&state)
            .or_else(|| self.what_is_amiss_with_partitions(&state))
            .or_else(|| self.what_is_amiss_with_moves(&state))
            .or_else(|| self.who_lags_behind())
    }

    pub(super) fn what_is_amiss_with_servers(&self, state: &ClusterState) -> Option<String> {
        for server in self.servers.values() {
            let number = server.number;
            let Some(process) = &server.process else { return Some(format!("server {number} is down")) };
            if !process.serves() || server.is_to_be_removed {
                let removal = server.is_to_be_removed;
                return Some(format!(
                    "server {number} does not serve, to be removed: {removal}; {}; {:?}",
                    process.shown(),
                    state.nodes()
                ));
            }
            let broker = state.brokers().get(&broker(number));
            if broker.is_none_or(|broker| broker.fenced) {
                return Some(format!("server {number} is fenced; {}; {broker:?}", process.shown()));
            }
            if let Some(disk) = broker.map(|it| it.disk).filter(|it| it.is_full || it.speed != DiskSpeed::Normal) {
                return Some(format!("the disk of server {number} still counts as {disk:?}"));
            }
            if let Some(other) = broker.and_then(|broker| broker.unreachable.first()) {
                return Some(format!("server {number} still reports server {other} as unreachable"));
            }
            if process.state().as_ref() != Some(state) {
                return Some(format!("server {number} has applied {}", process.applied()));
            }
        }
        None
    }

    fn what_is_amiss_with_partitions(&self, state: &ClusterState) -> Option<String> {
        let streams = state.streams().iter();
        let mut partitions = streams.flat_map(|stream| {
            stream
                .numbered_partitions()
                .map(|(id, partition)| (PartitionKey { stream: stream.id, partition: id }, partition))
        });
        partitions.find_map(|(key, partition)| self.what_is_amiss_with(key, partition))
    }

    fn what_is_amiss_with_moves(&self, state: &ClusterState) -> Option<String> {
        if state.balancing() != self.balancing {
            return Some(format!("the operator cannot change {:?}", state.balancing()));
        }
        let broken = check_no_moves(state).err()?;
        // A partition without a readable whole copy cannot move, and queued moves may wait for it.
        let is_excused = |it: &Move| {
            let PartitionName { stream, stream_id, partition } = &it.partition;
            let leader = state.streams().get(stream.as_str()).and_then(|it| it.partition(*partition)?.leader.as_ref());
            self.is_given_up(PartitionKey { stream: *stream_id, partition: *partition })
                || leader.is_some_and(|leader| self.is_rotten(server(leader)))
        };
        (!state.moves().iter().any(is_excused)).then_some(broken)
    }

    fn what_is_amiss_with(&self, key: PartitionKey, agreed: &liftbridge_metadata_raft::Partition) -> Option<String> {
        if self.is_given_up(key) {
            return None;
        }
        if agreed.paused || agreed.readonly {
            return Some(format!("{key} is paused or read-only: {agreed:?}"));
        }
        let Some(leader) = &agreed.leader else { return Some(format!("{key} has no leader: {agreed:?}")) };
        let log = |number: u64| self.replica(number, key);
        let Some(led) = log(server(leader)) else { return Some(format!("{key} is not open on server {leader}")) };
        // A leader that lost a part of the only complete copy cannot give it to others.
        if !led.is_offline() && self.is_rotten(server(leader)) {
            return None;
        }
        let in_sync: BTreeSet<_> = agreed.isr.iter().collect();
        if led.leadership().is_none() {
            return Some(format!("{key} is not led by server {leader}"));
        }
        for id in agreed.replicas.iter() {
            let Some(replica) = log(server(id)) else { return Some(format!("{key} is not open on server {id}")) };
            let (end, shown) = (replica.log_end(), replica.high_watermark());
            if replica.is_offline() || !in_sync.contains(id) {
                let (own, led) = (replica.shown(), led.shown());
                return Some(format!("{key} is not in sync on server {id}, {own}; the leader has {led}: {agreed:?}"));
            }
            let contents = self.is_harmed(server(id)).then(|| self.contents(server(id), key).ok()?).flatten();
            if let Some(contents) = contents.filter(|contents| !contents.damaged.is_empty()) {
                return Some(format!("{key} is damaged on server {id} at {:?}: {agreed:?}", contents.damaged));
            }
            if end != led.log_end() || shown != end {
                let led = led.log_end();
                return Some(format!(
                    "{key} ends at {end} on server {id}, committed to {shown}; at {led} on {leader}: {agreed:?}"
                ));
            }
        }
        None
    }

    pub(super) fn check_end(&mut self) -> Result<(), String> {
        let state = self.agreed()?;
        self.rules.changes.check_end(&state)?;
        if !self.has_given_up_positions() {
            self.rules.activity.check_end(&state)?;
        }
        self.check_states(&state)?;
        self.check_agreement(&state)?;
        for stream in state.streams().iter() {
            for (id, partition) in stream.numbered_partitions() {
                let key = PartitionKey { stream: stream.id, partition: id };
                // A follower of a leader with a damaged log may lack the damaged records.
                let leader = partition.leader.as_ref().map(server);
                let follows_rot = leader.is_some_and(|leader| self.is_rotten(leader));
                for id in partition.replicas.iter().filter(|id| !follows_rot || Some(server(id)) == leader) {
                    self.check_kept(server(id), key, None)?;
                    self.check_committed(server(id), key)?;
                    self.check_producers(server(id), key)?;
                }
            }
        }
        self.check_transactions_whole()?;
        self.check_history()
    }

    fn check_states(&self, state: &ClusterState) -> Result<(), String> {
        for server in self.servers.values() {
            if let Some(own) = server.process.as_ref().and_then(|process| process.state()) {
                AgreedOrder::check_states((server.number, &own), (0, state))?;
            }
        }
        Ok(())
    }

    /// Checks that at the end all records of a log are committed, and are the same on all servers.
    fn check_committed(&mut self, number: u64, key: PartitionKey) -> Result<(), String> {
        if self.is_given_up(key) {
            return Ok(());
        }
        let Some(contents) = self.contents(number, key)? else { return Ok(()) };
        for (offset, value) in contents.records {
            self.rules.replicas.on_committed(key, number, offset, &value)?;
        }
        Ok(())
    }
}
