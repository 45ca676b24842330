//! One figure over time, at the resolution of each period. Samples are numbered from the start of the server.

use std::collections::VecDeque;

use crate::samples::ChartPeriod;

/// How the samples of a step make one point.
#[derive(Clone, Copy, Debug)]
pub(super) enum Summary {
    Mean,
    Last,
}

/// What a series has for a step.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Point {
    /// No sample had this figure.
    Absent,
    /// A server could not measure it.
    Unknown,
    Known(f64),
}

#[derive(Debug)]
pub(super) struct Series {
    /// The numbers of its oldest and its newest sample.
    pub(super) first: u32,
    last: u32,
    /// In the order of [`ChartPeriod::ALL`].
    tracks: [Track; 3],
}

#[derive(Debug, Default)]
struct Track {
    /// The finished steps, oldest first. An idle stream needs only one run.
    runs: VecDeque<Run>,
    /// The known samples of the newest step.
    sum: f64,
    count: u32,
}

/// Steps in a row that have the same value.
#[derive(Debug)]
struct Run {
    first: u32,
    last: u32,
    value: Option<f64>,
}

impl Series {
    pub(super) fn new(sample: u32) -> Self {
        Self { first: sample, last: sample, tracks: Default::default() }
    }

    pub(super) fn note(&mut self, sample: u32, value: Option<f64>, summary: Summary) {
        for (period, track) in ChartPeriod::ALL.into_iter().zip(&mut self.tracks) {
            let newest_step = self.last / period.samples_per_point();
            if sample / period.samples_per_point() > newest_step {
                track.finish(newest_step);
            }
            match (value, summary) {
                (Some(value), Summary::Mean) => (track.sum, track.count) = (track.sum + value, track.count + 1),
                (Some(value), Summary::Last) => (track.sum, track.count) = (value, 1),
                (None, _) => {}
            }
        }
        self.last = sample;
    }

    /// Forgets what is before the sample `oldest`, or too old for its period at the sample `now`. Returns whether
    /// anything is left.
    pub(super) fn forget_before(&mut self, oldest: u32, now: u32) -> bool {
        self.first = self.first.max(oldest);
        for (period, track) in ChartPeriod::ALL.into_iter().zip(&mut self.tracks) {
            let first_step = first_step(period, now).max(oldest / period.samples_per_point());
            while track.runs.pop_front_if(|run| run.last < first_step).is_some() {}
            if let Some(run) = track.runs.front_mut() {
                run.first = run.first.max(first_step);
            }
            if track.runs.capacity() > 2 * track.runs.len() + 4 {
                track.runs.shrink_to_fit();
            }
        }
        self.last >= oldest
    }

    /// The points of a period that ends with the sample `now`, oldest first.
    pub(super) fn points(&self, period: ChartPeriod, now: u32) -> Vec<Point> {
        let track = &self.tracks[period as usize];
        let newest_step = self.last / period.samples_per_point();
        let newest = Run { first: newest_step, last: newest_step, value: track.value() };
        let last_step = now / period.samples_per_point();
        let mut points = vec![Point::Absent; period.point_count() as usize];
        for run in track.runs.iter().chain([&newest]) {
            for step in run.first.max(first_step(period, now))..=run.last.min(last_step) {
                let index = period.point_count() - 1 - (last_step - step);
                points[index as usize] = run.value.map_or(Point::Unknown, Point::Known);
            }
        }
        points
    }

    /// The memory that it takes besides its own size.
    pub(super) fn heap_bytes(&self) -> usize {
        self.tracks.iter().map(|track| track.runs.capacity() * size_of::<Run>()).sum()
    }
}

fn first_step(period: ChartPeriod, now: u32) -> u32 {
    (now / period.samples_per_point()).saturating_sub(period.point_count() - 1)
}

impl Track {
    fn value(&self) -> Option<f64> {
        (self.count > 0).then(|| self.sum / f64::from(self.count))
    }

    fn finish(&mut self, step: u32) {
        let value = self.value();
        (self.sum, self.count) = (0.0, 0);
        match self.runs.back_mut().filter(|run| run.last + 1 == step && run.value == value) {
            Some(run) => run.last = step,
            None => {
                // Doubling would leave up to half of the memory unused.
                if self.runs.len() == self.runs.capacity() {
                    self.runs.reserve_exact(1 + self.runs.len() / 8);
                }
                self.runs.push_back(Run { first: step, last: step, value });
            }
        }
    }
}
