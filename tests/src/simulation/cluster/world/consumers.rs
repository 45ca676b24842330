//! The members of consumer groups: they join, get their assignment, leave, freeze, die and come back. `reading` has
//! the way they read.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::{FetchAssignments, FetchAssignmentsError, GroupAssignment};
use liftbridge_metadata_raft::{
    ClusterState, Command, CreateStream, JoinGroup, LeaveGroup, ReplicaCount, ReportCoordinator,
};
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId, SettingOverrides, StreamName, Subject};

use super::{Step, World};
use crate::simulation::cluster::consumer::{Consumer, Membership, Reading};
use crate::simulation::cluster::process::{CONSUMER_TIMEOUT, Process};
use crate::simulation::cluster::server::Server;
use crate::simulation::cluster::words::{CURSORS, server};

/// The numbers of groups and of consumers in each. They are low, so that members compete.
const GROUPS: u64 = 2;
const CONSUMERS: u64 = 3;
/// The percentage of steps in which a consumer does something.
const PACE_PERCENT: u64 = 25;
/// The time between two requests to the coordinator, and before an unanswered one is repeated.
const FETCH_INTERVAL: Duration = Duration::from_millis(250);
const FETCH_RETRY: Duration = Duration::from_millis(40);
/// How long to wait for the answer to a request to join.
const PATIENCE: Duration = Duration::from_secs(6);
/// The time without an answer after which a coordinator is reported, and how long a report counts.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(2);
const REPORTS_LAST: Duration = Duration::from_secs(5);
/// How long a consumer is frozen or away at most, in timeouts.
const STILL_MAX: u32 = 4;

/// All consumers.
pub(super) fn all() -> Vec<Consumer> {
    let numbered = (0..GROUPS).flat_map(|group| (0..CONSUMERS).map(move |consumer| (group, consumer)));
    let new = |(group, consumer)| {
        let group = GroupId::new(&format!("g{group}")).expect("a legal name");
        Consumer::new(group, ConsumerId::new(&format!("c{consumer}")).expect("a legal name"))
    };
    numbered.map(new).collect()
}

impl World {
    /// Lets the consumers go on with their work.
    pub(super) fn let_consumers_work(&mut self) -> Result<(), String> {
        let mut consumers = std::mem::take(&mut self.consumers);
        for consumer in &mut consumers {
            let moves = consumer.still_until <= self.now && self.dice.percent(PACE_PERCENT);
            if moves || self.healing {
                self.work_as(consumer)?;
            }
        }
        self.consumers = consumers;
        Ok(())
    }

    /// Makes a consumer freeze, die or leave its group.
    pub(super) fn disturb_consumer(&mut self) -> Step {
        let at = self.dice.index(self.consumers.len());
        let timeout = u64::try_from(CONSUMER_TIMEOUT.as_millis()).expect("it is short");
        let still = Duration::from_millis(self.dice.below(timeout * u64::from(STILL_MAX)));
        let what = self.dice.below(4);
        let consumer = &mut self.consumers[at];
        let joined_at = if let Membership::In(since) = consumer.membership { Some(since) } else { None };
        let (group, id) = (consumer.group.clone(), consumer.id.clone());
        consumer.still_until = self.now + still;
        let told = format!("{id} of {group}, for {still:?}");
        if what < 2 {
            return Ok(format!("freezes {told}"));
        }
        (consumer.membership, consumer.readings) = (Membership::Out, Default::default());
        if what == 2 {
            return Ok(format!("kills {told}"));
        }
        self.ask(Command::LeaveGroup(LeaveGroup { group, consumer: id, silent_at: None, joined_at }), None)?;
        Ok(format!("sends away {told}"))
    }

    fn work_as(&mut self, consumer: &mut Consumer) -> Result<(), String> {
        match consumer.membership {
            Membership::Out if self.dice.percent(30) => self.join_group(consumer)?,
            Membership::Joining { request, give_up_at } => match self.decided.remove(&request) {
                Some(Ok(index)) => {
                    consumer.membership = Membership::In(GroupEpoch::new(index.get()));
                    (consumer.next_fetch, consumer.heard_at) = (self.now, self.now);
                }
                Some(Err(_)) => consumer.membership = Membership::Out,
                None if self.now > give_up_at => consumer.membership = Membership::Out,
                None => {}
            },
            Membership::In(since) if self.now >= consumer.next_fetch => self.hear_what_to_read(consumer, since)?,
            Membership::Out | Membership::In(_) => {}
        }
        // A member that was put out and does not know it goes on reading and committing.
        self.read_as(consumer)
    }

