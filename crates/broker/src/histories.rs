//! What a server remembers from one measurement to the next. The caller passes in the time.

mod charts;
mod disk_trend;
mod key_checks;
mod oldest_messages;
mod oldest_search;
mod progress;
mod series;

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::Range;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use liftbridge_partition::{TrafficCounts, as_gauge};
use liftbridge_types::{Offset, PartitionId, StreamId};
use parking_lot::Mutex;

use self::charts::Charts;
use self::disk_trend::DiskTrend;
pub(crate) use self::key_checks::KeyCheck;
use self::key_checks::KeyChecks;
use self::oldest_messages::OldestMessages;
pub(crate) use self::progress::ReaderCounts;
use self::progress::ReaderProgress;
use crate::attention::Attention;
use crate::reports::{GroupLag, KafkaGroupSize, TrafficRates};
use crate::samples::StreamRates;

/// Rates of 15 minutes.
const RATES_MAX: usize = 90;
/// The most earlier ends that are kept for one partition.
const ENDS_MAX: usize = 64;

/// The measurements of one server.
#[derive(Debug)]
pub(crate) struct Histories {
    pub(crate) traffic: Mutex<TrafficHistory>,
    pub(crate) charts: Mutex<Charts>,
    /// The uptime at which the sample with the number 0 would have been taken.
    pub(crate) charts_start: OnceLock<Duration>,
    /// Locked while it is measured, so that the servers which ask at the same time share one measurement.
    pub(crate) progress: tokio::sync::Mutex<ReaderProgress>,
    /// The same for what needs attention in the queues that are kept here.
    pub(crate) queue_attention: tokio::sync::Mutex<QueueAttention>,
    pub(crate) disk: Mutex<DiskTrend>,
    pub(crate) key_checks: Mutex<KeyChecks>,
    /// Locked while the lag is measured, so that requests at the same time share one measurement.
    pub(crate) ends: tokio::sync::Mutex<EndHistories>,
    /// How many measurements have begun.
    pub(crate) measurement_count: AtomicU64,
    /// The result of the last measurement.
    pub(crate) lags: Mutex<Arc<MeasuredLags>>,
    /// The times of the messages that wait for groups and queues in the partitions led here.
    pub(crate) oldest: Arc<OldestMessages>,
}

impl Histories {
    /// `chart_bytes_max` limits the history of rates and lags.
    pub(crate) fn new(chart_bytes_max: usize) -> Self {
        Self {
            traffic: Mutex::default(),
            charts: Mutex::new(Charts::new(chart_bytes_max)),
            charts_start: OnceLock::new(),
            progress: tokio::sync::Mutex::default(),
            queue_attention: tokio::sync::Mutex::default(),
            disk: Mutex::default(),
            key_checks: Mutex::default(),
            ends: tokio::sync::Mutex::default(),
            measurement_count: AtomicU64::new(0),
            lags: Mutex::default(),
            oldest: Arc::default(),
        }
    }
}

/// What the last look at the queues that this server keeps has found.
#[derive(Debug, Default)]
pub(crate) struct QueueAttention {
    pub(crate) measured_at: Option<Duration>,
    pub(crate) found: Attention,
    /// By the ids of the queues.
    pub(crate) letters: BTreeMap<u64, CountedLetters>,
    pub(crate) losses: BTreeMap<u64, SeenLoss>,
}

/// A queue's count of missed messages, and when this server last saw it grow.
#[derive(Debug, Default)]
pub(crate) struct SeenLoss {
    pub(crate) count: u64,
    pub(crate) at: Duration,
}

/// The dead letters that wait in one queue. Counting reads them, so a count is kept until they may have changed.
#[derive(Debug)]
pub(crate) struct CountedLetters {
    pub(crate) counted_at: Duration,
    /// How many letters the queue had ever made, and which of them were replayed or discarded.
    pub(crate) made_count: u64,
    pub(crate) replays: Vec<liftbridge_queues::State>,
    pub(crate) waiting: crate::attention::LetterCount,
}

