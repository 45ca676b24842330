//! The bytes of heads and pages, in `__queues` and between servers. Each number is an unsigned LEB128.
//!
//! ```text
//! id     queue  generation  stream  partition
//! head   id  leader epoch  term  write  confirmed  next offset  its epoch  8 totals
//! page   number  range ...  [1024 (delayed)  earliest due  latest due  set]  [1025 (blocked)  set]
//!        [1026 (exhausted)  set]
//! range  start in the page  count  attempts  suspicion  first delivered at  [3 (ticket)  serial]  phase
//! phase  0 (available)  |  1 (waiting)  due  delay  |  2 (dead-lettering)  reason  at  error  |  4 (in flight)  until
//! set    number of runs  (start in the page  count) ...  |  0  16 words of 64 bits, the lowest offset in bit 0
//! text   length  UTF-8
//! ```
//!
//! The parts in square brackets and phase 4 need feature level 17, and exhausted messages need level 29.
//!
//! Times are milliseconds since 1970. All tags are persisted, never reuse one. `store/record` has the records.

use std::sync::Arc;

use liftbridge_coordinator::Millis;
use liftbridge_types::{LeaderEpoch, Offset, PartitionId, StreamId};
use thiserror::Error;

use crate::deferred::DeferredPage;
use crate::offset_set::OffsetSet;
use crate::state::{
    ABSENT_WORKER, FinalFailure, Head, PAGE_OFFSETS, Page, PendingRange, Phase, Reason, StateId, StreamPartition,
    Suspicion, Totals, push_offset,
};

const AVAILABLE: u64 = 0;
const WAITING: u64 = 1;
const DEAD_LETTERING: u64 = 2;
const TICKET: u64 = 3;
const IN_FLIGHT: u64 = 4;

/// These stand where the start of a range would, and lie beyond the page.
const DELAYED: u64 = PAGE_OFFSETS;
const BLOCKED: u64 = PAGE_OFFSETS + 1;
const EXHAUSTED: u64 = PAGE_OFFSETS + 2;
/// A set with more runs is shorter as words.
const RUNS_MAX: u32 = 48;

/// The bytes are not what this version writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("`{field}` of a queue's state is missing or out of range")]
pub struct Malformed {
    /// The first wrong field.
    pub field: &'static str,
}

pub(crate) fn put(bytes: &mut Vec<u8>, numbers: impl IntoIterator<Item = u64>) {
    for mut number in numbers {
        while number >= 0x80 {
            bytes.push(number.to_le_bytes()[0] | 0x80);
            number >>= 7;
        }
        bytes.push(number.to_le_bytes()[0]);
    }
}

pub(crate) fn put_text(bytes: &mut Vec<u8>, text: &str) {
    put(bytes, [text.len() as u64]);
    bytes.extend_from_slice(text.as_bytes());
}

/// The bytes that are not read yet.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn number<T: TryFrom<u64>>(&mut self, field: &'static str) -> Result<T, Malformed> {
        let mut number = 0;
        for shift in (0..u64::BITS).step_by(7) {
            let byte = *self.0.split_off_first().ok_or(Malformed { field })?;
            number |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return T::try_from(number).map_err(|_| Malformed { field });
            }
        }
        Err(Malformed { field })
    }

    pub(crate) fn text(&mut self, field: &'static str) -> Result<&'a str, Malformed> {
        let length: usize = self.number(field)?;
        self.0.split_off(..length).and_then(|bytes| str::from_utf8(bytes).ok()).ok_or(Malformed { field })
    }
}

fn time(time: Millis) -> u64 {
    time.try_into().unwrap_or(0)
}

impl StateId {
    pub(crate) fn write(&self, bytes: &mut Vec<u8>) {
        put(
            bytes,
            [
                self.queue,
                self.generation,
                self.stream_partition.stream.get(),
                self.stream_partition.partition.get().into(),
            ],
        );
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let queue = reader.number("queue")?;
        let generation = reader.number("generation")?;
        let stream = StreamId::new(reader.number("stream")?);
        let partition = PartitionId::new(reader.number("partition")?).ok_or(Malformed { field: "partition" })?;
        Ok(Self { queue, generation, stream_partition: StreamPartition { stream, partition } })
    }
}

impl Head {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        self.id.write(&mut bytes);
        put(&mut bytes, [self.leader_epoch.get(), self.term, self.write, self.confirmed]);
        put(&mut bytes, [self.next_offset.get(), self.next_offset_epoch.get()]);
        put(&mut bytes, self.totals.to_numbers());
        bytes
    }

    /// The head with these bytes.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        Self::read(&mut Reader(bytes))
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let id = StateId::read(reader)?;
        let leader_epoch = LeaderEpoch::new(reader.number("leader epoch")?);
        let term = reader.number("term")?;
        let write = reader.number("write")?;
        let confirmed = reader.number("confirmed")?;
        let next_offset = Offset::new(reader.number("next offset")?);
        let next_offset_epoch = LeaderEpoch::new(reader.number("next offset epoch")?);
        let mut totals = Totals::default().to_numbers();
        for total in &mut totals {
            *total = reader.number("total")?;
        }
        Ok(Self {
            id,
            leader_epoch,
            term,
            write,
            confirmed,
            next_offset,
            next_offset_epoch,
            totals: Totals::from_numbers(totals),
        })
    }
}

