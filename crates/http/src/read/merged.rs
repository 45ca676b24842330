//! Searches several partitions in one direction, merged by time.
//!
//! Each partition is read in windows, and keeps only the messages that pass the filter. It is read again when its next
//! message may be the next one of all. So a reader can stop at any moment, and its position skips nothing.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use liftbridge_auth::Limit;
use liftbridge_broker::StreamOutline;
use liftbridge_gate::{Meter, Slot};
use liftbridge_types::{Offset, Timestamp};
use tokio::time::{Instant, sleep_until};

use super::filter::{Filter, Match};
use super::position::Position;
use super::request::{ReadRequest, Start};
use super::source::{Admitted, LOOKUPS_AT_ONCE, Source, TIMEOUT};
use super::window::{Direction, Search, Window};
use crate::context::{Api, Caller};
use crate::refusal::{Code, Refusal};

/// The least offsets of a first window: one message, and the marker of its transaction.
const FIRST_WIDTH_MIN: u64 = 2;
/// The offsets of all first windows together, without a filter and with one.
const FIRST_WIDTHS: u64 = 64;
const FIRST_FILTERED_WIDTHS: u64 = 8192;
/// The partitions share this memory. The one whose turn it is can always hold one message.
const HELD_BYTES_MAX: usize = 4 * 1024 * 1024;
/// How long the other partitions wait for one that has no leader.
const ELECTION_TIMEOUT: Duration = Duration::from_millis(500);
/// Stands in a position for a partition whose start was not found. The text of a position has no higher offset.
const UNKNOWN: Offset = Offset::new(i64::MAX.unsigned_abs());

/// One client's search. Its waits are cancel safe.
pub(crate) struct MergedReader {
    search: Arc<Search>,
    scans: Vec<PartitionScan>,
    /// The partitions that may have more messages. The greatest turn is next.
    turns: BinaryHeap<Turn>,
    /// Why messages of partitions are left out.
    troubles: BTreeMap<usize, Refusal>,
    meter: Meter,
    /// The bytes that were read after the first windows.
    read_bytes: usize,
    held_bytes: usize,
    _slot: Option<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// Follows from the time of the partition's next match. While none is held, from that of the last message read.
    rank: i64,
    index: usize,
}

/// How far one partition is read.
struct PartitionScan {
    partition: u32,
    /// Where this search began, and where the next window begins.
    start: Offset,
    edge: Offset,
    /// Where a forward search ends. The stream may grow faster than it is read.
    end: Offset,
    /// How many offsets the next window has.
    width: u64,
    is_finished: bool,
    /// The matches before `edge` that are not taken, the next one first.
    held: VecDeque<Match>,
}

impl PartitionScan {
    /// The position after the matches that were taken.
    fn position(&self, direction: Direction) -> Offset {
        self.held.front().map_or(self.edge, |next| direction.before(&next.record))
    }
}

impl MergedReader {
    /// Reads the first window of each partition.
    pub(crate) async fn open(
        api: &Api,
        request: &ReadRequest,
        direction: Direction,
        filter: Filter,
    ) -> Result<Self, Refusal> {
        let Admitted { source, partitions, slot } = Source::open(api, request).await?;
        if matches!(&request.start, Start::After(earlier) if earlier.created_at != source.stream.created_at) {
            return Err(Refusal::new(Code::NotFound, "the stream was deleted and created again: search again"));
        }
        let widths = if filter.is_empty() { FIRST_WIDTHS } else { FIRST_FILTERED_WIDTHS };
        let width = (widths / partitions.len().max(1) as u64).max(FIRST_WIDTH_MIN);
        let scan = |partition| {
            let start = match &request.start {
                // A partition that was added since has only newer messages.
                Start::After(earlier) => earlier.of(partition).unwrap_or(Offset::ZERO),
                Start::At(_) => UNKNOWN,
            };
            PartitionScan {
                partition,
                start,
                edge: start,
                end: Offset::MAX,
                width,
                is_finished: false,
                held: VecDeque::new(),
            }
        };
        let silent = |partition| Refusal::unavailable(format!("partition {partition} was not read in time"));
        let mut reader = Self {
            scans: partitions.clone().map(scan).collect(),
            troubles: partitions.map(silent).enumerate().collect(),
            turns: BinaryHeap::new(),
            meter: source.caller.gate.meter(Limit::Fetch),
            read_bytes: 0,
            held_bytes: 0,
            search: Arc::new(Search { source, direction, filter: Arc::new(filter) }),
            _slot: slot,
        };
        reader.read_first_windows(&request.start, width).await?;
        Ok(reader)
    }

    async fn read_first_windows(&mut self, start: &Start, width: u64) -> Result<(), Refusal> {
        let began = Instant::now();
        let room = HELD_BYTES_MAX / self.scans.len().max(1);
        let wanted = if let Start::At(wanted) = start { Some(*wanted) } else { None };
        let read = |(index, scan): (usize, &PartitionScan)| {
            let search = Arc::clone(&self.search);
            let partition = scan.partition;
            let known = scan.start;
            let reading = async move {
                let start = match wanted {
                    Some(wanted) => search.source.find(partition, wanted, began + ELECTION_TIMEOUT).await?,
                    None if known == UNKNOWN => {
                        let text = format!("partition {partition} was not read when this search began: search again");
                        return Err(Refusal::unavailable(text));
                    }
                    None => known,
                };
                Ok((start, search.window(partition, start, width, room).await?))
            };
            async move { (index, reading.await) }
        };
        let reads = stream::iter(Vec::from_iter(self.scans.iter().enumerate().map(read)));
        let mut reads = pin!(reads.buffer_unordered(LOOKUPS_AT_ONCE).take_until(sleep_until(began + TIMEOUT)));
        while let Some((index, read)) = reads.next().await {
            self.troubles.remove(&index);
            match read {
                Ok((start, window)) => {
                    self.scans[index].start = start;
                    self.take_in(Turn { rank: i64::MAX, index }, window);
                }
                Err(refusal) => self.leave_out(index, refusal)?,
            }
        }
        Ok(())
    }