/// The lag at each position that this server keeps.
#[derive(Debug, Default)]
pub(crate) struct MeasuredLags {
    pub(crate) lags: Vec<GroupLag>,
    pub(crate) kafka_groups: Vec<KafkaGroupSize>,
    /// Whether some positions are missing, or have an old end.
    pub(crate) is_partial: bool,
}

impl MeasuredLags {
    /// What the metrics show. A gauge cannot be unknown, so a position beyond the end counts as missing.
    pub(crate) fn known(&self) -> Self {
        let lags = Vec::from_iter(self.lags.iter().filter(|lag| !lag.is_beyond_end).cloned());
        let is_partial = self.is_partial || lags.len() < self.lags.len();
        Self { lags, kafka_groups: Vec::new(), is_partial }
    }
}

/// The rates of the last minutes.
#[derive(Debug, Default)]
pub(crate) struct TrafficHistory {
    at: Duration,
    total: TrafficCounts,
    /// Each stream that has ever had traffic.
    streams: HashMap<StreamId, StreamTraffic>,
    pub(crate) rates: VecDeque<TrafficRates>,
}

#[derive(Debug, Default)]
struct StreamTraffic {
    counts: TrafficCounts,
    /// Of appended messages, oldest first. Empty if all are zero, so that an idle stream takes no memory.
    rates: VecDeque<f64>,
    latest_rate_out: f64,
}

impl TrafficHistory {
    /// Takes the counts since the start of the server.
    pub(crate) fn note(&mut self, now: Duration, total: TrafficCounts, streams: Vec<(StreamId, TrafficCounts)>) {
        let seconds = now.saturating_sub(std::mem::replace(&mut self.at, now)).as_secs_f64().max(0.001);
        let rate = |count: u64, before: u64| as_gauge(count.saturating_sub(before)) / seconds;
        let before = std::mem::replace(&mut self.total, total);
        if self.rates.len() == RATES_MAX {
            self.rates.pop_front();
        }
        self.rates.push_back(TrafficRates {
            messages_in: rate(total.messages_in, before.messages_in),
            bytes_in: rate(total.bytes_in, before.bytes_in),
            messages_out: rate(total.messages_out, before.messages_out),
            bytes_out: rate(total.bytes_out, before.bytes_out),
        });
        let mut known = std::mem::take(&mut self.streams);
        for (id, counts) in streams.into_iter().filter(|(_, counts)| counts.messages_in + counts.messages_out > 0) {
            let StreamTraffic { counts: before, mut rates, .. } = known.remove(&id).unwrap_or_default();
            if rates.len() == RATES_MAX {
                rates.pop_front();
            }
            rates.push_back(rate(counts.messages_in, before.messages_in));
            if rates.iter().all(|rate| *rate == 0.0) {
                rates = VecDeque::new();
            }
            let latest_rate_out = rate(counts.messages_out, before.messages_out);
            self.streams.insert(id, StreamTraffic { counts, rates, latest_rate_out });
        }
    }

    /// The rates of the streams that had traffic in the last interval.
    pub(crate) fn latest_rates(&self) -> BTreeMap<StreamId, StreamRates> {
        let rates = |(id, it): (&StreamId, &StreamTraffic)| {
            (*id, StreamRates { messages_in: self.rate_of(*id), messages_out: it.latest_rate_out })
        };
        self.streams.iter().map(rates).filter(|(_, rates)| *rates != StreamRates::default()).collect()
    }

    pub(crate) fn rate_of(&self, stream: StreamId) -> f64 {
        self.streams.get(&stream).and_then(|it| it.rates.back().copied()).unwrap_or_default()
    }

    /// One for each entry of [`Self::rates`].
    pub(crate) fn rates_of(&self, stream: StreamId) -> Vec<f64> {
        let mut rates = vec![0.0; self.rates.len()];
        let known = self.streams.get(&stream).into_iter().flat_map(|it| it.rates.iter().rev());
        rates.iter_mut().rev().zip(known).for_each(|(rate, known)| *rate = *known);
        rates
    }
}

/// The ends of the partitions in which groups have positions.
#[derive(Debug, Default)]
pub(crate) struct EndHistories {
    /// When the last measurement has ended.
    pub(crate) measured_at: Option<Duration>,
    pub(crate) partitions: HashMap<(StreamId, PartitionId), EndHistory>,
}