    fn join_group(&mut self, consumer: &mut Consumer) -> Result<(), String> {
        let Some(state) = self.state_of_any_server() else { return Ok(()) };
        if state.streams().get(CURSORS).is_none() {
            // Positions need a second replica if a server may lose data.
            let is_safe = !self.is_lossy() || state.brokers().count() > 1;
            return if is_safe { self.make_cursors() } else { Ok(()) };
        }
        let names = state.streams().iter().map(|stream| stream.name.clone());
        let streams: BTreeSet<StreamName> = names.filter(|name| name.as_str() != CURSORS).collect();
        let (group, id) = (consumer.group.clone(), consumer.id.clone());
        let (before, timeout, replaces) = (self.requests, Some(CONSUMER_TIMEOUT), self.dice.percent(50));
        self.ask(Command::JoinGroup(JoinGroup { group, consumer: id, streams, timeout, replaces }), None)?;
        if self.requests > before {
            consumer.membership = Membership::Joining { request: self.requests, give_up_at: self.now + PATIENCE };
        }
        Ok(())
    }

    /// Creates the stream for positions, as a controller does.
    fn make_cursors(&mut self) -> Result<(), String> {
        let overrides = SettingOverrides {
            retention_max_messages: Some(0),
            optimistic_concurrency_control: Some(false),
            compact_enabled: Some(true),
            ..SettingOverrides::default()
        };
        let command = Command::CreateStream(CreateStream {
            name: StreamName::new(CURSORS).expect("a legal name"),
            subject: Subject::new("simulated.cursors").expect("a legal subject"),
            group: None,
            partitions: 2,
            replicas: ReplicaCount::UpTo(3),
            overrides,
            at: self.servers[&1].wall(self.now),
        });
        self.ask(command, None).map(drop)
    }

    /// Asks the coordinator that any server names.
    fn hear_what_to_read(&mut self, consumer: &mut Consumer, since: GroupEpoch) -> Result<(), String> {
        consumer.next_fetch = self.now + FETCH_RETRY;
        let Some(state) = self.state_of_any_server() else { return Ok(()) };
        let known = state.groups().get(consumer.group.as_str()).cloned();
        let Some((epoch, coordinator)) = known.and_then(|group| Some((group.epoch, group.coordinator.clone()?))) else {
            consumer.membership = Membership::Out;
            return Ok(());
        };
        let (group, id) = (consumer.group.clone(), consumer.id.clone());
        let fetch = FetchAssignments { group, consumer: id, epoch, joined_at: Some(since) };
        let mut answer = None;
        if self.servers.get(&server(&coordinator)).is_some_and(Server::is_moving) {
            self.with(server(&coordinator), |process| answer = Some(process.fetch_assignments(&fetch)))?;
        }
        match answer {
            Some(Ok(assignment)) => {
                (consumer.next_fetch, consumer.heard_at) = (self.now + FETCH_INTERVAL, self.now);
                self.follow_assignment(consumer, since, &assignment)?;
            }
            Some(Err(FetchAssignmentsError::NotInGroup | FetchAssignmentsError::GroupNotFound)) => {
                consumer.membership = Membership::Out;
            }
            _ if self.now > consumer.heard_at + COORDINATOR_PATIENCE && self.dice.percent(10) => {
                let FetchAssignments { group, consumer, epoch, .. } = fetch;
                let (at, lifetime) = (self.servers[&1].wall(self.now), REPORTS_LAST);
                let report = ReportCoordinator { group, consumer, coordinator, epoch, at, lifetime };
                self.ask(Command::ReportCoordinator(report), None)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Gives up partitions that have another reader now, or that were begun in an earlier membership. Begins the
    /// new ones.
    fn follow_assignment(
        &mut self,
        consumer: &mut Consumer,
        since: GroupEpoch,
        assignment: &GroupAssignment,
    ) -> Result<(), String> {
        let assigned = assignment.partitions.iter();
        let assigned: BTreeSet<_> =
            assigned.flat_map(|(name, ids)| ids.iter().map(move |id| (name.clone(), *id))).collect();
        let mut readings = std::mem::take(&mut consumer.readings);
        let lost = readings.extract_if(.., |key, reading| !assigned.contains(key) || reading.since != since);
        for (key, mut reading) in lost.collect::<Vec<_>>() {
            self.commit(consumer, &key, &mut reading)?;
        }
        for key in assigned {
            let reading = readings.entry(key).or_insert_with(|| Reading::new(since, assignment.epoch));
            // Begin with the newest epoch, because the stream may have been deleted and created again.
            if reading.source.is_none() && reading.asked.is_none() && reading.epoch != assignment.epoch {
                (reading.epoch, reading.begun_by) = (assignment.epoch, None);
            }
        }
        consumer.readings = readings;
        Ok(())
    }

    /// The metadata of any server that serves. It may be old.
    pub(super) fn state_of_any_server(&mut self) -> Option<ClusterState> {
        let serves = |server: &Server| server.is_moving() && server.process.as_ref().is_some_and(Process::serves);
        let number = self.one_of(serves)?;
        self.servers[&number].process.as_ref()?.state()
    }
}
