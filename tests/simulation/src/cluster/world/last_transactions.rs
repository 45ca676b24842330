//! The last transactions of a run meet a server that is away during compactions, or a network that loses all markers.
//! Then their producers die. Rule: no transaction holds readers back for longer than its time-out and 15 seconds.

use std::time::Duration;

use liftbridge_broker::partition_directory;

use super::World;
use super::transacting::TIMEOUT_MAX;
use crate::cluster::excuse::Excuse;
use crate::cluster::network::Meddling;
use crate::cluster::server::Server;
use crate::cluster::words::is_output;

const REPAIR_MAX: Duration = Duration::from_secs(15);
/// How long producers work before the fault, and how long the server is away.
const WORKING: Duration = Duration::from_secs(1);
const AWAY: Duration = Duration::from_secs(6);
/// How often the wait begins anew for a new leader.
const EXTENSIONS_MAX: u32 = 6;
const BEAT: Duration = Duration::from_millis(25);

impl World {
    pub(super) fn end_transacting(&mut self) -> Result<(), String> {
        let loses_markers = self.dice.percent(40);
        self.network.meddling = if loses_markers { Meddling::NoMarkers } else { Meddling::Never };
        self.transact_for(WORKING)?;
        if let Some(number) = self.one_of(Server::is_moving).filter(|_| !loses_markers) {
            self.trace.tell(format!("{:?} server {number} is away", self.now));
            self.end(number);
            self.transact_for(AWAY)?;
            self.start(number)?;
        }
        self.transacting.transactors.clear();
        self.trace.tell(format!("{:?} all transactional producers are dead", self.now));
        self.await_decisions()?;
        self.network.meddling = Meddling::Never;
        Ok(())
    }

    fn transact_for(&mut self, time: Duration) -> Result<(), String> {
        self.transacting.busy_until = self.now + time;
        while self.now < self.transacting.busy_until {
            self.short_beat()?;
        }
        Ok(())
    }

    /// The time counts from the last change of a leader, because a fault that was planned earlier may strike now.
    fn await_decisions(&mut self) -> Result<(), String> {
        let timeout = TIMEOUT_MAX + REPAIR_MAX;
        let mut end = self.now + timeout;
        let latest = self.now + timeout * EXTENSIONS_MAX;
        while let Some(undecided) = self.what_is_undecided().filter(|_| !self.has_given_up_transactions()) {
            if self.now > end {
                let has_rotted = self.transacting.rotted.iter().any(|(_, key)| self.serves_transactions(*key));
                let is_excused = self.excuses(Excuse::Rot, has_rotted);
                return if is_excused { Ok(()) } else { Err(format!("a transaction hangs: {undecided}")) };
            }
            let leaderships = self.rules.leaders.count();
            self.beat(BEAT)?;
            self.keep_running()?;
            if self.rules.leaders.count() > leaderships {
                end = latest.min(self.now + timeout);
            }
        }
        Ok(())
    }

    fn what_is_undecided(&self) -> Option<String> {
        let processes = self.servers.values().filter_map(|server| server.process.as_ref());
        let mut replicas = processes.flat_map(|process| process.replicas()).filter(|(_, it)| it.is_readable());
        if let Some((key, held)) = replicas.find(|(_, it)| it.sight.decided.decided_end < it.high_watermark()) {
            return Some(format!("{key} on server {} has {:?}", held.server, held.probe.open_transactions()));
        }
        // A coordinator cannot complete a transaction while its markers are lost.
        let mut names = self.transacting.slots.values().flatten().filter(|_| self.network.meddling == Meddling::Never);
        names.find(|name| name.phase.is_under_way()).map(|name| format!("{name:?}"))
    }

    /// Damages some files `transactions` of a server that is down, so that it has to read the batches.
    pub(super) fn spoil_transaction_files(&mut self, number: u64) {
        let Some(state) = self.furthest_state() else { return };
        for stream in state.streams().iter().filter(|stream| is_output(stream.name.as_str())) {
            for (partition, _) in stream.numbered_partitions() {
                let path = format!("{}/transactions", partition_directory(stream, partition));
                let volume = &self.servers[&number].power.volume;
                if self.dice.percent(30) && volume.flip_bit(&path, self.dice.below(60), 0).is_ok() {
                    self.count("files of transactions damaged");
                }
            }
        }
    }
}
