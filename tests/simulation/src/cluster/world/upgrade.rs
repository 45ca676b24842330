//! Servers that offer two feature levels. The cluster is founded at the old one. At each later start, a server is
//! upgraded or set back by chance, so the level rises at any moment of the other accidents.

use liftbridge_commitlog::{JOURNAL_DIRECTORY, Volume};
use liftbridge_dice::Dice;
use liftbridge_metadata_raft::{CLUSTER_LEVEL, FEATURE_LEVEL, JOURNAL_LEVEL};

use super::{FOUNDER, World};
use crate::cluster::process::Process;
use crate::cluster::server::Server;

/// How often a server that starts offers the old level.
const OLD_PERCENT: u64 = 15;

/// The upgrade of one world.
#[derive(Debug)]
pub(super) struct Upgrade {
    dice: Dice,
    /// Whether the founder has offered only the old level so far.
    is_held: bool,
}

impl Upgrade {
    /// Only some seeds have an upgrade. Their clients and operators use nothing that needs a new level.
    pub(super) fn of_seed(seed: u64) -> Option<Self> {
        matches!(seed % 20, 7 | 8 | 12).then(|| Self { dice: Dice::new(seed.rotate_left(16)), is_held: true })
    }
}

impl World {
    /// Whether the process that starts now offers only the old level.
    pub(super) fn holds_level(&mut self, number: u64) -> bool {
        let Some(upgrade) = &mut self.upgrade else { return false };
        let holds = self.now.is_zero() || !self.healing && upgrade.dice.percent(OLD_PERCENT);
        upgrade.is_held &= number != FOUNDER || holds && self.servers[&number].disks == 1;
        holds
    }

    /// Checks that one old server holds the level, and that the journal waits for its level.
    pub(super) fn check_levels(&self) -> Result<(), String> {
        let Some(upgrade) = &self.upgrade else { return Ok(()) };
        let founder = &self.servers[&FOUNDER];
        let is_held = upgrade.is_held && founder.disks == 1 && !founder.expelled && !founder.is_to_be_removed;
        for Server { number, process, power, .. } in self.servers.values() {
            let Some(level) = process.as_ref().and_then(Process::state).map(|state| state.feature_level()) else {
                continue;
            };
            if is_held && level > CLUSTER_LEVEL {
                return Err(format!("server {number} is at level {level}, but the founder was not upgraded"));
            }
            let journal = power.volume.synced(JOURNAL_DIRECTORY).directory(JOURNAL_DIRECTORY);
            if level < JOURNAL_LEVEL && journal.list().is_ok_and(|files| !files.is_empty()) {
                return Err(format!("server {number} uses the journal at level {level}"));
            }
        }
        Ok(())
    }

    /// Ends the processes that offer the old level. They start again with the new one.
    pub(super) fn finish_upgrade(&mut self) {
        for number in self.numbers(|server| server.process.as_ref().is_some_and(Process::holds_level)) {
            self.end(number);
        }
    }

    /// Checks that the level has risen by the end of the run.
    pub(super) fn check_upgraded(&self) -> Result<(), String> {
        match self.furthest_state().map(|state| state.feature_level()) {
            Some(FEATURE_LEVEL) => Ok(()),
            level => Err(format!("all servers are upgraded, but the level is {level:?}")),
        }
    }
}
