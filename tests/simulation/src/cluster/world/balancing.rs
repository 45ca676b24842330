//! Automatic balancing is on in all worlds. In those with racks, disks hang during the faults, and an operator starts,
//! throttles and cancels moves. After the faults they meet each of these alone, so that the rules can ask for a result
//! within a time.

use std::num::NonZero;
use std::time::Duration;

use liftbridge_broker::{Balancing, CancelMoves, ReplicaChange};
use liftbridge_metadata_raft::ClusterState;

use super::healing::HEALING_MAX;
use super::{Step, World};
use crate::cluster::checkers::Verdict;
use crate::cluster::network::Weather;
use crate::cluster::server::Server;

/// Without automatic moves, and without a throttle.
pub(super) const MANUAL: Balancing =
    Balancing { is_on: false, bytes_per_second: None, moves_per_server: NonZero::new(2).expect("it is not zero") };
/// With automatic healing and balancing.
pub(super) const AUTOMATIC: Balancing = Balancing { is_on: true, ..MANUAL };
/// How long the moves may take that follow a change of the servers.
pub(super) const BALANCING_MAX: Duration = Duration::from_secs(90);
/// How long a request may take in a cluster that works.
pub(super) const REQUEST_MAX: Duration = Duration::from_secs(10);
/// With fewer servers, a partition with three replicas cannot move.
const SERVERS_MIN: usize = 4;
const BEAT: Duration = Duration::from_millis(30);

impl World {
    fn has_racks(&self) -> bool {
        self.servers[&1].settings.racks.is_some()
    }

    /// Happens beside the fault of a step, so that the other faults are as frequent as in the worlds without racks.
    pub(super) fn disturb_balancing(&mut self) -> Verdict {
        if !self.has_racks() {
            // A cluster that is being upgraded refuses the settings at first.
            return if self.dice.percent(10) { self.pursue_balancing() } else { Ok(()) };
        }
        let told = match self.dice.below(200) {
            0 => self.hang_some_disk()?,
            1..6 => return self.release_disks(),
            6..9 => self.change_balancing()?,
            9..15 => self.drain_or_rebalance()?,
            15..35 => match self.some_cancellation() {
                Some(request) => self.cancel_moves(request)?,
                None => return Ok(()),
            },
            _ => return Ok(()),
        };
        self.trace.tell(format!("{:?} {told}", self.now));
        Ok(())
    }

    fn change_balancing(&mut self) -> Step {
        let wanted = Balancing {
            is_on: self.dice.percent(80),
            bytes_per_second: NonZero::new([0, 500, 5000][self.dice.index(3)]),
            moves_per_server: NonZero::<u32>::MIN.saturating_add([0, 1, 7][self.dice.index(3)]),
        };
        self.serve_anywhere(|client| client.set_balancing(wanted))?;
        Ok(format!("{wanted:?}"))
    }

    /// A request that includes one of the present moves, if there are any.
    pub(super) fn some_cancellation(&mut self) -> Option<CancelMoves> {
        let state = self.furthest_state().filter(|state| !state.moves().is_empty())?;
        let name = &state.moves().iter().nth(self.dice.index(state.moves().len()))?.partition;
        let stream = name.stream.to_string();
        Some(match self.dice.below(3) {
            0 => CancelMoves::All,
            1 => CancelMoves::OfStream { stream },
            _ => CancelMoves::OfPartition { stream, partition: name.partition.to_wire() },
        })
    }

    pub(super) fn cancel_moves(&mut self, request: CancelMoves) -> Step {
        let told = format!("the operator cancels moves: {request:?}");
        self.count("requests to cancel moves");
        self.serve_anywhere(|client| client.cancel_moves(request))?;
        Ok(told)
    }

    /// Repeats the operator's settings until the cluster has them.
    pub(super) fn pursue_balancing(&mut self) -> Verdict {
        let wanted = self.balancing;
        if self.furthest_state().is_some_and(|state| state.balancing() != wanted) {
            self.serve_anywhere(|client| client.set_balancing(wanted))?;
        }
        Ok(())
    }

