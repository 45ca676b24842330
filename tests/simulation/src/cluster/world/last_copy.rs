//! Holds the rule of `checkers/last_copies` against each directory that a server removes. To make sure that a last copy
//! is at stake, some runs end with an unclean election, after which healing replaces the old leader.

use std::time::Duration;

use liftbridge_broker::{DiscardCopies, partition_directory};
use liftbridge_commitlog::{Rehearsal, Volume as _};
use liftbridge_metadata_raft::{ClusterState, Partition, ReplicaCount};
use liftbridge_types::{Offset, SettingOverrides};

use super::World;
use super::balancing::{AUTOMATIC, BALANCING_MAX, MANUAL, REQUEST_MAX};
use super::retention::without_limits;
use crate::cluster::checkers::{Holding, Remainder, Verdict};
use crate::cluster::fault::ClusterFault;
use crate::cluster::medium::durable_files;
use crate::cluster::process::KeyChange;
use crate::cluster::server::Server;
use crate::cluster::watched_volume::partition_in;
use crate::cluster::words::{LAST_COPY, PartitionKey, Target, broker, server};

/// How often a read of a disk is tried. Each planned fault fails only one operation.
const TRIES: usize = 3;
/// How long a copy must stay after its server has found that the leader lacks it.
const KEEPING: Duration = Duration::from_secs(2);

impl World {
    /// Checks a directory that a server has removed.
    pub(super) fn on_removed(&mut self, number: u64, key: PartitionKey, holding: &Holding) -> Verdict {
        self.trace.tell(format!("{:?} server {number} deletes its files of {key}: {holding:?}", self.now));
        let Some(state) = self.servers[&number].state().filter(|_| self.discarded != Some(key)) else { return Ok(()) };
        let Some(stream) = state.streams().iter().find(|stream| stream.id == key.stream) else { return Ok(()) };
        let Some(agreed) = stream.partition(key.partition) else { return Ok(()) };
        self.count("former replicas deleted");
        let archived_end = agreed.archive.pointer.as_ref().map(|it| it.end).unwrap_or_default();
        let removed_to = self.removed_to(key).max(archived_end);
        let mut missing = self.rules.last_copies.committed_in(key, holding);
        missing.retain(|message| message.offset >= removed_to);
        let directory = partition_directory(stream, key.partition);
        for other in self.servers.values().filter_map(|it| Holding::of(&durable_files(&it.power.volume, &directory))) {
            missing.retain(|message| !other.has(*message));
        }
        if !missing.is_empty() {
            // These reads count as operations of the disks, so they come last.
            for other in self.servers.values().flat_map(|server| holdings(server, &directory)) {
                missing.retain(|message| !other.has(*message));
            }
        }
        if let (Some(first), Some(leader)) = (missing.first(), &agreed.leader) {
            let start = self.judge_stored_start(server(leader), key, &directory, first.offset);
            missing.retain(|message| message.offset >= start);
        }
        // If a leader has lost its files without a trace, a copy cannot know what was committed beyond its own note.
        let is_traceless =
            missing.iter().all(|it| it.offset >= holding.high_watermark) && agreed.unclean_epoch.is_none();
        match missing.first() {
            Some(message) if !(is_traceless && self.is_given_up(key)) => {
                Err(format!("server {number} deletes the last copy of {message:?} of {key}: {agreed:?}"))
            }
            _ => Ok(()),
        }
    }

    /// A paused partition shows no log, so the world does not see what retention removes while it is open for its
    /// replicas. Returns the start of the log on a server's disk if the offsets from `from` up to there were allowed
    /// to go, and otherwise `from`.
    fn judge_stored_start(&mut self, number: u64, key: PartitionKey, directory: &str, from: Offset) -> Offset {
        // Without the server's metadata, `on_let_go` would allow everything.
        let Some(holder) = self.servers.get(&number).filter(|it| it.state().is_some()) else { return from };
        let Ok(log) = Rehearsal::of(&durable_files(&holder.power.volume, directory)) else { return from };
        let kept = log.offsets();
        let remainder = Remainder { offsets: kept.end.since(kept.start), bytes: log.view().size_bytes() };
        let is_allowed = from < kept.start && self.on_let_go(number, key, from..kept.start, remainder).is_ok();
        if is_allowed { kept.start } else { from }
    }

    /// The names of the directories in which a server keeps messages that the leader lacks.
    fn kept_copies(&self, number: u64, key: PartitionKey) -> Vec<String> {
        let parent = format!("streams/{}-{}", key.stream, self.stream_of(key));
        let mut paths = directories(&self.servers[&number], &parent);
        paths.retain(|path| path.contains("/kept-") && partition_in(path) == Some(key));
        paths
    }

    /// Whether a server has the files of a former replica that reach as far as `end`.
    pub(super) fn has_former_replica(&self, number: u64, directory: &str, end: Offset) -> bool {
        let server = &self.servers[&number];
        let mut copies = copies_of(server, directory).into_iter().filter(|path| path != directory);
        copies.any(|path| read(server, &path).is_some_and(|holding| holding.offsets.end >= end))
    }

