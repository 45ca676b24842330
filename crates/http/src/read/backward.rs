//! Reads several partitions from their ends, merged by time: the newest message first.
//!
//! A leader reads only forward. So each partition is read in windows, each of which ends where the last one began. A
//! partition is read again only when its next message may be the newest that is left.

use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use futures_util::{StreamExt as _, stream};
use liftbridge_auth::Limit;
use liftbridge_broker::{Decoding, FetchGoal, Record, StartPosition, record_bytes, record_copy, record_memory_bytes};
use liftbridge_gate::{Meter, Slot};
use liftbridge_types::{Offset, Timestamp};
use tokio::time::{Instant, sleep_until};

use super::item::Values;
use super::position::Position;
use super::request::{ReadRequest, Start};
use super::source::{Admitted, LOOKUPS_AT_ONCE, PATIENCE, Source, at};
use crate::context::Api;
use crate::refusal::{Code, Refusal};

/// The offsets of a first window: the last message, and the marker of its transaction.
const FIRST_WIDTH: u64 = 2;
/// The windows of all partitions share this memory. Each has room for one message at least.
const HELD_BYTES_MAX: usize = 2 * 1024 * 1024;
/// How long the other partitions wait for one that has no leader.
const ELECTION_PATIENCE: Duration = Duration::from_secs(2);
/// Stands in a position for the end of a partition that has not answered. The text of a position has no higher offset.
const UNKNOWN_END: Offset = Offset::new(i64::MAX.unsigned_abs());

/// One client's read. Its waits are cancel safe.
pub(crate) struct BackwardReader {
    source: Arc<Source>,
    first_partition: u32,
    tails: Vec<Tail>,
    /// The partitions that may have more messages. The greatest turn is next.
    turns: BinaryHeap<Turn>,
    /// Why messages of partitions are left out.
    troubles: BTreeMap<usize, Refusal>,
    values: Values,
    meter: Meter,
    /// The memory of the messages in all windows so far, and of those that are not taken.
    window_bytes: usize,
    held_bytes: usize,
    _slot: Option<Slot>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Turn {
    /// The time of the partition's next message. While that one is not read, it is the time of the one after it.
    time: Timestamp,
    index: usize,
}

/// How far one partition is read.
struct Tail {
    /// Where this read began.
    end: Offset,
    /// The messages from here to `end` are taken.
    taken_from: Offset,
    /// How many offsets the next window has.
    width: u64,
    /// The messages just before `taken_from`, in their order, and their schemas.
    held: VecDeque<Record>,
    decoding: Option<Decoding>,
}

impl Tail {
    fn new(end: Offset) -> Self {
        Self { end, taken_from: end, width: FIRST_WIDTH, held: VecDeque::new(), decoding: None }
    }
}

/// A message, with its partition and its schema.
pub(crate) struct Taken<'a> {
    pub(crate) partition: u32,
    pub(crate) record: Record,
    pub(crate) decoding: Option<&'a Decoding>,
}

impl BackwardReader {
    /// Finds the newest message of each partition: before the position of the request, or else before the end.
    pub(crate) async fn open(api: &Api, request: &ReadRequest) -> Result<Self, Refusal> {
        let Admitted { source, partitions, slot } = Source::open(api, request).await?;
        let end_of = |partition| match &request.start {
            // A partition that was added since has only newer messages.
            Start::After(earlier) if earlier.created_at == source.stream.created_at => {
                earlier.of(partition).unwrap_or(Offset::ZERO)
            }
            _ => UNKNOWN_END,
        };
        let tails: Vec<Tail> = partitions.clone().map(end_of).map(Tail::new).collect();
        let silent = |partition| Refusal::unavailable(format!("partition {partition} was not read in time"));
        let mut reader = Self {
            first_partition: partitions.start,
            troubles: partitions.map(silent).enumerate().collect(),
            tails,
            turns: BinaryHeap::new(),
            values: request.values,
            meter: source.caller.gate.meter(Limit::Fetch),
            window_bytes: 0,
            held_bytes: 0,
            source,
            _slot: slot,
        };
        // Only the first page waits for an election.
        let is_first_page = matches!(request.start, Start::At(_));
        reader.find_turns(if is_first_page { ELECTION_PATIENCE } else { Duration::ZERO }).await?;
        Ok(reader)
    }