/// When the end of a partition was first seen at each offset, ascending. It gives a lower bound for the age of a
/// message that cannot be read: its partition is paused, its leader does not answer, or the archive is away.
#[derive(Debug, Default)]
pub(crate) struct EndHistory {
    start: Offset,
    ends: Vec<(Offset, Duration)>,
}

impl EndHistory {
    /// Notes the messages that are there now. `slowest` is the position of the group that is furthest behind.
    pub(crate) fn note(&mut self, Range { start, end }: Range<Offset>, now: Duration, slowest: Offset) {
        let slowest = slowest.max(start);
        self.start = start;
        self.ends.retain(|(earlier, _)| (slowest < *earlier && *earlier <= end) || *earlier == end);
        if self.ends.len() >= ENDS_MAX {
            // The entry that is nearest to the one before it tells the least.
            let gap = |at: &usize| self.ends[*at].1.saturating_sub(self.ends[at - 1].1);
            if let Some(nearest) = (1..self.ends.len() - 1).min_by_key(gap) {
                self.ends.remove(nearest);
            }
        }
        if self.range() != Some(start..end) {
            self.ends.push((end, now));
        }
    }

    pub(crate) fn range(&self) -> Option<Range<Offset>> {
        self.ends.last().map(|(end, _)| self.start..*end)
    }

    /// For how long the first message from `position` on has been known. Zero if there is none.
    pub(crate) fn age_of(&self, position: Offset, now: Duration) -> Duration {
        let position = position.max(self.start);
        self.ends.iter().find(|(end, _)| *end > position).map_or(Duration::ZERO, |(_, seen)| now.saturating_sub(*seen))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_message_is_as_old_as_the_first_end_behind_it_and_memory_is_bounded() {
        let mut history = EndHistory::default();
        (1..=1000).for_each(|second| history.note(Offset::ZERO..Offset::new(10 * second), at(second), Offset::new(5)));
        let age = |position| history.age_of(Offset::new(position), at(1000)).as_secs();
        assert_eq!([age(5), age(9_999), age(10_000)], [999, 0, 0]);
        assert!((460..=500).contains(&age(4_995)), "{}", age(4_995));
        assert!(history.ends.len() <= ENDS_MAX);
    }

    #[test]
    fn an_end_that_went_back_replaces_the_later_ones() {
        let mut history = EndHistory::default();
        history.note(Offset::ZERO..Offset::new(50), at(1), Offset::ZERO);
        history.note(Offset::ZERO..Offset::new(20), at(2), Offset::ZERO);
        assert_eq!(
            (history.range().unwrap().end, history.age_of(Offset::new(30), at(9))),
            (Offset::new(20), Duration::ZERO)
        );
    }

    #[test]
    fn messages_that_were_removed_have_no_age() {
        let mut history = EndHistory::default();
        history.note(Offset::ZERO..Offset::new(50), at(1), Offset::ZERO);
        history.note(Offset::new(50)..Offset::new(50), at(2), Offset::ZERO);
        assert_eq!(history.age_of(Offset::ZERO, at(9)), Duration::ZERO);
    }

    #[test]
    fn rates_are_differences_per_second() {
        let (mut history, stream) = (TrafficHistory::default(), StreamId::new(7));
        let counts = |messages_in| TrafficCounts { messages_in, messages_out: 2 * messages_in, ..Default::default() };
        for (second, messages_in) in [(10, 50), (20, 350)] {
            history.note(at(second), counts(messages_in), vec![(stream, counts(messages_in))]);
        }
        assert_eq!(history.latest_rates()[&stream], StreamRates { messages_in: 30.0, messages_out: 60.0 });
        assert_eq!(Vec::from_iter(history.rates.iter().map(|rates| rates.messages_in)), [5.0, 30.0]);
        assert_eq!(history.rate_of(stream), 30.0);
        assert_eq!([stream, StreamId::new(8)].map(|it| history.rates_of(it)), [[5.0, 30.0], [0.0, 0.0]]);
        (3..=92).for_each(|step| history.note(at(10 * step), TrafficCounts::default(), vec![(stream, counts(350))]));
        assert!(history.streams[&stream].rates.is_empty());
    }
}