    pub(super) fn set_balancing(&mut self, wanted: Balancing) -> Verdict {
        self.trace.tell(format!("{:?} {wanted:?}", self.now));
        self.balancing = wanted;
        self.wait_until(REQUEST_MAX, |world, _| {
            let has_them = |server: &Server| server.state().is_none_or(|state| state.balancing() == wanted);
            world.servers.values().all(has_them).then_some(()).ok_or_else(|| format!("a server lacks {wanted:?}"))
        })
    }

    /// Returns `false` if this world does not allow the tests.
    pub(super) fn try_balancing(&mut self) -> Result<bool, String> {
        // A partition without a readable whole copy cannot move.
        if !self.has_racks() || self.rotten.is_some() || !self.given_up.is_empty() {
            return Ok(false);
        }
        // A batch that is overtaken is sent again only after a time that the rules do not allow for.
        self.network.weather = Weather::IN_ORDER;
        while self.servers.len() < SERVERS_MIN {
            self.join()?;
        }
        self.undo_drains()?;
        // The test of moves names the replicas that each must leave, and automatic moves would change them.
        self.set_balancing(MANUAL)?;
        self.await_all_in_sync()?;
        self.try_moves()?;
        self.set_balancing(AUTOMATIC)?;
        self.try_hung_disk()?;
        self.await_all_in_sync()?;
        self.try_dead_server()?;
        self.network.weather = Weather::FAIR;
        Ok(true)
    }

    pub(super) fn undo_drains(&mut self) -> Verdict {
        let drained =
            |state: &ClusterState| state.brokers().iter().find(|(_, it)| it.drained).map(|(id, _)| id.to_string());
        let end = self.now + REQUEST_MAX;
        while let Some(id) = drained(&self.agreed()?) {
            if self.now > end {
                return Err(format!("server {id} stays drained"));
            }
            self.serve_anywhere(|client| client.move_replicas(ReplicaChange::OfServer { id, drained: false }))?;
            self.hold_for(BEAT * 10, |_, _| Ok(()))?;
        }
        Ok(())
    }

    /// Lets clients work until the rule holds. It is broken if that takes longer than `limit`.
    pub(super) fn wait_until(&mut self, limit: Duration, rule: impl Fn(&Self, &ClusterState) -> Verdict) -> Verdict {
        let end = self.now + limit;
        while let Err(broken) = rule(self, &self.agreed()?) {
            if self.now > end {
                return Err(format!("after {limit:?}, {broken}"));
            }
            self.busy_beat()?;
        }
        Ok(())
    }

    /// Lets clients work for a time in which the rule must hold.
    pub(super) fn hold_for(&mut self, time: Duration, rule: impl Fn(&Self, &ClusterState) -> Verdict) -> Verdict {
        let end = self.now + time;
        while self.now < end {
            rule(self, &self.agreed()?)?;
            self.busy_beat()?;
        }
        Ok(())
    }

    pub(super) fn busy_beat(&mut self) -> Verdict {
        // These tests last long, and each request costs processor time.
        if self.dice.percent(85) {
            return self.run_servers(BEAT);
        }
        self.beat(BEAT)?;
        self.pursue_balancing()?;
        self.keep_clients_busy()
    }

    /// Waits until every server can take replicas, and every partition has all its replicas in sync.
    pub(super) fn await_all_in_sync(&mut self) -> Verdict {
        self.wait_until(HEALING_MAX, |world, state| {
            if let Some(amiss) = world.what_is_amiss_with_servers(state) {
                return Err(amiss);
            }
            // The controller adds these by itself, even without automatic balancing. Its moves would disturb a test.
            if state.can_add_replicas() {
                return Err("a partition lacks a replica that a server could take".to_owned());
            }
            let mut partitions = state.streams().iter().flat_map(|stream| &stream.partitions);
            let behind = partitions.find(|agreed| agreed.isr.len() < agreed.replicas.len());
            behind.map_or_else(|| check_no_moves(state), |agreed| Err(format!("a replica is not in sync: {agreed:?}")))
        })
    }

    pub(super) fn agreed(&self) -> Result<ClusterState, String> {
        self.furthest_state().ok_or_else(|| "no server knows what was agreed on".to_owned())
    }
}

/// The rule that no move is queued or runs.
pub(super) fn check_no_moves(state: &ClusterState) -> Verdict {
    state.moves().iter().next().map_or(Ok(()), |left| Err(format!("a move has not ended: {left:?}")))
}