    pub(super) fn try_last_copy(&mut self) -> Verdict {
        let is_wanted = self.tries_last_copy || self.fault == Some(ClusterFault::FalseConfirmation);
        // A partition without a readable whole copy holds up healing.
        if !is_wanted || self.rotten.is_some() || !self.given_up.is_empty() {
            return Ok(());
        }
        self.undo_drains()?;
        let overrides = SettingOverrides { min_isr: Some(1), ..without_limits() };
        // Healing would replace the follower before the leader has messages of its own.
        self.set_balancing(MANUAL)?;
        self.await_all_in_sync()?;
        let target = self.create_and_await(LAST_COPY, ReplicaCount::Exactly(2), overrides)?;
        let old_leader = self.lose_leader_with_last_copy(&target)?;
        self.set_balancing(AUTOMATIC)?;
        self.await_partition("has its dead leader", |agreed| !agreed.replicas.contains(&broker(old_leader)))?;
        self.start(old_leader)?;
        let is_kept = |world: &Self, _: &ClusterState| match world.kept_copies(old_leader, target.key).is_empty() {
            true => Err(format!("server {old_leader} has no copy that it marks as kept")),
            false => Ok(()),
        };
        self.wait_until(BALANCING_MAX, is_kept)?;
        self.hold_for(KEEPING, is_kept)?;
        self.discarded = Some(target.key);
        let request = DiscardCopies { stream: LAST_COPY.to_owned(), partition: 0, server: old_leader.to_string() };
        self.serve(old_leader, |client| async move {
            let answer = client.broker.admin().discard_copies(client.admit(request)).await;
            tracing::info!(?answer, "the operator has asked to discard a copy");
        })?;
        self.wait_until(REQUEST_MAX, |world, state| match is_kept(world, state) {
            Ok(()) => Err(format!("server {old_leader} keeps a copy that was discarded")),
            Err(_) => Ok(()),
        })?;
        self.count("last copies kept until they were discarded");
        Ok(())
    }

    /// The leader commits a message alone and dies, and the follower is elected. Returns the old leader.
    fn lose_leader_with_last_copy(&mut self, target: &Target) -> Result<u64, String> {
        self.commit_message(target)?;
        let state = self.agreed()?;
        let agreed = partition_of(&state)?;
        let follower = agreed.replicas.iter().find(|id| agreed.leader.as_ref() != Some(*id)).map(server);
        let follower = follower.ok_or("the partition has no follower")?;
        let leader = agreed.replicas.iter().map(server).find(|it| *it != follower).ok_or("it has one replica")?;
        self.end(follower);
        self.await_partition("waits for its follower", |agreed| *agreed.isr == [broker(leader)])?;
        self.commit_message(target)?;
        self.trace.tell(format!("{:?} server {leader} dies with the last copy of {}", self.now, target.key));
        self.given_up.insert(target.key);
        self.end(leader);
        self.start(follower)?;
        let end = self.now + BALANCING_MAX;
        loop {
            self.hold_for(Duration::from_millis(500), |_, _| Ok(()))?;
            let state = self.agreed()?;
            match partition_of(&state)? {
                agreed if agreed.leader == Some(broker(follower)) => return Ok(leader),
                agreed if self.now > end => return Err(format!("an unclean election has no effect: {agreed:?}")),
                _ => self.elect_uncleanly(state.streams().get(LAST_COPY).expect("it exists"), target.key.partition)?,
            }
        }
    }

    fn commit_message(&mut self, target: &Target) -> Verdict {
        let before = self.rules.watermarks.highest(target.key);
        let end = self.now + BALANCING_MAX;
        while self.rules.watermarks.highest(target.key) == before {
            if self.now > end {
                return Err(format!("{} takes nothing: {}", target.key, self.shown(target.key)));
            }
            self.serve_anywhere(|client| client.change_key(target.clone(), KeyChange::Set(0)))?;
            self.hold_for(Duration::from_millis(150), |_, _| Ok(()))?;
        }
        Ok(())
    }

    fn await_partition(&mut self, otherwise: &str, is_reached: impl Fn(&Partition) -> bool) -> Verdict {
        self.wait_until(BALANCING_MAX, |_, state| match partition_of(state)? {
            agreed if is_reached(agreed) => Ok(()),
            agreed => Err(format!("`{LAST_COPY}` still {otherwise}: {agreed:?}")),
        })
    }
}

fn partition_of(state: &ClusterState) -> Result<&Partition, String> {
    let partition = state.streams().get(LAST_COPY).and_then(|stream| stream.partitions.first());
    partition.ok_or_else(|| format!("there is no stream `{LAST_COPY}`"))
}

fn directories(server: &Server, parent: &str) -> Vec<String> {
    let volume = &server.power.volume;
    let names = volume.with_spare_files(|| (0..TRIES).find_map(|_| volume.list_directories(parent).ok()));
    names.unwrap_or_default().iter().map(|name| format!("{parent}/{name}")).collect()
}

/// The directories of a server with a log of the partition whose replica would be in `directory`.
fn copies_of(server: &Server, directory: &str) -> Vec<String> {
    let mut paths = directories(server, directory.rsplit_once('/').map_or("", |(parent, _)| parent));
    paths.retain(|path| partition_in(path) == partition_in(directory));
    paths
}

/// What these directories have, synced or not.
fn holdings(server: &Server, directory: &str) -> Vec<Holding> {
    copies_of(server, directory).iter().filter_map(|path| read(server, path)).collect()
}

fn read(server: &Server, path: &str) -> Option<Holding> {
    let volume = &server.power.volume;
    volume.with_spare_files(|| (0..TRIES).find_map(|_| Holding::of(&volume.directory(path))))
}
