//! The figures of all rounds, as a table.

use std::fmt;
use std::time::Duration;

use crate::figures::median;
use crate::markdown::{figure, write_table};
use crate::neighbours::stage::Server;
use crate::waits::Waits;

/// One server beside one neighbour, in one round.
#[derive(Debug)]
pub(super) struct Measured {
    pub(super) acks: Waits,
    pub(super) plain_sync: Waits,
    /// How long the neighbour's own requests took.
    pub(super) call_time: Duration,
    /// What shows that the server did the neighbour's work meanwhile.
    pub(super) sign: String,
}

#[derive(Debug)]
struct Row {
    neighbour: &'static str,
    server: Server,
    rounds: Vec<Measured>,
}

/// What `measure` has found.
#[derive(Debug, Default)]
pub struct Report(Vec<Row>);

impl Report {
    pub(super) fn add(&mut self, neighbour: &'static str, server: Server, measured: Measured) {
        match self.0.iter_mut().find(|row| row.neighbour == neighbour && row.server == server) {
            Some(row) => row.rounds.push(measured),
            None => self.0.push(Row { neighbour, server, rounds: vec![measured] }),
        }
    }
}

impl Row {
    fn cells(&self) -> [String; 8] {
        let millis = |time: fn(&Measured) -> Duration| {
            figure(median(self.rounds.iter().map(|round| time(round).as_secs_f64() * 1000.0).collect()))
        };
        [
            self.neighbour.to_owned(),
            format!("{:?}", self.server),
            millis(|round| round.acks.median),
            millis(|round| round.acks.percentile_99),
            millis(|round| round.acks.longest),
            millis(|round| round.plain_sync.percentile_99),
            millis(|round| round.call_time),
            self.rounds.last().map(|round| round.sign.clone()).unwrap_or_default(),
        ]
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let head = ["beside", "server", "median", "99th", "longest", "plain sync, 99th", "its requests", "last round"];
        write_table(f, head, &Vec::from_iter(self.0.iter().map(Row::cells)))?;
        writeln!(f, "\nTimes are in milliseconds, and medians of the rounds.")
    }
}
