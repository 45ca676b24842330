//! The accidents of servers, disks, clocks and the network.

use std::io;
use std::time::Duration;

use liftbridge_broker::partition_directory;
use liftbridge_commitlog::{CommitLog, FaultyVolume, Volume};
use liftbridge_dice::Dice;
use liftbridge_metadata_raft::{Command, Partition, ProposalOutcome, ProposeError, Rejection, RemoveBroker};
use liftbridge_types::BrokerId;

use super::{SERVERS_MAX, Step, World};
use crate::cluster::accident::Accident;
use crate::cluster::network::Weather;
use crate::cluster::outbox::Power;
use crate::cluster::process::Process;
use crate::cluster::server::Server;
use crate::cluster::words::{PartitionKey, broker};
use crate::rot;

/// The most storage operations before a planned fault, and the time after which a planned power cut takes effect in
/// any case.
const FAULT_DISTANCE_MAX: u64 = 30;
const POWER_LASTS_MAX: Duration = Duration::from_millis(300);
/// The most free bytes of a disk that is about to become full.
const FREE_BYTES_MAX: u64 = 1500;
/// The furthest that a clock is set, in nanoseconds.
const CLOCK_STEP_MAX: i64 = 60_000_000_000;
/// Why an accident is left out that could destroy the last copy of a record.
const TOO_RISKY: &str = "the last copy could be lost";
/// The longest wait, in milliseconds.
const WAIT_MAX: u64 = 3000;

impl World {
    pub(super) fn happen(&mut self, accident: Accident) -> Step {
        let closeness = self.clocks.closeness();
        match accident {
            Accident::Publish => self.publish(),
            Accident::Read => self.read(),
            Accident::Create => self.create(),
            Accident::Delete => self.delete(),
            Accident::PauseStream => self.pause_stream(),
            Accident::ResumeStream => self.resume_stream(),
            Accident::SetReadonly => self.set_readonly(),
            Accident::DisturbConsumer => self.disturb_consumer(),
            Accident::MoveGroup => self.move_group(),
            Accident::UseBookmark => self.use_bookmark(),
            Accident::Compare => self.compare(),
            Accident::CutPower => Ok(self.cut_power()),
            Accident::CutAllPower => Ok(self.cut_all_power()),
            Accident::Kill => Ok(self.with_running(|world, number| world.end(number))),
            Accident::Stop => self.stop(),
            Accident::Start => self.start_one(),
            Accident::Pause => Ok(self.with_running(|world, number| world.set_paused(number, true))),
            Accident::Resume => Ok(self.resume()),
            Accident::CutOneWay => Ok(self.cut_one_way()),
            Accident::Isolate => Ok(self.isolate()),
            Accident::MendNetwork => {
                self.network.mend();
                Ok(String::new())
            }
            Accident::ChangeWeather => {
                self.network.weather = Weather::roll(&mut self.dice);
                Ok(format!("{:?}", self.network.weather))
            }
            Accident::FailOperation => Ok(self.fail_operation()),
            Accident::FailSyncs => {
                Ok(self.with_failing_disk(|server, _| server.power.volume.fail_syncs(Some(io::ErrorKind::Other))))
            }
            Accident::FillDisk => Ok(self.with_disk(|server, dice| server.fill_volume(dice.below(FREE_BYTES_MAX)))),
            Accident::FreeDisk => Ok(self.with_disk(|server, _| server.mend_volume())),
            Accident::ExhaustFiles => Ok(self.with_failing_disk(|server, dice| {
                server.is_short.set(true);
                server.power.volume.exhaust_files(Some(dice.below(FAULT_DISTANCE_MAX)));
            })),
            Accident::ReleaseFiles => Ok(self.with_disk(|server, _| server.power.volume.exhaust_files(None))),
            Accident::FlipBit => Ok(self.flip_bit()),
            Accident::SetClock => Ok(self.with_disk(|server, dice| {
                let step = i64::try_from(dice.below(CLOCK_STEP_MAX.unsigned_abs())).expect("it is small");
                server.clock_off = (step - CLOCK_STEP_MAX / 2) / closeness;
            })),
            Accident::LoseDisk => Ok(self.lose_disk()),
            Accident::LoseFiles => Ok(self.lose_files()),
            Accident::Join => self.join(),
            Accident::MoveLeader => self.move_leader(),
            Accident::MoveReplicas => self.move_replicas(),
            Accident::AlterStream => self.alter_stream(),
            Accident::Trim => self.trim(),
            Accident::Resign => self.resign(),
            Accident::Wait if self.changes_access && self.dice.percent(70) => self.change_access(),
            Accident::Wait => self.wait(),
        }
    }

    fn with_running(&mut self, act: impl FnOnce(&mut Self, u64)) -> String {
        let Some(number) = self.one_of(|server| server.process.is_some()) else { return self.idle("no server serves") };
        act(self, number);
        format!("server {number}")
    }