    /// Whether a match can be taken. If not, the reader must read on, unless it is at its end.
    pub(crate) fn has_match(&self) -> bool {
        self.turns.peek().is_some_and(|turn| !self.scans[turn.index].held.is_empty())
    }

    /// The next match of all partitions, with its partition.
    pub(crate) fn take(&mut self) -> Option<(u32, Match)> {
        let index = self.turns.peek()?.index;
        let found = self.scans[index].held.pop_front()?;
        self.held_bytes = self.held_bytes.saturating_sub(found.memory_bytes());
        self.turns.pop();
        self.queue(Turn { rank: self.rank(found.record.time), index });
        Some((self.scans[index].partition, found))
    }

    /// The partition that has the next turn. `None` at the end of all partitions that can be read.
    pub(crate) fn next_partition(&self) -> Option<u32> {
        self.turns.peek().map(|turn| self.scans[turn.index].partition)
    }

    /// Reads one more window, unless a match can be taken.
    pub(crate) async fn read_on(&mut self) -> Result<(), Refusal> {
        let Some(turn) = self.turns.peek().copied().filter(|_| !self.has_match()) else { return Ok(()) };
        OptionFuture::from(self.meter.settle()).await;
        let scan = &self.scans[turn.index];
        let room = HELD_BYTES_MAX.saturating_sub(self.held_bytes) / 2;
        let read = self.search.window(scan.partition, scan.edge, scan.width, room).await;
        self.turns.pop();
        match read {
            Ok(window) => {
                self.read_bytes += window.read_bytes;
                self.take_in(turn, window);
                Ok(())
            }
            Err(refusal) => self.leave_out(turn.index, refusal),
        }
    }

    fn take_in(&mut self, Turn { rank, index }: Turn, window: Window) {
        self.meter.owe(window.read_bytes as u64);
        let (rank, direction) = (window.last_time.map_or(rank, |time| self.rank(time)), self.search.direction);
        let scan = &mut self.scans[index];
        if window.is_damaged {
            self.troubles
                .insert(index, Refusal::unavailable(format!("a part of partition {} is damaged", scan.partition)));
        }
        (scan.edge, scan.width, scan.end) = (window.edge, window.next_width, scan.end.min(window.readable_end));
        scan.is_finished = window.is_last || (direction == Direction::Forward && scan.edge >= scan.end);
        scan.held = window.matches;
        self.queue(Turn { rank, index });
        let is_next = self.turns.peek().is_some_and(|turn| turn.index == index);
        let scan = &mut self.scans[index];
        if self.held_bytes + window.match_bytes <= HELD_BYTES_MAX
            || scan.held.is_empty()
            || (is_next && self.read_bytes > 0)
        {
            self.held_bytes += window.match_bytes;
        } else {
            // Its turn stays, so these messages are read again when they are next.
            (scan.edge, scan.is_finished) = (scan.position(direction), false);
            scan.held.clear();
        }
    }

    /// Gives a partition its next turn. The rank counts only if the partition holds no match.
    fn queue(&mut self, Turn { rank, index }: Turn) {
        let scan = &self.scans[index];
        match scan.held.front() {
            Some(next) => self.turns.push(Turn { rank: self.rank(next.record.time), index }),
            None if scan.is_finished => {}
            None => self.turns.push(Turn { rank, index }),
        }
    }

    fn rank(&self, time: Timestamp) -> i64 {
        match self.search.direction {
            Direction::Forward => time.as_nanos().saturating_neg(),
            Direction::Backward => time.as_nanos(),
        }
    }

    /// A partition that cannot be read at the moment hides only its own messages.
    fn leave_out(&mut self, index: usize, refusal: Refusal) -> Result<(), Refusal> {
        if refusal.code != Code::Unavailable {
            return Err(refusal);
        }
        self.troubles.insert(index, refusal);
        Ok(())
    }

    /// Why messages of partitions are left out.
    pub(crate) fn troubles(&self) -> impl ExactSizeIterator<Item = &Refusal> {
        self.troubles.values()
    }

    /// The bytes that were read after the first windows.
    pub(crate) fn read_bytes(&self) -> usize {
        self.read_bytes
    }

    pub(crate) fn caller(&self) -> &Caller {
        &self.search.source.caller
    }

    pub(crate) fn stream(&self) -> &StreamOutline {
        &self.search.source.stream
    }

    /// Where this search began.
    pub(crate) fn start(&self) -> Position {
        self.position_of(|scan| scan.start)
    }

    /// The position after the matches that were taken.
    pub(crate) fn position(&self) -> Position {
        self.position_of(|scan| scan.position(self.search.direction))
    }

    fn position_of(&self, offset_of: impl Fn(&PartitionScan) -> Offset) -> Position {
        let first_partition = self.scans.first().map_or(0, |scan| scan.partition);
        Position {
            created_at: self.stream().created_at,
            first_partition,
            offsets: self.scans.iter().map(offset_of).collect(),
        }
    }
}
