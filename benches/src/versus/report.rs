//! The results of the comparison, as tables for people or as JSON.

use std::fmt;

use serde::Serialize;

use crate::figures::to_f64;
use crate::markdown::{figure, write_table};
use crate::versus::chart::Chart;
use crate::versus::contender::{AckWaits, Durability};
use crate::versus::counters::Usage;
use crate::versus::limits::{LimitRates, NAMES};
use crate::versus::load::Load;
use crate::versus::ratio::{Pair, Ratio};
use crate::versus::request_costs::RequestCosts;
use crate::versus::rounds::{Rounds, Sample, Series, Work};
use crate::versus::spread::Spread;

/// Rounds in which other processes used more of the processors than this are marked.
const OTHERS_SHARE_MAX: f64 = 0.2;

/// What all rounds gave.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    messages: u64,
    message_bytes: u32,
    rounds: usize,
    rows: Vec<Row>,
    ratios: Vec<Ratio>,
    limits: Vec<Limit>,
}

/// One kind of work of one server.
#[derive(Clone, Debug, Serialize)]
struct Row {
    name: String,
    /// `None` for reading, and for work that the server does not offer.
    durability: Option<Durability>,
    messages_per_second: Option<Spread>,
    /// The rate as a part of the least limit of the machine. Both are from the same round.
    share_of_limit: Option<Spread>,
    client_microseconds: Option<Spread>,
    server_microseconds: Option<Spread>,
    flushes: Option<Spread>,
    median_wait_ms: Option<Spread>,
    percentile_99_ms: Option<Spread>,
    request_costs: Option<RequestCosts>,
    remarks: Vec<String>,
    samples: Vec<Measured>,
}

/// One measurement, for JSON only.
#[derive(Clone, Debug, Serialize)]
struct Measured {
    round: usize,
    seconds: f64,
    #[serde(flatten)]
    usage: Usage,
}

#[derive(Clone, Debug, Serialize)]
struct Limit {
    name: &'static str,
    bytes_per_second: Option<Spread>,
}

impl Report {
    pub(super) fn chart(&self) -> Chart<'_> {
        Chart(self.ratios.iter().filter_map(Ratio::bar).collect())
    }

    pub(super) fn new(load: &Load, rounds: &Rounds, pairs: &[Pair]) -> Self {
        let limit = |(index, name)| Limit {
            name,
            bytes_per_second: Spread::of(rounds.limits.iter().map(|rates| rates.all()[index])),
        };
        Self {
            messages: load.messages,
            message_bytes: load.size,
            rounds: rounds.limits.len(),
            rows: rounds.series.iter().map(|series| Row::new(load, series, &rounds.limits)).collect(),
            ratios: pairs.iter().filter_map(|pair| Ratio::of(pair, rounds)).collect(),
            limits: NAMES.into_iter().enumerate().map(limit).collect(),
        }
    }
}

impl Row {
    fn new(load: &Load, series: &Series, limits: &[LimitRates]) -> Self {
        let durability = match series.work {
            Work::Publish(durability) => durability,
            Work::Read => None,
        };
        let samples = &series.samples;

        let share = |sample: &Sample| {
            let least = limits.get(sample.round)?.least(durability == Some(Durability::Synced));
            Some(sample.rate() * f64::from(load.size) / least)
        };
        let wait = |of: fn(AckWaits) -> f64| Spread::of(samples.iter().filter_map(|it| Some(of(it.ack_waits?) * 1e3)));
        Self {
            name: series.name.clone(),
            durability,
            messages_per_second: Spread::of(samples.iter().map(Sample::rate)),
            share_of_limit: Spread::of(samples.iter().filter_map(share)),
            client_microseconds: Spread::of(samples.iter().map(|it| it.microseconds(it.usage.client_seconds))),
            server_microseconds: Spread::of(samples.iter().filter_map(Sample::server_microseconds)),
            flushes: Spread::of(samples.iter().filter_map(|sample| sample.usage.flushes.map(to_f64))),
            median_wait_ms: wait(|waits| waits.median),
            percentile_99_ms: wait(|waits| waits.percentile_99),
            request_costs: RequestCosts::median(&Vec::from_iter(samples.iter().filter_map(|it| it.request_costs))),
            remarks: remarks(series),
            samples: samples.iter().map(Measured::new).collect(),
        }
    }

    fn cells(&self) -> [String; 11] {
        let median = |spread: &Option<Spread>| spread.map_or_else(String::new, |spread| figure(spread.median));
        let ends = |spread: Spread| format!("{} to {}", figure(spread.least), figure(spread.greatest));
        [
            self.name.clone(),
            self.durability.map_or("", Durability::name).to_owned(),
            median(&self.messages_per_second),
            self.messages_per_second.map(ends).unwrap_or_default(),
            self.share_of_limit.map(|share| format!("{:.0} %", share.median * 100.0)).unwrap_or_default(),
            median(&self.client_microseconds),
            median(&self.server_microseconds),
            self.flushes.map(|flushes| format!("{:.0}", flushes.median)).unwrap_or_default(),
            median(&self.median_wait_ms),
            median(&self.percentile_99_ms),
            self.remarks.join("; "),
        ]
    }
}

