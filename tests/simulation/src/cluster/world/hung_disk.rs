//! Disks that hang. Rule, in a cluster that works otherwise: within the stated limit and the time that a dead server
//! takes, the server leads nothing that another one can lead. The partitions then take messages again.

use std::time::Duration;

use liftbridge_metadata_raft::ClusterState;

use super::{Step, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::process::{Blocked, Process};
use crate::cluster::server::Server;
use crate::cluster::settings::{DISK_TIMEOUT, FENCING_MAX, LAG_MAX};
use crate::cluster::words::broker;

/// The stated limit for a disk on which other syncs still end: three timeouts and 2 s.
const NOTICING_MAX: Duration = DISK_TIMEOUT.saturating_mul(3).saturating_add(Duration::from_secs(2));
/// How long a message may take once no commit waits for the hung disk.
const ACKING_MAX: Duration = Duration::from_secs(2);

impl World {
    pub(super) fn hang_some_disk(&mut self) -> Step {
        match self.one_of(|server| server.is_moving() && !server.has_hung_disk()) {
            Some(number) => self.hang_disk(number),
            None => Ok("no disk can hang".to_owned()),
        }
    }

    fn hang_disk(&mut self, number: u64) -> Step {
        let blocked = if self.dice.percent(50) { Blocked::Partitions } else { Blocked::PartitionsAndRaft };
        self.with(number, |process| process.hang_disk(blocked))?;
        self.count("disks that hung");
        Ok(format!("the disk of server {number} hangs, and blocks {blocked:?}"))
    }

    pub(super) fn release_disks(&mut self) -> Verdict {
        for number in self.numbers(|server| server.is_moving() && server.has_hung_disk()) {
            self.trace.tell(format!("{:?} the disk of server {number} answers again", self.now));
            self.with(number, Process::release_disk)?;
        }
        Ok(())
    }

    /// Lets the disk of a leader hang for a while.
    pub(super) fn try_hung_disk(&mut self) -> Verdict {
        let state = self.agreed()?;
        let leads = |server: &Server| check_leads_nothing(&state, server.number).is_err();
        let Some(number) = self.one_of(leads) else { return Ok(()) };
        let told = self.hang_disk(number)?;
        self.trace.tell(format!("{:?} {told}", self.now));
        self.wait_until(NOTICING_MAX + FENCING_MAX, |_, state| check_leads_nothing(state, number))?;
        let left_at = self.now;
        let keys = self.replicated_enough();
        // A leader waits for a silent follower as long as an in-sync replica may lag.
        while self.now < left_at + LAG_MAX + ACKING_MAX {
            for key in &keys {
                let leader = self.some_replica(|it| it.sight.leads && it.server != number && it.target().key == *key);
                leader.map_or(Ok(()), |(leader, _)| self.publish_to(leader, *key, false))?;
            }
            self.hold_for(ACKING_MAX / 2, |_, state| check_leads_nothing(state, number))?;
        }
        if let Some(key) = keys.iter().find(|key| self.acked_at.get(key).is_none_or(|at| *at < left_at)) {
            return Err(format!("the disk of server {number} hangs, and {key} takes nothing: {}", self.shown(*key)));
        }
        self.count("leaders replaced for a hung disk");
        self.release_disks()
    }
}

fn check_leads_nothing(state: &ClusterState, number: u64) -> Verdict {
    let id = Some(broker(number));
    let mut partitions = state.streams().iter().flat_map(|stream| &stream.partitions);
    match partitions.find(|agreed| agreed.leader == id && agreed.replicas.len() > 1) {
        Some(agreed) => Err(format!("server {number} leads with a hung disk: {agreed:?}")),
        None => Ok(()),
    }
}
