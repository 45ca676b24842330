//! Brokers start and stop, and their partitions get other leaders and replicas.

use std::collections::BTreeSet;

use liftbridge_types::BrokerIncarnation;

use crate::cluster_event::ClusterEvent;
use crate::cluster_state::{ClusterState, FEATURE_LEVEL};
use crate::command::QUEUES_LEVEL;
use crate::command::{AdvertiseKafka, BrokerLife, RegisterBroker, ReportUnreachable};
use crate::failover::{ReplicaRoles, with_comparing_leader, with_serving_leader, without, without_log_of};
use crate::log_index::LogIndex;
use crate::rejection::Rejection;
use crate::state::{Broker, Disk, DiskSpeed, Load, Move, MoveOrigin, MoveReason, MoveStage};

/// The feature level of software that does not report one.
const FIRST_FEATURE_LEVEL: u32 = 1;

impl ClusterState {
    /// Registers a broker that starts. This ends its former incarnation: other replicas take over its leaderships and
    /// its place among the in-sync replicas until it sends heartbeats. The only broker of a cluster has no other to
    /// wait for. It continues as if it had never stopped.
    pub(crate) fn register_broker(
        &mut self,
        index: LogIndex,
        command: RegisterBroker,
    ) -> Result<Vec<ClusterEvent>, Rejection> {
        let RegisterBroker { id, host, port, member } = command;
        let moved = match &member {
            Some(member) => self.register_node(&id, member)?,
            None => None,
        };
        let incarnation = BrokerIncarnation::new(index.get());
        let alone = self.brokers.iter().all(|(other, _)| *other == id);
        let fenced = member.is_some() && !alone;
        let known = self.brokers.get(&id);
        let load = known.map_or_else(Load::default, |broker| broker.load);
        let drained = known.is_some_and(|broker| broker.drained);
        let kept_log = member.as_ref().is_none_or(|member| member.kept_log);
        let mut broker = Broker {
            host,
            port,
            incarnation,
            fenced,
            rack: None,
            feature_level: FIRST_FEATURE_LEVEL,
            in_sync_min: None,
            session_timeout: None,
            raft_id: None,
            drained,
            kafka_addresses: Vec::new(),
            is_in_maintenance: known.is_some_and(|broker| broker.is_in_maintenance),
            is_stopping: false,
            // A restart frees no space, but the new incarnation measures the speed anew.
            disk: known.map_or_else(Disk::default, |broker| Disk { speed: DiskSpeed::Normal, ..broker.disk }),
            settings: known.and_then(|broker| broker.settings.clone()),
            unreachable: BTreeSet::new(),
            load,
        };
        let mut lost = BTreeSet::new();
        if let Some(member) = member {
            broker.raft_id = Some(member.raft_id);
            (broker.rack, broker.feature_level) = (member.rack, member.feature_level);
            (broker.in_sync_min, broker.session_timeout) = (member.in_sync_min, member.session_timeout);
            lost = member.lost;
        }
        self.brokers.insert(id.clone(), broker);
        self.brokers.forget_links_to(&id);
        let mut events: Vec<ClusterEvent> = moved.into_iter().collect();
        events.push(ClusterEvent::BrokerRegistered { id: id.clone(), incarnation });
        let has_queues = self.feature_level >= QUEUES_LEVEL;
        events.extend(self.seat_on(index, &id, |stream, number, partition, brokers| {
            if !partition.replicas.contains(&id) {
                ReplicaRoles::of(partition)
            } else if !kept_log || lost.contains(&(stream.id, number)) {
                // New messages may get the offsets of lost ones. A queue tells them apart by their leader epoch.
                let begins_epoch = has_queues && partition.leader.as_ref() == Some(&id);
                ReplicaRoles { begins_epoch, ..without_log_of(partition, &id, brokers) }
            } else if fenced {
                without(partition, &id, brokers)
            } else {
                with_serving_leader(ReplicaRoles::of(partition), brokers)
            }
        }));
        events.extend(self.replace_coordinators(index));
        Ok(events)
    }

