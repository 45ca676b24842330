//! The members of consumer groups: they join, get their assignment, leave, freeze, die and come back. `reading` has
//! the way they read.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::{
    FetchAssignments, FetchAssignmentsError, GroupAssignment, JoinGroup, LeaveGroup, ReportCoordinator,
};
use liftbridge_metadata_raft::ClusterState;
use liftbridge_types::{ConsumerId, GroupEpoch, GroupId};
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{Step, World};
use crate::cluster::consumer::{Consumer, GroupAnswer, GroupCall, Membership, Reading};
use crate::cluster::process::Client;
use crate::cluster::settings::GROUP_TIMEOUTS;
use crate::cluster::words::{is_reserved, server};

/// The numbers of groups and of consumers in each. They are low, so that members compete.
const GROUPS: u64 = 2;
const CONSUMERS: u64 = 3;
/// The percentage of steps in which a consumer does something.
const PACE_PERCENT: u64 = 25;
/// The time between two requests to the coordinator, and before an unanswered one is repeated.
const FETCH_INTERVAL: Duration = Duration::from_millis(250);
const FETCH_RETRY: Duration = Duration::from_millis(40);
/// How long to wait for the answer to a request to join, and for that of the coordinator.
const TIMEOUT: Duration = Duration::from_secs(6);
const FETCH_TIMEOUT: Duration = Duration::from_millis(700);
/// The time without an answer after which a coordinator is reported.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);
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
        let session_timeout = u64::try_from(GROUP_TIMEOUTS.consumer.as_millis()).expect("it is short");
        let still = Duration::from_millis(self.dice.below(session_timeout * u64::from(STILL_MAX)));
        let what = self.dice.below(4);
        let consumer = &mut self.consumers[at];
        let joined_at = if let Membership::In(since) = consumer.membership { Some(since) } else { None };
        let (group, id) = (consumer.group.clone(), consumer.id.clone());
        consumer.still_until = self.now + still;
        let told = format!("{id} of {group}, for {still:?}");
        if what < 2 {
            return Ok(format!("freezes {told}"));
        }
        (consumer.membership, consumer.call, consumer.readings) = (Membership::Out, None, Default::default());
        if what == 2 {
            return Ok(format!("kills {told}"));
        }
        let leave = LeaveGroup { group, consumer: id, joined_at };
        self.serve_anywhere(
            |client| async move { drop(client.broker.groups().leave_group(client.admit(leave)).await) },
        )?;
        Ok(format!("sends away {told}"))
    }

    fn work_as(&mut self, consumer: &mut Consumer) -> Result<(), String> {
        if let Some(mut call) = consumer.call.take() {
            match call.answer.try_recv() {
                Ok(answer) => self.on_group_answer(consumer, answer)?,
                Err(TryRecvError::Empty) if self.now <= call.give_up_at => consumer.call = Some(call),
                Err(_) => {}
            }
        }
        match consumer.membership {
            _ if consumer.call.is_some() => {}
            Membership::Out if self.dice.percent(30) => self.join_group(consumer)?,
            Membership::In(since) if self.now >= consumer.next_fetch => self.ask_what_to_read(consumer, since)?,
            Membership::Out | Membership::In(_) => {}
        }
        // A member that was put out and does not know it goes on reading and committing.
        self.read_as(consumer)
    }

    fn join_group(&mut self, consumer: &mut Consumer) -> Result<(), String> {
        let (Some(state), Some(number)) = (self.state_of_any_server(), self.some_serving()) else { return Ok(()) };
        let streams = state.streams().iter().map(|stream| stream.name.to_string()).filter(|name| !is_reserved(name));
        let (group, replaces) = (consumer.group.clone(), self.dice.percent(50));
        let join = JoinGroup { group, consumer: consumer.id.clone(), streams: streams.collect(), replaces };
        consumer.call = Some(self.call_about_group(number, TIMEOUT, |client| async move {
            GroupAnswer::Joined(
                client.broker.groups().join_group(client.admit(join)).await.ok().map(|group| group.epoch),
            )
        })?);
        Ok(())
    }

    /// Asks the coordinator that any server names, and reports one that has been silent for long.
    fn ask_what_to_read(&mut self, consumer: &mut Consumer, since: GroupEpoch) -> Result<(), String> {
        consumer.next_fetch = self.now + FETCH_RETRY;
        let Some(state) = self.state_of_any_server() else { return Ok(()) };
        let known = state.groups().get(consumer.group.as_str()).cloned();
        let Some((epoch, coordinator)) = known.and_then(|group| Some((group.epoch, group.coordinator.clone()?))) else {
            consumer.membership = Membership::Out;
            return Ok(());
        };
        let (group, id, number) = (consumer.group.clone(), consumer.id.clone(), server(&coordinator));
        if self.now > consumer.heard_at + COORDINATOR_TIMEOUT && self.dice.percent(10) {
            let report = ReportCoordinator { group, consumer: id, coordinator, epoch };
            return self.serve_anywhere(|client| async move {
                drop(client.broker.groups().report_coordinator(client.admit(report)).await);
            });
        }
        let fetch = FetchAssignments { group, consumer: id, epoch, joined_at: Some(since) };
        consumer.call = Some(self.call_about_group(number, FETCH_TIMEOUT, |client| async move {
            GroupAnswer::Assigned(client.broker.groups().fetch_assignments(client.admit(fetch)).await)
        })?);
        Ok(())
    }

    fn call_about_group<F: Future<Output = GroupAnswer> + Send + 'static>(
        &mut self,
        number: u64,
        timeout: Duration,
        call: impl FnOnce(Client) -> F,
    ) -> Result<GroupCall, String> {
        let (caller, answer) = oneshot::channel();
        self.serve(number, |client| {
            let answering = call(client);
            async { drop(caller.send(answering.await)) }
        })?;
        Ok(GroupCall { answer, give_up_at: self.now + timeout })
    }

    fn on_group_answer(&mut self, consumer: &mut Consumer, answer: GroupAnswer) -> Result<(), String> {
        match (answer, consumer.membership) {
            (GroupAnswer::Joined(Some(since)), _) => {
                (consumer.membership, consumer.next_fetch, consumer.heard_at) =
                    (Membership::In(since), self.now, self.now);
            }
            (GroupAnswer::Assigned(Ok(assignment)), Membership::In(since)) => {
                (consumer.next_fetch, consumer.heard_at) = (self.now + FETCH_INTERVAL, self.now);
                self.follow_assignment(consumer, since, &assignment)?;
            }
            (
                GroupAnswer::Assigned(Err(FetchAssignmentsError::NotInGroup | FetchAssignmentsError::GroupNotFound)),
                _,
            ) => {
                consumer.membership = Membership::Out;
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
        let number = self.some_serving()?;
        self.servers[&number].process.as_ref()?.state()
    }
}
