//! Runs all servers and the limits of the machine in turn, and keeps every figure.

use std::time::Duration;

use crate::Failure;
use crate::figures::{per_second, to_f64};
use crate::versus::contender::{AckWaits, Contender, Durability, Offer};
use crate::versus::counters::{Counters, Usage};
use crate::versus::limits::{LimitRates, Limits};
use crate::versus::request_costs::RequestCosts;

/// What a row of the report measures.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Work {
    /// `None` if the server does not offer it.
    Publish(Option<Durability>),
    Read,
}

/// One measurement.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    /// The number of the round, from 0.
    pub(super) round: usize,
    pub(super) messages: u64,
    pub(super) elapsed: Duration,
    pub(super) ack_waits: Option<AckWaits>,
    pub(super) request_costs: Option<RequestCosts>,
    pub(super) usage: Usage,
}

impl Sample {
    /// Messages a second.
    pub(super) fn rate(&self) -> f64 {
        per_second(self.messages, self.elapsed)
    }

    /// A processor time for one message.
    pub(super) fn microseconds(&self, seconds: f64) -> f64 {
        seconds * 1e6 / to_f64(self.messages)
    }

    pub(super) fn server_microseconds(&self) -> Option<f64> {
        self.usage.server_seconds.map(|seconds| self.microseconds(seconds))
    }
}

/// All measurements of the same work.
#[derive(Clone, Debug)]
pub(super) struct Series {
    pub(super) name: String,
    pub(super) work: Work,
    pub(super) samples: Vec<Sample>,
}

/// Everything that was measured.
#[derive(Clone, Debug, Default)]
pub(super) struct Rounds {
    pub(super) series: Vec<Series>,
    /// One for each round.
    pub(super) limits: Vec<LimitRates>,
}

/// Runs the rounds. Each one begins with another server than the one before.
pub(super) fn run(
    contenders: &mut [Box<dyn Contender>],
    limits: &Limits,
    count: u32,
    server_processes: &[u32],
) -> Result<Rounds, Failure> {
    let mut rounds = Rounds::default();
    for round in 0..count as usize {
        for turn in rotated(contenders.len() + 1, round) {
            let Some(contender) = contenders.get_mut(turn) else {
                eprintln!("round {} of {count}: limits of the machine", round + 1);
                rustix::fs::sync();
                rounds.limits.push(limits.measure()?);
                continue;
            };
            let name = contender.publishing();
            eprintln!("round {} of {count}: {name}", round + 1);
            let stream = format!("bench-versus-{}-{round}-{turn}", std::process::id());
            let measured = rounds.measure(&mut **contender, &stream, round, server_processes);
            let deleted = contender.delete();
            measured.and(deleted).map_err(|error| format!("{name}: {error}"))?;
        }
    }
    rounds.series.sort_by_key(|series| series.work == Work::Read);
    Ok(rounds)
}

/// The numbers below `count`, in order, beginning with another one in each round.
fn rotated(count: usize, round: usize) -> impl Iterator<Item = usize> {
    (0..count).map(move |turn| (turn + round) % count)
}

impl Rounds {
    fn measure(
        &mut self,
        contender: &mut dyn Contender,
        stream: &str,
        round: usize,
        server_processes: &[u32],
    ) -> Result<(), Failure> {
        let durability = match contender.create(stream)? {
            Offer::NotOffered => {
                self.series(contender.publishing(), Work::Publish(None));
                return Ok(());
            }
            Offer::Ready(durability) => durability,
        };
        let messages = contender.load().messages;
        let sample = |work: &mut dyn FnMut() -> Result<Duration, Failure>| {
            // Pages that an earlier measurement left unwritten would slow this one down.
            rustix::fs::sync();
            let before = Counters::now(server_processes)?;
            let elapsed = work()?;
            let usage = Counters::now(server_processes)?.since(&before);
            Ok::<_, Failure>(Sample { round, messages, elapsed, ack_waits: None, request_costs: None, usage })
        };
        let published = sample(&mut || contender.publish())?;
        let published =
            Sample { ack_waits: contender.ack_waits(), request_costs: contender.request_costs(), ..published };
        self.series(contender.publishing(), Work::Publish(Some(durability))).samples.push(published);
        if let Some(reading) = contender.reading() {
            let read = sample(&mut || contender.read())?;
            let read = Sample { request_costs: contender.request_costs(), ..read };
            self.series(reading, Work::Read).samples.push(read);
        }
        Ok(())
    }

    /// The series with this name. It begins here if there is none.
    fn series(&mut self, name: String, work: Work) -> &mut Series {
        let place = self.series.iter().position(|series| series.name == name).unwrap_or(self.series.len());
        if place == self.series.len() {
            self.series.push(Series { name, work, samples: Vec::new() });
        }
        &mut self.series[place]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_round_begins_with_another_one() {
        let order = |round| rotated(3, round).collect::<Vec<_>>();
        assert_eq!([order(0), order(1), order(2), order(3)], [[0, 1, 2], [1, 2, 0], [2, 0, 1], [0, 1, 2]]);
    }

    #[test]
    fn measurements_of_the_same_work_share_a_series() {
        let mut rounds = Rounds::default();
        rounds.series("a".to_owned(), Work::Read);
        rounds.series("b".to_owned(), Work::Read);
        rounds.series("a".to_owned(), Work::Read);
        assert_eq!(rounds.series.len(), 2);
    }
}