    fn with_disk(&mut self, act: impl FnOnce(&mut Server, &mut Dice)) -> String {
        let numbers = self.numbers(|_| true);
        let number = numbers[self.dice.index(numbers.len())];
        self.with_disk_of(number, act)
    }

    /// Like `with_disk`, for faults that may lose data that was written and not synced.
    fn with_failing_disk(&mut self, act: impl FnOnce(&mut Server, &mut Dice)) -> String {
        let numbers = self.numbers(|_| true);
        let number = numbers[self.dice.index(numbers.len())];
        if self.may_forget(number) { self.with_disk_of(number, act) } else { self.idle(TOO_RISKY) }
    }

    /// Whether a server may lose data that it has not synced. If the servers do not sync before each
    /// acknowledgement, only one server of a world may.
    fn may_forget(&mut self, number: u64) -> bool {
        !self.is_lossy() || *self.forgetful.get_or_insert(number) == number
    }

    fn with_disk_of(&mut self, number: u64, act: impl FnOnce(&mut Server, &mut Dice)) -> String {
        if let Some(server) = self.servers.get_mut(&number) {
            act(server, &mut self.dice);
        }
        format!("server {number}")
    }

    fn set_paused(&mut self, number: u64, paused: bool) {
        if let Some(server) = self.servers.get_mut(&number) {
            server.paused = paused;
        }
    }

    fn resume(&mut self) -> String {
        let Some(number) = self.one_of(|server| server.paused) else { return self.idle("nothing to act on") };
        self.set_paused(number, false);
        format!("server {number}")
    }

    pub(super) fn mend_volume(&self, number: u64) {
        self.servers[&number].mend_volume();
    }

    fn cut_power(&mut self) -> String {
        let operations = self.dice.below(FAULT_DISTANCE_MAX);
        let deadline = self.now + POWER_LASTS_MAX;
        self.with_running(|world, number| {
            if world.may_forget(number)
                && let Some(server) = world.servers.get_mut(&number)
                && server.power_fails_at.is_none()
            {
                server.power.cut_after(operations);
                server.power_fails_at = Some(deadline);
            }
        })
    }

    fn cut_all_power(&mut self) -> String {
        if self.is_lossy() {
            return self.idle(TOO_RISKY);
        }
        let deadline = self.now + POWER_LASTS_MAX;
        for server in self.servers.values_mut().filter(|server| server.process.is_some()) {
            if server.power_fails_at.is_none() {
                server.power.cut_after(self.dice.below(FAULT_DISTANCE_MAX));
                server.power_fails_at = Some(deadline);
            }
        }
        String::new()
    }

    /// Ends the processes on machines whose power has failed.
    pub(super) fn finish_power_cuts(&mut self) {
        let now = self.now;
        let is_due = |server: &Server| server.power.is_off() || server.power_fails_at.is_some_and(|at| now >= at);
        for number in self.numbers(is_due) {
            self.trace.tell(format!("{now:?} the power of server {number} fails"));
            self.end(number);
            if let Some(server) = self.servers.get_mut(&number) {
                server.power.crash();
                server.power_fails_at = None;
            }
        }
    }

    fn stop(&mut self) -> Step {
        let Some(number) = self.one_of(Server::is_moving) else { return Ok(self.idle("no server serves")) };
        self.with(number, Process::stop)?;
        Ok(format!("server {number}"))
    }

    fn start_one(&mut self) -> Step {
        let Some(number) = self.one_of(|server| server.process.is_none()) else { return self.restart_lame() };
        self.renew_if_expelled(number);
        self.start(number)?;
        Ok(format!("server {number}"))
    }

    /// Restarts a process of which a part has failed. Its disk may still have faults.
    fn restart_lame(&mut self) -> Step {
        let is_lame = |server: &Server| server.is_moving() && server.process.as_ref().is_some_and(Process::is_lame);
        let Some(number) = self.one_of(is_lame) else { return Ok(self.idle("nothing to act on")) };
        if self.dice.percent(70) {
            self.mend_volume(number);
        }
        self.end(number);
        self.start(number)?;
        Ok(format!("server {number} anew"))
    }

    /// A server that was expelled comes back as a new one, with an empty disk.
    pub(super) fn renew_if_expelled(&mut self, number: u64) {
        let seed = self.dice.number();
        let Some(server) = self.servers.get_mut(&number).filter(|server| server.expelled) else { return };
        server.expelled = false;
        server.disks += 1;
        server.directory = None;
        server.power = Power::new(FaultyVolume::new(seed));
        server.power_fails_at = None;
        server.is_to_be_removed = true;
        if self.rotten == Some(number) {
            self.rotten = None;
        }
    }

