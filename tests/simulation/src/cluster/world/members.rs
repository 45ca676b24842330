//! The members of a Kafka group of the type `consumer`. They die, freeze, leave, and lose answers.
//!
//! Rules: no partition has two readers, as long as each stops reading when its session may have ended. And when all
//! faults are over, the members share all partitions evenly.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_kafka_codec::messages::consumer_group_heartbeat::{Request, Response};

use super::World;
use crate::cluster::member::{Awaited, GROUP, Member, SESSION};
use crate::cluster::words::{Said, is_reserved};

const MEMBERS: usize = 3;
const INTERVAL: Duration = Duration::from_millis(150);
/// How long a member waits for an answer.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long a group may take to share its partitions when all faults are over.
const SETTLING_MAX: Duration = Duration::from_secs(30);
/// The epoch with which a member leaves.
const LEAVING: i32 = -1;

/// The members of a world.
#[derive(Debug, Default)]
pub(super) struct Members {
    all: Vec<Member>,
    /// The server that they take for their coordinator.
    coordinator: Option<u64>,
}

impl Members {
    /// A third of the seeds has members.
    pub(super) fn of_seed(seed: u64) -> Self {
        let count = if seed % 3 == 1 { MEMBERS } else { 0 };
        Self { all: std::iter::repeat_with(Member::default).take(count).collect(), coordinator: None }
    }
}

impl World {
    pub(super) fn let_members_work(&mut self) -> Result<(), String> {
        for index in 0..self.members.all.len() {
            let member = &mut self.members.all[index];
            if member.session_end <= self.now && member.epoch > 0 {
                self.restart_member(index);
            } else if member.still_until <= self.now {
                self.let_member_work(index)?;
            }
        }
        Ok(())
    }

    fn let_member_work(&mut self, index: usize) -> Result<(), String> {
        let member = &mut self.members.all[index];
        if self.dice.percent(40) {
            member.reads.clone_from(&member.assigned);
        }
        member.still_until = self.now + INTERVAL;
        // A join that arrives late would take its partitions from a member with the same id.
        let is_joining = member.epoch == 0 && (member.awaited.is_some() || member.id == 0);
        match self.dice.below(100) {
            _ if is_joining => self.restart_member(index),
            _ if self.healing => {}
            0 => self.restart_member(index),
            1 => {
                let leaving = Request { member_epoch: LEAVING, ..member.heartbeat() };
                self.restart_member(index);
                return self.send_heartbeat(0, leaving);
            }
            2 => {
                member.still_until += SESSION * u32::try_from(self.dice.below(120)).expect("it is small") / 100;
                return Ok(());
            }
            _ => {}
        }
        self.requests += 1;
        let member = &mut self.members.all[index];
        member.awaited = Some(Awaited { request: self.requests, sent_at: self.now });
        member.still_until = self.now + TIMEOUT;
        let heartbeat = member.heartbeat();
        self.send_heartbeat(self.requests, heartbeat)
    }

    fn restart_member(&mut self, index: usize) {
        self.requests += 1;
        self.members.all[index] = Member { id: self.requests, ..Member::default() };
    }

    /// A server that is not the coordinator says so, and the member asks it for the right one.
    fn send_heartbeat(&mut self, request: u64, heartbeat: Request) -> Result<(), String> {
        let known = self.members.coordinator.filter(|number| self.servers[number].serves());
        let Some(number) = known.or_else(|| self.some_serving()) else { return Ok(()) };
        tracing::debug!("{:?} request {request} at server {number}: {heartbeat:?}", self.now);
        self.serve(number, |client| async move {
            let response = client.send_heartbeat(&heartbeat).await;
            let is_refused = response.as_ref().is_none_or(|it| it.error_code.check().is_err());
            let coordinator = if is_refused { client.find_coordinator(GROUP).await } else { Some(number) };
            client.say(Said::Heard { request, response, coordinator });
        })
    }

    pub(super) fn on_heard(
        &mut self,
        request: u64,
        response: Option<Response>,
        coordinator: Option<u64>,
    ) -> Result<(), String> {
        tracing::debug!("{:?} the answer to request {request} is {response:?}", self.now);
        self.members.coordinator = coordinator;
        let awaits = |member: &&mut Member| member.awaited.is_some_and(|it| it.request == request);
        let Some(member) = self.members.all.iter_mut().find(awaits) else { return Ok(()) };
        member.still_until = self.now + INTERVAL;
        let Some(response) = response.filter(|_| self.healing || !self.dice.percent(5)) else { return Ok(()) };
        let (sent_at, before) = (member.awaited.take().expect("it waits").sent_at, member.reads.len());
        member.on_answer(&response, sent_at);
        if member.reads.len() > before {
            self.count("partitions given to Kafka's members");
        }
        self.check_one_reader()
    }

    fn check_one_reader(&self) -> Result<(), String> {
        let (mut seen, alive) = (BTreeSet::new(), self.members.all.iter().filter(|it| it.session_end > self.now));
        match alive.flat_map(|member| &member.reads).find(|partition| !seen.insert(*partition)) {
            Some(shared) if !self.has_given_up_positions() => {
                Err(format!("two members read {shared:?}: {:?}", self.members.all))
            }
            _ => Ok(()),
        }
    }

    /// Waits until the members have one epoch, and even shares of all partitions.
    pub(super) fn let_members_settle(&mut self) -> Result<(), String> {
        let end = self.now + SETTLING_MAX;
        while !self.members.all.is_empty() && !self.has_given_up_positions() {
            if self.are_members_settled() {
                self.count("settled groups of Kafka's");
                self.members.all.clear();
            } else if self.now > end {
                return Err(format!("the members do not reach their targets: {:?}", self.members.all));
            }
            self.short_beat()?;
            self.keep_running()?;
        }
        Ok(())
    }

    fn are_members_settled(&self) -> bool {
        let Some(state) = self.furthest_state() else { return false };
        let streams = state.streams().iter().filter(|stream| !is_reserved(stream.name.as_str()));
        let (count, members) = (streams.map(|stream| stream.partitions.len()).sum::<usize>(), &self.members.all);
        let has_share = |it: &Member| (count / MEMBERS..=count.div_ceil(MEMBERS)).contains(&it.reads.len());
        members.iter().all(|it| it.epoch > 0 && it.epoch == members[0].epoch && has_share(it))
            && members.iter().map(|it| it.reads.len()).sum::<usize>() == count
    }
}