    async fn find_turns(&mut self, election_patience: Duration) -> Result<(), Refusal> {
        let (began, source, first_partition) = (Instant::now(), &self.source, self.first_partition);
        let ends: Vec<Offset> = self.tails.iter().map(|tail| tail.end).collect();
        let lookups = stream::iter((first_partition..).zip(ends)).map(|(partition, end)| async move {
            let found = Newest::before(source, partition, end, began + election_patience).await;
            ((partition - first_partition) as usize, found)
        });
        let answers: Vec<_> =
            lookups.buffer_unordered(LOOKUPS_AT_ONCE).take_until(sleep_until(began + PATIENCE)).collect().await;
        for (index, found) in answers {
            self.troubles.remove(&index);
            match found {
                Ok(Newest { end, time }) => {
                    (self.tails[index].end, self.tails[index].taken_from) = (end, end);
                    self.turns.extend(time.map(|time| Turn { time, index }));
                }
                Err(refusal) => self.leave_out(index, refusal)?,
            }
        }
        Ok(())
    }

    /// The newest message that is not taken yet. `None` at the start of all partitions that can be read.
    pub(crate) async fn next(&mut self) -> Result<Option<Taken<'_>>, Refusal> {
        while let Some(&Turn { time, index }) = self.turns.peek() {
            let partition = self.partition(index);
            let Some(record) = self.tails[index].held.pop_back() else {
                let has_more = match self.refill(index, partition).await {
                    Ok(has_more) => has_more,
                    Err(refusal) => self.leave_out(index, refusal).map(|()| false)?,
                };
                self.turns.pop();
                self.turns.extend(has_more.then(|| self.turn(index, time)));
                continue;
            };
            self.turns.pop();
            self.turns.push(self.turn(index, record.time));
            self.meter.owe(record_bytes(&record) as u64);
            self.held_bytes = self.held_bytes.saturating_sub(record_memory_bytes(&record));
            self.tails[index].taken_from = record.offset;
            return Ok(Some(Taken { partition, record, decoding: self.tails[index].decoding.as_ref() }));
        }
        Ok(None)
    }

    fn turn(&self, index: usize, latest: Timestamp) -> Turn {
        Turn { time: self.tails[index].held.back().map_or(latest, |record| record.time), index }
    }

    /// Reads the next window of a partition. `false` if the partition has no more messages.
    async fn refill(&mut self, index: usize, partition: u32) -> Result<bool, Refusal> {
        OptionFuture::from(self.meter.settle()).await;
        let room = HELD_BYTES_MAX.saturating_sub(self.held_bytes) / 2;
        let (source, tail) = (&self.source, &mut self.tails[index]);
        let mut window = Window::read(source, partition, tail.taken_from, tail.width, room).await?;
        let records = window.records.make_contiguous();
        tail.decoding = self.values.decoding(&source.caller, source.stream.name.as_str(), records).await;
        self.window_bytes += window.bytes;
        self.held_bytes += window.bytes;
        if window.is_damaged {
            self.troubles.insert(index, Refusal::unavailable(format!("a part of partition {partition} is damaged")));
        }
        tail.width = if window.is_full { window.records.len() as u64 } else { tail.width.saturating_mul(2) };
        if window.records.is_empty() {
            tail.taken_from = window.start;
        }
        let has_more = !window.is_first || !window.records.is_empty();
        tail.held = window.records;
        Ok(has_more)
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

    /// The memory of the messages that were taken, and of those that are ready to be taken.
    pub(crate) fn window_bytes(&self) -> usize {
        self.window_bytes
    }

    /// The partition that has the next turn.
    pub(crate) fn next_partition(&self) -> Option<u32> {
        self.turns.peek().map(|turn| self.partition(turn.index))
    }

    fn partition(&self, index: usize) -> u32 {
        self.first_partition + u32::try_from(index).unwrap_or_default()
    }

    /// Where this read began.
    pub(crate) fn end(&self) -> Position {
        self.position_of(|tail| tail.end)
    }

    /// The position before the messages that were taken.
    pub(crate) fn position(&self) -> Position {
        self.position_of(|tail| tail.taken_from)
    }

    fn position_of(&self, offset_of: fn(&Tail) -> Offset) -> Position {
        let offsets = self.tails.iter().map(offset_of).collect();
        Position { created_at: self.source.stream.created_at, first_partition: self.first_partition, offsets }
    }
}