    fn cut_one_way(&mut self) -> String {
        let numbers = self.numbers(|_| true);
        let from = numbers[self.dice.index(numbers.len())];
        let to = self.another_server(from);
        self.network.cut(from, to);
        format!("from server {from} to {to}")
    }

    fn isolate(&mut self) -> String {
        let numbers = self.numbers(|_| true);
        let side: Vec<u64> = numbers.iter().copied().filter(|_| self.dice.percent(35)).collect();
        for from in &numbers {
            for to in &numbers {
                if side.contains(from) != side.contains(to) {
                    self.network.cut(*from, *to);
                }
            }
        }
        format!("servers {side:?}")
    }

    fn fail_operation(&mut self) -> String {
        let after = self.dice.below(FAULT_DISTANCE_MAX);
        let kind = if self.dice.percent(50) { io::ErrorKind::StorageFull } else { io::ErrorKind::Other };
        let told = format!("{kind:?} after {after} on ");
        told + &*self.with_failing_disk(|server, _| {
            server.is_short.set(server.is_short.get() || kind == io::ErrorKind::StorageFull);
            server.power.volume.fail_operation(after, kind);
        })
    }

    /// Whether the other servers certainly have the data that one server loses.
    fn can_afford_loss(&self) -> bool {
        // If only a few servers run, they may not know yet which one has the only copy.
        let moving = self.servers.values().filter(|server| server.is_moving()).count();
        !self.is_lossy() && !self.is_daring && moving * 2 > self.servers.len()
    }

    fn flip_bit(&mut self) -> String {
        let Some((number, key)) = self.some_replica(|replica| !replica.is_offline()) else {
            return self.idle("nothing to act on");
        };
        // Two servers that lose data may have had the only copies.
        let others_are_whole = self.lost_files.is_empty() && self.servers.values().all(|server| server.disks == 1);
        if !self.can_afford_loss() || self.rotten.is_some_and(|rotten| rotten != number) || !others_are_whole {
            return self.idle(TOO_RISKY);
        }
        let server = &self.servers[&number];
        let replica = server.process.as_ref().and_then(|process| process.replicas().get(&key));
        let Some(replica) = replica else { return self.idle("nothing to act on") };
        let (volume, path) = (&server.power.volume, &replica.probe.directory());
        let storage = volume.directory(path);
        let flipped = rot::flip_in_log(volume, &*storage, path, replica.high_watermark(), &mut self.dice);
        if let Some(offsets) = &flipped {
            self.rotten = Some(number);
            self.transacting.rotted.push((number, key));
            self.producers.rotted.insert((number, key, offsets.start));
        }
        format!("{flipped:?} of {key} on server {number}")
    }

    fn lose_disk(&mut self) -> String {
        let Some(state) = self.furthest_state() else { return self.idle("nothing to act on") };
        let numbers = self.numbers(|_| true);
        let number = numbers[self.dice.index(numbers.len())];
        let id = broker(number);
        let mut partitions = state.streams().iter().flat_map(|stream| &stream.partitions);
        let is_needed = !self.lost_files.is_empty() || partitions.any(|agreed| has_the_only_copy(agreed, &id));
        let all_are_members = self.servers.values().all(|server| {
            let known = state.nodes().of_broker(&broker(server.number));
            known.is_some_and(|(_, node)| Some(&node.directory) == server.directory.as_ref() && !node.leaving)
                && !server.is_to_be_removed
                && !server.expelled
        });
        // Of two voters, none can be missing. A third voter counts only after one of the other voters has applied
        // its admission. Before that, none of them knows that it can be elected without the lost one.
        let can_agree = self.servers.values().filter(|server| server.number != number).any(|server| {
            let Some(state) = server.process.as_ref().and_then(Process::state) else { return false };
            let votes = state.nodes().of_broker(&broker(server.number)).is_some_and(|(_, node)| node.voter);
            votes && state.nodes().iter().filter(|(_, node)| node.voter && node.broker != id).count() >= 2
        });
        if !self.can_afford_loss() || self.rotten.is_some() || is_needed || !all_are_members || !can_agree {
            return self.idle(TOO_RISKY);
        }
        self.end(number);
        if let Some(server) = self.servers.get_mut(&number) {
            server.expelled = true;
        }
        self.renew_if_expelled(number);
        format!("server {number}")
    }