impl Page {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let first = Self::span(self.number).start;
        put(&mut bytes, [self.number]);
        for pending in &self.pending {
            let start = pending.offsets.start.since(first);
            put(
                &mut bytes,
                [
                    start,
                    pending.count(),
                    pending.tries.into(),
                    pending.suspicion as u64,
                    time(pending.first_delivered_at),
                ],
            );
            if pending.serial != 0 {
                put(&mut bytes, [TICKET, pending.serial]);
            }
            match &pending.phase {
                Phase::Available => put(&mut bytes, [AVAILABLE]),
                Phase::InFlight { until, .. } => put(&mut bytes, [IN_FLIGHT, time(*until)]),
                Phase::Waiting { due, delay } => put(&mut bytes, [WAITING, time(*due), time(*delay)]),
                Phase::DeadLettering { final_failure, .. } => {
                    put(&mut bytes, [DEAD_LETTERING, final_failure.reason as u64, time(final_failure.at)]);
                    put_text(&mut bytes, &final_failure.error);
                }
            }
        }

        let DeferredPage { delayed, earliest_due, latest_due, blocked, exhausted } = &self.deferred;
        if !delayed.is_empty() {
            put(&mut bytes, [DELAYED, time(*earliest_due), time(*latest_due)]);
            put_set(&mut bytes, delayed);
        }
        for (tag, set) in [(BLOCKED, blocked), (EXHAUSTED, exhausted)].into_iter().filter(|(_, set)| !set.is_empty()) {
            put(&mut bytes, [tag]);
            put_set(&mut bytes, set);
        }
        bytes
    }

    /// The page with these bytes.
    ///
    /// # Errors
    /// See [`Malformed`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader(bytes);
        let mut page = Self::empty(reader.number("page")?);
        while !reader.0.is_empty() {
            match reader.number("start")? {
                DELAYED => {
                    page.deferred.earliest_due = reader.number("earliest due")?;
                    page.deferred.latest_due = reader.number("latest due")?;
                    page.deferred.delayed = read_set(&mut reader)?;
                }
                BLOCKED => page.deferred.blocked = read_set(&mut reader)?,
                EXHAUSTED => page.deferred.exhausted = read_set(&mut reader)?,
                start => page.read_range(&mut reader, start)?,
            }
        }
        if page.has_deferred() && page.lists_a_message_twice() {
            return Err(Malformed { field: "set" });
        }
        Ok(page)
    }

    fn lists_a_message_twice(&self) -> bool {
        let DeferredPage { delayed, blocked, .. } = &self.deferred;
        delayed.words.iter().zip(blocked.words).any(|(delayed, blocked)| delayed & blocked != 0)
            || self.offsets().any(|offset| delayed.contains(offset) || blocked.contains(offset))
    }

    fn read_range(&mut self, reader: &mut Reader<'_>, start: u64) -> Result<(), Malformed> {
        let span = Self::span(self.number);
        let start = span.start.plus(start);
        let offsets = start..start.plus(reader.number("count")?);
        let follows = self.pending.last().is_none_or(|before| before.offsets.end <= start);
        if !follows || offsets.is_empty() || offsets.end > span.end {
            return Err(Malformed { field: "range" });
        }

        let tries = reader.number("tries")?;
        // Earlier releases have counted the attempts without an answer here, and suspected a message from 2 on.
        let suspicion = match reader.number::<u8>("suspicion")? {
            0 => Suspicion::None,
            1 => Suspicion::Noticed,
            2 => Suspicion::Suspect,
            _ => Suspicion::Isolated,
        };
        let first_delivered_at = reader.number("first delivered at")?;
        let mut tag = reader.number("phase")?;
        let mut serial = 0;
        if tag == TICKET {
            serial = reader.number("serial")?;
            tag = reader.number("phase")?;
        }
        let phase = read_phase(reader, tag)?;
        self.pending.push(PendingRange { offsets, tries, suspicion, first_delivered_at, serial, phase });
        Ok(())
    }
}

fn put_set(bytes: &mut Vec<u8>, set: &OffsetSet) {
    // A run that spans several words counts for each, which is exact enough here.
    let run_count: u32 = set.words.iter().map(|word| (word & !(word << 1)).count_ones()).sum();
    if run_count > RUNS_MAX {
        put(bytes, [0]);
        return put(bytes, set.words);
    }
    let mut runs = Vec::new();
    set.offsets(0).for_each(|offset| push_offset(&mut runs, offset));
    put(bytes, [runs.len() as u64]);
    put(bytes, runs.iter().flat_map(|run| [run.start.get(), run.end.since(run.start)]));
}

fn read_set(reader: &mut Reader<'_>) -> Result<OffsetSet, Malformed> {
    let mut set = OffsetSet::default();
    let run_count: u8 = reader.number("runs")?;
    if run_count == 0 {
        for word in &mut set.words {
            *word = reader.number("word")?;
        }
    }
    for _ in 0..run_count {
        let start: u64 = reader.number("start")?;
        let end = start.saturating_add(reader.number("count")?);
        if end > PAGE_OFFSETS {
            return Err(Malformed { field: "run" });
        }
        (start..end).for_each(|position| set.insert(Offset::new(position)));
    }
    if set.is_empty() { Err(Malformed { field: "set" }) } else { Ok(set) }
}

fn read_phase(reader: &mut Reader<'_>, tag: u64) -> Result<Phase, Malformed> {
    Ok(match tag {
        AVAILABLE => Phase::Available,
        IN_FLIGHT => Phase::InFlight { worker: ABSENT_WORKER, until: reader.number("until")? },
        WAITING => Phase::Waiting { due: reader.number("due")?, delay: reader.number("delay")? },
        DEAD_LETTERING => {
            let reason = *Reason::ALL.get(reader.number::<usize>("reason")?).ok_or(Malformed { field: "reason" })?;
            let final_failure =
                FinalFailure { reason, at: reader.number("at")?, error: reader.text("error")?.to_owned() };
            Phase::DeadLettering { final_failure: Arc::new(final_failure), write: 0 }
        }
        _ => return Err(Malformed { field: "phase" }),
    })
}