/// What decides the first turn of a partition.
struct Newest {
    end: Offset,
    /// The time of the last message before `end`, if there is one.
    time: Option<Timestamp>,
}

impl Newest {
    async fn before(source: &Arc<Source>, partition: u32, end: Offset, deadline: Instant) -> Result<Self, Refusal> {
        let end = end.min(source.find(partition, StartPosition::NewOnly, deadline).await?);
        let window = Window::read(source, partition, end, FIRST_WIDTH, 0).await?;
        // Without a message so near the end, any time is possible. The partition then has the first turn.
        let may_have_more = !window.is_first || window.is_damaged;
        let time = window.records.back().map(|record| record.time).or(may_have_more.then_some(Timestamp::MAX));
        Ok(Self { end, time })
    }
}

/// The last messages in a range of offsets.
#[derive(Default)]
struct Window {
    /// Where the range begins, or the log if that is later.
    start: Offset,
    /// Whether the log has nothing before `start`.
    is_first: bool,
    /// Whether the first messages of the range are left out for lack of room.
    is_full: bool,
    is_damaged: bool,
    records: VecDeque<Record>,
    bytes: usize,
}

impl Window {
    /// Reads the `width` offsets before `end`, and keeps as many of the last messages as fit into `room` bytes.
    async fn read(source: &Arc<Source>, partition: u32, end: Offset, width: u64, room: usize) -> Result<Self, Refusal> {
        let start = Offset::new(end.get().saturating_sub(width));
        let mut window = Self { start, is_first: start == Offset::ZERO, ..Self::default() };
        let (mut next, mut is_archived) = (start, false);
        while next < end {
            let fetched = source.fetch(partition, at(next), FetchGoal::Records).await?;
            if fetched.start > next {
                (window.start, window.is_first) = (fetched.start.min(end), true);
            }
            window.is_damaged |= fetched.is_damaged && fetched.start < end;
            fetched.records.iter().take_while(|record| record.offset < end).for_each(|it| window.keep(it, room));
            if fetched.next >= fetched.high_watermark {
                // An open transaction holds back all that follows it.
                window.start = window.start.min(fetched.high_watermark);
                break;
            }
            if fetched.next == next {
                Arc::clone(source).wait_for_archive(partition, next).await;
                is_archived = true;
            }
            next = fetched.next;
        }
        if is_archived {
            // This tells the leader that its cache can have the block back for other partitions.
            source.fetch(partition, StartPosition::NewOnly, FetchGoal::Position).await?;
        }
        Ok(window)
    }

    fn keep(&mut self, record: &Record, room: usize) {
        self.bytes += record_memory_bytes(record);
        while self.bytes > room
            && let Some(first) = self.records.pop_front()
        {
            (self.bytes, self.is_full) = (self.bytes.saturating_sub(record_memory_bytes(&first)), true);
        }
        // A record shares the memory of all that was read with it.
        self.records.push_back(record_copy(record));
    }
}
