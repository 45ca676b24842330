//! The end of a run in the world `removals`: the clients work in a calm cluster, finish, and go through a restart of
//! it.

use std::time::Duration;

use super::World;
use crate::cluster::checkers::Verdict;
use crate::cluster::checkers::removals::{Answer, Call, Description, Record, Stream, leftover};
use crate::cluster::excuse::Excuse;
use crate::cluster::jetstream::RemovalFault;
use crate::cluster::world::one_protocol::SETTLING_MAX;

/// For how long the clients go on after the faults.
const CALM_WORK: Duration = Duration::from_secs(4);
/// Long enough for a cleaning of each log, and for the watcher to catch up.
const REST: Duration = Duration::from_secs(5);
const LOOK_INTERVAL: Duration = Duration::from_secs(1);

impl World {
    pub(super) fn end_removals(&mut self) -> Verdict {
        self.removing.is_busy = false;
        self.become_well()?;
        self.removing.is_busy = true;
        self.pass_time(CALM_WORK)?;
        self.removing.is_busy = false;
        self.pass_time(REST)?;
        if !self.applies_to_removals(Excuse::GivenUp) {
            Stream::ALL.into_iter().try_for_each(|stream| self.await_removals(stream))?;
            self.pass_time(REST)?;
            self.count_freed_records()?;
            self.restart_with_same_messages()?;
            self.pass_time(REST)?;
        }
        self.removing.callers.clear();
        self.conclude(&self.judge_removals())
    }

    /// Rule: a message goes when it has expired, or when its consumers have finished it.
    fn await_removals(&mut self, stream: Stream) -> Verdict {
        let end = self.now + SETTLING_MAX;
        loop {
            let description = self.describe_removing_stream(stream)?;
            let Some(sequence) = description.and_then(|it| leftover(&self.removing.history, stream, &it)) else {
                return Ok(());
            };
            if self.now > end {
                // A message with a time in the future expires late.
                let is_dated_ahead = stream == Stream::Store && self.applies_to_removals(Excuse::WrongClock);
                let is_excused = self.excuses(Excuse::WrongClock, is_dated_ahead) || self.excuses_stuck_removals();
                return if is_excused { Ok(()) } else { Err(format!("sequence {sequence} of {stream:?} never goes")) };
            }
            self.pass_time(LOOK_INTERVAL)?;
        }
    }

    fn describe_removing_stream(&mut self, stream: Stream) -> Result<Option<Description>, String> {
        let answer = self.insist_on_call(&Call::Describe(stream))?;
        Ok(if let Some(Answer::Described(description)) = answer { Some(description) } else { None })
    }

    /// Counts the messages that have left the middle of a log.
    fn count_freed_records(&self) -> Verdict {
        for (number, server) in &self.servers {
            for partition in server.process.iter().flat_map(|process| process.replicas().keys()) {
                let log = Stream::named(self.stream_of(*partition)).and_then(|it| self.removing.history.logs.get(&it));
                let Some((log, contents)) = log.zip(self.contents(*number, *partition)?) else { continue };
                let is_stored =
                    |sequence: u64| contents.records.iter().any(|(offset, _)| offset.next().get() == sequence);
                let from_start = log.range(contents.offsets.start.next().get()..);
                for _ in from_start.filter(|(sequence, record)| **record != Record::Removal && !is_stored(**sequence)) {
                    self.count("removals: messages freed on a disk");
                }
            }
        }
        Ok(())
    }

    /// Rule: an index that is rebuilt or read from its file equals the running one.
    fn restart_with_same_messages(&mut self) -> Verdict {
        let describe_all = |world: &mut Self| -> Result<Option<Vec<Description>>, String> {
            Stream::ALL.into_iter().map(|stream| world.describe_removing_stream(stream)).collect()
        };
        let Some(running) = describe_all(self)? else { return Ok(()) };
        if let Some(sequence) = running[0].sequences().next()
            && self.removing.fault == Some(RemovalFault::ForgetfulRestart)
        {
            self.insist_on_call(&Call::Delete { sequence })?;
        }
        self.numbers(|_| true).into_iter().for_each(|number| self.kill_with_or_without_index_files(number));
        self.become_well()?;
        let Some(rebuilt) = describe_all(self)? else { return Ok(()) };
        self.count("removals: indexes rebuilt");
        if running == rebuilt || self.excuses_stuck_removals() {
            Ok(())
        } else {
            Err(format!("the rebuilt indexes have {rebuilt:?}, and had {running:?}"))
        }
    }
}
