//! Changes where replicas belong: those of one partition, of a whole stream, or of one broker. Module `moves` takes
//! them there.

use liftbridge_types::StreamName;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::ClusterState;
use crate::command::{AssignReplicas, DrainBroker, REPAIRS_LEVEL, ReplicaCount, SetReplicaCount};
use crate::log_index::LogIndex;
use crate::planner::{missing_replicas, surplus_replicas};
use crate::rejection::Rejection;
use crate::state::{Move, MoveOrigin, MoveReason, MoveStage, Stream, is_created_by_servers};

impl ClusterState {
    /// The move that a command asks for.
    ///
    /// # Errors
    /// With the rejection that the command would get.
    pub fn requested_move(&self, command: &AssignReplicas) -> Result<Move, Rejection> {
        let AssignReplicas { partition: name, replicas } = command;
        let partition = self.partition(name)?;
        let wanted = self.streams.get(name.stream.as_str()).map_or(0, |stream| match stream.replicas {
            ReplicaCount::UpTo(count) if self.feature_level >= REPAIRS_LEVEL => count.min(self.brokers.count()),
            _ => stream.replica_count,
        });
        if u32::try_from(replicas.len()).ok() != Some(wanted) {
            return Err(Rejection::ReplicaCount { wanted });
        }
        for (at, id) in replicas.iter().enumerate() {
            // The partition would wait for a new replica that sends no heartbeats or has no space.
            let can_arrive = self.brokers.get(id).is_some_and(|broker| !broker.fenced && !broker.disk.is_full);
            let can_keep = partition.replicas.contains(id) || can_arrive;
            if !can_keep || replicas.iter().take(at).any(|earlier| earlier == id) {
                return Err(Rejection::NotEligible { id: id.clone() });
            }
        }
        Ok(Move {
            partition: name.clone(),
            from: partition.staying().cloned().collect(),
            to: replicas.as_slice().into(),
            reason: MoveReason::Requested,
            stage: MoveStage::Queued,
            origin: MoveOrigin::Operator,
        })
    }

    /// Moves a partition to these brokers.
    pub(crate) fn assign_replicas(
        &mut self,
        index: LogIndex,
        command: &AssignReplicas,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let requested = self.requested_move(command)?;
        if !self.queues_moves() {
            return Ok(self.place_on(index, &requested.partition, &requested.to));
        }
        self.placement.pinned.insert(requested.partition.key());
        Ok(self.queue_move(index, requested))
    }

    /// Changes the number of replicas of each partition of a stream.
    pub(crate) fn set_replica_count(
        &mut self,
        index: LogIndex,
        command: &SetReplicaCount,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let name = &command.name;
        let factor = command.count;
        let brokers = self.brokers.count();
        if factor == 0 {
            return Err(Rejection::NoReplicas { factor });
        }
        if factor > brokers {
            return Err(Rejection::TooManyReplicas { factor, brokers });
        }
        let stream = self.streams.get_mut(name).ok_or(Rejection::StreamNotFound)?;
        stream.replica_count = factor;
        stream.replicas = ReplicaCount::Exactly(factor);
        if self.feature_level < REPAIRS_LEVEL {
            // Earlier releases know an internal stream only by its kind of count, and all servers must agree.
            stream.is_internal = is_created_by_servers(name.as_str(), stream.replicas);
        } else if stream.is_internal {
            stream.replicas = ReplicaCount::UpTo(factor);
        }
        if !self.queues_moves() {
            return Ok(self.legacy_resize(index, name));
        }
        let mut events = self.drop_surplus_replicas(index, name);
        events.extend(self.add_missing_replicas(index, |stream| stream.name == *name));
        Ok(events)
    }

    fn drop_surplus_replicas(&mut self, index: LogIndex, name: &StreamName) -> Vec<ClusterEvent> {
        let moves = self.streams.get(name.as_str()).map(|stream| surplus_replicas(self, stream)).unwrap_or_default();
        moves.into_iter().flat_map(|one| self.queue_move(index, one)).collect()
    }

    /// Gives more replicas to the partitions that have too few, as far as there are brokers for them.
    ///
    /// Sizes are unknown here. So a command chooses only the streams that it concerns, and the controller plans every
    /// later attempt. Otherwise each restart would fill a disk that is too small.
    pub(super) fn add_missing_replicas(
        &mut self,
        index: LogIndex,
        is_chosen: impl Fn(&Stream) -> bool,
    ) -> Vec<ClusterEvent> {
        let mut events = Vec::new();
        for one in missing_replicas(self, is_chosen) {
            let name = one.partition.clone();
            events.extend(self.queue_move(index, one));
            // Internal streams are small, and a new cluster cannot lose a server before they have their replicas.
            if self.streams.get(name.stream.as_str()).is_some_and(|stream| stream.is_internal)
                && let Some(queued) = self.placement.moves.remove(name.key())
            {
                events.extend(self.start_move(index, queued));
            }
        }
        events
    }

    /// Keeps new replicas away from a broker, or ends its drain.
    pub(crate) fn drain_broker(
        &mut self,
        index: LogIndex,
        command: &DrainBroker,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let DrainBroker { id, drained } = command;
        self.brokers.get_mut(id).ok_or(Rejection::BrokerNotFound)?.drained = *drained;
        if !self.queues_moves() {
            return Ok(if *drained { self.legacy_drain(index, id) } else { Vec::new() });
        }
        let cancelled = self.placement.moves.take(|one| match drained {
            true => one.arriving().any(|to| to == id),
            false => one.reason == MoveReason::Drain && one.departing().any(|from| from == id),
        });
        let mut events = self.turn_back(index, cancelled);
        events.extend(self.add_missing_replicas(index, |stream| stream.is_internal));
        Ok(events)
    }
}

#[cfg(test)]
mod tests;