impl Measured {
    fn new(sample: &Sample) -> Self {
        Self { round: sample.round, seconds: sample.elapsed.as_secs_f64(), usage: sample.usage }
    }
}

/// What readers have to know before they believe the figures.
fn remarks(series: &Series) -> Vec<String> {
    let samples = &series.samples;
    let count = |is_marked: fn(&Sample) -> bool| samples.iter().filter(|sample| is_marked(sample)).count();
    let mut remarks = Vec::new();
    if series.work == Work::Publish(None) {
        remarks.push("not offered".to_owned());
    }
    let without_flush = count(|sample| sample.usage.flushes == Some(0));
    if series.work == Work::Publish(Some(Durability::Synced)) && without_flush > 0 {
        remarks.push(format!("NOT SYNCED: no flush in {without_flush} of {}", samples.len()));
    }
    let disturbed = count(|sample| sample.usage.others_share.is_some_and(|share| share > OTHERS_SHARE_MAX));
    if disturbed > 0 {
        remarks.push(format!("other programs disturbed {disturbed} of {}", samples.len()));
    }
    remarks
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { messages, message_bytes, rounds, .. } = self;
        writeln!(f, "{messages} messages of {message_bytes} B in each measurement, rounds: {rounds}\n")?;
        let head = [
            "",
            "durability",
            "messages/s",
            "least to greatest",
            "of the limit",
            "client, µs",
            "server, µs",
            "flushes",
            "ack, median ms",
            "ack, 99 % ms",
            "remarks",
        ];
        write_table(f, head, &self.rows.iter().map(Row::cells).collect::<Vec<_>>())?;
        writeln!(f)?;
        if !self.ratios.is_empty() {
            write_table(f, Ratio::HEAD, &self.ratios.iter().map(Ratio::cells).collect::<Vec<_>>())?;
            writeln!(f)?;
        }
        let costs = Vec::from_iter(self.rows.iter().filter_map(|row| Some(row.request_costs?.cells(&row.name))));
        if !costs.is_empty() {
            write_table(f, RequestCosts::HEAD, &costs)?;
            writeln!(f)?;
        }
        let cells = |limit: &Limit| {
            let megabytes = |rate: f64| figure(rate / 1e6);
            let rates = limit.bytes_per_second.map(|rates| {
                let as_messages = figure(rates.median / f64::from(*message_bytes));
                let ends = format!("{} to {}", megabytes(rates.least), megabytes(rates.greatest));
                [megabytes(rates.median), ends, as_messages]
            });
            let [median, ends, as_messages] = rates.unwrap_or_default();
            [limit.name.to_owned(), median, ends, as_messages]
        };
        let head = ["limits of the machine", "MB/s", "least to greatest", "as messages/s"];
        write_table(f, head, &self.limits.iter().map(cells).collect::<Vec<_>>())
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const LIMITS: LimitRates = LimitRates {
        synced_small: 1_000.0,
        synced_large: 2_000.0,
        copied: 9_000.0,
        checksummed: 9_000.0,
        looped_back: 4_000.0,
    };

    fn sample(flushes: u64, others_share: f64) -> Sample {
        let (others_share, flushes) = (Some(others_share), Some(flushes));
        let usage = Usage { client_seconds: 0.5, server_seconds: Some(0.25), others_share, flushes };
        Sample { round: 0, messages: 10, elapsed: Duration::from_secs(1), ack_waits: None, request_costs: None, usage }
    }

    fn row(work: Work, samples: Vec<Sample>) -> Row {
        Row::new(&Load::random(10, 100), &Series { name: "a".to_owned(), work, samples }, &[LIMITS])
    }

    #[track_caller]
    fn check(work: Work, samples: Vec<Sample>, remarks: &[&str]) {
        assert_eq!(row(work, samples).remarks, remarks);
    }

    #[test]
    fn synced_work_is_compared_with_the_disk_and_other_work_is_not() {
        let share = |work| row(work, vec![sample(1, 0.0)]).share_of_limit.map(|share| share.median);
        assert_eq!(share(Work::Publish(Some(Durability::Synced))), Some(0.5));
        assert_eq!(share(Work::Publish(Some(Durability::Written))), Some(0.25));
        assert_eq!(share(Work::Read), Some(0.25));
    }

    #[test]
    fn processor_time_is_given_for_each_message() {
        let row = row(Work::Read, vec![sample(0, 0.0)]);
        let medians = [row.client_microseconds, row.server_microseconds].map(|time| time.map(|time| time.median));
        assert_eq!(medians, [Some(50_000.0), Some(25_000.0)]);
    }

    #[test]
    fn doubtful_rows_are_marked() {
        let synced = Work::Publish(Some(Durability::Synced));
        check(synced, vec![sample(1, 0.2)], &[]);
        check(synced, vec![sample(1, 0.0), sample(0, 0.0)], &["NOT SYNCED: no flush in 1 of 2"]);
        check(Work::Publish(Some(Durability::Written)), vec![sample(0, 0.0)], &[]);
        check(Work::Read, vec![sample(0, 0.21)], &["other programs disturbed 1 of 1"]);
        check(Work::Publish(None), vec![], &["not offered"]);
    }
}
