//! One step of a search in one partition. A leader reads only forward, so a step back begins before its edge.

use std::collections::VecDeque;
use std::sync::Arc;

use liftbridge_broker::{FetchGoal, Fetched, Record, StartPosition, record_bytes};
use liftbridge_types::{Offset, Timestamp};

use super::filter::{Filter, Match};
use super::source::{Source, at};
use crate::refusal::Refusal;

/// A window that has read this many bytes is wide enough.
const BYTES_TARGET: usize = 128 * 1024;
/// A step back that has read this many bytes begins again nearer to its edge.
const BYTES_MAX: usize = 1024 * 1024;
/// How much wider the next window is after one without a match.
const GROWTH: u64 = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Direction {
    /// The oldest message first.
    Forward,
    Backward,
}

impl Direction {
    /// The position from which this message is the next one.
    pub(super) fn before(self, record: &Record) -> Offset {
        if self == Self::Forward { record.offset } else { record.offset.next() }
    }
}

/// What all windows of one search share.
pub(super) struct Search {
    pub(super) source: Arc<Source>,
    pub(super) direction: Direction,
    pub(super) filter: Arc<Filter>,
}

/// What one step has found.
#[derive(Default)]
pub(super) struct Window {
    /// In the direction of the search.
    pub(super) matches: VecDeque<Match>,
    pub(super) match_bytes: usize,
    pub(super) read_bytes: usize,
    /// Where the next window begins, and how many offsets it should have.
    pub(super) edge: Offset,
    pub(super) next_width: u64,
    /// The time of the last message that was compared with the filter.
    pub(super) last_time: Option<Timestamp>,
    pub(super) readable_end: Offset,
    /// Whether the log has nothing beyond `edge`.
    pub(super) is_last: bool,
    pub(super) is_damaged: bool,
}

impl Search {
    /// Searches about `width` offsets from `edge` on. It keeps one match, and as many more as fit into `room` bytes.
    pub(super) async fn window(
        &self,
        partition: u32,
        edge: Offset,
        width: u64,
        room: usize,
    ) -> Result<Window, Refusal> {
        let mut step = Step { source: &self.source, partition, has_waited: false, records: Vec::new() };
        let mut window = match self.direction {
            Direction::Forward => step.forward(edge, width).await?,
            Direction::Backward => step.back(edge, width).await?,
        };
        if step.has_waited {
            // This tells the leader that its cache can have the block back for other partitions.
            self.source.fetch(partition, StartPosition::NewOnly, FetchGoal::Position).await?;
        }
        let records = Arc::<[Record]>::from(step.records);
        let filter = Arc::clone(&self.filter);
        let searching = self.source.decode_step(Arc::clone(&records), room);
        let outputs = searching.run(move |decoding, record| filter.apply(record, Some(decoding))).await;
        let (searched, rest) = records.split_at(outputs.each.len());
        let memory = Arc::new(outputs.memory);
        let matches = outputs.each.into_iter().flatten();
        window.matches = matches.map(|found| Match { _memory: Some(Arc::clone(&memory)), ..found }).collect();
        window.match_bytes = window.matches.iter().map(Match::memory_bytes).sum();
        window.last_time = searched.last().map(|record| record.time);
        if let Some(next) = rest.first() {
            let edge = self.direction.before(next);
            return Ok(Window { edge, is_last: false, next_width: searched.len() as u64, ..window });
        }
        let growth = if window.matches.is_empty() { GROWTH } else { 2 };
        window.next_width = window.next_width.saturating_mul(if window.read_bytes < BYTES_TARGET { growth } else { 1 });
        Ok(window)
    }
}

/// The reads of one window.
struct Step<'a> {
    source: &'a Arc<Source>,
    partition: u32,
    /// Whether messages have come from the archive.
    has_waited: bool,
    /// In the direction of the search.
    records: Vec<Record>,
}

impl Step<'_> {
    /// Reads at most `count` messages. It waits for those that are on their way from the archive.
    async fn fetch(&mut self, from: Offset, count: u64) -> Result<Fetched, Refusal> {
        let goal = FetchGoal::Few(count.try_into().unwrap_or(u32::MAX));
        loop {
            let fetched = self.source.fetch(self.partition, at(from), goal).await?;
            if fetched.next != from || fetched.next >= fetched.high_watermark {
                return Ok(fetched);
            }
            Arc::clone(self.source).wait_for_archive(self.partition, from).await;
            self.has_waited = true;
        }
    }

    async fn forward(&mut self, edge: Offset, width: u64) -> Result<Window, Refusal> {
        let Fetched { records, next, is_damaged, high_watermark, .. } = self.fetch(edge, width).await?;
        self.records = records;
        Ok(Window {
            read_bytes: self.records.iter().map(record_bytes).sum(),
            edge: next,
            next_width: width,
            readable_end: high_watermark,
            is_last: next >= high_watermark,
            is_damaged,
            ..Window::default()
        })
    }

    async fn back(&mut self, end: Offset, width: u64) -> Result<Window, Refusal> {
        let from = |edge: Offset| Window { edge, is_last: edge == Offset::ZERO, ..Window::default() };
        let mut window = from(Offset::new(end.get().saturating_sub(width)));
        let mut next = window.edge;
        while next < end {
            // A window grows without bound in a gap, and may then reach far into the messages before it.
            if window.read_bytes > BYTES_MAX && end.since(next) > 1 {
                next = next.plus(end.since(next) / 2);
                (window, self.records) = (from(next), Vec::new());
            }
            let fetched = self.fetch(next, end.since(next)).await?;
            if fetched.start > next {
                (window.edge, window.is_last) = (fetched.start.min(end), true);
            }
            window.is_damaged |= fetched.is_damaged && fetched.start < end;
            for record in fetched.records.into_iter().take_while(|record| record.offset < end) {
                window.read_bytes += record_bytes(&record);
                self.records.push(record);
            }
            if fetched.next >= fetched.high_watermark {
                // An open transaction holds back all that follows it.
                window.edge = window.edge.min(fetched.high_watermark);
                break;
            }
            next = fetched.next;
        }
        self.records.reverse();
        Ok(Window { next_width: end.since(window.edge).clamp(1, width), ..window })
    }
}
