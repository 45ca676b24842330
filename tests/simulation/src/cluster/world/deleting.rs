//! A client that sets and deletes the keys of a compacted stream with a short delete retention. After the faults, it
//! deletes keys while a replica is away. Then all tombstones have to go.

use std::time::Duration;

use liftbridge_metadata_raft::ReplicaCount;
use liftbridge_types::{Offset, SettingOverrides};

use super::World;
use super::balancing::BALANCING_MAX;
use super::retention::without_limits;
use crate::cluster::checkers::{TombstoneCounts, Verdict};
use crate::cluster::fault::ClusterFault;
use crate::cluster::process::KeyChange;
use crate::cluster::settings::{DELETE_RETENTION, removing_tombstones};
use crate::cluster::words::{DELETIONS, Target, server};

/// In how many of a hundred beats a key changes during the faults, and a log is checked.
const CHANGE_PERCENT: u64 = 10;
const CHECK_PERCENT: u64 = 2;
/// The time between two changes after the faults.
const PAUSE: Duration = Duration::from_millis(120);
/// How many keys are deleted while a replica is away.
const DELETED_COUNT: u64 = 5;
/// How long the last tombstones may stay in a cluster that works.
const REMOVING_MAX: Duration = Duration::from_secs(40);

/// The deleting client of a world.
#[derive(Debug, Default)]
pub(super) struct Deleting {
    is_on: bool,
    target: Option<Target>,
    key_count: u64,
}

impl Deleting {
    /// Two seeds in five have one. None of them has an upgrade.
    pub(super) fn of_seed(seed: u64) -> Self {
        Self { is_on: matches!(seed % 5, 0 | 4), ..Self::default() }
    }
}

impl World {
    pub(super) fn begin_deleting(&mut self) -> Verdict {
        if self.deleting.is_on || self.fault == Some(ClusterFault::EarlyTombstoneRemoval) {
            let overrides = SettingOverrides {
                compact_enabled: Some(true),
                segment_max_bytes: Some(400),
                cleaner_interval: Some(Duration::from_millis(300)),
                topic_configs: removing_tombstones(),
                ..without_limits()
            };
            // Healing would replace the replica that the fault is to mislead, if a server were spare.
            let replicas = if self.fault.is_some() { ReplicaCount::EveryBroker } else { ReplicaCount::Exactly(3) };
            self.deleting.target = Some(self.create_and_await(DELETIONS, replicas, overrides)?);
        }
        Ok(())
    }

    pub(super) fn let_deleter_work(&mut self) -> Verdict {
        if self.deleting.target.is_none() {
            return Ok(());
        }
        if self.mended_at.is_zero() && self.dice.percent(CHANGE_PERCENT) {
            let change = KeyChange::roll(&mut self.dice, &mut self.deleting.key_count);
            self.change_key(change)?;
        }
        match self.dice.percent(CHECK_PERCENT).then(|| self.some_serving()).flatten() {
            Some(number) => self.check_deleted_keys(number).map(drop),
            None => Ok(()),
        }
    }

    fn change_key(&mut self, change: KeyChange) -> Verdict {
        let Some(target) = self.deleting.target.clone() else { return Ok(()) };
        let Some((leader, _)) = self.some_replica(|it| it.sight.leads && it.target().key == target.key) else {
            return Ok(());
        };
        if self.dice.percent(50) {
            self.serve(leader, |client| client.change_key(target, change))
        } else {
            self.serve(leader, |client| client.change_key_by_kafka(target, change))
        }
    }

    /// Checks a server's log of the stream, if it has one.
    pub(super) fn check_deleted_keys(&self, number: u64) -> Result<TombstoneCounts, String> {
        let unchecked = Ok(TombstoneCounts::default());
        let Some(key) = self.deleting.target.as_ref().map(|target| target.key) else { return unchecked };
        let Some(replica) = self.replica(number, key) else { return unchecked };
        let Some(offsets) = replica.log_start.zip(replica.committed_end()).map(|(start, end)| start..end) else {
            return unchecked;
        };
        let Some(found) = self.stored(number, key, Offset::ZERO..Offset::MAX)? else { return unchecked };
        if !found.damaged.is_empty() && self.may_be_damaged(number, key) || self.is_given_up(key) {
            return unchecked;
        }
        let due = (self.now + self.clocks.skew_max()).saturating_sub(DELETE_RETENTION);
        let checked = self.rules.deleted_keys.check(&found.seen, &offsets, due);
        checked.map_err(|broken| format!("{key} on server {number}: {broken}"))
    }

    /// Sets new keys for a while, so that the files with earlier records are sealed and compacted.
    fn set_keys_for(&mut self, time: Duration) -> Verdict {
        let end = self.now + time;
        while self.now < end {
            self.deleting.key_count += 1;
            self.change_key(KeyChange::Set(self.deleting.key_count))?;
            self.hold_for(PAUSE, |_, _| Ok(()))?;
        }
        Ok(())
    }

    /// Returns `false` if this world does not have the test.
    pub(super) fn try_deleting_in_absence(&mut self) -> Result<bool, String> {
        // A damaged file is not compacted, and the tombstones after it stay.
        let is_whole = self.rotten.is_none() && self.given_up.is_empty();
        let Some(target) = self.deleting.target.clone().filter(|_| is_whole) else { return Ok(false) };
        let first = self.deleting.key_count + 1;
        self.set_keys_for(PAUSE * 10)?;
        let state = self.agreed()?;
        let agreed = &state.streams().get(DELETIONS).ok_or("the stream is gone")?.partitions[0];
        let Some(number) = agreed.isr.iter().find(|id| agreed.leader.as_ref() != Some(*id)).map(server) else {
            return Ok(false);
        };
        self.trace.tell(format!("{:?} server {number} is away while keys are deleted", self.now));
        self.end(number);
        (first..first + DELETED_COUNT).try_for_each(|key| self.change_key(KeyChange::Delete(key)))?;
        // In the longer absences, healing replaces the replica if there is a spare server.
        let absence = 2 * DELETE_RETENTION + Duration::from_millis(self.dice.below(6000));
        self.set_keys_for(absence)?;
        if self.fault == Some(ClusterFault::EarlyTombstoneRemoval) {
            // A replica that learns of the higher end would begin anew. So it is lowered again.
            for end in [self.rules.watermarks.highest(target.key), Offset::ZERO] {
                self.forge_removable_end(&target, end)?;
                self.set_keys_for(DELETE_RETENTION)?;
            }
        }
        self.start(number)?;
        self.wait_until(BALANCING_MAX, |world, state| world.what_is_amiss_with_servers(state).map_or(Ok(()), Err))?;
        self.await_removed_tombstones()?;
        Ok(true)
    }

    fn await_removed_tombstones(&mut self) -> Verdict {
        let end = self.now + REMOVING_MAX;
        loop {
            self.set_keys_for(DELETE_RETENTION / 2)?;
            let all = self.servers.keys().map(|number| self.check_deleted_keys(*number));
            let all = all.collect::<Result<Vec<_>, _>>()?;
            if all.iter().all(|counts| counts.left == 0) {
                let removed = all.iter().map(|counts| counts.removed).max().unwrap_or_default();
                (0..removed).for_each(|_| self.count("tombstones removed"));
                return Ok(());
            }
            if self.now > end {
                let state = self.agreed()?;
                let agreed = state.streams().get(DELETIONS).map(|stream| &stream.partitions);
                return Err(format!("tombstones stay for more than {REMOVING_MAX:?}: {all:?}, {agreed:?}"));
            }
        }
    }
}