    /// Fences a broker that no longer sends heartbeats. Other replicas take over its leaderships. It leaves the
    /// in-sync replicas of every partition that has others.
    pub(crate) fn fence_broker(&mut self, index: LogIndex, life: BrokerLife) -> Result<Vec<ClusterEvent>, Rejection> {
        let BrokerLife { id, .. } = self.of_present_life(life)?;
        match self.brokers.get_mut(&id) {
            Some(broker) if !broker.fenced => broker.fenced = true,
            _ => return Ok(Vec::new()),
        }
        let mut events = vec![ClusterEvent::BrokerFenced(id.clone())];
        events.extend(self.seat_on(index, &id, |_, _, partition, brokers| match partition.isr.contains(&id) {
            true => without(partition, &id, brokers),
            false => ReplicaRoles::of(partition),
        }));
        events.extend(self.replace_coordinators(index));
        Ok(events)
    }

    /// Unfences a broker that sends heartbeats. It leads partitions that no other replica can lead, and gets a
    /// replica of those that have too few.
    pub(crate) fn unfence_broker(&mut self, index: LogIndex, life: BrokerLife) -> Result<Vec<ClusterEvent>, Rejection> {
        let BrokerLife { id, .. } = self.of_present_life(life)?;
        match self.brokers.get_mut(&id) {
            Some(broker) if broker.fenced => broker.fenced = false,
            _ => return Ok(Vec::new()),
        }
        let mut events = vec![ClusterEvent::BrokerUnfenced(id.clone())];
        if self.queues_moves() {
            // Its replicas catch up sooner than new ones would.
            let replaces_it = |one: &Move| one.reason == MoveReason::DeadServer && one.departing().any(|it| *it == id);
            let is_planned = |one: &Move| one.stage == MoveStage::Queued && one.origin == MoveOrigin::Balancer;
            self.placement.moves.take(|one| is_planned(one) && replaces_it(one));
            events.extend(self.seat_on(index, &id, |_, _, partition, brokers| {
                with_comparing_leader(with_serving_leader(ReplicaRoles::of(partition), brokers), &id, brokers)
            }));
            let is_new = self.replica_count_on(&id) == 0;
            events.extend(self.add_missing_replicas(index, |stream| is_new || stream.is_internal));
        } else {
            events.extend(self.legacy_unfence(index, &id));
        }
        events.extend(self.replace_coordinators(index));
        Ok(events)
    }

    pub(crate) fn advertise_kafka(&mut self, command: AdvertiseKafka) -> Result<(), Rejection> {
        let BrokerLife { id, .. } = self.of_present_life(command.broker)?;
        self.brokers.get_mut(&id).ok_or(Rejection::Stale)?.kafka_addresses = command.addresses;
        Ok(())
    }

    pub(crate) fn report_unreachable(&mut self, command: ReportUnreachable) -> Result<(), Rejection> {
        let BrokerLife { id, .. } = self.of_present_life(command.broker)?;
        let is_other = |life: &BrokerLife| life.id != id && self.brokers.in_life(life).is_some();
        let unreachable = command.unreachable.into_iter().filter(is_other).map(|life| life.id).collect();
        self.brokers.get_mut(&id).ok_or(Rejection::Stale)?.unreachable = unreachable;
        Ok(())
    }

    /// Raises the feature level, if every broker understands the new one.
    pub(crate) fn set_feature_level(&mut self, level: u32) -> Result<Vec<ClusterEvent>, Rejection> {
        let understood = self.brokers.iter().map(|(_, broker)| broker.feature_level).min().unwrap_or(FEATURE_LEVEL);
        if level <= self.feature_level {
            return Err(Rejection::Stale);
        }
        if level > understood {
            return Err(Rejection::FeatureLevel { needed: level, agreed: self.feature_level });
        }
        self.feature_level = level;
        Ok(vec![ClusterEvent::FeatureLevelRaised(level)])
    }

    fn of_present_life(&self, life: BrokerLife) -> Result<BrokerLife, Rejection> {
        match self.brokers.in_life(&life) {
            Some(_) => Ok(life),
            None => Err(Rejection::Stale),
        }
    }
}

#[cfg(test)]
mod tests;
