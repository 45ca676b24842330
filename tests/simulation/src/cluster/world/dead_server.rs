//! One server dies while automatic balancing is on, and returns much later. Rules: its replicas stay during the delay,
//! and are then rebuilt on the others. After its return the cluster comes to rest, with its racks apart.

use std::time::Duration;

use liftbridge_broker::MoveReason;
use liftbridge_metadata_raft::ClusterState;

use super::World;
use super::balancing::{BALANCING_MAX, check_no_moves};
use crate::cluster::checkers::{Verdict, check_racks};
use crate::cluster::server::Server;
use crate::cluster::settings::BALANCING_DELAY;
use crate::cluster::words::broker;

/// A cluster is at rest if it had no move for this time.
const REST: Duration = BALANCING_DELAY.saturating_mul(2);

impl World {
    pub(super) fn try_dead_server(&mut self) -> Verdict {
        // Rebuilding could separate the racks by chance, so they are checked before it too.
        self.wait_until(BALANCING_MAX, |_, state| check_racks(state))?;
        let state = self.agreed()?;
        let is_needed = |server: &Server| check_rebuilt(&state, server.number).is_err();
        let Some(number) = self.one_of(is_needed) else { return Ok(()) };
        self.trace.tell(format!("{:?} server {number} is dead", self.now));
        let due = self.now + BALANCING_DELAY;
        self.end(number);
        self.hold_for(due.saturating_sub(self.now), |_, state| {
            let early = state.moves().iter().find(|it| it.reason == MoveReason::DeadServer);
            early.map_or(Ok(()), |early| Err(format!("a replica is rebuilt before the delay is over: {early:?}")))
        })?;
        self.wait_until(BALANCING_MAX, |_, state| check_rebuilt(state, number))?;
        self.count("dead servers whose replicas were rebuilt");
        self.trace.tell(format!("{:?} server {number} returns", self.now));
        self.start(number)?;
        self.wait_until(BALANCING_MAX, |_, state| check_racks(state))?;
        self.come_to_rest()?;
        self.count("clusters at rest in their racks");
        check_racks(&self.agreed()?)
    }

    fn come_to_rest(&mut self) -> Verdict {
        let end = self.now + BALANCING_MAX;
        let mut moved_at = self.now;
        while self.now < moved_at + REST {
            self.busy_beat()?;
            match check_no_moves(&self.agreed()?) {
                Err(broken) if self.now > end => return Err(format!("balancing does not come to rest: {broken}")),
                Err(_) => moved_at = self.now,
                Ok(()) => {}
            }
        }
        Ok(())
    }
}

/// Checks that each partition has all its copies on other servers, if there are enough servers and one has a copy.
fn check_rebuilt(state: &ClusterState, number: u64) -> Verdict {
    let dead = broker(number);
    for stream in state.streams().iter().filter(|it| (2..state.brokers().count()).contains(&it.replica_count)) {
        let wanted = usize::try_from(stream.replica_count).expect("it is small");
        if let Some(agreed) = stream.partitions.iter().find(|it| it.replicas.contains(&dead) || it.isr.len() < wanted) {
            return Err(format!("`{}` is not rebuilt without server {number}: {agreed:?}", stream.name));
        }
    }
    Ok(())
}
