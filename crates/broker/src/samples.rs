//! The figures of the history: what each server measures of its part of the cluster, and what a chart shows.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_types::{StreamId, Timestamp};

use crate::reports::RATE_INTERVAL;

/// What one server has measured of the streams that it leads, and of the groups and queues that it keeps.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Sample {
    /// A stream without traffic is left out.
    pub streams: BTreeMap<StreamId, StreamRates>,
    /// Each group and queue in each of its streams.
    pub readers: BTreeMap<Reading, ReaderFigures>,
}

/// Messages per second.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct StreamRates {
    /// Appended.
    pub messages_in: f64,
    /// Delivered to all readers.
    pub messages_out: f64,
}

/// A group or a queue. The three kinds have separate names.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    /// A group of Liftbridge's clients.
    Group(String),
    /// A group of Kafka's clients.
    KafkaGroup(String),
    /// A queue.
    Queue(String),
}

/// A group or a queue in one stream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reading {
    /// The stream.
    pub stream: StreamId,
    /// The group or the queue.
    pub reader: Reader,
}

/// `None` = unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct ReaderFigures {
    /// The messages that are due and not done.
    pub lag: Option<u64>,
    /// How fast a group commits, or a queue finishes messages.
    pub done_per_second: Option<f64>,
}

impl Sample {
    /// Adds the part of another server.
    pub(crate) fn add(&mut self, other: Self) {
        for (stream, rates) in other.streams {
            let sums = self.streams.entry(stream).or_default();
            sums.messages_in += rates.messages_in;
            sums.messages_out += rates.messages_out;
        }
        for (reading, more) in other.readers {
            let add = |sums: &mut ReaderFigures| {
                sums.lag = sums.lag.zip(more.lag).map(|(sum, lag)| sum.saturating_add(lag));
                sums.done_per_second = sums.done_per_second.zip(more.done_per_second).map(|(sum, rate)| sum + rate);
            };
            self.readers.entry(reading).and_modify(add).or_insert(more);
        }
    }
}

impl Reader {
    /// The group with this id.
    pub fn group(id: &str, is_kafka: bool) -> Self {
        if is_kafka { Self::KafkaGroup(id.to_owned()) } else { Self::Group(id.to_owned()) }
    }

    /// Its name, on which the rules give rights.
    pub fn name(&self) -> &str {
        let (Self::Group(name) | Self::KafkaGroup(name) | Self::Queue(name)) = self;
        name
    }
}

/// What a chart is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChartSubject {
    /// A stream, with the worst lag of its groups and queues.
    Stream(StreamId),
    /// A group or a queue, in all its streams.
    Reader(Reader),
}

/// How far a chart looks back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChartPeriod {
    /// 15 minutes, with a point for each sample.
    QuarterHour,
    /// An hour, with a point for each minute.
    Hour,
    /// A day, with a point for every ten minutes.
    Day,
}

impl ChartPeriod {
    pub(crate) const ALL: [Self; 3] = [Self::QuarterHour, Self::Hour, Self::Day];

    pub(crate) const fn samples_per_point(self) -> u32 {
        match self {
            Self::QuarterHour => 1,
            Self::Hour => 6,
            Self::Day => 60,
        }
    }

    pub(crate) const fn point_count(self) -> u32 {
        match self {
            Self::QuarterHour => 90,
            Self::Hour => 60,
            Self::Day => 144,
        }
    }

    /// The time between two points.
    pub fn step(self) -> Duration {
        RATE_INTERVAL * self.samples_per_point()
    }
}

/// The points of a chart, oldest first. A rate is the mean of its step, and a lag is the last one. `None` = unknown.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ChartPoints {
    /// Messages per second that were appended to the streams.
    pub messages_in: Vec<Option<f64>>,
    /// Messages per second that a stream has delivered, or that a group or a queue has done.
    pub messages_out: Vec<Option<f64>>,
    /// The messages that are due and not done.
    pub lag: Vec<Option<f64>>,
}

/// A chart.
#[derive(Clone, Debug, PartialEq)]
pub struct Chart {
    /// Its points.
    pub points: ChartPoints,
    /// When its last point was measured.
    pub ends_at: Timestamp,
    /// When the history of its subject begins. `None` before the first sample.
    pub begins_at: Option<Timestamp>,
}
