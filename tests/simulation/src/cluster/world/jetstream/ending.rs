//! The end of a run with JetStream: the clients catch up, work in a calm cluster, and go through a restart of it.

use std::time::Duration;

use liftbridge_commitlog::Volume as _;

use super::World;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::jetstream::{StreamState, check_rebuilt};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::{JetStreamFault, Program, Request, Role, is_jetstream_stream};
use crate::cluster::world::one_protocol::SETTLING_MAX;

/// A new leader lets the clients of its predecessor keep their messages for 10 seconds.
const REDELIVERY_MAX: Duration = Duration::from_secs(12);
/// The time for catching up in a run without accidents.
const CALM_SETTLING_MAX: Duration = Duration::from_secs(3);
const INDEX_FILE: &str = "subjects";
const BEATS_PER_JUDGEMENT: usize = 10;
const CALM_ROUNDS: usize = 20;
/// No earlier request has this limit, so the request for it is a change.
const LAST_LIMIT: u64 = 50;
/// How many of the last messages the operator gets.
const GETS_MAX: u64 = 60;

impl World {
    pub(super) fn end_jetstream(&mut self) -> Verdict {
        self.applications.programs.iter_mut().for_each(|program| program.frozen_until = self.now);
        self.become_well()?;
        self.await_calm()?;
        self.settle_programs()?;
        let messages_max = self.applications.has_limits.then_some(LAST_LIMIT);
        if !self.applies_to_jetstream(Excuse::GivenUp) && self.insist_on(&Request::SetLimit { messages_max })? {
            self.publish_calmly()?;
            self.restart_with_same_index()?;
            self.get_last_messages()?;
            self.settle_programs()?;
        }
        self.applications.programs.clear();
        Ok(())
    }

    /// Waits until the clients have their answers and all rules hold, or until that is overdue.
    fn settle_programs(&mut self) -> Verdict {
        let end = self.now + if self.steps == 0 { CALM_SETTLING_MAX } else { SETTLING_MAX };
        loop {
            (0..BEATS_PER_JUDGEMENT).try_for_each(|_| self.calm_beat())?;
            let findings = self.judge_jetstream();
            if self.now > end || findings.is_empty() && self.applications.programs.iter().all(Program::is_idle) {
                return self.conclude(&findings);
            }
        }
    }

    fn publish_calmly(&mut self) -> Verdict {
        // Messages that wait from before would come between the new ones.
        self.pass_time(if self.steps == 0 { Duration::ZERO } else { REDELIVERY_MAX })?;
        let began = self.now;
        let disturbances = |world: &Self| world.upheaval_count() + world.applications.connection_count;
        let disturbances_before = disturbances(self);
        for round in 0..CALM_ROUNDS {
            self.let_publishers_publish();
            if round % 4 == 3 {
                self.calm_beat()?;
            }
        }
        self.settle_programs()?;
        if disturbances(self) == disturbances_before {
            self.count("JetStream consumers in a calm cluster");
            self.applications.history.calm = began..self.now;
        }
        Ok(())
    }

    pub(in crate::cluster::world) fn kill_with_or_without_index_files(&mut self, number: u64) {
        let server = &self.servers[&number];
        let replicas = server.process.iter().flat_map(|process| process.replicas());
        let indexed =
            replicas.filter(|(key, it)| is_jetstream_stream(self.stream_of(**key)) && !it.probe.is_released());
        let storages = Vec::from_iter(indexed.map(|(_, it)| server.power.volume.directory(&it.probe.directory())));
        self.end(number);
        for storage in storages {
            if storage.open(INDEX_FILE).is_err() || self.dice.percent(40) && storage.remove(INDEX_FILE).is_ok() {
                self.count("JetStream starts without a file of the index");
            } else {
                self.count("JetStream starts with a file of the index");
            }
        }
    }

    fn restart_with_same_index(&mut self) -> Verdict {
        let sequence = self.applications.history.removals.removable_sequence + 3;
        if sequence <= self.applications.history.acked_sequence {
            self.insist_on(&Request::Purge { sequence })?;
        }
        let running = self.describe_jetstream()?;
        if self.applications.fault == Some(JetStreamFault::ForgetfulRestart) {
            self.insist_on(&Request::Purge { sequence: self.applications.history.acked_sequence })?;
        }
        self.applications.history.restarted_at = Some(self.now);
        self.numbers(|_| true).into_iter().for_each(|number| self.kill_with_or_without_index_files(number));
        self.become_well()?;
        if let Some((running, rebuilt)) = running.zip(self.describe_jetstream()?) {
            self.count("JetStream indexes rebuilt");
            let checked = check_rebuilt(&running, &rebuilt);
            if !self.excuses(Excuse::Rot, checked.is_err() && self.applies_to_jetstream(Excuse::Rot)) {
                checked?;
            }
        }
        self.applications.programs.push(Program::new(Role::Reader("orders.eu.*")));
        // A message whose ack was lost in the restart would come in this time.
        self.pass_time(REDELIVERY_MAX)
    }

    fn describe_jetstream(&mut self) -> Result<Option<StreamState>, String> {
        let has_answer = self.insist_on(&Request::Describe)?;
        Ok(self.applications.history.descriptions.last().filter(|_| has_answer).map(|it| it.state.clone()))
    }

    fn get_last_messages(&mut self) -> Verdict {
        let last = self.applications.history.acked_sequence;
        if self.applications.fault == Some(JetStreamFault::SecretPurge) {
            let known = self.applications.history.removals.removable_sequence;
            self.insist_on(&Request::Purge { sequence: last })?;
            self.applications.history.removals.removable_sequence = known;
        }
        for sequence in last.saturating_sub(GETS_MAX) + 1..=last {
            if !self.insist_on(&Request::Get { sequence })? {
                break;
            }
        }
        Ok(())
    }
}
