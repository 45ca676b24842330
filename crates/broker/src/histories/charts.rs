//! The history of rates and lags in the whole cluster.
//!
//! Each server keeps all of it, so a chart keeps its past when a leader moves or another server dies. Above the limit
//! of memory all series lose their oldest part alike, so each chart keeps its newest part.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_partition::as_gauge;
use liftbridge_types::StreamId;

use super::series::{Point, Series, Summary};
use crate::attention::BEHIND_AFTER;
use crate::samples::{ChartPeriod, ChartPoints, ChartSubject, Reading, Sample};

/// The samples of a day.
const SAMPLES_MAX: u32 = ChartPeriod::Day.point_count() * ChartPeriod::Day.samples_per_point();
/// The samples of a minute.
const RECENT_SAMPLES: u32 = 6;

#[derive(Debug)]
pub(crate) struct Charts {
    bytes_max: usize,
    /// The number of the newest sample, even if a server has not answered for it.
    now: u32,
    /// The number of the newest sample for which all have answered.
    last_whole: u32,
    streams: BTreeMap<StreamId, StreamSeries>,
    readers: BTreeMap<Reading, ReaderSeries>,
}

#[derive(Debug)]
struct StreamSeries {
    messages_in: Series,
    messages_out: Series,
}

#[derive(Debug)]
struct ReaderSeries {
    lag: Series,
    done: Series,
}

/// The points of a chart.
#[derive(Debug, PartialEq)]
pub(crate) struct FoundPoints {
    pub(crate) points: ChartPoints,
    /// The numbers of the subject's oldest sample, and of the newest sample of all.
    pub(crate) first: Option<u32>,
    pub(crate) last: u32,
}

impl Charts {
    pub(crate) fn new(bytes_max: usize) -> Self {
        Self { bytes_max, now: 0, last_whole: 0, streams: BTreeMap::new(), readers: BTreeMap::new() }
    }

    pub(crate) fn is_on(&self) -> bool {
        self.bytes_max > 0
    }

    /// Takes the sample of the whole cluster with this number. An empty one leaves a gap.
    pub(crate) fn note(&mut self, now: u32, sample: Sample) {
        self.now = now;
        if !sample.streams.is_empty() {
            self.last_whole = now;
        }
        for (id, rates) in sample.streams {
            let new = || StreamSeries { messages_in: Series::new(now), messages_out: Series::new(now) };
            let series = self.streams.entry(id).or_insert_with(new);
            series.messages_in.note(now, Some(rates.messages_in), Summary::Mean);
            series.messages_out.note(now, Some(rates.messages_out), Summary::Mean);
        }
        for (reading, figures) in sample.readers {
            let new = || ReaderSeries { lag: Series::new(now), done: Series::new(now) };
            let series = self.readers.entry(reading).or_insert_with(new);
            series.lag.note(now, figures.lag.map(as_gauge), Summary::Last);
            series.done.note(now, figures.done_per_second, Summary::Mean);
        }
        self.forget_before(now.saturating_sub(SAMPLES_MAX));
        while self.bytes() > self.bytes_max {
            let of_streams = self.streams.values().map(|it| it.messages_in.first);
            let oldest = of_streams.chain(self.readers.values().map(|it| it.lag.first)).min().unwrap_or(now);
            self.forget_before(oldest + 1 + (now - oldest) / 8);
        }
    }

    fn forget_before(&mut self, oldest: u32) {
        let now = self.now;
        let keeps = |one: &mut Series, other: &mut Series| {
            one.forget_before(oldest, now);
            other.forget_before(oldest, now)
        };
        self.streams.retain(|_, it| keeps(&mut it.messages_in, &mut it.messages_out));
        self.readers.retain(|_, it| keeps(&mut it.lag, &mut it.done));
    }

