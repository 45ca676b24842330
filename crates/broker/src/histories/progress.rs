//! Makes rates of the counts that groups and queues have reached.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_partition::as_gauge;

use crate::samples::{ReaderFigures, Reading};

/// How far a group or a queue has come in one stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ReaderCounts {
    /// `None` = unknown.
    pub(crate) lag: Option<u64>,
    /// A number that grows by one with each message that is done.
    pub(crate) done: u64,
    /// The partitions that are in `done`. A new one brings its whole past along, which is no rate.
    pub(crate) partition_count: u32,
}

impl Default for ReaderCounts {
    fn default() -> Self {
        Self { lag: Some(0), done: 0, partition_count: 0 }
    }
}

impl ReaderCounts {
    /// Adds a partition. `done` is `None` if a group has no position there.
    pub(crate) fn add(&mut self, lag: Option<u64>, done: Option<u64>) {
        self.lag = self.lag.zip(lag).map(|(sum, lag)| sum.saturating_add(lag));
        self.done = self.done.saturating_add(done.unwrap_or(0));
        self.partition_count += u32::from(done.is_some());
    }
}

/// The last measurement of the groups and queues that this server keeps.
#[derive(Debug, Default)]
pub(crate) struct ReaderProgress {
    /// `None` before the first measurement.
    pub(crate) measured_at: Option<Duration>,
    counts: BTreeMap<Reading, ReaderCounts>,
    pub(crate) figures: BTreeMap<Reading, ReaderFigures>,
}

impl ReaderProgress {
    pub(crate) fn note(&mut self, now: Duration, counts: BTreeMap<Reading, ReaderCounts>) {
        let seconds = now.saturating_sub(self.measured_at.replace(now).unwrap_or_default()).as_secs_f64().max(0.001);
        let figures = counts.iter().map(|(reading, counts)| {
            let before = self.counts.get(reading).filter(|before| before.partition_count == counts.partition_count);
            // A group that was moved back has no rate either.
            let done = before.and_then(|before| counts.done.checked_sub(before.done));
            let done_per_second = done.map(|done| as_gauge(done) / seconds);
            (reading.clone(), ReaderFigures { lag: counts.lag, done_per_second })
        });
        self.figures = figures.collect();
        self.counts = counts;
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_types::StreamId;

    use super::*;
    use crate::samples::Reader;

    #[test]
    fn only_a_step_forward_in_the_same_partitions_is_a_rate() {
        let reading = Reading { stream: StreamId::new(1), reader: Reader::Group("billing".to_owned()) };
        let mut progress = ReaderProgress::default();
        let steps = [(10, 500, 1), (20, 550, 1), (30, 9000, 2), (40, 100, 2), (50, 100, 2)];
        let rates = steps.map(|(second, done, partition_count)| {
            let counts = ReaderCounts { lag: Some(0), done, partition_count };
            progress.note(Duration::from_secs(second), BTreeMap::from([(reading.clone(), counts)]));
            progress.figures[&reading].done_per_second
        });
        assert_eq!(rates, [None, Some(5.0), None, None, Some(0.0)]);
    }
}