    fn lose_files(&mut self) -> String {
        let Some(state) = self.furthest_state() else { return self.idle("nothing to act on") };
        let numbers = self.numbers(|_| true);
        // Two servers that lose data may have had the only copies.
        if !self.can_afford_loss()
            || self.rotten.is_some()
            || self.servers.values().any(|server| server.disks > 1 || server.expelled)
        {
            return self.idle(TOO_RISKY);
        }
        let number = numbers[self.dice.index(numbers.len())];
        let id = broker(number);
        let mut keys = Vec::new();
        for stream in state.streams().iter() {
            for (partition, agreed) in stream.numbered_partitions() {
                let key = PartitionKey { stream: stream.id, partition };
                let is_of_others = self.lost_files.get(&key).is_some_and(|of| *of != number);
                if agreed.replicas.contains(&id) && !is_of_others && !has_the_only_copy(agreed, &id) {
                    keys.push((key, partition_directory(stream, partition)));
                }
            }
        }
        if keys.is_empty() {
            return self.idle(TOO_RISKY);
        }
        let (key, path) = keys.swap_remove(self.dice.index(keys.len()));
        self.end(number);
        let volume = &self.servers[&number].power.volume;
        let had_files = CommitLog::is_in(&*volume.directory(&path)).is_ok_and(|is_there| is_there);
        if !had_files || volume.remove_directory(&path).is_err() {
            return format!("server {number} has none of {key}");
        }
        self.lost_files.insert(key, number);
        format!("server {number} those of {key}")
    }

    /// Lets the operator remove old entries of servers with a new disk, until that is done.
    pub(super) fn pursue_removals(&mut self) -> Result<(), String> {
        for server in self.servers.values_mut() {
            // The server has joined with its new disk, and only the answer was lost.
            let serves = server.process.as_ref().is_some_and(Process::serves);
            server.is_to_be_removed &= !serves;
        }
        for number in self.numbers(|server| server.is_to_be_removed) {
            if self.removals.contains_key(&number) || !self.dice.percent(2) {
                continue;
            }
            let forced = self.removal_forced.contains(&number);
            let before = self.requests;
            self.ask(Command::RemoveBroker(RemoveBroker { id: broker(number), forced }), None)?;
            if self.requests > before {
                self.removals.insert(number, self.requests);
            }
        }
        // If the server that was asked has ended, its answer never comes. So ask again now and then.
        if self.dice.percent(1) {
            self.removals.clear();
        }
        Ok(())
    }

    pub(super) fn on_removal_decided(&mut self, request: u64, outcome: &ProposalOutcome) {
        let Some(number) = self.removals.iter().find(|(_, of)| **of == request).map(|(number, _)| *number) else {
            return;
        };
        self.removals.remove(&number);
        self.trace.tell(format!("{:?} removal of server {number}: {outcome:?}", self.now));
        match outcome {
            Ok(_) | Err(ProposeError::Rejected(Rejection::BrokerNotFound)) => {
                self.removal_forced.remove(&number);
                if let Some(server) = self.servers.get_mut(&number) {
                    server.is_to_be_removed = false;
                }
            }
            Err(ProposeError::Rejected(Rejection::LastInSync { .. })) => {
                self.give_up(number);
                self.removal_forced.insert(number);
            }
            Err(_) => {}
        }
    }

    /// Gives up the partitions of which only this server has a complete copy.
    fn give_up(&mut self, number: u64) {
        let Some(state) = self.furthest_state() else { return };
        for stream in state.streams().iter() {
            for (id, partition) in stream.numbered_partitions() {
                if *partition.isr == [broker(number)] {
                    let key = PartitionKey { stream: stream.id, partition: id };
                    self.given_up.insert(key);
                }
            }
        }
    }

    pub(super) fn join(&mut self) -> Step {
        let number = u64::try_from(self.servers.len()).expect("there are few") + 1;
        if number > SERVERS_MAX {
            return Ok(self.idle("nothing to act on"));
        }
        let mut settings = self.servers[&1].settings;
        settings.defaults = None;
        let server = Server::new(number, self.dice.number(), settings);
        self.servers.insert(number, server);
        self.join_with_wrong_clock(number);
        self.start(number)?;
        Ok(format!("server {number}"))
    }

    fn resign(&mut self) -> Step {
        let controls =
            |server: &Server| server.is_moving() && server.process.as_ref().is_some_and(|process| process.controls());
        let Some(number) = self.one_of(controls) else { return Ok(self.idle("no server serves")) };
        self.with(number, |process| process.resign())?;
        Ok(format!("server {number}"))
    }

    fn wait(&mut self) -> Step {
        let end = self.now + Duration::from_millis(self.dice.below(WAIT_MAX));
        while self.now < end {
            let pause = Duration::from_micros(1000 + self.dice.below(20_000));
            self.beat(pause)?;
        }
        Ok(format!("until {:?}", self.now))
    }
}

/// Whether no other server is known to have everything of this partition.
fn has_the_only_copy(agreed: &Partition, id: &BrokerId) -> bool {
    let mut electable = agreed.isr.iter().chain(agreed.eligible.iter());
    // A server that is about to leave may remove its files at any moment.
    electable.clone().any(|other| other == id) && !electable.any(|other| other != id && !agreed.leaving.contains(other))
}