    /// The nodes of a map that was filled in order are about half empty.
    fn bytes(&self) -> usize {
        let of_stream = |it: &StreamSeries| {
            2 * size_of::<(StreamId, StreamSeries)>() + it.messages_in.heap_bytes() + it.messages_out.heap_bytes()
        };
        let of_reader = |(reading, it): (&Reading, &ReaderSeries)| {
            let name_bytes = reading.reader.name().len();
            2 * size_of::<(Reading, ReaderSeries)>() + name_bytes + it.lag.heap_bytes() + it.done.heap_bytes()
        };
        self.streams.values().map(of_stream).chain(self.readers.iter().map(of_reader)).sum()
    }

    /// Only the readings that are visible count, so that a figure tells nothing about the others.
    pub(crate) fn points(
        &self,
        subject: &ChartSubject,
        period: ChartPeriod,
        is_visible: &dyn Fn(&Reading) -> bool,
    ) -> FoundPoints {
        let belongs = |reading: &Reading| match subject {
            ChartSubject::Stream(id) => reading.stream == *id,
            ChartSubject::Reader(reader) => reading.reader == *reader,
        };
        let readers =
            Vec::from_iter(self.readers.iter().filter(|(reading, _)| belongs(reading) && is_visible(reading)));
        let lags = &mut readers.iter().map(|(_, series)| &series.lag);
        let sum = |series: &mut dyn Iterator<Item = &Series>| self.combined(series, period, |sum, more| sum + more);
        match subject {
            ChartSubject::Stream(id) => {
                let stream = self.streams.get(id);
                let points = ChartPoints {
                    messages_in: sum(&mut stream.iter().map(|it| &it.messages_in)),
                    messages_out: sum(&mut stream.iter().map(|it| &it.messages_out)),
                    lag: self.combined(lags, period, f64::max),
                };
                FoundPoints { points, first: stream.map(|it| it.messages_in.first), last: self.now }
            }
            ChartSubject::Reader(_) => {
                let streams = readers.iter().filter_map(|(reading, _)| self.streams.get(&reading.stream));
                let points = ChartPoints {
                    messages_in: sum(&mut streams.map(|it| &it.messages_in)),
                    messages_out: sum(&mut readers.iter().map(|(_, series)| &series.done)),
                    lag: sum(lags),
                };
                FoundPoints { points, first: readers.iter().map(|(_, it)| it.lag.first).min(), last: self.now }
            }
        }
    }

    /// A point is unknown if one of its parts is, or if it has none.
    fn combined(
        &self,
        all: &mut dyn Iterator<Item = &Series>,
        period: ChartPeriod,
        combine: fn(f64, f64) -> f64,
    ) -> Vec<Option<f64>> {
        let mut totals = vec![Point::Absent; period.point_count() as usize];
        for series in all {
            for (total, point) in totals.iter_mut().zip(series.points(period, self.now)) {
                *total = match (*total, point) {
                    (Point::Absent, only) | (only, Point::Absent) => only,
                    (Point::Known(total), Point::Known(more)) => Point::Known(combine(total, more)),
                    (Point::Unknown, _) | (_, Point::Unknown) => Point::Unknown,
                };
            }
        }
        totals.into_iter().map(|total| if let Point::Known(value) = total { Some(value) } else { None }).collect()
    }

    /// Whether a group or a queue has done messages of this stream in the last minute. Without samples of that minute,
    /// as during an upgrade, it goes by how long the oldest message has `waited`.
    pub(crate) fn has_advanced(&self, reading: &Reading, waited: Duration) -> bool {
        if !self.is_on() || self.now - self.last_whole >= RECENT_SAMPLES {
            return waited < BEHIND_AFTER;
        }
        let Some(series) = self.readers.get(reading) else { return false };
        let newest_first = series.done.points(ChartPeriod::QuarterHour, self.now).into_iter().rev();
        newest_first.take(RECENT_SAMPLES as usize).any(|point| matches!(point, Point::Known(rate) if rate > 0.0))
    }
}

#[cfg(test)]
mod tests;
