//! One full disk in a cluster that works otherwise. Rule: it stops no partition for long, and the cluster recovers
//! as soon as the disk has free space again.

use std::time::Duration;

use super::World;
use crate::cluster::network::Weather;
use crate::cluster::server::Server;
use crate::cluster::words::PartitionKey;

/// The time within which every partition takes messages again. It is shorter than an in-sync replica may lag.
const ACKED_AGAIN_MAX: Duration = Duration::from_secs(2);
/// How long the disk is full.
const FULL_FOR: Duration = Duration::from_secs(5);
/// The least number of replicas with which a partition can do without one.
const REPLICAS_MIN: usize = 3;
/// A message is published in one of this many steps.
const BEATS_PER_PUBLISH: u64 = 2;

impl World {
    /// Makes the disk of one server full for a while. Returns `false` if this world does not allow the test.
    pub(super) fn try_full_disk(&mut self) -> Result<bool, String> {
        // With a damaged disk, the remaining replica may be the unreadable one.
        let keys = self.replicated_enough();
        if self.rotten.is_some() || keys.is_empty() {
            return Ok(false);
        }
        let Some(number) = self.one_of(Server::is_moving) else { return Ok(false) };
        self.trace.tell(format!("{:?} the disk of server {number} is full", self.now));
        self.servers[&number].fill_volume(0);
        let (began, end) = (self.now, self.now + FULL_FOR);
        // A batch that is overtaken is sent again only after as much time as this rule allows.
        self.network.weather = Weather::IN_ORDER;
        // By chance, one of many partitions would sometimes get no message in that time.
        let mut turns = keys.iter().copied().cycle();
        while self.now < end {
            self.short_beat()?;
            if self.dice.below(BEATS_PER_PUBLISH) == 0 {
                let key = turns.next().expect("there are keys");
                if let Some((leader, _)) =
                    self.some_replica(|replica| replica.sight.leads && replica.target().key == key)
                {
                    self.publish_to(leader, key, false)?;
                }
            }
            let is_late = self.now > began + ACKED_AGAIN_MAX;
            let waits = |key: &&PartitionKey| self.acked_at.get(key).is_none_or(|at| *at < self.now - ACKED_AGAIN_MAX);
            if is_late && let Some(key) = keys.iter().find(waits) {
                let shown = self.shown(*key);
                return Err(format!("the disk of server {number} is full, and {key} takes nothing: {shown}"));
            }
        }
        self.trace.tell(format!("{:?} the disk of server {number} has room again", self.now));
        self.mend_volume(number);
        self.network.weather = Weather::FAIR;
        Ok(true)
    }

    /// The partitions that can do without one replica.
    pub(super) fn replicated_enough(&self) -> Vec<PartitionKey> {
        let Some(state) = self.furthest_state() else { return Vec::new() };
        let mut keys = Vec::new();
        for stream in state.streams().iter() {
            let numbered = stream.numbered_partitions();
            let enough = numbered.filter(|(_, partition)| partition.replicas.len() >= REPLICAS_MIN);
            keys.extend(enough.map(|(id, _)| PartitionKey { stream: stream.id, partition: id }));
        }
        keys.retain(|key| !self.reserved.contains(&key.stream) && !self.is_given_up(*key));
        keys
    }

    /// The state of a partition on all servers, as text.
    pub(super) fn shown(&self, key: PartitionKey) -> String {
        let replica = |server: &Server| Some(server.process.as_ref()?.replicas().get(&key)?.shown());
        let raft_status = |server: &Server| server.process.as_ref().map(crate::cluster::process::Process::shown);
        let shown = self.servers.values().map(|server| (server.number, raft_status(server), replica(server)));
        format!("{:#?}", shown.collect::<Vec<_>>())
    }
}
